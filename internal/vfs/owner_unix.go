//go:build unix

package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Owner returns the user and the group that own a file, if the system has such numbers.
func Owner(info fs.FileInfo) (uid, gid int, ok bool) {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return int(stat.Uid), int(stat.Gid), true
}

// createAsRoot creates a file that belongs to the owner of its directory. A file of
// root's would stop the broker or the program that normally works there.
func createAsRoot(name string, flag int, perm fs.FileMode) (*os.File, error) {
	// O_EXCL follows no symlink, so only a file created here changes its owner.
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
		return os.MkdirAll(name, perm) // somebody else may have made it meanwhile
	}
	dir, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	inheritOwner(dir, perm)
	return dir.Close()
}

// inheritOwner ignores errors: some file systems have no owners, or map root to
// another user.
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
		// A container's volume belongs to root, and the broker writes through the group.
		if own, err := f.Stat(); err == nil {
			_ = f.Chmod(own.Mode() | perm&0o700>>3)
		}
	}
}
