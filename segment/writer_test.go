package segment_test

import (
	"errors"
	"os"
	"testing"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/segment"
	"github.com/stretchr/testify/require"
)

// preallocatedSegment returns an active segment with preallocated space, on an in-memory disk.
func preallocatedSegment(t *testing.T) (s *segment.Segment, fsys *faultfs.FS) {
	t.Helper()
	fsys = faultfs.New(crashfs.New(crashfs.Options{}))
	s, err := segment.Create(".", 0, options(segment.Options{FS: fsys, AheadBytes: 8192}))
	require.NoError(t, err)
	t.Cleanup(func() { s.Retire() })
	for i := range int64(20) {
		put(t, s, 1, span(10*i, 10*i+9)...)
	}
	require.NotZero(t, preallocatedBytes(t, s, fsys))
	return s, fsys
}

// preallocatedBytes returns how far the log file extends past its last batch.
func preallocatedBytes(t *testing.T, s *segment.Segment, fsys vfs.FS) int64 {
	t.Helper()
	size, err := s.Size()
	require.NoError(t, err)
	fi, err := fsys.Stat(s.LogPath())
	require.NoError(t, err)
	return fi.Size() - size
}

func TestPreallocatedSpaceIsTruncatedWhenWritingStops(t *testing.T) {
	for name, do := range map[string]func(t *testing.T, s *segment.Segment){
		"sealed": func(t *testing.T, s *segment.Segment) {
			require.NoError(t, s.Seal())
			require.NoError(t, s.Trim())
		},
		"parked":    func(t *testing.T, s *segment.Segment) { park(t, s) },
		"truncated": func(t *testing.T, s *segment.Segment) { require.NoError(t, s.TruncateTo(55)) },
		"retired":   func(t *testing.T, s *segment.Segment) { require.NoError(t, s.Retire()) },
		"recovered": func(t *testing.T, s *segment.Segment) {
			_, err := s.Recover(segment.RecoverOptions{})
			require.NoError(t, err)
		},
		"reactivated": func(t *testing.T, s *segment.Segment) {
			require.NoError(t, errors.Join(s.Seal(), s.Hooks().Reactivate()))
		},
		"written again": func(t *testing.T, s *segment.Segment) {
			require.NoError(t, s.Hooks().WriteAgain(0))
		},
		"unindexed": func(t *testing.T, s *segment.Segment) { require.NoError(t, s.Hooks().Unindex()) },
	} {
		t.Run(name, func(t *testing.T) {
			s, fsys := preallocatedSegment(t)
			do(t, s)
			require.Zero(t, preallocatedBytes(t, s, fsys))
		})
	}
}

func TestPreallocationResumesAfterTruncateAndPark(t *testing.T) {
	s, fsys := preallocatedSegment(t)
	require.NoError(t, s.TruncateTo(55))
	put(t, s, 1, span(55, 59)...)
	require.NotZero(t, preallocatedBytes(t, s, fsys))
	park(t, s)
	next := int64(60)
	for range 20 {
		put(t, s, 1, span(next, next+9)...)
		next += 10
	}
	require.NotZero(t, preallocatedBytes(t, s, fsys))
	require.Equal(t, span(0, next-1), offsetsFrom(t, s, 0))
}

// Park returns the error, and the segment stays usable.
func TestParkFailsIfTruncateFails(t *testing.T) {
	s, fsys := preallocatedSegment(t)
	fsys.Fail(faultfs.Op(faultfs.Truncate).Name("*.log"), errors.New("refused"))
	require.NoError(t, s.Hooks().Park()) // the first call only clears the recently-used flag
	require.ErrorContains(t, s.Hooks().Park(), "refused")
	fsys.Clear()
	put(t, s, 1, span(200, 209)...)
	require.Equal(t, span(0, 209), offsetsFrom(t, s, 0))
	park(t, s)
	require.Zero(t, preallocatedBytes(t, s, fsys))
}

// The write to the transaction index fails, so the set must not remain in the preallocated space.
func TestRolledBackSetLeavesNoBytes(t *testing.T) {
	s, fsys := preallocatedSegment(t)
	refused := errors.New("refused")
	fsys.Fail(faultfs.Op(faultfs.Write).Name("*.txnindex"), refused)
	b := set(t, 1, span(200, 209)...)
	b.Aborted = []segment.AbortedTxn{{}}
	require.ErrorIs(t, s.Append(b), refused)
	require.Zero(t, preallocatedBytes(t, s, fsys))
	fsys.Clear()
	put(t, s, 1, span(200, 209)...)
	require.Equal(t, span(0, 209), offsetsFrom(t, s, 0))
}

