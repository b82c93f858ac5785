package vfs

import (
	"syscall"

	"golang.org/x/sys/windows"
)

// ENOSPC and EDQUOT are included because the simulated file systems in tests return them.
var noSpace = [...]error{windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL, windows.ERROR_DISK_QUOTA_EXCEEDED, syscall.ENOSPC, syscall.EDQUOT}
