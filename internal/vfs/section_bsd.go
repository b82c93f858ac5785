//go:build darwin || freebsd

package vfs

// moreFollows is no flag: these systems have none for it.
const moreFollows = 0
