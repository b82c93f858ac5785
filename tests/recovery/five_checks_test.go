package recovery_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/logtest"
)

// The five failures of docs/reference/comparison.md, which break other logs. Each begins with ten
// records that were synced one by one; bench/peers runs them against those logs.

var fiveChecks = seglog.Options{IndexIntervalBytes: 1, SegmentIndexBytes: 4096}

func tenRecords(t *testing.T, opts seglog.Options, dir string) *seglog.Log {
	t.Helper()
	l, err := seglog.Open(dir, opts)
	require.NoError(t, err)
	for i := range 10 {
		_, err := l.Append([]seglog.Record{nthRecord(i)}, nil)
		require.NoError(t, err)
	}
	return l
}

func nthRecord(i int) seglog.Record { return testkit.One(int64(100+i), fmt.Sprint("record ", i)) }

// requireRecords requires that the log has exactly the records with the given numbers.
func requireRecords(t *testing.T, l *seglog.Log, numbers ...int64) {
	t.Helper()
	found := []int64{}
	for r, err := range l.Records(t.Context(), 0, nil) {
		require.NoError(t, err)
		require.Equal(t, nthRecord(int(r.Offset)).Value, r.Value)
		found = append(found, r.Offset)
	}
	require.Equal(t, numbers, found)
}

// afterCloseAndKill runs a check on a directory that was closed, and on one whose process was
// killed.
func afterCloseAndKill(t *testing.T, check func(t *testing.T, dir string)) {
	t.Run("closed", func(t *testing.T) {
		l := tenRecords(t, fiveChecks, t.TempDir())
		testkit.CloseLog(t, l)
		check(t, l.Dir())
	})
	t.Run("killed", func(t *testing.T) {
		l := tenRecords(t, fiveChecks, filepath.Join(t.TempDir(), "orders-0"))
		defer l.Close()
		check(t, testkit.Crash(t, l))
	})
}

