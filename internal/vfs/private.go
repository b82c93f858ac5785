package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// allowedIn returns the permissions that a file with this owner and group may have in a directory. It removes none
// through which the owner or the group of the directory reaches the file.
func allowedIn(dir fs.FileInfo, uid, gid int) fs.FileMode {
	dirOwner, dirGroup, _ := Owner(dir)
	switch mode := dir.Mode(); {
	case mode&0o005 == 0o005, dirOwner != uid && dirOwner != 0:
	case mode&0o050 != 0o050:
		return 0o700
	case dirGroup == gid:
		return 0o770
	}
	return fs.ModePerm
}

// withoutGroup returns a mode in which the group has no more permissions than others.
func withoutGroup(mode fs.FileMode) fs.FileMode { return mode &^ (0o070 &^ (mode << 3)) }

// Restrict makes f no more open than the file source and its directory, before f gets bytes of that file.
func Restrict(fsys FS, f File, source string) error {
	own, err := f.Stat()
	from, errFrom := fsys.Stat(source)
	dir, errDir := fsys.Stat(filepath.Dir(source))
	if err := errors.Join(err, errFrom, errDir); err != nil {
		return err
	}
	uid, gid, _ := Owner(from)
	allowed := from.Mode() & allowedIn(dir, uid, gid)
	if _, group, _ := Owner(own); group != gid {
		allowed = withoutGroup(allowed)
	}
	if mode := own.Mode() & (0o700 | allowed); mode != own.Mode() {
		_ = f.Chmod(mode) // it fails on a file system without permissions
	}
	return nil
}

// Private returns a file system for data that leaves the protection of its directory, as in a backup or a restore.
// What it creates at or below top is only for the owner, unless top is shared with its group: top, or else its closest
// existing parent, has the setgid bit or lets the group write.
func Private(fsys FS, top string) FS { return privateFS{fsys, filepath.Clean(top)} }

type privateFS struct {
	FS
	top string
}

func (p privateFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if flag&os.O_CREATE != 0 {
		perm &= p.allowed(p.top)
	}
	return p.FS.OpenFile(name, flag, perm)
}

func (p privateFS) MkdirAll(name string, perm fs.FileMode) error {
	// The umask may make a new parent writable for the group, which does not mean that top is shared.
	allowed := p.allowed(p.top)
	if _, err := p.Stat(filepath.Dir(p.top)); errors.Is(err, fs.ErrNotExist) { // it may get other contents too
		if err := p.FS.MkdirAll(filepath.Dir(p.top), perm); err != nil {
			return err
		}
	}
	return p.FS.MkdirAll(name, perm&allowed)
}

func (p privateFS) allowed(path string) fs.FileMode {
	dir, err := p.Stat(path)
	if parent := filepath.Dir(path); errors.Is(err, fs.ErrNotExist) && parent != path {
		return p.allowed(parent)
	}
	if err == nil && dir.Mode()&fs.ModeSticky == 0 && dir.Mode()&(fs.ModeSetgid|0o020) != 0 {
		return 0o770
	}
	return 0o700
}