func TestAppendSucceedsIfPreallocateOrMmapFails(t *testing.T) {
	for _, kind := range []faultfs.Kind{faultfs.Preallocate, faultfs.Map} {
		t.Run(kind.String(), func(t *testing.T) {
			fsys := faultfs.New(crashfs.New(crashfs.Options{}))
			s, err := segment.Create(".", 0, options(segment.Options{FS: fsys, AheadBytes: 8192}))
			require.NoError(t, err)
			fsys.Fail(faultfs.Op(kind).Name("*.log"), errors.New("refused"))
			for i := range int64(50) {
				put(t, s, 1, span(10*i, 10*i+9)...)
			}
			require.Zero(t, preallocatedBytes(t, s, fsys))
			require.Equal(t, span(0, 499), offsetsFrom(t, s, 0))
			require.NoError(t, s.Retire())
			require.Zero(t, fsys.Open()+fsys.Mapped())
		})
	}
}

// zeroWrites records the size of the largest write past the end of the log. Those writes return `refused`.
func zeroWrites(t *testing.T, s *segment.Segment, fsys *faultfs.FS, refused error) (largest *int64) {
	largest = new(int64)
	fsys.Do(faultfs.Op(faultfs.Write).Name("*.log"), func(c faultfs.Call) error {
		size, err := s.Size()
		require.NoError(t, err)
		if c.Off <= size { // a set
			return nil
		}
		*largest = max(*largest, c.Size)
		return refused
	})
	return largest
}

// The writer fills the page cache in advance by writing zeros. If fsyncs are rare, these writes may be large. If
// each set is fsynced, they are 4 KiB, because an fsync writes out whole pages. Large fsynced sets get no zeros,
// which would double the bytes written.
func TestZeroFillSizeDependsOnSyncPattern(t *testing.T) {
	for _, row := range []struct {
		name    string
		records int64 // per set
		synced  bool
		refused error
		largest int64
		n       int64
	}{
		{"not synced", 10, false, nil, 64 << 10, 10_000},
		{"not synced, many records", 100, false, nil, 256 << 10, 100_000},
		{"not synced, zero writes fail", 10, false, errors.New("refused"), 64 << 10, 10_000},
		{"synced", 10, true, nil, 4 << 10, 10_000},
		{"synced, large sets", 1000, true, nil, 0, 20_000},
	} {
		t.Run(row.name, func(t *testing.T) {
			fsys := faultfs.New(crashfs.New(crashfs.Options{}))
			s, err := segment.Create(".", 0, options(segment.Options{FS: fsys, AheadBytes: 1 << 20}))
			require.NoError(t, err)
			largest := zeroWrites(t, s, fsys, row.refused)
			for first := int64(0); first < row.n; first += row.records {
				require.NoError(t, s.Append(set(t, 1, span(first, first+row.records-1)...)))
				if row.synced {
					require.NoError(t, s.Sync())
				}
			}
			require.Equal(t, row.largest, *largest)
			require.Equal(t, span(0, row.n-1), offsetsFrom(t, s, 0))
			require.NoError(t, s.Seal())
			require.NoError(t, s.Trim())
			require.Zero(t, preallocatedBytes(t, s, fsys))
			require.NoError(t, s.Retire())
		})
	}
}

func TestPageSizedSetsBypassMmapOnlyWhenSynced(t *testing.T) {
	for _, c := range []struct {
		records, least, most int64 // records per set, and bounds of its size in bytes
		synced               bool
		calls                int
	}{
		{500, 8 << 10, 16 << 10, false, 0},
		{500, 8 << 10, 16 << 10, true, 10},
		{250, 4 << 10, 8<<10 - 1, false, 0},
		{250, 4 << 10, 8<<10 - 1, true, 10},
		{180, 2 << 10, 4<<10 - 1, true, 0},
	} {
		fsys := faultfs.New(crashfs.New(crashfs.Options{}))
		s, err := segment.Create(".", 0, options(segment.Options{FS: fsys, AheadBytes: 1 << 20}))
		require.NoError(t, err)
		const warmUp = 40 // enough sets to start preallocation
		var size, first int64
		calls := 0
		fsys.Do(faultfs.Op(faultfs.Write).Name("*.log"), func(call faultfs.Call) error {
			if call.Size == size && first >= warmUp*c.records {
				calls++
			}
			return nil
		})
		for ; first < (warmUp+10)*c.records; first += c.records {
			next := set(t, 1, span(first, first+c.records-1)...)
			size = int64(len(next.Bytes))
			require.True(t, size >= c.least && size <= c.most, "%d bytes in %+v", size, c)
			require.NoError(t, s.Append(next))
			if c.synced {
				require.NoError(t, s.Sync())
			}
		}
		require.Equal(t, c.calls, calls, "%+v", c)
		require.Equal(t, span(0, first-1), offsetsFrom(t, s, 0))
		require.NoError(t, s.Retire())
	}
}

