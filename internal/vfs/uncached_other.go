//go:build !linux

package vfs

// ReadUncached is f.ReadAt. Only on Linux does it keep the data out of the page cache.
func ReadUncached(f File, b []byte, off int64) (int, error) { return f.ReadAt(b, off) }
