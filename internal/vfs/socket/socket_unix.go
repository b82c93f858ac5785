//go:build linux || darwin || freebsd

package socket

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/seglog/seglog/internal/files/layout"
)

// ownerOnly is the mode of the socket. The system checks it when a process connects.
const ownerOnly = 0o600

// maxAddress is the length of the longest path in a socket address: 107 bytes on Linux, and 103 elsewhere.
const maxAddress = len(unix.RawSockaddrUnix{}.Path) - 1

// hasProc says whether the system has /proc/self/fd.
const hasProc = runtime.GOOS == "linux"

// withAddress calls use with a path of the socket in dir that fits into a socket address.
func withAddress(dir string, use func(path string) error) error {
	path := filepath.Join(dir, layout.SocketName)
	if path[0] == '@' { // this would name an abstract socket
		path = "./" + path
	}
	switch {
	case len(path) <= maxAddress:
		return use(path)
	case hasProc:
		return throughProc(dir, use)
	default:
		return throughSymlink(dir, use)
	}
}

// throughProc calls use with a path that names dir by a file descriptor.
func throughProc(dir string, use func(path string) error) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return use(fmt.Sprintf("/proc/self/fd/%d/%s", f.Fd(), layout.SocketName))
}

// throughSymlink calls use with a path that reaches dir by a temporary symbolic link.
func throughSymlink(dir string, use func(path string) error) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	private, err := os.MkdirTemp("/tmp", "seglog") // TMPDIR may be too long itself
	if err != nil {
		return fmt.Errorf("the path is too long for a socket, whose limit is %d bytes: %w", maxAddress, err)
	}
	defer os.Remove(private)
	link := filepath.Join(private, "dir")
	if err := os.Symlink(dir, link); err != nil {
		return err
	}
	defer os.Remove(link)
	return use(filepath.Join(link, layout.SocketName))
}

// Listen creates the socket. It has its mode before it accepts connections.
func Listen(dir string) (net.Listener, error) {
	syscall.ForkLock.RLock()
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err == nil {
		unix.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	f := os.NewFile(uintptr(fd), filepath.Join(dir, layout.SocketName))
	defer f.Close()
	err = withAddress(dir, func(path string) (err error) {
		if runtime.GOOS == "linux" { // the file takes its mode from the descriptor
			err = unix.Fchmod(fd, ownerOnly)
		}
		if err == nil {
			err = unix.Bind(fd, &unix.SockaddrUnix{Name: path})
		}
		if err == nil && runtime.GOOS != "linux" {
			err = unix.Fchmodat(unix.AT_FDCWD, path, ownerOnly, unix.AT_SYMLINK_NOFOLLOW)
		}
		return err
	})
	if err == nil {
		err = unix.Listen(fd, unix.SOMAXCONN)
	}
	if err != nil {
		return nil, &os.PathError{Op: "listen on", Path: f.Name(), Err: err}
	}
	return net.FileListener(f)
}

func Dial(ctx context.Context, dir string) (conn *net.UnixConn, err error) {
	err = withAddress(dir, func(path string) error {
		c, err := new(net.Dialer).DialContext(ctx, "unix", path)
		conn, _ = c.(*net.UnixConn)
		return err
	})
	return conn, err
}
