//go:build unix

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// hasPermissions is true if the mode of a file says who may use it.
const hasPermissions = true

// Owner returns the numeric user and group IDs of a file's owner. ok is false if info has no such IDs.
func Owner(info fs.FileInfo) (uid, gid int, ok bool) {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return int(stat.Uid), int(stat.Gid), true
}

// createAsRoot is used when the process runs as root. It creates a file and gives it the owner of its
// directory, because the broker or program that normally uses the directory could not write to a file
// owned by root.
func createAsRoot(name string, flag int, perm fs.FileMode) (*os.File, error) {
	// O_EXCL does not follow symlinks, so the owner is changed only on a file that this call created.
	f, err := os.OpenFile(name, flag|os.O_EXCL, perm)
	if errors.Is(err, fs.ErrExist) {
		return os.OpenFile(name, flag, perm)
	}
	if err == nil {
		inheritOwner(f, perm)
	}
	return f, err
}

func mkdirAll(name string, perm fs.FileMode) error {
	if _, err := os.Lstat(name); os.Geteuid() != 0 || name == "" || !errors.Is(err, fs.ErrNotExist) {
		return os.MkdirAll(name, perm)
	}
	name = filepath.Clean(name)
	if parent := filepath.Dir(name); parent != name {
		if err := mkdirAll(parent, perm); err != nil {
			return err
		}
	}
	if os.Mkdir(name, perm) != nil {
		return os.MkdirAll(name, perm) // another process may have created it meanwhile
	}
	dir, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	inheritOwner(dir, perm)
	return dir.Close()
}

// inheritOwner gives f the owner and group of its directory. It ignores errors, because some file
// systems have no owners or map root to another user.
func inheritOwner(f *os.File, perm fs.FileMode) {
	dir, err := os.Stat(filepath.Dir(f.Name()))
	if err != nil || dir.Mode()&fs.ModeSticky != 0 { // a shared directory, like /tmp
		return
	}
	uid, gid, _ := Owner(dir)
	if uid != 0 || gid != os.Getegid() {
		_ = f.Chown(uid, gid)
	}
	if uid == 0 && dir.Mode()&0o020 != 0 {
		// A container's volume is typically owned by root, and the broker has write access through its
		// group. So give the group the same permissions as the owner.
		if own, err := f.Stat(); err == nil {
			_ = f.Chmod(own.Mode() | perm&0o700>>3)
		}
	}
}