// repairRefused requires that the log does not open, and repairs it.
func repairRefused(t *testing.T, dir string) *seglog.Log {
	t.Helper()
	_, err := seglog.Open(dir, fiveChecks)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	_, err = seglog.Repair(t.Context(), dir, seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
	return testkit.OpenLog(t, dir, fiveChecks)
}

func TestCheckA_ATruncatedLastBatchIsReported(t *testing.T) {
	afterCloseAndKill(t, func(t *testing.T, dir string) {
		path := testkit.SegmentFile(dir, 0, ".log")
		require.NoError(t, os.Truncate(path, testkit.FileSize(t, path)-5))
		// A coarse clock could date the cut before the last sync, as in a copy of a running log.
		require.NoError(t, os.Chtimes(path, time.Time{}, time.Now().Add(time.Second)))
		l := repairRefused(t, dir)
		requireRecords(t, l, testkit.Span(0, 8)...)
		at, err := l.Append([]seglog.Record{nthRecord(10)}, nil)
		require.NoError(t, err)
		require.Equal(t, int64(10), at.BaseOffset)
		l = testkit.Reopen(t, l, fiveChecks)
		requireRecords(t, l, append(testkit.Span(0, 8), 10)...)
		testkit.CloseLog(t, l)
		testkit.RequireSound(t, dir)
	})
}

// The corruption costs one record. After a close, reads report it. After a kill, recovery finds it.
func TestCheckB_AFlippedByteInTheMiddleIsDetected(t *testing.T) {
	effort.Slow(t)
	afterCloseAndKill(t, func(t *testing.T, dir string) {
		bad := testkit.BatchesOf(t, dir, 0)[5]
		testkit.Edit(t, testkit.SegmentFile(dir, 0, ".log"), func(b []byte) []byte {
			b[bad.Position+int64(bad.Size())-4] ^= 1
			return b
		})
		l, err := seglog.Open(dir, fiveChecks)
		if filepath.Base(t.Name()) == "killed" {
			require.ErrorContains(t, err, fmt.Sprint("position ", bad.Position))
			requireRecords(t, repairRefused(t, dir), testkit.Spans(testkit.Span(0, 4), testkit.Span(6, 9))...)
			return
		}
		require.NoError(t, err)
		defer l.Close()
		found, damage := testkit.OffsetsFrom(t, l, 0)
		require.Equal(t, testkit.Spans(testkit.Span(0, 4), testkit.Span(6, 9)), found)
		require.Len(t, damage, 1)
		require.Equal(t, bad.Position, damage[0].Position)
		_, err = l.Get(5)
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		for _, o := range found {
			r, err := l.Get(o)
			require.NoError(t, err)
			require.Equal(t, nthRecord(int(o)).Value, r.Value)
		}
	})
}

func TestCheckC_ATruncatedIndexLosesNoRecords(t *testing.T) {
	for kind, entry := range map[string]int64{".index": 8, ".timeindex": 12} {
		t.Run(kind, func(t *testing.T) {
			afterCloseAndKill(t, func(t *testing.T, dir string) {
				path := testkit.SegmentFile(dir, 0, kind)
				testkit.Edit(t, path, func(b []byte) []byte { // preallocated zeros may follow the entries
					for len(b) > 0 && binary.BigEndian.Uint64(b[len(b)-8:]) == 0 {
						b = b[:len(b)-int(entry)]
					}
					return b[:len(b)-2*int(entry)]
				})
				l := testkit.OpenLog(t, dir, fiveChecks)
				require.Equal(t, int64(10), l.Offsets().End)
				requireRecords(t, l, testkit.Span(0, 9)...)
				for i := range int64(10) {
					require.Equal(t, i, testkit.OffsetForTime(t, l, 100+i))
				}
				at, err := l.Append([]seglog.Record{nthRecord(10)}, nil)
				require.NoError(t, err)
				require.Equal(t, int64(10), at.BaseOffset)
				l = testkit.Reopen(t, l, fiveChecks)
				requireRecords(t, l, testkit.Span(0, 10)...)
				testkit.CloseLog(t, l)
				testkit.RequireSound(t, dir)
			})
		})
	}
}

// On a real file system this is TestPartialAppendIsRolledBack.
func TestCheckD_APartiallyWrittenAppendCanBeRetried(t *testing.T) {
	for moved := range 90 { // bytes written before it fails
		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts := fiveChecks
		opts.FS = disk.FS()
		l := tenRecords(t, opts, "log")
		disk.FailAfter(logtest.Calls{Kind: logtest.Write, Name: "*.log", Nth: 1}, moved, syscall.ENOSPC)
		_, err := l.Append([]seglog.Record{nthRecord(10)}, nil)
		require.ErrorIs(t, err, seglog.ErrNoSpace)
		requireRecords(t, l, testkit.Span(0, 9)...)
		for i := 10; i < 12; i++ {
			at, err := l.Append([]seglog.Record{nthRecord(i)}, nil)
			require.NoError(t, err)
			require.Equal(t, int64(i), at.BaseOffset)
		}
		requireRecords(t, l, testkit.Span(0, 11)...)
		for _, after := range []*logtest.Disk{disk.Kill(), disk} {
			if after == disk {
				require.NoError(t, l.Close())
			}
			opts.FS = after.FS()
			again, err := seglog.Open("log", opts)
			require.NoError(t, err)
			requireRecords(t, again, testkit.Span(0, 11)...)
			require.NoError(t, again.Close())
		}
	}
}

func TestCheckE_APartiallyWrittenBatchStoresNoRecords(t *testing.T) {
	for moved := range 130 {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts := fiveChecks
		opts.FS = disk.FS()
		l := tenRecords(t, opts, "log")
		disk.FailAfter(logtest.Calls{Kind: logtest.Write, Name: "*.log"}, moved, syscall.EIO)
		_, err := l.Append([]seglog.Record{nthRecord(10), nthRecord(11), nthRecord(12)}, nil)
		require.ErrorIs(t, err, syscall.EIO)
		requireRecords(t, l, testkit.Span(0, 9)...)
		for _, after := range []*logtest.Disk{disk.Kill(), disk} {
			if after == disk {
				disk.Heal()
				require.NoError(t, l.Close())
			}
			opts.FS = after.FS()
			again, err := seglog.Open("log", opts)
			require.NoError(t, err)
			requireRecords(t, again, testkit.Span(0, 9)...)
			require.NoError(t, again.Close())
		}
	}
}
