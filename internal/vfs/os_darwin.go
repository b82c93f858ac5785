package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

func syncFile(f *os.File) error { return fullSync(f) }

// allocate reserves the blocks and then sets the length, because F_PREALLOCATE allocates space beyond
// the end of the file without changing the file's length.
func allocate(f *os.File, old, size int64) error {
	if size <= old {
		return nil
	}
	err := control(f, func(fd uintptr) error {
		return retry(func() error {
			return unix.FcntlFstore(fd, unix.F_PREALLOCATE, &unix.Fstore_t{
				Flags:   unix.F_ALLOCATEALL,
				Posmode: unix.F_PEOFPOSMODE,
				Length:  size - old,
			})
		})
	})
	if err == unix.EINVAL { // APFS has been reported to refuse valid requests
		return errors.ErrUnsupported
	}
	if err != nil {
		return err
	}
	return f.Truncate(size)
}
