package vfs

func (osFS) TotalSpace(dir string) int64 {
	if _, total, err := diskSpace(dir); err == nil {
		return total
	}
	return -1
}

func isOS(fsys FS) bool {
	_, ok := unwatched(fsys).(osFS)
	return ok
}
