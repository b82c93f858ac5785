package vfs

import "io/fs"

// Changed is what FileInfo.Sys returns on a simulated file system that has change times.
type Changed int64

// ChangeTime returns a time that moves when a file is written or replaced, or 0 if the file system has none.
func ChangeTime(info fs.FileInfo) int64 {
	if changed, ok := info.Sys().(Changed); ok {
		return int64(changed)
	}
	return changeTime(info)
}
