package reading

import (
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

func (l *testLog) requireGet(offset int64) {
	l.t.Helper()
	r, _, err := l.Get(offset, nil, true)
	require.NoError(l.t, err)
	require.Equal(l.t, record.Record{Offset: offset, Timestamp: timeAt(offset), Value: valueAt(offset)}, r)
}

// newCachingLog returns a log that maps its files, and has a position cache of the given size.
func newCachingLog(t *testing.T, fsys vfs.FS, cacheBytes int64) *testLog {
	places := segment.NewPlaces(cacheBytes)
	if places == nil {
		t.Skip("this system does not map log files")
	}
	return newTestLog(t, segment.Options{FS: fsys, Places: places})
}

// countReads counts the calls of pread from now on.
func countReads(disk *faultfs.FS) *int {
	reads := new(int)
	disk.Do(faultfs.Op(faultfs.Read), func(faultfs.Call) error {
		*reads++
		return nil
	})
	return reads
}

func TestLookUpAloneFindsEveryRecord(t *testing.T) {
	for _, cacheBytes := range []int64{-1, 1, 20_000, 1 << 20} {
		l := newTestLog(t, segment.Options{Places: segment.NewPlaces(cacheBytes)})
		random := rand.New(rand.NewPCG(1, 1))
		for i := range 200 {
			l.codec = []record.Codec{record.None, record.None, record.LZ4}[random.IntN(3)]
			l.add([]int{1, 1, 3, 10, 100}[random.IntN(5)])
			if i%60 == 59 {
				l.roll()
			}
		}
		for _, offset := range random.Perm(int(l.End.Load())) {
			r, found := searchedLog{log: l.Reader}.Record(int64(offset), false)
			require.True(t, found, "offset %d", offset)
			require.Equal(t, valueAt(int64(offset)), r.Value)

			at, found, err := l.OffsetForTime(t.Context(), timeAt(int64(offset)), true)
			require.NoError(t, err)
			require.True(t, found)
			require.EqualValues(t, offset, at.Offset)
		}
	}
}

func TestAGetOutsideTheLogIsAnOffsetError(t *testing.T) {
	l := newTestLog(t, segment.Options{})
	l.add(5)
	l.publish(func(v *View) { v.Start = 2 })
	for _, offset := range []int64{-1, 1, 5, 6} {
		_, _, err := l.Get(offset, nil, true)
		var outside *fault.OffsetError
		require.ErrorAs(t, err, &outside)
		require.Equal(t, fault.OffsetError{Offset: offset, Start: 2, End: 5}, *outside)
	}
}

func TestReadsOfThePageCacheCallNoPread(t *testing.T) {
	for _, batch := range []int{1, 10, 100} {
		disk := faultfs.New(vfs.OS)
		l := newCachingLog(t, disk, 1)
		l.add(slices.Repeat([]int{batch}, 3000/batch)...)
		reads := countReads(disk)
		readAll := func() {
			for offset := int64(0); offset < 2990; offset += 7 {
				l.requireGet(offset)
				_, _, err := l.OffsetForTime(t.Context(), timeAt(offset), true)
				require.NoError(t, err)
				page, err := l.collect(l.Records, offset, IterOptions{To: offset + 10}, nil)
				require.NoError(t, err)
				require.Equal(t, between(offset, offset+10), page)
			}
		}
		l.requireGet(0)
		require.Equal(t, 1, *reads, "one look-up does not map the file")
		if !vfs.KnowsResident { // such a system trusts only pages that pread has read
			readAll()
			*reads = 1
		}
		readAll()
		require.Equal(t, 1, *reads, "batches of %d", batch)
	}
}

func TestOnlyLargeOrCompressedBatchesAreCachedAndNeverAtTheirFirstRead(t *testing.T) {
	for name, tt := range map[string]struct {
		records    int
		codec      record.Codec
		cacheBytes int64
		cached     bool
	}{
		"single records":               {1, record.None, 1 << 20, false},
		"small batches":                {10, record.None, 1 << 20, false},
		"large batches":                {100, record.None, 1 << 20, true},
		"large batches, a tiny cache":  {100, record.None, 1, false},
		"compressed":                   {10, record.Zstd, 1 << 20, true},
		"compressed, with spare cache": {10, record.Zstd, 1 << 30, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newCachingLog(t, nil, tt.cacheBytes)
			l.codec = tt.codec
			l.add(slices.Repeat([]int{tt.records}, 1000/tt.records)...)
			l.roll()
			var hits []bool
			for range 5 {
				steps, err := l.TraceGet(505)
				require.NoError(t, err)
				hits = append(hits, steps[1].Kind == trace.CacheHit)
			}
			require.Equal(t, []bool{false, false}, hits[:2])
			require.Equal(t, tt.cached, hits[4])
			l.requireGet(506)
		})
	}
}

// TestGetReturnsAnErrorWhenAMappedFileIsTruncated in tests/read covers the loss of whole pages, which raises SIGBUS.
func TestAMappedGetReportsAChangedOrTruncatedFile(t *testing.T) {
	for name, change := range map[string]func(f *os.File, size int64) error{
		"a changed value":            func(f *os.File, size int64) error { _, err := f.WriteAt([]byte("x"), size-5); return err },
		"truncated in its last page": func(f *os.File, size int64) error { return f.Truncate(size - 5) },
	} {
		t.Run(name, func(t *testing.T) {
			l := newCachingLog(t, nil, 1)
			l.add(slices.Repeat([]int{1}, 200)...)
			for range 3 {
				l.requireGet(199)
			}
			f, err := os.OpenFile(l.set().Active.LogPath(), os.O_WRONLY, 0)
			require.NoError(t, err)
			defer f.Close()
			require.NoError(t, change(f, l.set().Active.End()))

			_, _, err = l.Get(199, nil, true)
			require.ErrorIs(t, err, segment.ErrCorrupt)
			require.Len(t, l.damaged, 1)
		})
	}
}
