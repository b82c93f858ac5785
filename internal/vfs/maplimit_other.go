//go:build !linux

package vfs

// MapLimit returns how many mappings the process may have. It is Linux's default here.
func MapLimit() int { return 65530 }
