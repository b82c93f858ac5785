//go:build amd64 || arm64

// Package prefetch asks the processor for memory that will be read soon.
package prefetch

// Bytes prefetches the n bytes at address, and does not wait for them. It is a hint: an unmapped
// address is ignored. About ten cache lines of 64 bytes can be in flight at once; asking for more
// stalls the caller.
//
//go:noescape
func Bytes(address uintptr, n int)
