package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// MakeDirectory creates a directory and any missing parents. It syncs the parent of each directory
// that it creates, so that the new names are durable. After an error it removes those directories, because
// the next call would take them for durable.
func MakeDirectory(fsys FS, path string) error {
	var made []string // the missing directories, whose parents must be synced
	for dir := filepath.Clean(path); ; dir = filepath.Dir(dir) {
		_, err := fsys.Stat(dir)
		if err == nil || dir == filepath.Dir(dir) {
			break
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		made = append(made, dir)
	}
	err := fsys.MkdirAll(path, 0o755)
	for i := 0; i < len(made) && err == nil; i++ {
		err = fsys.SyncDir(filepath.Dir(made[i]))
	}
	for i := 0; i < len(made) && err != nil; i++ {
		_ = fsys.Remove(made[i]) // it fails if somebody uses the directory already
	}
	return err
}

// MakeTopDirectory is MakeDirectory for a path whose existing directories may not be durable; see SyncParents.
func MakeTopDirectory(fsys FS, path string) error {
	if err := MakeDirectory(fsys, path); err != nil {
		return err
	}
	return SyncParents(fsys, path)
}

// SyncParents makes every name in a path durable. That a directory exists does not show this: the process that
// created it may have been killed before its fsync. SyncParents returns only failures of the disk. Other errors come
// from directories that are unreadable or on a read-only file system, in which this program has created nothing.
func SyncParents(fsys FS, path string) error {
	path, err := Abs(fsys, path)
	if err != nil {
		return err
	}
	for dir := filepath.Clean(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if err := fsys.SyncDir(filepath.Dir(dir)); errors.Is(err, syscall.EIO) || IsNoSpace(err) || IsShortage(err) {
			return err
		}
	}
	return nil
}

func MakeEmpty(fsys FS, path string) error {
	f, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}

// RemoveTree removes a directory and what is in it.
func RemoveTree(fsys FS, path string) error {
	entries, err := fsys.ReadDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		inner := filepath.Join(path, e.Name())
		if e.IsDir() {
			err = RemoveTree(fsys, inner)
		} else {
			err = fsys.Remove(inner)
		}
		if err != nil {
			return err
		}
	}
	if err := fsys.Remove(path); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}
