//go:build unix

package segment_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit/mappedtest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/segment"
	"github.com/stretchr/testify/require"
)

// indexFiles are the mapped files of a segment.
var indexFiles = []struct {
	name string
	path func(s *segment.Segment) string
}{
	{"offset index", func(s *segment.Segment) string {
		return filepath.Join(filepath.Dir(s.LogPath()), layout.OffsetIndexName(s.Base()))
	}},
	{"time index", func(s *segment.Segment) string {
		return filepath.Join(filepath.Dir(s.LogPath()), layout.TimeIndexName(s.Base()))
	}},
}

// Another process truncates an index of the active segment, so its mmap faults. Appends stay atomic, lookups
// still work, and recovery rebuilds the index.
func TestActiveSegmentSurvivesIndexFault(t *testing.T) {
	for _, cut := range indexFiles {
		t.Run(cut.name, func(t *testing.T) {
			mappedtest.InChild(t, func(t *testing.T) {
				s := create(t, 100, segment.Options{IndexIntervalBytes: 1})
				put(t, s, 10, span(100, 149)...)
				require.NoError(t, os.Truncate(cut.path(s), 0))

				// The first append that needs an index entry hits the fault and rebuilds the indexes.
				put(t, s, 10, 150, 151)
				require.Equal(t, span(120, 151), offsetsFrom(t, s, 120))
				require.EqualValues(t, 130, firstAt(t, s, 1300))
				require.Equal(t, segment.TimestampOffset{Timestamp: 1510, Offset: 151}, largest(t, s))
				require.NoError(t, s.Seal())
				require.NoError(t, s.Trim())
				require.NoError(t, s.Retire())
				s = segment.Open(filepath.Dir(s.LogPath()), 100, options(segment.Options{IndexIntervalBytes: 1}))
				t.Cleanup(func() { s.Retire() })
				_, err := s.Recover(segment.RecoverOptions{})
				require.NoError(t, err)
				put(t, s, 10, 152)
				require.Equal(t, span(120, 152), offsetsFrom(t, s, 120))
				require.EqualValues(t, 150, firstAt(t, s, 1500))
			})
		})
	}
}

// Lookups become slower, but stay correct.
func TestSealedSegmentIsReadableAfterIndexFault(t *testing.T) {
	for _, cut := range indexFiles {
		t.Run(cut.name, func(t *testing.T) {
			mappedtest.InChild(t, func(t *testing.T) {
				s := create(t, 100, segment.Options{IndexIntervalBytes: 1})
				put(t, s, 10, span(100, 149)...)
				require.NoError(t, s.Seal())
				require.NoError(t, s.Trim())
				require.NoError(t, os.Truncate(cut.path(s), 0))
				require.Equal(t, span(120, 149), offsetsFrom(t, s, 120))
				require.EqualValues(t, 130, firstAt(t, s, 1300))
				require.Equal(t, segment.TimestampOffset{Timestamp: 1490, Offset: 149}, largest(t, s))
				require.ErrorIs(t, s.TruncateTo(130), index.ErrFault)
				require.NoError(t, s.Remove())
			})
		})
	}
}

// unwritable is a file system on which writes to the mmap of preallocated space fault. The kernel does this when
// a page needs a block and the disk is full.
type unwritable struct{ vfs.FS }

type unwritableFile struct{ vfs.File }

type unwritableMemory []byte

func (u unwritable) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := u.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return unwritableFile{f}, nil
}

func (f unwritableFile) MapAhead(from, to int64) (vfs.Mapping, error) {
	if err := f.Preallocate(to); err != nil {
		return nil, err
	}
	memory, err := syscall.Mmap(-1, 0, int(to-from), syscall.PROT_READ, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	return unwritableMemory(memory), err
}

func (m unwritableMemory) Bytes() []byte { return m }
func (m unwritableMemory) Flush() error  { return nil }
func (m unwritableMemory) Unmap() error  { return syscall.Munmap(m) }

// The write call then either succeeds or returns the cause of the fault.
func TestAppendFallsBackToWriteAfterMmapFault(t *testing.T) {
	mappedtest.InChild(t, func(t *testing.T) {
		disk := faultfs.New(crashfs.New(crashfs.Options{}))
		s, err := segment.Create(".", 0, options(segment.Options{FS: unwritable{disk}, AheadBytes: 64 << 10}))
		require.NoError(t, err)
		for i := range int64(100) {
			put(t, s, 1, span(10*i, 10*i+9)...)
		}
		require.NotZero(t, preallocatedBytes(t, s, disk))
		disk.Fail(faultfs.Op(faultfs.Write), syscall.ENOSPC)
		require.ErrorIs(t, s.Append(set(t, 1, 1000)), syscall.ENOSPC)
		disk.Clear()
		put(t, s, 1, 1000)
		require.Equal(t, span(0, 1000), offsetsFrom(t, s, 0))
		require.NoError(t, s.Retire())
	})
}
