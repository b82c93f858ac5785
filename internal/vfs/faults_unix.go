//go:build unix

package vfs

import "syscall"

// MajorFaults returns how often a thread of the process has waited for the disk in a page fault.
func MajorFaults() int64 {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for wrong arguments
	return int64(usage.Majflt)
}
