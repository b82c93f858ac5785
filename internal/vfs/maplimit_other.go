//go:build !linux

package vfs

// MapLimit returns how many mappings the process may have. On this system it assumes Linux's default.
func MapLimit() int { return 65530 }

// AddressLimit returns the size of the process's address space. On this system only 32 bits are known to limit it.
func AddressLimit() int64 { return addressable }

// Only the mappings of this package are known here.

func countMappings() int { return int(mapped.count.Load()) }
func addressUsed() int64 { return mapped.bytes.Load() }
func totalMemory() int64 { return addressable }