// That is how a producer of transactions writes.
func TestSmallSetsBetweenLargeSyncedOnesGetNoZeros(t *testing.T) {
	fsys := faultfs.New(crashfs.New(crashfs.Options{}))
	s, err := segment.Create(".", 0, options(segment.Options{FS: fsys, AheadBytes: 1 << 20}))
	require.NoError(t, err)
	defer s.Retire()
	largest := zeroWrites(t, s, fsys, nil)
	for range 10 {
		for _, records := range []int64{1000, 1} {
			require.NoError(t, s.Append(set(t, 1, span(s.NextOffset(), s.NextOffset()+records-1)...)))
			require.NoError(t, s.Sync())
		}
	}
	require.NotZero(t, preallocatedBytes(t, s, fsys))
	require.Zero(t, *largest)
}

func TestFirstPreallocationIsSixteenSetsUpToAheadBytes(t *testing.T) {
	for _, allowed := range []int64{1 << 20, 128 << 10} {
		fsys := crashfs.New(crashfs.Options{})
		s, err := segment.Create(".", 0, options(segment.Options{FS: fsys, AheadBytes: allowed}))
		require.NoError(t, err)
		const records = 1000 // per set
		var size int64
		for first := int64(0); preallocatedBytes(t, s, fsys) == 0; first += records {
			require.Less(t, first, int64(10*records), "no space was preallocated")
			next := set(t, 1, span(first, first+records-1)...)
			size = int64(len(next.Bytes))
			require.NoError(t, s.Append(next))
		}
		require.Equal(t, min(16*size, allowed), preallocatedBytes(t, s, fsys))
		require.NoError(t, s.Retire())
	}
}

func TestFirstAppendPreallocatesOnlyIfLarge(t *testing.T) {
	for records, want := range map[int64]bool{1: false, 1000: true} {
		fsys := crashfs.New(crashfs.Options{})
		s, err := segment.Create(".", 0, options(segment.Options{FS: fsys, AheadBytes: 64 << 10}))
		require.NoError(t, err)
		require.NoError(t, s.Append(set(t, 1, span(0, records-1)...)))
		require.Equal(t, want, preallocatedBytes(t, s, fsys) > 0, "%d records", records)
		require.Equal(t, span(0, records-1), offsetsFrom(t, s, 0))
		require.NoError(t, s.Retire())
	}
}

func TestSyncDetectsTruncatedFile(t *testing.T) {
	// Only vfs.OS can report a file's size without Stat.
	for _, fsys := range []vfs.FS{vfs.OS, faultfs.New(vfs.OS)} {
		s, err := segment.Create(t.TempDir(), 0, options(segment.Options{FS: fsys}))
		require.NoError(t, err)
		put(t, s, 1, span(0, 9)...)
		require.NoError(t, s.Sync())
		put(t, s, 1, span(10, 19)...)
		size, err := s.Size()
		require.NoError(t, err)
		require.NoError(t, os.Truncate(s.LogPath(), size-1))
		require.ErrorIs(t, s.Sync(), segment.ErrCorrupt)
		require.NoError(t, s.Retire())
	}
}

// Preallocation may fill the disk before the time index has its first block.
func TestPreallocatedSpaceIsFreedForLastTimeIndexEntry(t *testing.T) {
	for name, end := range map[string]func(*segment.Segment) error{
		"sealed": (*segment.Segment).Seal,
		"parked": func(s *segment.Segment) error { return errors.Join(s.Hooks().Park(), s.Hooks().Park()) }, // the second call parks
	} {
		t.Run(name, func(t *testing.T) {
			fsys := faultfs.New(crashfs.New(crashfs.Options{}))
			opts := options(segment.Options{FS: fsys, AheadBytes: 8192})
			opts.IndexIntervalBytes = 1 << 20
			s, err := segment.Create(".", 0, opts)
			require.NoError(t, err)
			for i := range int64(10) {
				put(t, s, 1, span(10*i, 10*i+9)...)
			}
			require.NotZero(t, preallocatedBytes(t, s, fsys))
			full := true
			fsys.Do(faultfs.Op(faultfs.Truncate).Name("*.log"), func(faultfs.Call) error { full = false; return nil })
			fsys.Do(faultfs.Op(faultfs.Preallocate).Name("*.timeindex"), func(faultfs.Call) error {
				if full {
					return vfs.ErrNoSpace
				}
				return nil
			})
			require.NoError(t, end(s))
			require.Zero(t, preallocatedBytes(t, s, fsys))
			require.Equal(t, span(0, 99), offsetsFrom(t, s, 0))
			require.NoError(t, s.Retire())
			entries, err := fsys.Stat("00000000000000000000.timeindex")
			require.NoError(t, err)
			require.NotZero(t, entries.Size())
		})
	}
}
