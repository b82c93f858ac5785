//go:build !linux

package vfs

// KnowsResident is true if Resident can detect cached pages on this system.
const KnowsResident = false

// Resident reports whether all of b, which is mapped memory, is known to be in the page cache. On this
// system it always returns false.
func Resident([]byte) bool { return false }

// AdviseRandom does nothing on this system.
func AdviseRandom(Mapping) {}
