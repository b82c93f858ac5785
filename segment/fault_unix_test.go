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

// Someone cuts an index of the active segment short. Memory faults; no append is
// half done, everything is found, and reopening makes the index anew.
func TestFaultOfAnIndexLeavesTheLogInItsState(t *testing.T) {
	for _, cut := range indexFiles {
		t.Run(cut.name, func(t *testing.T) {
			mappedtest.InChild(t, func(t *testing.T) {
				s := create(t, 100, segment.Options{IndexIntervalBytes: 1})
				put(t, s, 10, span(100, 149)...)
				require.NoError(t, os.Truncate(cut.path(s), 0))

				// The first append that needs an index entry finds the fault and
				// makes the indexes anew.
				put(t, s, 10, 150, 151)
				require.Equal(t, span(120, 151), found(t, s, 120))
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
				require.Equal(t, span(120, 152), found(t, s, 120))
				require.EqualValues(t, 150, firstAt(t, s, 1500))
			})
		})
	}
}

// Of a sealed segment only speed is lost.
func TestFaultOfASealedIndexIsReadAround(t *testing.T) {
	for _, cut := range indexFiles {
		t.Run(cut.name, func(t *testing.T) {
			mappedtest.InChild(t, func(t *testing.T) {
				s := create(t, 100, segment.Options{IndexIntervalBytes: 1})
				put(t, s, 10, span(100, 149)...)
				require.NoError(t, s.Seal())
				require.NoError(t, s.Trim())
				require.NoError(t, os.Truncate(cut.path(s), 0))
				require.Equal(t, span(120, 149), found(t, s, 120))
				require.EqualValues(t, 130, firstAt(t, s, 1300))
				require.Equal(t, segment.TimestampOffset{Timestamp: 1490, Offset: 149}, largest(t, s))
				require.ErrorIs(t, s.TruncateTo(130), index.ErrFault)
				require.NoError(t, s.Remove())
			})
		})
	}
}

// unwritable has files whose room ahead faults when it is written to, as the kernel has it
// where a page needs a block that a full disk does not have.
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

// Where memory cannot be written a call tells why, or it can.
func TestMemoryThatCannotBeWrittenIsLeftToACall(t *testing.T) {
	mappedtest.InChild(t, func(t *testing.T) {
		disk := faultfs.New(crashfs.New(crashfs.Options{}))
		s, err := segment.Create(".", 0, options(segment.Options{FS: unwritable{disk}, AheadBytes: 64 << 10}))
		require.NoError(t, err)
		for i := range int64(100) {
			put(t, s, 1, span(10*i, 10*i+9)...)
		}
		require.NotZero(t, ahead(t, s, disk))
		disk.Fail(faultfs.Op(faultfs.Write), syscall.ENOSPC)
		require.ErrorIs(t, s.Append(set(t, 1, 1000)), syscall.ENOSPC)
		disk.Clear()
		put(t, s, 1, 1000)
		require.Equal(t, span(0, 1000), found(t, s, 0))
		require.NoError(t, s.Retire())
	})
}
