package vfs

import "io/fs"

// Owner reports false, because Windows has no numeric user and group IDs.
func Owner(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }
