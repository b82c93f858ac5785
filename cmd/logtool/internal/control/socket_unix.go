//go:build linux || darwin || freebsd

package control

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

// withAddress calls use with a path of the socket in dir that fits into a socket address.
func withAddress(dir string, use func(path string) error) error {
	path := filepath.Join(dir, layout.SocketName)
	if path[0] == '@' { // this would name an abstract socket
		path = "./" + path
	}
	limit := len(unix.RawSockaddrUnix{}.Path)
	switch {
	case len(path) < limit:
		return use(path)
	case runtime.GOOS != "linux":
		return fmt.Errorf("the path %s is too long for a socket, whose limit is %d bytes", path, limit-1)
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return use(fmt.Sprintf("/proc/self/fd/%d/%s", f.Fd(), layout.SocketName))
}

// listen creates the socket. It has its mode before it accepts connections.
func listen(dir string) (net.Listener, error) {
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

func dial(ctx context.Context, dir string) (conn *net.UnixConn, err error) {
	err = withAddress(dir, func(path string) error {
		c, err := new(net.Dialer).DialContext(ctx, "unix", path)
		conn, _ = c.(*net.UnixConn)
		return err
	})
	return conn, err
}
