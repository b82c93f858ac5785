//go:build darwin || freebsd

package vfs

// moreFollows is 0 because these systems have no equivalent of Linux's MSG_MORE flag.
const moreFollows = 0
