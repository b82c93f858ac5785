package vfs

// TotalSpace returns the size in bytes of the operating system's file system that holds dir, or -1 if
// the size cannot be determined.
func TotalSpace(dir string) int64 {
	if _, total, err := diskSpace(dir); err == nil {
		return total
	}
	return -1
}

// TotalSpaceOf is like TotalSpace, but returns -1 if fsys is not the operating system's.
func TotalSpaceOf(fsys FS, dir string) int64 {
	if !isOS(fsys) {
		return -1
	}
	return TotalSpace(dir)
}

func isOS(fsys FS) bool {
	switch fsys.(type) {
	case osFS, *timedOS:
		return true
	}
	return false
}
