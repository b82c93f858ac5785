package vfs

import "golang.org/x/sys/unix"

// moreFollows is the send flag that makes a socket delay the data, to combine it with the next write.
const moreFollows = unix.MSG_MORE
