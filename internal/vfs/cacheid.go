package vfs

// CacheID identifies the page cache that holds the unsynced writes to a directory's files. It
// changes when such writes may be lost: after a reboot, a new mount or a copy of the directory. It
// is "" if the system cannot provide one.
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
