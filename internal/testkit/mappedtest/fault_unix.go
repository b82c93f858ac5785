//go:build unix

package mappedtest

import (
	"io/fs"
	"os"

	"github.com/seglog/seglog/internal/vfs"
	"golang.org/x/sys/unix"
)

// MapFS is a file system that passes the memory of each new mapping to the function Mapped.
type MapFS struct {
	vfs.FS
	Mapped func(memory []byte)
}

type mapFile struct {
	vfs.File
	fs MapFS
}

func (f MapFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	file, err := f.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return mapFile{file, f}, nil
}

func (f mapFile) Map(length int, writable bool) (vfs.Mapping, error) {
	m, err := f.File.Map(length, writable)
	if err == nil {
		f.fs.Mapped(m.Bytes())
	}
	return m, err
}

// Faults lists ways to make the mapped memory of an index inaccessible, and to restore access.
var Faults = []struct {
	Name       string
	Lose, Mend func(path string, memory []byte) error
}{
	{
		"file cut by someone else", // SIGBUS
		func(path string, _ []byte) error { return os.Truncate(path, 0) },
		func(path string, _ []byte) error { return os.Truncate(path, 1<<20) },
	},
	{
		"memory that cannot be read", // SIGSEGV
		func(_ string, memory []byte) error { return unix.Mprotect(memory, unix.PROT_NONE) },
		func(_ string, memory []byte) error { return unix.Mprotect(memory, unix.PROT_READ) },
	},
}
