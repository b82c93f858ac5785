package read_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

func valueAt(offset int64) string { return fmt.Sprintf("%0140d", offset) }

func appendValues(t *testing.T, l *seglog.Log, n int) {
	records := make([]seglog.Record, n)
	for i := range records {
		records[i].Value = []byte(valueAt(l.Offsets().End + int64(i)))
	}
	_, err := l.Append(records, nil)
	require.NoError(t, err)
}

func checkValue(t *testing.T, l *seglog.Log, offset int64) {
	if r, err := l.Get(offset); err != nil || string(r.Value) != valueAt(offset) {
		t.Errorf("offset %d: %q, %v", offset, r.Value, err)
	}
}

func TestAGetWithoutAMappingReadsItsFileOnce(t *testing.T) {
	for _, row := range []struct{ batch, mostBytes int }{{1, 9000}, {20, 13_000}, {100, 15_200}, {400, 60_200}} {
		for _, lookup := range []int64{0, -1} {
			t.Run(fmt.Sprint(row.batch, " records, LookupBytes ", lookup), func(t *testing.T) {
				disk := faultfs.New(crashfs.New(crashfs.Options{}))
				l := testkit.OpenLog(t, "log", seglog.Options{FS: disk, Sync: seglog.SyncNever, LookupBytes: lookup, AheadBytes: -1, SegmentIndexBytes: 4096})
				for range 3200 / row.batch {
					appendValues(t, l, row.batch)
				}
				var reads, bytes atomic.Int64
				disk.Do(faultfs.Op(faultfs.Map), func(faultfs.Call) error { return errors.ErrUnsupported })
				disk.Do(faultfs.Op(faultfs.Read), func(c faultfs.Call) error {
					reads.Add(1)
					bytes.Add(c.Size)
					return nil
				})
				for offset := int64(800); offset < 3000; offset += 433 {
					checkValue(t, l, offset)
					require.EqualValues(t, 1, reads.Swap(0), "offset %d", offset)
					require.LessOrEqual(t, bytes.Swap(0), int64(row.mostBytes))
				}
			})
		}
	}
}

func TestReadWithoutChecksumsIssuesOneHeaderReadPerLargeBatch(t *testing.T) {
	const batches, records = 50, 100
	disk := faultfs.New(crashfs.New(crashfs.Options{}))
	l := testkit.OpenLog(t, "log", seglog.Options{FS: disk, Sync: seglog.SyncNever})
	for range batches {
		appendValues(t, l, records)
	}
	var sizes []int64
	disk.Do(faultfs.Op(faultfs.Read), func(c faultfs.Call) error {
		sizes = append(sizes, c.Size)
		return nil
	})
	res, err := l.Read(0, 1<<20, &seglog.ReadOptions{SkipChecksums: true})
	require.NoError(t, err)
	require.EqualValues(t, batches*records, res.NextOffset)
	// The first call reads two headers, and the last one copies the batches.
	require.Equal(t, slices.Repeat([]int64{record.HeaderSize}, batches-2), sizes[1:len(sizes)-1])
}

func TestAReadStopsAtAWrongOffsetAmongLargeBatches(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, seglog.Options{Sync: seglog.SyncNever})
	for range 10 {
		appendValues(t, l, 100)
	}
	five, err := l.Read(0, 80_000, nil)
	require.NoError(t, err)
	require.EqualValues(t, 500, five.NextOffset)
	f, err := vfs.OS.OpenFile(filepath.Join(dir, "00000000000000000000.log"), os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{1}, int64(len(five.Batches))+5) // adds 65,536 to the base offset
	require.NoError(t, errors.Join(err, f.Close()))

	res, err := l.Read(0, 1<<20, nil)
	require.NoError(t, err)
	require.Equal(t, five.Batches, res.Batches)
	_, err = l.Read(500, 1<<20, nil)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
}

func TestGetFindsEveryRecordInLargeAndSmallBatches(t *testing.T) {
	for _, lookup := range []int64{0, 2000, -1} {
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, LookupBytes: lookup, SegmentBytes: 200_000})
		random := rand.New(rand.NewPCG(1, 1))
		for range 80 {
			appendValues(t, l, []int{1, 3, 70, 100}[random.IntN(4)])
		}
		for _, offset := range random.Perm(int(l.Offsets().End)) {
			checkValue(t, l, int64(offset))
		}
	}
}

// manySegments exceeds the default limit of open segments.
const manySegments = 1200

// writeManySegments gives each segment two records, and every tenth a transaction index.
func writeManySegments(t *testing.T) string {
	dir := t.TempDir()
	for base := int64(0); base < 2*manySegments; base += 2 {
		testkit.WriteLog(t, dir, base, testkit.BatchAt(t, record.BuilderOptions{BaseOffset: base},
			testkit.At(base, 7, valueAt(base)), testkit.At(base+1, 7, valueAt(base+1))))
		writeIndex(t, dir, base)
		testkit.WriteFile(t, testkit.SegmentFile(dir, base, ".timeindex"), []byte{7: 7, 11: 1})
		if base%20 == 0 {
			testkit.WriteFile(t, testkit.SegmentFile(dir, base, ".txnindex"), txnindex.AppendEntry(nil, txnindex.Entry{FirstOffset: base, LastOffset: base + 1}))
		}
	}
	state := checkpoint.StateFiles{FS: vfs.OS, Dir: dir}
	require.NoError(t, state.Write(checkpoint.State{RecoveryPoint: 2 * manySegments}))
	return dir
}

func getAll(t *testing.T, l *seglog.Log) {
	for offset := range int64(2*manySegments - 2) { // of the sealed segments
		checkValue(t, l, offset)
	}
}

func TestGetWithMoreSegmentsThanMaxOpenSegments(t *testing.T) {
	effort.Slow(t)
	dir, disk := writeManySegments(t), faultfs.New(vfs.OS)
	maps := segment.NewPlaces(1) != nil // not on Windows, nor with 32 bits

	t.Run("needs no system calls or extra descriptors", func(t *testing.T) {
		// The clock stands still, because a read-only log looks for erasures at intervals.
		synctest.Test(t, func(t *testing.T) {
			for _, readOnly := range []bool{false, true} {
				l := testkit.OpenLog(t, dir, seglog.Options{FS: disk, ReadOnly: readOnly, LookupBytes: 48 << 20})
				getAll(t, l)
				getAll(t, l)
				calls := disk.Calls()
				if getAll(t, l); maps {
					require.Equal(t, calls, disk.Calls())
					require.Less(t, disk.Open(), 1024+110)
				}
				require.Len(t, testkit.ReadAll(t, l, 0), 2*manySegments)
				testkit.CloseLog(t, l)
				require.Zero(t, disk.Open()+disk.Mapped())
			}
		})
	})
	t.Run("limits mappings by LookupBytes", func(t *testing.T) {
		const extraMappings = 50
		l := testkit.OpenLog(t, dir, seglog.Options{FS: disk, LookupBytes: extraMappings * 6 << 10})
		var readers sync.WaitGroup
		for range 3 {
			readers.Go(func() { getAll(t, l) })
		}
		readers.Wait()
		getAll(t, l)
		require.LessOrEqual(t, disk.Mapped(), 1030+extraMappings) // the indexes are too small to be mapped
		testkit.CloseLog(t, l)
	})
	t.Run("detects a truncated file", func(t *testing.T) {
		l := testkit.OpenLog(t, dir, seglog.Options{})
		getAll(t, l)
		require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 8, ".log"), 0))
		_, err := l.Get(9)
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		checkValue(t, l, 10)
	})
}
