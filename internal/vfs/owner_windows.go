package vfs

import "io/fs"

// hasPermissions is false, because a new file inherits the access list of its directory.
const hasPermissions = false

// Owner reports false, because Windows has no numeric user and group IDs.
func Owner(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }
