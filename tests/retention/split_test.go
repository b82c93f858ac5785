package retention_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

func splitOptions(disk *logtest.Disk) seglog.Options {
	return seglog.Options{FS: disk.FS(), SegmentIndexBytes: 4096, IndexIntervalBytes: 200, AheadBytes: -1}
}

// appendFives appends batches of five records. Each batch spans several sectors.
func appendFives(t *testing.T, l *seglog.Log, batches int) {
	random := rand.NewChaCha8([32]byte{})
	for range batches {
		records := testkit.Many(5, 1+l.Offsets().End)
		for i := range records {
			records[i].Value = make([]byte, 300)
			_, _ = random.Read(records[i].Value)
		}
		_, err := l.Append(records, nil)
		require.NoError(t, err)
	}
}

// splittable returns a disk with a closed log, whose two segments have three batches each.
func splittable(t *testing.T, codec record.Codec) (*logtest.Disk, []seglog.Record) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := splitOptions(disk)
	opts.Compression = codec
	l := testkit.OpenLog(t, "log", opts)
	appendFives(t, l, 3)
	testkit.Roll(t, l)
	appendFives(t, l, 3)
	all := storedIn(t, l)
	testkit.CloseLog(t, l)
	return disk, all
}

// requireKept checks that a reader and a writer find the same first records of `all`, at least those below offset,
// and that the next append survives a power cut.
func requireKept(t *testing.T, disk *logtest.Disk, all []seglog.Record, offset int64, when string) {
	testkit.RequireVerifyAgrees(t, disk, "log", when)
	opts := splitOptions(disk)
	opts.ReadOnly = true
	reader := testkit.OpenLog(t, "log", opts)
	got := storedIn(t, reader)
	require.GreaterOrEqual(t, len(got), int(offset), when)
	require.Equal(t, all[:len(got)], got, when)

	opts.ReadOnly, opts.RefuseCut = false, true
	l := testkit.OpenLog(t, "log", opts)
	require.Equal(t, got, storedIn(t, l), when)
	require.False(t, testkit.Stats(t, l).Recovery.Rewound, when)
	testkit.AppendEach(t, l, testkit.One(100, "next"))
	require.NoError(t, reader.Refresh())
	require.Len(t, storedIn(t, reader), len(got)+1, when)
	for after := range disk.States(2, level.Seed()) {
		again := testkit.OpenLog(t, "log", splitOptions(after))
		require.Len(t, storedIn(t, again), len(got)+1, when)
		testkit.CloseLog(t, again)
	}
	testkit.CloseLog(t, reader)
	testkit.CloseLog(t, l)
}

func TestACrashInASplitKeepsTheRestOfTheBatch(t *testing.T) {
	for offset, codec := range map[int64]record.Codec{7: record.None, 16: record.Snappy, 23: record.Snappy, 28: record.None} {
		t.Run(fmt.Sprint(offset), func(t *testing.T) {
			t.Parallel()
			disk, all := splittable(t, codec)
			l := testkit.OpenLog(t, "log", splitOptions(disk))
			var crashes []logtest.Crash
			var mu sync.Mutex
			disk.OnCrash(6, level.Seed(), nil, func(c logtest.Crash) {
				mu.Lock()
				defer mu.Unlock()
				crashes = append(crashes, c)
			})
			require.NoError(t, l.TruncateTo(offset))
			disk.OnOp(nil)
			replays := 0
			for _, c := range crashes {
				if _, err := c.Disk.ReadFile(filepath.Join("log", layout.TailName)); err == nil {
					replays++
				}
				requireKept(t, c.Disk, all, offset, c.String())
			}
			require.Positive(t, replays)
			for after := range disk.States(6, level.Seed()) {
				requireKept(t, after, all[:offset], offset, "after the truncation")
			}
		})
	}
}

// killsInTruncation returns the disks that a kill before each operation of a truncation leaves.
func killsInTruncation(t *testing.T, disk *logtest.Disk, l *seglog.Log, offset int64) (killed []*logtest.Disk) {
	var mu sync.Mutex
	disk.OnOp(func(logtest.Op) {
		mu.Lock()
		defer mu.Unlock()
		killed = append(killed, disk.Kill())
	})
	require.NoError(t, l.TruncateTo(offset))
	disk.OnOp(nil)
	require.NotEmpty(t, killed)
	return killed
}

func TestAKillInATruncationLeavesNothingToRepair(t *testing.T) {
	for _, offset := range []int64{20, 23} {
		disk, _ := splittable(t, record.None)
		l := testkit.OpenLog(t, "log", splitOptions(disk))
		for _, disk := range killsInTruncation(t, disk, l, offset) {
			_, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: disk.FS(), OnProblem: func(p seglog.Problem) {
				assert.NotEqual(t, seglog.Damage, p.Severity, "%d: %+v", offset, p)
			}})
			require.NoError(t, err)
			report, err := seglog.Repair(t.Context(), "log", seglog.RepairOptions{FS: disk.FS()})
			require.NoError(t, err)
			require.Empty(t, report.SetAside)
			require.Empty(t, report.Removed)
		}
	}
}

func TestAFailedCallInASplitKeepsTheRestOfTheBatch(t *testing.T) {
	t.Parallel()
	start, all := splittable(t, record.Snappy)
	for _, kind := range []logtest.Kind{logtest.Create, logtest.Write, logtest.Truncate, logtest.Sync, logtest.Rename, logtest.Remove, logtest.SyncDir} {
		for n, failed := 1, true; failed; n++ {
			disk := start.Kill()
			l, err := seglog.Open("log", splitOptions(disk))
			require.NoError(t, err)
			switch calls := (logtest.Calls{Kind: kind, Nth: n}); kind {
			case logtest.Write:
				disk.FailAfter(calls, 30, syscall.EIO)
			case logtest.Sync:
				disk.FailAndForget(calls, syscall.EIO)
			default:
				disk.Fail(calls, syscall.EIO)
			}
			err = l.TruncateTo(23)
			failed = disk.Failed() > 0
			require.True(t, failed || (err == nil && n > 1), "%s %d: %v", kind, n, err)
			disk.Heal()
			require.Equal(t, all[:l.Offsets().End], storedIn(t, l), "%s %d: before a restart", kind, n)
			_ = l.Close() // a failed log returns its error again
			requireKept(t, disk, all, 23, fmt.Sprint(kind, n))
		}
	}
}

// tearSplit returns the disk after a crash while a truncation overwrites the batch of offset 23.
func tearSplit(t *testing.T, disk *logtest.Disk, l *seglog.Log) *logtest.Disk {
	disk.Fail(logtest.Calls{Kind: logtest.Write, Name: "*.log"}, syscall.EIO)
	require.ErrorIs(t, l.TruncateTo(23), syscall.EIO)
	disk.Heal()
	redo, err := disk.ReadFile(filepath.Join(l.Dir(), layout.TailName))
	require.NoError(t, err)
	base, position := int64(binary.BigEndian.Uint64(redo[16:])), int64(binary.BigEndian.Uint64(redo[24:]))
	f, err := disk.FS().OpenFile(filepath.Join(l.Dir(), layout.LogName(base)), os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(redo[32:62], position)
	require.NoError(t, errors.Join(err, f.Close()))
	return disk.Kill()
}

func TestADirAndItsBackupCompleteAnInterruptedSplit(t *testing.T) {
	options := func(disk *logtest.Disk) seglog.DirOptions {
		return seglog.DirOptions{FS: disk.FS(), ManualMaintenance: true, Log: seglog.Options{SegmentIndexBytes: 4096, AheadBytes: -1}}
	}
	disk := logtest.NewDisk(logtest.DiskOptions{})
	d, err := seglog.OpenDir("data", options(disk))
	require.NoError(t, err)
	defer d.Close()
	l := testkit.Create(t, d, "t", 0)
	appendFives(t, l, 6)
	want := storedIn(t, l)[:23]
	disk = tearSplit(t, disk, l)

	var kinds []string
	_, err = seglog.Verify(t.Context(), "data/t-0", seglog.VerifyOptions{FS: disk.FS(), OnProblem: func(p seglog.Problem) {
		kinds = append(kinds, p.Kind)
		assert.NotEqual(t, layout.LogName(0), p.File, "%+v", p)
	}})
	require.NoError(t, err)
	require.Contains(t, kinds, "truncation_pending")
	requireWant := func(d *seglog.Dir) {
		l, err := d.Partition("t", 0)
		require.NoError(t, err)
		require.Equal(t, want, storedIn(t, l))
	}
	readOnly := options(disk)
	readOnly.ReadOnly = true
	requireWant(testkit.OpenDir(t, "data", readOnly))
	writer := testkit.OpenDir(t, "data", options(disk))
	_, err = writer.Backup(t.Context(), "backup")
	require.NoError(t, err)
	_, err = seglog.Restore(t.Context(), "backup", "restored", &seglog.RestoreOptions{FS: disk.FS()})
	require.NoError(t, err)
	requireWant(writer)
	requireWant(testkit.OpenDir(t, "restored", options(disk)))
}

func TestAnOpenReaderSeesTheRestOfATornBatch(t *testing.T) {
	disk, all := splittable(t, record.None)
	opts := splitOptions(disk)
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	defer l.Close()
	opts.ReadOnly = true
	reader := testkit.OpenLog(t, "log", opts)
	tearSplit(t, disk, l)
	require.NoError(t, reader.Refresh())
	require.Equal(t, all[:23], storedIn(t, reader))
}

func TestADamagedRecordOfASplitIsNotReplayed(t *testing.T) {
	disk, _ := splittable(t, record.None)
	l, err := seglog.Open("log", splitOptions(disk))
	require.NoError(t, err)
	defer l.Close()
	disk = tearSplit(t, disk, l)
	path := filepath.Join("log", layout.TailName)
	whole, err := disk.ReadFile(path)
	require.NoError(t, err)
	moved := slices.Clone(whole)
	moved[30] ^= 1
	for _, damaged := range [][]byte{nil, whole[:100], moved} {
		require.NoError(t, disk.WriteFile(path, damaged))
		_, err := seglog.Open("log", splitOptions(disk))
		require.ErrorContains(t, err, "interrupted truncation, is damaged")
	}
	require.NoError(t, disk.WriteFile(path, whole))
	require.Len(t, storedIn(t, testkit.OpenLog(t, "log", splitOptions(disk))), 23)
}

func TestASplitNeedsNoSpaceForACopyOfTheSegment(t *testing.T) {
	opts := splitOptions(logtest.NewDisk(logtest.DiskOptions{Capacity: 400 << 10}))
	opts.Sync = seglog.SyncNever
	l := testkit.OpenLog(t, "log", opts)
	appendFives(t, l, 200)
	require.NoError(t, l.TruncateTo(998))
	require.Len(t, storedIn(t, l), 998)
	require.Len(t, testkit.Segments(t, l), 1)
}

func TestReadersSeeTheRestOfABatchThroughoutItsSplit(t *testing.T) {
	l := testkit.OpenLog(t, "log", splitOptions(logtest.NewDisk(logtest.DiskOptions{})))
	_, err := l.Append(testkit.Many(200, 1), nil)
	require.NoError(t, err)
	var done atomic.Bool
	var readers sync.WaitGroup
	for _, opts := range []seglog.IterOptions{{To: 3}, {To: 3, Durable: true}, {To: 3, Isolation: seglog.ReadCommitted}} {
		readers.Go(func() {
			for ok := true; ok && !done.Load(); {
				n := 0
				for _, err := range l.Records(t.Context(), 0, &opts) {
					ok = assert.NoError(t, err) && ok
					n++
				}
				ok = assert.Equal(t, 3, n, "%+v", opts) && ok
			}
		})
	}
	for end := int64(199); end > 150; end-- {
		assert.NoError(t, l.TruncateTo(end))
	}
	done.Store(true)
	readers.Wait()
}

func TestALogOpensAfterAKillInATruncationAndALaterPowerCut(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenLog(t, "log", splitOptions(disk))
	appendFives(t, l, 1)
	require.NoError(t, l.SetLeaderEpoch(l.LeaderEpoch()))
	_, err := l.Append(testkit.Many(5, 10), &seglog.AppendOptions{Producer: &seglog.Producer{ID: 1}})
	require.NoError(t, err)
	require.NoError(t, l.ForceTruncateTo(8)) // leaves a gap, at which recovery can end the log
	appendFives(t, l, 1)
	l = testkit.Reopen(t, l, splitOptions(disk))
	for _, disk := range killsInTruncation(t, disk, l, 5) {
		l := testkit.OpenLog(t, "log", splitOptions(disk))
		appendFives(t, l, 1)
		testkit.Roll(t, l)
		l = testkit.Reopen(t, l, splitOptions(disk))
		for after := range disk.States(4, level.Seed()) {
			require.Equal(t, storedIn(t, l), storedIn(t, testkit.OpenLog(t, "log", splitOptions(after))))
		}
	}
}
