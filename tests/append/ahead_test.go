package append_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// preallocatedBytes returns the number of bytes after the last batch in a segment's log file.
func preallocatedBytes(t *testing.T, disk *logtest.Disk, base int64) int {
	t.Helper()
	data, err := disk.ReadFile(path.Join("log", layout.LogName(base)))
	require.NoError(t, err)
	end := 0
	for _, b := range testkit.ParseAll(t, data) {
		end = int(b.Position) + b.Size()
	}
	return len(data) - end
}

func TestPreallocationStartsOnlyAfterEnoughWrites(t *testing.T) {
	opts := testkit.Roomy
	opts.AheadBytes = 0 // 4 MiB
	l := testkit.OpenAhead(t, logtest.NewDisk(logtest.DiskOptions{}), opts)
	for range 10 {
		l.Fill(10)
		require.Zero(t, preallocatedBytes(t, l.Disk, 0))
	}
	mapped := l.Disk.Mapped()
	l.Fill(1000)
	require.Equal(t, mapped+1, l.Disk.Mapped())
	size, err := l.Disk.FS().Stat(path.Join("log", layout.LogName(0)))
	require.NoError(t, err)
	require.LessOrEqual(t, int64(preallocatedBytes(t, l.Disk, 0)), size.Size()/2, "no more than what was written")
	require.NotZero(t, preallocatedBytes(t, l.Disk, 0))
}

func TestNegativeAheadBytesDisablesPreallocation(t *testing.T) {
	opts := testkit.Roomy
	opts.AheadBytes = -1
	l := testkit.OpenAhead(t, logtest.NewDisk(logtest.DiskOptions{}), opts)
	l.Fill(1000)
	require.Zero(t, preallocatedBytes(t, l.Disk, 0))
}

// A file that is no longer being written contains only its batches. A roll must not leave that to the background:
// after a kill, Kafka would take the zeros for damage, and delete all later segments.
func TestPreallocatedSpaceIsTruncated(t *testing.T) {
	for _, row := range []struct {
		name string
		do   func(l *testkit.AheadLog) error
	}{
		{"by a roll", func(l *testkit.AheadLog) error {
			_, err := l.Roll()
			return err
		}},
		{"by closing", func(l *testkit.AheadLog) error { return l.Close() }},
		{"by a truncation", func(l *testkit.AheadLog) error { return l.TruncateTo(17) }},
		{"by a roll after a gap", func(l *testkit.AheadLog) error {
			_, err := l.AppendReplicated(testkit.PlainBatch(t, 5000, 5001), nil)
			if err == nil {
				_, err = l.Roll()
			}
			return err
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			l := testkit.OpenAhead(t, logtest.NewDisk(logtest.DiskOptions{}), testkit.Roomy)
			l.Fill(100)
			require.NotZero(t, preallocatedBytes(t, l.Disk, 0))
			require.NoError(t, row.do(l))
			require.Zero(t, preallocatedBytes(t, l.Disk, 0))
		})
	}
}

// The truncate must be durable before the recovery point passes the segment, because recovery then skips it.
func TestSealedSegmentHasNoPreallocatedSpaceAfterPowerCut(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenAhead(t, disk, testkit.Roomy)
	l.Fill(100)
	require.NoError(t, l.Sync()) // the records are durable, but the final file size is not
	_, err := l.Roll()
	require.NoError(t, err)
	l.Fill(1)
	require.NoError(t, l.Close())
	for state := range disk.States(200, 1) {
		require.Zero(t, preallocatedBytes(t, state, 0), state.String())
	}
}

func TestKilledWriterLeavesZeroTailAndLosesNothing(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenAhead(t, disk, testkit.Roomy)
	l.Fill(700)
	killed := disk.Kill()
	left := preallocatedBytes(t, killed, 0)
	require.NotZero(t, left)
	require.LessOrEqual(t, int64(left), testkit.Roomy.AheadBytes)

	report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: killed.FS()})
	require.NoError(t, err)
	require.Zero(t, report.Damage)
	tail := report.Problems[len(report.Problems)-1]
	require.Equal(t, "zero_tail", tail.Kind)
	require.Equal(t, seglog.Warning, tail.Severity)

	view := testkit.OpenAhead(t, killed, seglog.Options{ReadOnly: true})
	require.Empty(t, testkit.Stats(t, view.Log).Recovery.Cut)
	require.EqualValues(t, 700, view.Offsets().End)

	var told bytes.Buffer
	opts := testkit.Roomy
	opts.Logger = slog.New(slog.NewTextHandler(&told, nil))
	again := testkit.OpenAhead(t, killed, opts)
	require.Len(t, testkit.ReadAll(t, again.Log, 0), 700)
	cut := testkit.Stats(t, again.Log).Recovery.Cut
	require.Len(t, cut, 1)
	require.True(t, cut[0].Zeros)
	require.EqualValues(t, left, cut[0].Bytes)
	require.Empty(t, testkit.Stats(t, again.Log).Recovery.SetAside)
	require.NotContains(t, told.String(), "level=WARN")
	require.NoError(t, again.Close())
	require.Zero(t, preallocatedBytes(t, killed, 0))
}

// The batch lengths are written last. A kill can leave a set with no lengths, or with only the first ones.
func TestBatchesWithUnwrittenLengthAreDiscarded(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenAhead(t, disk, testkit.Roomy)
	l.Fill(100)
	name := path.Join("log", layout.LogName(0))
	data, err := disk.ReadFile(name)
	require.NoError(t, err)
	end := len(data) - preallocatedBytes(t, disk, 0)
	first, second := testkit.PlainBatch(t, 100, 104), testkit.PlainBatch(t, 105, 109)
	for _, row := range []struct {
		name    string
		lengths int
		want    int64
	}{{"no length yet", 0, 100}, {"the first length", 1, 105}} {
		t.Run(row.name, func(t *testing.T) {
			killed := disk.Kill()
			stored := append(slices.Clone(first), second...)
			if row.lengths < 1 {
				clear(stored[8:12])
			}
			clear(stored[len(first)+8:][:4])
			require.NoError(t, killed.WriteFile(name, append(append(slices.Clone(data[:end]), stored...), make([]byte, 9000)...)))

			view := testkit.OpenAhead(t, killed, seglog.Options{ReadOnly: true})
			require.Equal(t, row.want, view.Offsets().End)
			require.Empty(t, testkit.Stats(t, view.Log).Recovery.Damaged)
			again := testkit.OpenAhead(t, killed, seglog.Options{RefuseCut: true})
			require.Equal(t, row.want, again.Offsets().End)
			require.Empty(t, testkit.Stats(t, again.Log).Recovery.SetAside)
		})
	}
}

// The disk fills up between two preallocations. Appends succeed until one needs more space.
func TestFullDiskFailsAppendAfterPreallocatedSpaceIsUsed(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{Capacity: 600 << 10})
	l := testkit.OpenAhead(t, disk, seglog.Options{Sync: seglog.SyncNever, AheadBytes: 128 << 10, SegmentIndexBytes: 24 << 10})
	l.Fill(800)
	for preallocatedBytes(t, disk, 0) < 50_000 {
		l.Fill(10)
	}
	before := l.Next
	disk.SetCapacity(0)
	n := 0
	var err error
	for ; err == nil; n++ {
		require.Less(t, n, 10_000, "the disk does not fill up")
		_, err = l.Append([]seglog.Record{{Timestamp: 5, Value: testkit.Noise(1000)}}, nil)
	}
	require.ErrorIs(t, err, seglog.ErrNoSpace)
	require.Greater(t, n, 10, "the preallocated space was used: %v", err)
	require.Nil(t, testkit.Stats(t, l.Log).Failed)
	require.Len(t, testkit.ReadAll(t, l.Log, 0), before+n-1)
	disk.SetCapacity(1 << 30)
	l.Fill(2000)
	require.NoError(t, l.Close())
	require.Len(t, testkit.ReadAll(t, testkit.OpenAhead(t, disk, testkit.Roomy).Log, 0), before+2000+n-1)
}

// If fallocate or mmap fails, appends use write calls.
func TestAppendsContinueWithoutPreallocation(t *testing.T) {
	for _, kind := range []logtest.Kind{logtest.Preallocate, logtest.Map} {
		t.Run(string(kind), func(t *testing.T) {
			disk := logtest.NewDisk(logtest.DiskOptions{})
			l := testkit.OpenAhead(t, disk, testkit.Roomy)
			l.Fill(20)
			disk.Fail(logtest.Calls{Kind: kind, Name: "*.log", Onwards: true}, segment.ErrFull)
			l.Fill(500)
			require.Zero(t, preallocatedBytes(t, disk, 0))
			disk.Heal()
			l.Fill(500)
			require.NotZero(t, preallocatedBytes(t, disk, 0), "preallocation is retried")
			require.Len(t, testkit.ReadAll(t, l.Log, 0), 1020)
		})
	}
}

// While a writer is running, a read-only log sees every record once and reports no corruption.
func TestReadOnlyLogTreatsPreallocatedSpaceAsEnd(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := testkit.Roomy
	opts.SegmentBytes = 40_000
	l := testkit.OpenAhead(t, disk, opts)
	view := testkit.OpenAhead(t, disk, seglog.Options{ReadOnly: true})
	for i := range 40 {
		l.Fill(1 + i*7%40)
		require.NoError(t, view.Refresh())
		require.Equal(t, l.Offsets().End, view.Offsets().End)
		require.Len(t, testkit.ReadAll(t, view.Log, 0), l.Next)
		require.Empty(t, testkit.Stats(t, view.Log).Recovery.Damaged)
		require.Empty(t, testkit.Stats(t, view.Log).Recovery.Cut)
	}
}

// Another process has sealed the segment, but has not yet truncated its preallocated space.
func TestSealedSegmentWithZeroTailIsReadable(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenAhead(t, disk, testkit.Roomy)
	l.Fill(100)
	_, err := l.Roll()
	require.NoError(t, err)
	l.Fill(10)
	require.NoError(t, l.Close())
	name := path.Join("log", layout.LogName(0))
	data, err := disk.ReadFile(name)
	require.NoError(t, err)
	for _, left := range []int{1, 5, 16, 17, 5000} {
		require.NoError(t, disk.WriteFile(name, append(slices.Clone(data), make([]byte, left)...)))
		view := testkit.OpenAhead(t, disk, seglog.Options{ReadOnly: true})
		require.Len(t, testkit.ReadAll(t, view.Log, 0), 110, "%d zeros", left)
	}
}

func TestCrashOfPreallocatedLogLeavesPrefix(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	model := &logtest.Model{}
	l := testkit.OpenAhead(t, disk, testkit.Roomy)
	for i := range 200 {
		_, err := model.Append(l.Log, []seglog.Record{{Value: testkit.Noise(50 + i)}}, nil)
		require.NoError(t, err)
	}
	require.NoError(t, model.Check(context.Background(), l.Log))
	for state := range disk.States(effort.Size(10, 100), 3) {
		testkit.RequireSurvived(t, logtest.Crash{Disk: state, Claims: model.Claims()}, testkit.Roomy, state.String())
	}
}

// killedAfterRoll returns a log of 110 records whose sealed segment still has preallocated space, and the disk
// after a kill at that point.
func killedAfterRoll(t *testing.T) (l *testkit.AheadLog, killed *logtest.Disk) {
	t.Helper()
	l = testkit.OpenAhead(t, logtest.NewDisk(logtest.DiskOptions{}), testkit.Roomy)
	l.Fill(100)
	l.Disk.Fail(logtest.Calls{Kind: logtest.Truncate, Name: "*.log"}, syscall.EIO)
	_, err := l.Roll()
	require.NoError(t, err)
	l.Fill(10)
	killed = l.Disk.Kill()
	require.NotZero(t, preallocatedBytes(t, killed, 0))
	return l, killed
}

// A kill between a roll and its truncate leaves preallocated space in a sealed segment. Verify and readers
// accept it, and recovery truncates it.
func TestZeroTailOfSealedSegmentAfterKillIsNotCorruption(t *testing.T) {
	l, killed := killedAfterRoll(t)
	disk := l.Disk

	for what, at := range map[string]*logtest.Disk{"writer running": disk, "killed": killed} {
		report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: at.FS()})
		require.NoError(t, err)
		require.Zero(t, report.Damage, "%s: %v", what, report.Problems)
		view := testkit.OpenAhead(t, at, seglog.Options{ReadOnly: true})
		require.Len(t, testkit.ReadAll(t, view.Log, 0), 110)
	}
	disk.Heal()
	require.NoError(t, l.Close(), "Close retries the truncate")
	require.Zero(t, preallocatedBytes(t, disk, 0))

	again := testkit.OpenAhead(t, killed, testkit.Roomy)
	require.Len(t, testkit.ReadAll(t, again.Log, 0), 110)
	require.Zero(t, preallocatedBytes(t, killed, 0))
	for _, cut := range testkit.Stats(t, again.Log).Recovery.Cut {
		require.True(t, cut.Zeros, "%s", cut)
	}
}

// Record values may contain encoded batches, as in a mirror or a dead-letter queue. In a half-written set, these
// count neither as records nor as corruption, whatever their offsets.
func TestBatchesEmbeddedInHalfWrittenSetAreIgnored(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenAhead(t, disk, testkit.Roomy)
	l.Fill(100)
	name := path.Join("log", layout.LogName(0))
	data, err := disk.ReadFile(name)
	require.NoError(t, err)
	data = data[:len(data)-preallocatedBytes(t, disk, 0)]
	for _, first := range []int64{200, 101} { // 101 is the next offset after the set
		t.Run(fmt.Sprint(first), func(t *testing.T) {
			inner := append(testkit.PlainBatch(t, first, first+4), testkit.PlainBatch(t, first+5, first+9)...)
			set := testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 100}, testkit.At(100, 5, string(inner)))
			clear(set[8:12])
			killed := func() *logtest.Disk {
				left := disk.Kill()
				require.NoError(t, left.WriteFile(name, slices.Concat(data, set, make([]byte, 9000))))
				return left
			}

			view := testkit.OpenAhead(t, killed(), seglog.Options{ReadOnly: true})
			require.EqualValues(t, 100, view.Offsets().End)
			require.Empty(t, testkit.Stats(t, view.Log).Recovery.Damaged)
			for _, refuse := range []bool{false, true} {
				again := testkit.OpenAhead(t, killed(), seglog.Options{RefuseCut: refuse})
				require.EqualValues(t, 100, again.Offsets().End)
				require.Empty(t, testkit.Stats(t, again.Log).Recovery.SetAside)
			}
			report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: killed().FS()})
			require.NoError(t, err)
			require.EqualValues(t, 100, report.Records)
			require.Zero(t, report.Damage, "%v", report.Problems)
			repaired, err := seglog.Repair(t.Context(), "log", seglog.RepairOptions{Apply: true, FS: killed().FS()})
			require.NoError(t, err)
			require.EqualValues(t, 100, repaired.End)
		})
	}
}

// A complete set whose length was zeroed later resembles a half-written one. But the batches after it belong to
// the log.
func TestBatchesAfterZeroedLengthAreNotMistakenForValues(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenAhead(t, disk, testkit.Roomy)
	l.Fill(100)
	name := path.Join("log", layout.LogName(0))
	data, err := disk.ReadFile(name)
	require.NoError(t, err)
	data = data[:len(data)-preallocatedBytes(t, disk, 0)]
	set := testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 100}, testkit.At(100, 5, string(testkit.PlainBatch(t, 101, 104))))
	clear(set[8:12])
	damaged := func() *logtest.Disk {
		left := disk.Kill()
		require.NoError(t, left.WriteFile(name, slices.Concat(data, set, testkit.PlainBatch(t, 101, 109), make([]byte, 9000))))
		return left
	}

	view := testkit.OpenAhead(t, damaged(), seglog.Options{ReadOnly: true})
	require.EqualValues(t, 110, view.Offsets().End)
	require.Len(t, testkit.Stats(t, view.Log).Recovery.Damaged, 1)
	_, err = seglog.Open("log", seglog.Options{RefuseCut: true, FS: damaged().FS()})
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	again := testkit.OpenAhead(t, damaged(), testkit.Roomy)
	require.Len(t, testkit.Stats(t, again.Log).Recovery.SetAside, 1)
}

// A length past the end of the file means a torn write or a corrupt length. Valid batches after it must not be
// lost, even if compaction has left offset gaps between them.
func TestValidBatchesAfterOversizedLengthAreNotDiscarded(t *testing.T) {
	for name, next := range map[string][]byte{"valid": testkit.PlainBatch(t, 9, 9), "damaged as well": flipped(testkit.PlainBatch(t, 9, 9), 70)} {
		t.Run(name, func(t *testing.T) {
			long := flipped(testkit.PlainBatch(t, 5, 5), 8)
			log := slices.Concat(testkit.PlainBatch(t, 0, 0), long, next, testkit.PlainBatch(t, 12, 12), testkit.PlainBatch(t, 15, 15))
			dir := t.TempDir()
			testkit.WriteFile(t, filepath.Join(dir, layout.LogName(0)), log)
			_, err := seglog.Open(dir, seglog.Options{RefuseCut: true})
			require.ErrorIs(t, err, seglog.ErrCorrupt)
			l := testkit.OpenLog(t, dir, seglog.Options{})
			require.Len(t, testkit.Stats(t, l).Recovery.SetAside, 1)
			require.NoError(t, l.Close())
		})
	}
}

// The corrupt batch has a zero length and a corrupt body, and the file ends in zeros, as after a kill. A
// read-only log continues with the batches after it.
func TestValidBatchesAfterCorruptLengthAndBodyAreNotDiscarded(t *testing.T) {
	for name, bad := range map[string][]byte{"a value": flipped(testkit.PlainBatch(t, 1, 1), 70), "all of it": make([]byte, len(testkit.PlainBatch(t, 1, 1)))} {
		t.Run(name, func(t *testing.T) {
			clear(bad[8:12])
			dir := t.TempDir()
			testkit.WriteFile(t, filepath.Join(dir, layout.LogName(0)), slices.Concat(testkit.PlainBatch(t, 0, 0), bad, testkit.PlainBatch(t, 2, 2), testkit.PlainBatch(t, 3, 3), make([]byte, 9000)))
			view := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
			require.EqualValues(t, 4, view.Offsets().End)
			require.Len(t, testkit.Stats(t, view).Recovery.Damaged, 1)
			_, err := seglog.Open(dir, seglog.Options{RefuseCut: true})
			require.ErrorIs(t, err, seglog.ErrCorrupt)
		})
	}
}

func flipped(b []byte, at int) []byte {
	b[at] ^= 0x40
	return b
}

// Recovery does not need the recovery point for this.
func TestZeroTailOfSealedSegmentIsTruncatedWithoutStateFile(t *testing.T) {
	_, killed := killedAfterRoll(t)
	left := preallocatedBytes(t, killed, 0)
	for _, name := range []string{layout.SeglogStateName, layout.SeglogStateCopyName} {
		if err := killed.FS().Remove(path.Join("log", name)); !errors.Is(err, fs.ErrNotExist) {
			require.NoError(t, err)
		}
	}

	again := testkit.OpenAhead(t, killed, testkit.Roomy)
	require.Len(t, testkit.ReadAll(t, again.Log, 0), 110)
	require.Zero(t, preallocatedBytes(t, killed, 0))
	recovery := testkit.Stats(t, again.Log).Recovery
	require.Empty(t, recovery.Damaged)
	require.Contains(t, recovery.Cut, seglog.Cut{
		File: layout.LogName(0), Position: recovery.Cut[0].Position, Bytes: int64(left), Zeros: true, Reason: recovery.Cut[0].Reason,
	})
}

// A key lookup restarts after a concurrent compaction. Truncating preallocated space must not look like one.
func TestKeyLookupDoesNotRestartWhenZeroTailIsTruncated(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenAhead(t, disk, testkit.Roomy)
	l.Fill(1000)
	view := testkit.OpenAhead(t, disk, seglog.Options{ReadOnly: true})
	look := func(do func()) (asked int) {
		ctx := &testkit.Meanwhile{Context: t.Context(), Do: do}
		_, found, err := view.LatestByKey(ctx, []byte("none"))
		require.NoError(t, err)
		require.False(t, found)
		return ctx.Asked
	}
	calm := look(func() {})
	require.Greater(t, calm, 2)
	require.Equal(t, calm, look(func() {
		_, err := l.Roll()
		require.NoError(t, err)
		testkit.Eventually(t, func() bool { return preallocatedBytes(t, disk, 0) == 0 })
	}))
}
