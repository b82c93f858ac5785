//go:build unix && !linux

package vfs

import "golang.org/x/sys/unix"

// Unlinked calls fstat directly, because File.Stat would allocate in each synced append.
func (f *osFile) Unlinked() bool {
	var stat unix.Stat_t
	err := control(f.File, func(fd uintptr) error {
		return retry(func() error { return unix.Fstat(int(fd), &stat) })
	})
	return err == nil && stat.Nlink == 0
}
