package vfs

// CacheID identifies the page cache that holds the unsynced writes to a directory's files. The ID
// changes whenever such writes may have been lost: after a reboot, after the file system is mounted
// again, or when the directory is copied. CacheID returns "" if the system cannot provide an ID.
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
