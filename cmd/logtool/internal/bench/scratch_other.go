//go:build !linux

package bench

// fileSystem is implemented only on Linux.
func fileSystem(string) (name string, inMemory bool) { return "", false }
