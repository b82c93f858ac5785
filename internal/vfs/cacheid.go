package vfs

// CacheID names the page cache that holds the unsynced writes to a directory's files. The name
// changes when such writes may be lost: with a restart, a new mount or a copy of the directory.
// It is "" where the system does not tell.
func CacheID(fsys FS, dir string) string {
	info, err := fsys.Stat(dir)
	if err != nil {
		return ""
	}
	if simulated, ok := info.(interface{ CacheID() string }); ok {
		return simulated.CacheID()
	}
	return cacheID(dir, info)
}
