package vfs

func freeSpace(dir string) (int64, error) {
	free, _, err := diskSpace(dir)
	return free, err
}

// TotalSpace returns the size of the real file system that holds dir, or -1 if there is none.
func TotalSpace(dir string) int64 {
	if _, total, err := diskSpace(dir); err == nil {
		return total
	}
	return -1
}
