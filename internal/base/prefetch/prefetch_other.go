//go:build !amd64 && !arm64

// Package prefetch asks the processor to load memory into its cache ahead of a read.
package prefetch

// Bytes does nothing on this processor.
func Bytes(uintptr, int) {}
