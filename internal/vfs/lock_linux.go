package vfs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// lockFile takes an open file description (OFD) lock. The lock belongs to f, so it also conflicts with
// a lock taken through a second open in this process, and closing another descriptor of the file does
// not release it. Classic fcntl locks, which a JVM takes, have neither property. OFD locks and classic
// locks conflict with each other.
func lockFile(f *os.File, mode LockMode) error {
	lock := wholeFile(mode)
	err := fcntl(f, unix.F_OFD_SETLK, &lock)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EACCES):
		return &LockError{Name: f.Name(), PID: lockHolder(f, mode)}
	}
	return &fs.PathError{Op: "lock", Path: f.Name(), Err: err}
}

func unlockFile(f *os.File) error {
	lock := unix.Flock_t{Type: unix.F_UNLCK, Whence: io.SeekStart}
	if err := fcntl(f, unix.F_OFD_SETLK, &lock); err != nil {
		return &fs.PathError{Op: "unlock", Path: f.Name(), Err: err}
	}
	return nil
}

func wholeFile(mode LockMode) unix.Flock_t {
	kind := int16(unix.F_WRLCK)
	if mode == Shared {
		kind = unix.F_RDLCK
	}
	return unix.Flock_t{Type: kind, Whence: io.SeekStart} // length 0 covers the whole file, even if it grows
}

func fcntl(f *os.File, command int, lock *unix.Flock_t) error {
	return control(f, func(fd uintptr) error {
		return retry(func() error { return unix.FcntlFlock(fd, command, lock) })
	})
}

// lockHolder returns the PID that holds the conflicting lock, or 0 if it is unknown. The kernel
// reports the owner only for a classic fcntl lock. An OFD lock has no single owner, so lockHolder
// searches /proc for a process that has an OFD lock on the same file.
func lockHolder(f *os.File, mode LockMode) int {
	lock := wholeFile(mode)
	if err := fcntl(f, unix.F_OFD_GETLK, &lock); err != nil || lock.Type == unix.F_UNLCK {
		return 0
	}
	if lock.Pid > 0 {
		return int(lock.Pid)
	}
	self := filepath.Join("/proc/self/fd", strconv.FormatUint(uint64(f.Fd()), 10))
	path, err := os.Readlink(self)
	if err != nil {
		return 0
	}
	// Compare symlink targets instead of calling stat, which could hang on an unresponsive mount.
	descriptors, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is well formed
	for _, descriptor := range descriptors {
		if link, err := os.Readlink(descriptor); err != nil || link != path {
			continue
		}
		process := filepath.Dir(filepath.Dir(descriptor))
		info, err := os.ReadFile(filepath.Join(process, "fdinfo", filepath.Base(descriptor)))
		if err != nil || !strings.Contains(string(info), "OFDLCK") {
			continue
		}
		if pid, err := strconv.Atoi(filepath.Base(process)); err == nil {
			return pid
		}
	}
	return 0
}
