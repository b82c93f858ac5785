package vfs

// BirthID returns a number that tells a directory from its copies. It stays the same after a rename or a reboot on
// local file systems. It is 0 on a simulated file system, and after an error.
func BirthID(fsys FS, dir string) uint64 {
	info, err := fsys.Stat(dir)
	if err != nil || !isReal(info) {
		return 0
	}
	return birthID(dir, info)
}
