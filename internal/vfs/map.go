package vfs

import (
	"errors"
	"io/fs"
	"os"
	"runtime"
	"syscall"

	"github.com/edsrzf/mmap-go"
)

// MapsFiles says whether seglog uses mmap on this system. Windows cannot truncate, replace or
// remove a mapped file, so a reader in one process would block the writer in another.
const MapsFiles = runtime.GOOS != "windows"

// ResidentRun is the number of pages about which ResidentPages tells.
const ResidentRun = 64

// PageSize returns the size of a page of memory.
func PageSize() int { return os.Getpagesize() }

// ShouldMap reports whether a particular file should be mapped, given the result of its File.Stat. For
// a real file the answer is MapsFiles. For a simulated file the answer depends only on the simulation,
// so that tests behave the same on every system.
func ShouldMap(info fs.FileInfo) bool {
	if _, ok := info.(interface{ WindowsLike() }); ok {
		return false
	}
	return MapsFiles || !isReal(info)
}

// Map implements File.
func (f *osFile) Map(length int, writable bool) (Mapping, error) {
	switch {
	case length < 0:
		return nil, &fs.PathError{Op: "map", Path: f.Name(), Err: fs.ErrInvalid}
	case length == 0:
		return &osMapping{}, nil // the system calls reject a length of 0
	}
	prot := mmap.RDONLY
	if writable {
		prot = mmap.RDWR
	}
	memory, err := f.mapMakingRoom(length, prot)
	if err != nil {
		return nil, f.cannotMap(err)
	}
	return &osMapping{file: f.File, watch: f.watch, memory: memory, writable: writable}, nil
}

// MapAhead preallocates f so that its length is at least `to`, and maps the range [from, to) for
// writing. After a failure, f may have been extended with zeros.
//
// MapAhead makes appending through mmap as safe as File.WriteAt: a store into the mapping cannot run
// out of space, File.Sync makes the store durable, and the file can be truncated while mapped. These
// guarantees are known to hold only on Linux with ext4, xfs or tmpfs. Elsewhere, and for a File
// without a MapAhead method, MapAhead returns errors.ErrUnsupported and leaves f unchanged.
func MapAhead(f File, from, to int64) (Mapping, error) {
	if f, ok := f.(interface {
		MapAhead(from, to int64) (Mapping, error)
	}); ok {
		return f.MapAhead(from, to)
	}
	return nil, &fs.PathError{Op: "map", Path: f.Name(), Err: errors.ErrUnsupported}
}

// MapAhead implements the optional method that the package-level MapAhead calls.
func (f *osFile) MapAhead(from, to int64) (Mapping, error) {
	if from < 0 || to <= from {
		return nil, &fs.PathError{Op: "map", Path: f.Name(), Err: fs.ErrInvalid}
	}
	if addressSpaceShort(int(to - from)) { // the caller can do without the mapping
		return nil, f.cannotMap(explainNoRoom(syscall.ENOMEM, int(to-from)))
	}
	if err := allocateMapped(f.File, from, to); err != nil {
		return nil, &fs.PathError{Op: "preallocate", Path: f.Name(), Err: MarkNoSpace(err)}
	}
	skip := from % int64(os.Getpagesize())
	memory, err := f.mapRegion(int(to-from+skip), mmap.RDWR, from-skip)
	if err != nil {
		return nil, f.cannotMap(err)
	}
	smallPages(memory)
	return &osMapping{file: f.File, watch: f.watch, memory: memory, skip: int(skip), writable: true}, nil
}

func (f *osFile) cannotMap(err error) error {
	return &fs.PathError{Op: "map", Path: f.Name(), Err: MarkNoSpace(err)}
}

type osMapping struct {
	watch    *Watch // may be nil
	file     *os.File
	memory   mmap.MMap // whole pages
	skip     int       // bytes of memory before the requested range
	writable bool
}

func (m *osMapping) Bytes() []byte {
	if m.memory == nil {
		return nil
	}
	return m.memory[m.skip:]
}

func (m *osMapping) Flush() error {
	if !m.writable || m.memory == nil {
		return nil
	}
	if synced, err := syncInGroup(m.file); synced {
		return err
	}
	defer m.watch.begin().end()
	// On Linux, msync is equivalent to an fdatasync of the file. On Windows, Flush also calls
	// FlushFileBuffers. On macOS, msync does not flush the drive's cache, so a full sync must follow.
	if err := m.memory.Flush(); err != nil {
		return &fs.PathError{Op: "flush mapping", Path: m.file.Name(), Err: MarkNoSpace(err)}
	}
	if runtime.GOOS == "darwin" {
		return MarkNoSpace(syncFile(m.file))
	}
	return nil
}

func (m *osMapping) Unmap() error {
	if m.memory == nil {
		return nil
	}
	length := len(m.memory)
	if err := m.memory.Unmap(); err != nil {
		return &fs.PathError{Op: "unmap", Path: m.file.Name(), Err: err}
	}
	mapped.bytes.Add(-int64(length))
	mapped.count.Add(-1)
	return nil
}
