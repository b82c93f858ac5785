package vfs

import "io/fs"

// Owner reports false: Windows has no numbers for users and groups.
func Owner(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }
