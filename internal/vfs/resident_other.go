//go:build !linux

package vfs

// KnowsResident is true if Resident can detect cached pages on this system.
const KnowsResident = false

// Resident reports whether all of b, which is mapped memory, is known to be in the page cache. On this
// system it always returns false.
func Resident([]byte) bool { return false }

// ResidentPages knows nothing on this system.
func ResidentPages([]byte) (pages uint64, known bool) { return 0, false }

// HidesResident is always true on this system.
func HidesResident(File) bool { return true }

// WillNeed does nothing on this system.
func WillNeed(File, int64, int64) {}
