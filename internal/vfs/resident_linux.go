package vfs

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// KnowsResident is true if Resident can detect cached pages on this system.
const KnowsResident = true

// mostResident is the maximum number of pages that Resident checks in one call.
const mostResident = 320

// Resident reports whether all of b, which is mapped memory, is in the page cache, so that reading it
// does not wait for the disk. It costs one system call and does not allocate. It returns false when it
// cannot tell: past the end of a file, on systems other than Linux, and when b spans more than
// mostResident pages. A true result is not a guarantee, because pages may be evicted at any time, and
// because the kernel hides the real state of a file that this process may not write (see mincore(2)).
func Resident(b []byte) bool {
	if len(b) == 0 {
		return true
	}
	page := uintptr(os.Getpagesize())
	skip := uintptr(unsafe.Pointer(unsafe.SliceData(b))) % page
	length := skip + uintptr(len(b))
	pages := (length + page - 1) / page
	if pages > mostResident {
		return false
	}
	var in [mostResident]byte
	start := unsafe.Add(unsafe.Pointer(unsafe.SliceData(b)), -int(skip))
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(start), length, uintptr(unsafe.Pointer(&in)))
	if errno != 0 {
		return false
	}
	for _, flags := range in[:pages] {
		if flags&1 == 0 {
			return false
		}
	}
	return true
}

// AdviseRandom disables read-ahead for a mapping, so that a page fault reads one page and not the
// half megabyte around it.
func AdviseRandom(m Mapping) {
	if m, ok := m.(*osMapping); ok {
		_ = unix.Madvise(m.memory, unix.MADV_RANDOM) // only a hint, so errors are ignored
	}
}
