package vfs

import "golang.org/x/sys/unix"

// moreFollows makes a socket hold bytes back for the next ones.
const moreFollows = unix.MSG_MORE
