//go:build !linux

package vfs

// MapLimit returns how many mappings the process may have. On this system it assumes Linux's default.
func MapLimit() int { return 65530 }
