//go:build unix

package vfs

import (
	"math"
	"os"
	"syscall"
)

// FileLimit returns how many files the process may have open.
func FileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
}

func nearLimit(f *os.File) bool { return int(f.Fd()) >= FileLimit()-headroom }
