//go:build amd64 || arm64

// Package prefetch asks the processor to load memory into its cache ahead of a read.
package prefetch

// Bytes prefetches the n bytes at address, without waiting for them. It is only a hint, so an unmapped
// address is ignored. About ten 64-byte cache lines can be in flight at once, and requesting more
// stalls the caller.
//
//go:noescape
func Bytes(address uintptr, n int)
