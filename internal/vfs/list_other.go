//go:build !linux

package vfs

import "io/fs"

// ReadDir implements FS. This system has no call that is known to list a directory atomically.
func (osFS) ReadDir(name string) ([]fs.DirEntry, error) {
	return withDescriptor(func() ([]fs.DirEntry, error) { return readDir(name) })
}
