package vfs

import "os"

// FileLimit returns how many files the process may have open.
func FileLimit() int { return 1<<24 - headroom }

func nearLimit(*os.File) bool { return false }

// MajorFaults is always 0 on Windows, where no log is mapped.
func MajorFaults() int64 { return 0 }
