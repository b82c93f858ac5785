//go:build !linux

package vfs

import "io/fs"

// ReadDir implements FS. No call of this system is known to be atomic.
func (osFS) ReadDir(name string) ([]fs.DirEntry, error) {
	return withDescriptor(func() ([]fs.DirEntry, error) { return readDir(name) })
}
