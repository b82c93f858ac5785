package mappedtest

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// LimitAddressSpace sets the soft RLIMIT_AS of the process. It fails under an emulator that ignores the limit.
func LimitAddressSpace(bytes uint64) error {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_AS, &limit); err != nil {
		return err
	}
	limit.Cur = bytes
	if err := errors.Join(unix.Setrlimit(unix.RLIMIT_AS, &limit), unix.Getrlimit(unix.RLIMIT_AS, &limit)); err != nil {
		return err
	}
	if limit.Cur != bytes {
		return errors.ErrUnsupported
	}
	return nil
}

// AddMappings maps n single pages, and never unmaps them.
func AddMappings(n int) (err error) {
	for i := 0; i < n && err == nil; i++ {
		_, err = unix.MmapPtr(-1, 0, nil, 1, i%2*unix.PROT_READ, unix.MAP_PRIVATE|unix.MAP_ANON) // neighbours differ, so they are not merged
	}
	return err
}

// Evict drops a file from the page cache, although the process has mapped it at the addresses [from, to).
func Evict(path string, from, to uintptr) error {
	if _, _, errno := unix.Syscall(unix.SYS_MADVISE, from, to-from, unix.MADV_DONTNEED); errno != 0 {
		return errno
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}
