package robustness_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

// faultWorkload continues after any error, like a program that only logs its errors. It records the result of each
// call.
type faultWorkload struct {
	t      *testing.T
	what   string
	opts   seglog.Options
	log    *seglog.Log
	model  *logtest.Model
	errors []error
	next   int
}

func newFaultWorkload(t *testing.T, what string) *faultWorkload {
	opts := testkit.Small
	opts.AheadBytes = *testkit.Ahead
	return &faultWorkload{t: t, what: what, opts: opts, model: &logtest.Model{}}
}

func (c *faultWorkload) note(err error) {
	if err != nil {
		c.errors = append(c.errors, err)
	}
}

func (c *faultWorkload) run(disk *logtest.Disk) {
	opts := c.opts
	opts.FS = disk.FS()
	l, err := seglog.Open("log", opts)
	if err != nil {
		c.note(err)
		return
	}
	c.log = l
	for i := range 14 {
		c.append(1+i%3, seglog.SyncPolicy(i%3/2))
		switch i {
		case 4, 9:
			_, err := l.Roll()
			c.note(err)
		case 6:
			to := max(0, l.Offsets().End-2)
			done := c.model.Truncating(to)
			err := l.TruncateTo(to)
			done(err)
			c.note(err)
		case 11:
			done := c.model.Deleting(4)
			err := l.DeleteBefore(4)
			if err == nil {
				done(4)
			}
			c.note(err)
		}
		c.read()
	}
	err = l.Sync()
	if err == nil {
		c.model.Synced()
	}
	c.note(err)
	c.read()
	c.note(l.Close())
}

func (c *faultWorkload) append(n int, policy seglog.SyncPolicy) {
	records := make([]seglog.Record, n)
	for i := range records {
		c.next++
		records[i].Value = fmt.Appendf(nil, "value %d %0*d", c.next, c.next*7%150, 0)
	}
	for range 2 { // retry once after a failure
		base := c.log.Offsets().End
		at, err := c.model.Append(c.log, records, &seglog.AppendOptions{Sync: &policy})
		if err == nil {
			require.Equal(c.t, base, at.BaseOffset, c.what)
			return
		}
		c.note(err)
	}
}

// read checks that the log returns what was written, whichever calls have failed.
func (c *faultWorkload) read() {
	err := c.model.Check(c.t.Context(), c.log)
	if !testkit.Known(err) {
		require.NoError(c.t, err, c.what)
	}
	c.note(err)
}

// Each file system call of a workload fails once, in each possible way.
func TestNoFailureLosesOrInventsARecord(t *testing.T) {
	for _, opts := range testkit.BothWays(testkit.Small) {
		t.Run(fmt.Sprint("ahead ", opts.AheadBytes), func(t *testing.T) {
			t.Parallel()
			everyFault(t, opts)
		})
	}
}

func everyFault(t *testing.T, opts seglog.Options) {
	n := 0
	for disk := range logtest.Faults(logtest.NewDisk(logtest.DiskOptions{}), func(disk *logtest.Disk) {
		c := newFaultWorkload(t, "without a fault")
		c.opts = opts
		c.run(disk)
		require.Empty(t, c.errors)
	}) {
		if n++; n%max(1, *testkit.FaultsEvery/5) != 0 {
			continue // -faults.every selects a sample
		}
		c := newFaultWorkload(t, disk.String())
		c.opts = opts
		c.run(disk)
		for _, err := range c.errors {
			require.True(t, testkit.Known(err), "%s: %v", disk, err)
		}
		require.Zero(t, disk.Open(), "%s: files left open", disk)
		require.Zero(t, disk.Mapped(), "%s: mappings left", disk)
		require.Zero(t, disk.Locked(), "%s: locks left", disk)
		// Check the disk after a kill, and then after a power cut.
		crash := logtest.Crash{Killed: true, Disk: disk.Kill(), Claims: c.model.Claims()}
		testkit.RequireSurvived(t, crash, testkit.Small, fmt.Sprintf("after %s", disk))
		crash.Killed = false
		for crash.Disk = range disk.States(3, uint64(n)) {
			testkit.RequireSurvived(t, crash, testkit.Small, fmt.Sprintf("after %s, %s", disk, crash.Disk))
		}
	}
	t.Logf("%d faults", n)
}

// A full truncation fsyncs the new start offset before it removes the old records. Unsynced records are then
// below the log start, so Open must not report them as corrupt after a power cut.
func TestALogOpensAfterAnInterruptedFullTruncation(t *testing.T) {
	for _, opts := range testkit.BothWays(seglog.Options{Sync: seglog.SyncNever, SegmentIndexBytes: 4096}) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts.FS = disk.FS()
		l, err := seglog.Open("log", opts)
		require.NoError(t, err)
		testkit.AppendEach(t, l, seglog.Record{Value: []byte("on disk")})
		require.NoError(t, l.Sync())
		for range 6 {
			testkit.AppendEach(t, l, seglog.Record{Value: bytes.Repeat([]byte("perhaps"), 100)})
		}
		disk.Fail(logtest.Calls{Kind: logtest.Remove}, syscall.EIO)
		require.ErrorIs(t, l.TruncateFullyAndStartAt(100), seglog.ErrFailed)
		require.ErrorIs(t, l.Close(), seglog.ErrFailed)
		disk.Heal()
		states := 0
		for state := range disk.States(effort.Size(10, 100), 1) {
			opts.FS = state.FS()
			l, err := seglog.Open("log", opts)
			require.NoError(t, err, "%s", state)
			require.Equal(t, seglog.Offsets{Start: 100, Durable: 100, End: 100}, l.Offsets(), "%s", state)
			require.NoError(t, l.Close())
			states++
		}
		require.Positive(t, states)
	}
}

// A log must open on a full disk after a close or a kill, or no space could be freed. Reads work, whole
// segments can be deleted, and appends succeed again once there is space.
func TestALogOpensOnAFullDisk(t *testing.T) {
	opts := seglog.Options{SegmentBytes: 2000, SegmentIndexBytes: 1200, IndexIntervalBytes: 1, RetentionTime: -1}
	build := func(t *testing.T, closed bool) (*logtest.Disk, []int64) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		o := opts
		o.FS = disk.FS()
		l, err := seglog.Open("log", o)
		require.NoError(t, err)
		for i := range int64(100) {
			testkit.AppendEach(t, l, testkit.One(100+i, fmt.Sprint("record ", i)))
		}
		all := testkit.Bases(t, l)
		require.Len(t, all, 4)
		killed := disk.Kill()
		require.NoError(t, l.Close())
		if closed {
			return disk, all
		}
		return killed, all
	}
	remove := func(t *testing.T, disk *logtest.Disk, names ...string) {
		for _, name := range names {
			require.NoError(t, disk.FS().Remove(name))
		}
	}
	for _, row := range []struct {
		name   string
		closed bool
		damage func(t *testing.T, disk *logtest.Disk, bases []int64)
	}{
		{"closed", true, nil},
		{"killed", false, nil},
		{"closed, and indexes are lost", true, func(t *testing.T, disk *logtest.Disk, bases []int64) {
			for _, base := range []int64{bases[1], bases[len(bases)-1]} {
				remove(t, disk, testkit.SegmentFile("log", base, ".index"), testkit.SegmentFile("log", base, ".timeindex"))
			}
		}},
		{"killed, and indexes are lost", false, func(t *testing.T, disk *logtest.Disk, bases []int64) {
			for _, base := range []int64{bases[1], bases[len(bases)-1]} {
				remove(t, disk, testkit.SegmentFile("log", base, ".index"), testkit.SegmentFile("log", base, ".timeindex"))
			}
		}},
		{"killed, and nothing is known to be durable", false, func(t *testing.T, disk *logtest.Disk, _ []int64) {
			for _, name := range []string{"log/seglog.state", "log/seglog.state.copy"} {
				require.NoError(t, disk.WriteFile(name, checkpoint.AppendState(nil, checkpoint.State{})))
			}
		}},
		{"closed, and its state is lost", true, func(t *testing.T, disk *logtest.Disk, _ []int64) {
			remove(t, disk, "log/seglog.state", "log/seglog.state.copy")
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			disk, bases := build(t, row.closed)
			if row.damage != nil {
				row.damage(t, disk, bases)
			}
			disk.SyncAll()
			full := func() {
				disk.Fail(logtest.Calls{Kind: logtest.Write}, syscall.ENOSPC)
				disk.Fail(logtest.Calls{Kind: logtest.Preallocate}, syscall.ENOSPC)
			}
			start := int64(0)
			requireIntact := func(l *seglog.Log) {
				t.Helper()
				require.Equal(t, testkit.Span(start, 99), testkit.OffsetsOf(testkit.ReadAll(t, l, start)))
				for o := start; o < 100; o++ {
					r, err := l.Get(o)
					require.NoError(t, err)
					require.Equal(t, fmt.Sprint("record ", o), string(r.Value))
					require.Equal(t, o, testkit.OffsetForTime(t, l, 100+o))
				}
				for _, s := range testkit.Segments(t, l) {
					require.Equal(t, 100+s.NextOffset-1, s.MaxTimestamp)
				}
			}
			open := func() *seglog.Log {
				t.Helper()
				o := opts
				o.FS = disk.FS()
				l, err := seglog.Open("log", o)
				require.NoError(t, err)
				at := l.Offsets()
				if !row.closed { // this disk rejects the rewrite of the tail, so the tail is not durable
					require.LessOrEqual(t, at.Durable, int64(100))
					at.Durable = 100
				}
				require.Equal(t, seglog.Offsets{Start: start, Durable: 100, End: 100}, at)
				require.Empty(t, testkit.Stats(t, l).Recovery.Cut)
				return l
			}
			requireFull := func(l *seglog.Log) {
				t.Helper()
				for range 2 {
					_, err := l.Append(testkit.Many(1, 500), nil)
					require.ErrorIs(t, err, seglog.ErrNoSpace)
				}
				require.Nil(t, testkit.Stats(t, l).Failed)
			}

			full()
			l := open()
			requireIntact(l)
			requireFull(l)
			// Moving the log start to a segment boundary needs no space.
			start = bases[1]
			require.NoError(t, l.DeleteBefore(start))
			require.Equal(t, start, l.Offsets().Start)
			requireIntact(l)
			// Moving it inside a segment does. The call fails, but still removes the earlier segments.
			require.ErrorIs(t, l.DeleteBefore(bases[2]+1), seglog.ErrNoSpace)
			start = bases[2]
			require.Equal(t, start, l.Offsets().Start)
			_, err := l.ApplyRetention(t.Context())
			require.NoError(t, err)
			requireIntact(l)

			// Kill or close the log, and reopen it on the full disk.
			killed := disk.Kill()
			if err := l.Close(); err != nil {
				require.ErrorIs(t, err, seglog.ErrNoSpace)
			}
			for _, again := range []*logtest.Disk{disk, killed} {
				disk = again
				disk.Heal()
				full()
				l = open()
				requireIntact(l)
				requireFull(l)

				disk.Heal() // space is available again
				testkit.AppendEach(t, l, testkit.One(200, "record 100"))
				require.Equal(t, int64(101), l.Offsets().Durable)
				crashed := disk.Kill()
				require.NoError(t, l.Close())
				for _, after := range []*logtest.Disk{disk, crashed} {
					o := opts
					o.FS = after.FS()
					l, err := seglog.Open("log", o)
					require.NoError(t, err)
					require.Equal(t, after == disk, testkit.Stats(t, l).Recovery.Clean)
					require.Equal(t, testkit.Span(start, 100), testkit.OffsetsOf(testkit.ReadAll(t, l, start)))
					require.NoError(t, l.Close())
					report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: after.FS(), Jobs: 1})
					require.NoError(t, err)
					require.Zero(t, report.Damage, "%v", report.Problems)
				}
			}
		})
	}
}

// After a failed fsync, the next Open rewrites the unsynced tail. On a full disk the tail does not count as
// durable until that rewrite succeeds.
func TestATailIsNotDurableWhileAFullDiskPreventsItsRewrite(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.Options{FS: disk.FS(), SegmentIndexBytes: 4096}
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(5, 0)...)
	never := seglog.SyncNever
	for _, r := range testkit.Many(5, 5) {
		_, err := l.Append([]seglog.Record{r}, &seglog.AppendOptions{Sync: &never})
		require.NoError(t, err)
	}
	disk.FailAndForget(logtest.Calls{Kind: logtest.Sync, Name: "*.log"}, syscall.ENOSPC)
	require.ErrorIs(t, l.Sync(), seglog.ErrFailed)
	_ = l.Close()
	disk.Heal()
	requireDurable := func(at seglog.Offsets) {
		t.Helper()
		for state := range disk.States(10, 1) {
			o := opts
			o.FS = state.FS()
			l, err := seglog.Open("log", o)
			require.NoError(t, err, "%s", state)
			require.GreaterOrEqual(t, l.Offsets().End, at.Durable, "%s", state)
			testkit.ReadAll(t, l, 0)
			_ = l.Close() // may fail on a full disk
		}
	}
	disk.SetCapacity(1)
	for range 2 { // open and close twice on the full disk
		l, err = seglog.Open("log", opts)
		require.NoError(t, err)
		require.Len(t, testkit.ReadAll(t, l, 0), 10)
		require.LessOrEqual(t, l.Offsets().Durable, int64(5))
		for range 2 {
			require.ErrorIs(t, l.Sync(), seglog.ErrNoSpace)
			require.ErrorIs(t, l.WaitDurable(t.Context(), 10), seglog.ErrNoSpace)
			_, err = l.Append(testkit.Many(1, 10), nil)
			require.ErrorIs(t, err, seglog.ErrNoSpace)
		}
		require.Nil(t, testkit.Stats(t, l).Failed)
		requireDurable(l.Offsets())
		require.ErrorIs(t, l.Close(), seglog.ErrNoSpace)
	}
	l, err = seglog.Open("log", opts)
	require.NoError(t, err)
	disk.SetCapacity(1 << 20)
	require.NoError(t, l.Sync())
	require.Equal(t, int64(10), l.Offsets().Durable)
	requireDurable(l.Offsets())
	testkit.AppendEach(t, l, testkit.Many(1, 10)...)
	require.Equal(t, int64(11), l.Offsets().Durable)
	requireDurable(l.Offsets())
	require.NoError(t, l.Close())
}

// If the fsync of a truncation fails, the next Open sees the shorter file and must make that size durable.
func TestOpenMakesATruncationDurableAfterAFailedFsync(t *testing.T) {
	for _, to := range []int64{0, 5} {
		for _, more := range []int{0, 3} {
			disk := logtest.NewDisk(logtest.DiskOptions{})
			opts := seglog.Options{FS: disk.FS(), SegmentIndexBytes: 4096}
			l, err := seglog.Open("log", opts)
			require.NoError(t, err)
			testkit.AppendEach(t, l, testkit.Many(10, 0)...)
			disk.FailAndForget(logtest.Calls{Kind: logtest.Sync, Name: "*.log"}, syscall.EIO)
			require.ErrorIs(t, l.TruncateTo(to), seglog.ErrFailed)
			_ = l.Close()
			disk.Heal()
			l, err = seglog.Open("log", opts)
			require.NoError(t, err)
			require.NoError(t, l.Sync())
			require.Equal(t, seglog.Offsets{Durable: to, End: to}, l.Offsets())
			testkit.AppendEach(t, l, testkit.Many(more, 0)...)
			for state := range disk.States(10, 1) {
				o := opts
				o.FS = state.FS()
				l, err := seglog.Open("log", o)
				require.NoError(t, err, "%s", state)
				require.Equal(t, to+int64(more), l.Offsets().End, "%s", state)
				require.NoError(t, l.Close())
			}
			require.NoError(t, l.Close())
		}
	}
}

// If one file cannot be removed, the deleted segments are still closed and never rejoin the log. A later call
// removes their files.
func TestAFailedSegmentRemovalIsRetried(t *testing.T) {
	remove := map[string]func(l *seglog.Log) error{
		"by retention":    func(l *seglog.Log) error { _, err := l.ApplyRetention(t.Context()); return err },
		"by DeleteBefore": func(l *seglog.Log) error { return errors.Join(l.DeleteBefore(6), l.DeleteBefore(6)) }, // the second call waits for the removal
	}
	build := func(t *testing.T) (*logtest.Disk, *seglog.Log, seglog.Options) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts := seglog.Options{RetentionBytes: 1, RetentionTime: -1, FS: disk.FS(), SegmentIndexBytes: 4096}
		l, err := seglog.Open("log", opts)
		require.NoError(t, err)
		for o := range int64(7) {
			testkit.AppendEach(t, l, testkit.Many(1, o)...)
			testkit.Roll(t, l)
			_, err := l.Get(o) // so that the files are open
			require.NoError(t, err)
		}
		return disk, l, opts
	}
	count := func(disk *logtest.Disk) (n int) {
		names, err := disk.ReadDir("log")
		require.NoError(t, err)
		for _, name := range names {
			if strings.Contains(name, ".log") {
				n++
			}
		}
		return n
	}
	for name, remove := range remove {
		t.Run(name, func(t *testing.T) {
			disk, l, opts := build(t)
			disk.Fail(logtest.Calls{Kind: logtest.Remove, Name: "*000.log*"}, syscall.EIO)
			require.ErrorIs(t, remove(l), syscall.EIO)
			start := l.Offsets().Start
			require.GreaterOrEqual(t, start, int64(6))
			killed := disk.Kill()
			opts.FS = killed.FS()
			again, err := seglog.Open("log", opts)
			require.NoError(t, err)
			require.Equal(t, start, again.Offsets().Start, "deleted segments must not reappear")
			require.NoError(t, again.Close())

			disk.Heal()
			require.NoError(t, remove(l))
			require.LessOrEqual(t, count(disk), 2)
			require.NoError(t, l.Close())
			require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked())

			disk, l, opts = build(t)
			disk.Fail(logtest.Calls{Kind: logtest.Remove, Name: "*000.log*"}, syscall.EIO)
			require.Error(t, remove(l))
			require.ErrorIs(t, l.TruncateFullyAndStartAt(2), syscall.EIO, "the new start is among segments that are not removed yet")
			disk.Heal()
			require.NoError(t, l.TruncateFullyAndStartAt(2))
			testkit.AppendEach(t, l, testkit.Many(1, 2)...)
			require.NoError(t, l.Close())
			opts.FS = disk.FS()
			l, err = seglog.Open("log", opts)
			require.NoError(t, err)
			require.Equal(t, seglog.Offsets{Start: 2, Durable: 3, End: 3}, l.Offsets())
			require.Equal(t, []int64{2}, testkit.OffsetsOf(testkit.ReadAll(t, l, 2)))
			require.NoError(t, l.Close())
		})
	}
	t.Run("by truncation", func(t *testing.T) {
		disk, l, opts := build(t)
		disk.Fail(logtest.Calls{Kind: logtest.Remove, Nth: 1}, syscall.EIO)
		require.ErrorIs(t, l.TruncateTo(1), seglog.ErrFailed)
		require.ErrorIs(t, l.Close(), seglog.ErrFailed)
		require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked())
		opts.FS = disk.FS()
		l, err := seglog.Open("log", opts)
		require.NoError(t, err)
		testkit.ReadAll(t, l, 0)
		require.NoError(t, l.Close())
	})
}

// The rollback of a failed append must be durable, even if the log rolls before the segment's next fsync.
func TestTheRollbackOfAFailedAppendIsDurableAfterARoll(t *testing.T) {
	for name, written := range map[string]int{"partial write": 600, "complete write": 1 << 20} {
		for name2, state := range map[string]string{"killed before the recovery point advances": "seglog.state*", "the recovery point advances": ""} {
			t.Run(name+", "+name2, func(t *testing.T) {
				disk := logtest.NewDisk(logtest.DiskOptions{})
				opts := seglog.Options{SegmentBytes: 2000, SegmentIndexBytes: 256, FS: disk.FS()}
				sealed := make(chan int64, 1)
				opts.Events.Sealed = func(next int64) { sealed <- next }
				l, err := seglog.Open("log", opts)
				require.NoError(t, err)
				opts.Events.Sealed = nil
				testkit.AppendEach(t, l, testkit.Many(3, 0)...)
				disk.FailAfter(logtest.Calls{Kind: logtest.Write, Name: "*.log", Nth: 1}, written, syscall.EIO)
				_, err = l.Append([]seglog.Record{{Value: make([]byte, 1500)}}, nil)
				require.ErrorIs(t, err, syscall.EIO)
				require.NotErrorIs(t, err, seglog.ErrFailed)
				disk.Heal()
				if state != "" {
					disk.Fail(logtest.Calls{Name: state}, syscall.EIO)
				}
				_, err = l.Roll()
				require.NoError(t, err)
				testkit.AppendEach(t, l, testkit.Many(3, 3)...)
				if state == "" {
					<-sealed
				}
				for after := range disk.States(40, 1) {
					o := opts
					o.FS = after.FS()
					l, err := seglog.Open("log", o)
					require.NoError(t, err, "%s", after)
					require.Equal(t, testkit.Span(0, 5), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)), "%s", after)
					require.NoError(t, l.Close())
					report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: after.FS(), Jobs: 1})
					require.NoError(t, err)
					require.Zero(t, report.Damage, "%v", report.Problems)
				}
				_ = l.Close()
			})
		}
	}
}

// To make a file's size durable, recovery extends it by one byte and truncates it again. After a crash in
// between, the extra byte must not cause the later segments to be dropped.
func TestACrashWhileRecoveryResizesASegmentLosesNoRecords(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.Options{SegmentBytes: 2000, SegmentIndexBytes: 256, FS: disk.FS()}
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(3, 0)...)
	disk.Fail(logtest.Calls{Name: "seglog.state*"}, syscall.EIO) // the recovery point stays where it is
	_, err = l.Roll()
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(3, 3)...)
	require.Equal(t, int64(6), l.Offsets().Durable)
	disk = disk.Kill()
	_ = l.Close()

	var stopped []*logtest.Disk
	disk.OnOp(func(op logtest.Op) {
		if op.Kind == logtest.Truncate && strings.HasSuffix(op.Name, ".log") {
			stopped = append(stopped, disk.Kill())
		}
	})
	opts.FS = disk.FS()
	l, err = seglog.Open("log", opts)
	require.NoError(t, err)
	require.NoError(t, l.Close())
	require.GreaterOrEqual(t, len(stopped), 4)
	for _, disk := range stopped {
		for _, refuse := range []bool{true, false} {
			opts.FS, opts.RefuseCut = disk.FS(), refuse
			l, err := seglog.Open("log", opts)
			require.NoError(t, err)
			require.Equal(t, testkit.Span(0, 5), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
			require.Empty(t, testkit.Stats(t, l).Recovery.SetAside)
			require.NoError(t, l.Close())
		}
	}
}

// The kernel reports a writeback error to only one fsync, and keeps serving the page from its cache. The next
// Open must rewrite such data before it counts as durable.
func TestOpenRewritesDataLeftInThePageCacheByAFailedFsync(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.Options{FS: disk.FS()} // no rolls, so there is no background fsync
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(30, 0)...)
	disk.FailAndForget(logtest.Calls{Kind: logtest.Sync, Name: "*log*", Nth: 1}, syscall.EIO)
	_, err = l.Append(testkit.Many(5, 30), nil)
	require.ErrorIs(t, err, seglog.ErrFailed)
	_ = l.Close()
	disk.Heal()

	l, err = seglog.Open("log", opts) // no reboot, so the page cache is intact
	require.NoError(t, err)
	require.Equal(t, int64(35), l.Offsets().End, "the records of the failed append must be recovered")
	require.NoError(t, l.Sync())
	end := l.Offsets().Durable
	require.Equal(t, int64(35), end)
	require.NoError(t, l.Close())
	for state := range disk.States(50, 1) { // now the power goes out
		opts.FS = state.FS()
		l, err := seglog.Open("log", opts)
		require.NoError(t, err, "%s", state)
		require.Len(t, testkit.ReadAll(t, l, 0), int(end), "%s", state)
		require.NoError(t, l.Close())
	}
}

// A process may be killed after mkdir and before the fsync of the parent. The next process must fsync the
// parent, or a power cut could lose the directory with its acknowledged records.
func TestAnExistingDirectoryIsMadeDurableBeforeAppends(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	require.NoError(t, disk.FS().MkdirAll("log", 0o755))
	opts := seglog.Options{FS: disk.FS()}
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(3, 0)...)
	for state := range disk.States(20, 1) {
		opts.FS = state.FS()
		again, err := seglog.Open("log", opts)
		require.NoError(t, err, "%s", state)
		require.Len(t, testkit.ReadAll(t, again, 0), 3, "%s", state)
		require.NoError(t, again.Close())
	}
	require.NoError(t, l.Close())
}

// If a partial append cannot be truncated, nothing is written after it until the log is reopened.
func TestAFailedRollbackRejectsAppendsUntilReopen(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.Options{FS: disk.FS()}
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(5, 0)...)
	before, err := disk.ReadFile(testkit.SegmentFile("log", 0, ".log"))
	require.NoError(t, err)
	large := testkit.One(9, strings.Repeat("x", 1000))
	disk.FailAfter(logtest.Calls{Kind: logtest.Write, Name: "*.log", Nth: 1}, 700, syscall.ENOSPC)
	disk.Fail(logtest.Calls{Kind: logtest.Truncate, Name: "*.log"}, syscall.EIO)
	_, err = l.Append([]seglog.Record{large}, nil)
	require.ErrorIs(t, err, seglog.ErrFailed)
	refused := func() {
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				if _, err := l.Append([]seglog.Record{large}, nil); !errors.Is(err, seglog.ErrFailed) || !errors.Is(err, syscall.ENOSPC) {
					t.Errorf("the error does not report the original failure: %v", err)
				}
			})
		}
		all.Wait()
		require.Equal(t, int64(5), l.Offsets().End)
		require.Equal(t, testkit.Span(0, 4), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
		after, err := disk.ReadFile(testkit.SegmentFile("log", 0, ".log"))
		require.NoError(t, err)
		require.Len(t, after, len(before)+700)
	}
	refused()
	disk.Heal()
	refused()
	_ = l.Close()
	l, err = seglog.Open("log", opts)
	require.NoError(t, err)
	require.Len(t, testkit.Stats(t, l).Recovery.Cut, 1)
	_, err = l.Append([]seglog.Record{large}, nil)
	require.NoError(t, err)
	require.Equal(t, testkit.Span(0, 5), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	require.NoError(t, l.Close())
}

// A file system that transfers only a few bytes per call must give the same files and read results as a
// normal one.
func TestShortReadsAndWritesMakeNoDifference(t *testing.T) {
	opts := seglog.Options{SegmentBytes: 4000, SegmentIndexBytes: 512, IndexIntervalBytes: 300, CleanupPolicy: seglog.CleanupCompactDelete,
		TimestampAfterMax: -1, RetentionTime: -1, ProducerIDExpiration: math.MaxInt64}
	work := func(disk *logtest.Disk) {
		o := opts
		o.FS = disk.FS()
		l, err := seglog.Open("log", o)
		require.NoError(t, err)
		sequence := int32(0)
		for i := range int64(60) {
			base := l.Offsets().End
			key := seglog.Record{Offset: base, Timestamp: 100 + i, Key: fmt.Appendf(nil, "key %d", i%7), Value: testkit.Noise(int(50 + i))}
			batch := record.BuilderOptions{BaseOffset: base, Codec: record.Codec(i % 5)}
			if i%3 == 0 {
				batch.Producer, batch.Transactional = &record.Producer{ID: 7, Epoch: 1, BaseSequence: sequence}, true
				sequence++
			}
			_, err := l.AppendReplicated(testkit.BatchAt(t, batch, key), nil)
			require.NoError(t, err)
			if i%10 == 9 {
				_, err := l.AppendReplicated(testkit.Marker(t, l.Offsets().End, 7, record.ControlType(i/10%2)), nil)
				require.NoError(t, err)
			}
		}
		require.NoError(t, l.TruncateTo(l.Offsets().End-3))
		_, err = l.Roll()
		require.NoError(t, err)
		_, err = l.Compact(t.Context(), &seglog.CompactOptions{Full: true, Now: time.UnixMilli(1000)})
		require.NoError(t, err)
		require.NoError(t, l.DeleteBefore(15))
		require.NoError(t, l.Close())

		// Force a rebuild of the indexes, the producer state and the leader epochs.
		names, err := disk.ReadDir("log")
		require.NoError(t, err)
		for _, name := range names {
			switch filepath.Ext(name) {
			case ".index", ".timeindex", ".snapshot", ".txnindex":
				require.NoError(t, disk.FS().Remove("log/"+name))
			}
		}
		require.NoError(t, disk.FS().Remove("log/leader-epoch-checkpoint"))
		l, err = seglog.Open("log", o)
		require.NoError(t, err)
		_ = testkit.Segments(t, l)
		_ = testkit.Committed(t, l)
		require.NoError(t, l.Close())
		report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: o.FS})
		require.NoError(t, err)
		require.Zero(t, report.Damage, "%v", report.Problems)
		_, err = seglog.Recover(t.Context(), "log", "copy", seglog.RecoverOptions{FS: o.FS})
		require.NoError(t, err)
	}
	files := func(disk *logtest.Disk) map[string]string {
		all := map[string]string{}
		for _, dir := range []string{"log", "copy"} {
			names, err := disk.ReadDir(dir)
			require.NoError(t, err)
			for _, name := range names {
				data, err := disk.ReadFile(dir + "/" + name)
				require.NoError(t, err)
				if s, err := checkpoint.ParseState(data); err == nil {
					s.Sequence = 0 // depends on how many background flushes ran
					data = checkpoint.AppendState(nil, s)
				}
				all[dir+"/"+name] = string(data)
			}
		}
		return all
	}
	found := func(disk *logtest.Disk) (all []string) {
		l, err := seglog.Open("log", seglog.Options{FS: disk.FS(), ReadOnly: true})
		require.NoError(t, err)
		for r, err := range l.Records(t.Context(), 15, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
			require.NoError(t, err)
			got, err := l.Get(r.Offset)
			require.NoError(t, err)
			at := testkit.OffsetForTime(t, l, r.Timestamp)
			all = append(all, fmt.Sprintf("%d %d %d %s %x", r.Offset, at, got.Timestamp, r.Key, r.Value))
		}
		require.NotEmpty(t, all)
		require.NoError(t, l.Close())
		return all
	}
	whole, short := logtest.NewDisk(logtest.DiskOptions{}), logtest.NewDisk(logtest.DiskOptions{})
	short.Shorten(logtest.Calls{Kind: logtest.Read}, 7)
	short.Shorten(logtest.Calls{Kind: logtest.Write}, 13)
	work(whole)
	work(short)
	require.Greater(t, short.Failed(), 1000)
	want, got := files(whole), files(short)
	for _, name := range []string{"log/seglog.manifest", "copy/seglog.manifest"} {
		want[name], got[name] = describeManifest(t, whole, name), describeManifest(t, short, name)
	}
	require.Equal(t, want, got)
	require.Equal(t, found(whole), found(short))
}

// nameFS counts new directory entries and directory fsyncs.
type nameFS struct {
	vfs.FS
	made, synced atomic.Int64
}

func (n *nameFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if flag&os.O_CREATE != 0 {
		if _, err := n.FS.Stat(name); err != nil {
			n.made.Add(1)
		}
	}
	return n.FS.OpenFile(name, flag, perm)
}

func (n *nameFS) Rename(from, to string) error {
	n.made.Add(1)
	return n.FS.Rename(from, to)
}

func (n *nameFS) SyncDir(name string) error {
	n.synced.Add(1)
	return n.FS.SyncDir(name)
}

// TestNothingDurableIsLostInAPowerCut checks that a new file's directory entry is durable before its first
// record is acknowledged.
func TestTheDirectoryIsFsyncedForNewFilesButNotForAppends(t *testing.T) {
	counted := &nameFS{FS: logtest.NewDisk(logtest.DiskOptions{}).FS()}
	l, err := seglog.Open("log", seglog.Options{FS: counted})
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(1, 0)...)
	before := counted.synced.Load()
	testkit.AppendEach(t, l, testkit.Many(50, 10)...)
	require.Equal(t, before, counted.synced.Load(), "no file was created")
	for range 10 {
		testkit.Roll(t, l)
		testkit.AppendEach(t, l, testkit.Many(20, 100)...)
	}
	require.NoError(t, l.Close())
	require.LessOrEqual(t, counted.synced.Load(), counted.made.Load()+2)
}

// After a failed fsync, no later call reports the records as durable, and the state file does not change.
func TestAnFsyncErrorIsPermanent(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.Options{FS: disk.FS(), Sync: seglog.SyncNever}
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(3, 0)...)
	require.NoError(t, l.Sync())
	state, err := disk.ReadFile("log/seglog.state")
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(3, 10)...)
	disk.FailAndForget(logtest.Calls{Kind: logtest.Sync, Name: "*.log", Nth: 1}, syscall.EIO)
	for name, call := range map[string]func() error{
		"sync":   l.Sync,
		"append": func() error { _, err := l.Append(testkit.Many(1, 20), nil); return err },
		"wait":   func() error { return l.WaitDurable(t.Context(), 5) },
		"roll":   func() error { _, err := l.Roll(); return err },
		"delete": func() error { return l.DeleteBefore(2) },
	} {
		if name != "sync" {
			require.ErrorIs(t, l.Sync(), syscall.EIO, name)
		}
		for range 2 {
			require.ErrorIs(t, call(), seglog.ErrFailed, name)
			require.ErrorIs(t, call(), syscall.EIO, name)
		}
		require.Equal(t, int64(3), l.Offsets().Durable)
	}
	require.Equal(t, testkit.Span(0, 5), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)), "reads must still work")
	_ = l.Close()
	after, err := disk.ReadFile("log/seglog.state")
	require.NoError(t, err)
	require.Equal(t, string(state), string(after))
	requireInAllStates(t, disk, opts, testkit.Span(0, 2))
}

// requireInAllStates requires that the records at these offsets survive a power cut.
func requireInAllStates(t *testing.T, disk *logtest.Disk, opts seglog.Options, offsets []int64) {
	for state := range disk.States(20, 1) {
		opts.FS = state.FS()
		l, err := seglog.Open("log", opts)
		require.NoError(t, err, "%s", state)
		require.Subset(t, testkit.OffsetsOf(testkit.ReadAll(t, l, 0)), offsets, "%s", state)
		require.NoError(t, l.Close())
	}
}

// After a roll, the preallocated space of the sealed segment is truncated and fsynced in the background. That
// fsync also covers records that were not synced before.
func TestAnFsyncErrorOnASealedSegmentIsPermanent(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.Options{FS: disk.FS(), Sync: seglog.SyncNever, AheadBytes: 4096}
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(3, 0)...)
	require.NoError(t, l.Sync())
	testkit.AppendEach(t, l, testkit.Many(30, 10)...)
	disk.FailAndForget(logtest.Calls{Kind: logtest.Sync, Name: "*00.log", Nth: 1}, syscall.EIO)
	_, err = l.Roll()
	require.NoError(t, err)
	require.Eventually(t, func() bool { return disk.Failed() == 1 }, time.Minute, time.Millisecond)
	for range 2 {
		err = l.Sync()
		require.ErrorIs(t, err, seglog.ErrFailed)
		require.ErrorIs(t, err, syscall.EIO)
	}
	require.Equal(t, int64(3), l.Offsets().Durable)
	require.ErrorIs(t, l.Close(), seglog.ErrFailed)
	requireInAllStates(t, disk, opts, testkit.Span(0, 2))
}

// The recovery point advances only when the .log file, its indexes, the producer snapshot and their directory
// entries are durable. A transaction index that may not be durable is instead removed and rebuilt from the
// log.
func TestTheRecoveryPointWaitsUntilAllSegmentFilesAreDurable(t *testing.T) {
	effort.Slow(t)
	opts := seglog.Options{IndexIntervalBytes: 1, SegmentIndexBytes: 1200, Sync: seglog.SyncNever, TimestampAfterMax: -1}
	future := time.Now().Add(time.Hour).UnixMilli() // later than any timestamp that the log assigns
	point := func(t *testing.T, disk *logtest.Disk) int64 {
		state, err := (&checkpoint.StateFiles{FS: disk.FS(), Dir: "log"}).Read()
		require.NoError(t, err)
		return state.RecoveryPoint
	}
	requireIntact := func(t *testing.T, disk *logtest.Disk, durable int64) {
		o := opts
		o.FS = disk.FS()
		l, err := seglog.Open("log", o)
		require.NoError(t, err, "%s", disk)
		end := l.Offsets().End
		require.GreaterOrEqual(t, end, durable, "%s", disk)
		require.Equal(t, testkit.Spans(testkit.Span(0, 7), testkit.Span(9, end-1)), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)), "%s", disk)
		require.Equal(t, append([]int64{}, testkit.Span(9, end-1)...), testkit.Committed(t, l), "%s", disk)
		for o := int64(9); o < end; o++ {
			require.Equal(t, o, testkit.OffsetForTime(t, l, future+o), "%s", disk)
		}
		if end > 9 {
			require.Equal(t, future+end-1, testkit.Segments(t, l)[0].MaxTimestamp, "%s", disk)
		}
		producers, err := l.Producers()
		require.NoError(t, err)
		require.Len(t, producers, 1, "%s", disk)
		require.NoError(t, l.Close())
		report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: o.FS, Jobs: 1})
		require.NoError(t, err)
		require.Zero(t, report.Damage, "%s: %v", disk, report.Problems)
	}
	for name, calls := range map[string]logtest.Calls{
		"the log":               {Kind: logtest.Sync, Name: "00000000000000000000.log"},
		"its index":             {Kind: logtest.Flush, Name: "00000000000000000000.index"},
		"its time index":        {Kind: logtest.Flush, Name: "00000000000000000000.timeindex"},
		"its transaction index": {Kind: logtest.Sync, Name: "00000000000000000000.txnindex"},
		"the snapshot":          {Kind: logtest.Sync, Name: "*.snapshot*"},
		"the directory":         {Kind: logtest.SyncDir},
		"truncating the index":  {Kind: logtest.Truncate, Name: "00000000000000000000.index"},
		"renaming the snapshot": {Kind: logtest.Rename, Name: "*.snapshot"},
	} {
		for _, once := range []bool{false, true} {
			forget := once && (calls.Kind == logtest.Sync || calls.Kind == logtest.Flush)
			t.Run(fmt.Sprintf("%s, once %v", name, once), func(t *testing.T) {
				disk := logtest.NewDisk(logtest.DiskOptions{})
				o := opts
				o.FS = disk.FS()
				l, err := seglog.Open("log", o)
				require.NoError(t, err)
				w := &testkit.Producer{T: t, Log: l, ID: 1, Txn: true}
				for range 8 {
					w.Send(1)
				}
				w.End(seglog.Abort)
				require.NoError(t, l.Sync())
				testkit.AppendEach(t, l, testkit.Many(8, future+9)...)
				require.Zero(t, point(t, disk))

				if once {
					calls.Nth = 1
				}
				if forget {
					disk.FailAndForget(calls, syscall.EIO)
				} else {
					disk.Fail(calls, syscall.EIO)
				}
				_, rolled := l.Roll()
				synced := l.Sync()
				closed := l.Close() // waits for the background flush of the roll
				require.Positive(t, disk.Failed(), "the injected fault must have been hit")
				durable := int64(9)
				if synced == nil {
					durable = 17
				}
				if _, err := disk.ReadFile("log/00000000000000000000.txnindex"); !once && err == nil {
					require.Less(t, point(t, disk), int64(17), "%v, %v, %v", rolled, synced, closed)
				}
				if forget && calls.Kind == logtest.Flush { // a later successful flush does not prove that the pages were written
					require.ErrorIs(t, closed, syscall.EIO)
					require.Less(t, point(t, disk), int64(17))
				}
				disk.Heal()
				for state := range disk.States(30, 1) {
					requireIntact(t, state, durable)
				}
				requireIntact(t, disk, durable)
			})
		}
	}
}

// Data that recovery can read is not necessarily durable. Until an fsync succeeds, each Open scans the same
// segments again.
func TestRecoveryAdvancesTheRecoveryPointOnlyAfterFsync(t *testing.T) {
	build := func() *logtest.Disk {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		require.NoError(t, disk.WriteFile("logs/meta.properties", []byte("version=1\n")))
		require.NoError(t, disk.WriteFile("logs/recovery-point-offset-checkpoint", []byte("0\n1\norders 0 0\n")))
		disk.SyncAll()
		for base := int64(0); base < 30; base += 10 { // in memory only
			require.NoError(t, disk.WriteFile(testkit.SegmentFile("logs/orders-0", base, ".log"), append(testkit.PlainBatch(t, base, base+4), testkit.PlainBatch(t, base+5, base+9)...)))
		}
		return disk
	}
	open := func(disk *logtest.Disk) (*seglog.Log, error) {
		return seglog.Open("logs/orders-0", seglog.Options{FS: disk.FS(), SegmentIndexBytes: 256})
	}
	t.Run("a sync fails", func(t *testing.T) {
		disk := build()
		disk.Fail(logtest.Calls{Kind: logtest.Sync, Name: "*.log"}, syscall.EIO)
		for range 2 {
			_, err := open(disk)
			require.ErrorIs(t, err, syscall.EIO)
		}
		disk.Heal()
		l, err := open(disk)
		require.NoError(t, err)
		require.Equal(t, 3, testkit.Stats(t, l).Recovery.Scanned)
		require.Equal(t, testkit.Span(0, 29), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
		require.NoError(t, l.Close())
	})
	t.Run("power is lost during recovery", func(t *testing.T) {
		disk := build()
		disk.OnCrash(*testkit.CrashStates, 1+level.Seed(), nil, func(c logtest.Crash) {
			l, err := open(c.Disk)
			if errors.Is(err, seglog.ErrCorrupt) && !c.Killed { // the power cut has left a hole in what the broker wrote
				_, err = seglog.Repair(t.Context(), "logs/orders-0", seglog.RepairOptions{Apply: true, FS: c.Disk.FS()})
				require.NoError(t, err, "%s", c)
				l, err = open(c.Disk)
			}
			require.NoError(t, err, "%s", c)
			all := testkit.ReadAll(t, l, l.Offsets().Start)
			if c.Killed {
				require.Len(t, all, 30, "%s", c)
			}
			for _, r := range all {
				require.Equal(t, fmt.Sprint("value ", r.Offset), string(r.Value), "%s", c)
			}
			require.NoError(t, l.Close())
		})
		l, err := open(disk)
		require.NoError(t, err)
		disk.OnOp(nil)
		require.NoError(t, l.Close())
	})
}

// Simulates Windows, where an open or mmapped file cannot be renamed, removed or truncated.
func TestALogWorksWhereOpenFilesCannotBeMoved(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{WindowsLike: true})
	opts := testkit.Small
	opts.FS, opts.RetentionBytes = disk.FS(), 6000
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	next := int64(0)
	for round := range 6 {
		for range 40 { // rolls, and indexes that grow
			testkit.AppendEach(t, l, testkit.One(next, fmt.Sprint("value ", next)))
			next++
		}
		for _, r := range testkit.ReadAll(t, l, l.Offsets().Start) {
			require.Equal(t, fmt.Sprint("value ", r.Offset), string(r.Value))
		}
		switch round {
		case 1:
			require.NoError(t, l.TruncateTo(next-25))
			next -= 25
		case 2:
			require.NoError(t, l.DeleteBefore(next-50))
		case 3:
			require.NoError(t, l.TruncateFullyAndStartAt(next))
		case 4:
			require.NoError(t, l.Close())
			l, err = seglog.Open("log", opts)
			require.NoError(t, err)
			require.True(t, testkit.Stats(t, l).Recovery.Clean)
		}
		_, err := l.ApplyRetention(t.Context())
		require.NoError(t, err)
	}
	require.Positive(t, l.Offsets().Start)
	want := testkit.ReadAll(t, l, l.Offsets().Start)
	require.NoError(t, l.Close())
	require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked())
	l, err = seglog.Open("log", opts)
	require.NoError(t, err)
	require.Equal(t, want, testkit.ReadAll(t, l, l.Offsets().Start))
	require.NoError(t, l.Close())
}

// When mmap fails with ENOMEM, calls return that error and do not report corruption. They succeed when
// retried later.
func TestMmapErrorsAreReturnedAndLoseNoRecords(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.Options{SegmentBytes: 9000, SegmentIndexBytes: 4096, IndexIntervalBytes: 1} // smaller indexes are not mapped
	opts.FS = disk.FS()
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(300, 1000)...)
	require.NoError(t, l.Close())
	l, err = seglog.Open("log", opts)
	require.NoError(t, err)
	require.Greater(t, len(testkit.Bases(t, l)), 2)
	require.NoError(t, l.Close())
	l, err = seglog.Open("log", opts) // the sealed segments are not open
	require.NoError(t, err)

	disk.Fail(logtest.Calls{Kind: logtest.Map}, syscall.ENOMEM)
	failed := 0
	for range 2 {
		for o := range int64(300) {
			r, err := l.Get(o)
			if err == nil {
				require.Equal(t, 1000+o, r.Timestamp)
				continue
			}
			require.ErrorIs(t, err, syscall.ENOMEM)
			require.NotErrorIs(t, err, seglog.ErrCorrupt)
			failed++
		}
	}
	require.Positive(t, failed)
	end := int64(300)
	for range 150 { // until the log has to roll
		if _, err = l.Append(testkit.Many(1, 1000+end), nil); err != nil {
			break
		}
		end++
	}
	require.ErrorIs(t, err, syscall.ENOMEM)
	require.Equal(t, end, l.Offsets().End)

	disk.Heal()
	require.Nil(t, testkit.Stats(t, l).Failed)
	testkit.AppendEach(t, l, testkit.Many(5, 1000+end)...)
	end += 5
	require.Equal(t, testkit.Span(0, end-1), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	require.NoError(t, l.Close())
	require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked())
	l, err = seglog.Open("log", opts)
	require.NoError(t, err)
	require.Equal(t, testkit.Span(0, end-1), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	require.NoError(t, l.Close())
}

// If a failed roll cannot remove the new segment, appends must stop. An empty segment inside another's offset
// range would hide the records after it.
func TestARollThatCannotBeUndoneFailsTheLog(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.Options{FS: disk.FS()}
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(5, 0)...)
	disk.Fail(logtest.Calls{Kind: logtest.Create, Name: "*005.timeindex"}, syscall.EIO)
	disk.Fail(logtest.Calls{Kind: logtest.Remove, Name: "*005.log"}, syscall.EIO)
	_, err = l.Roll()
	require.ErrorIs(t, err, seglog.ErrFailed)
	disk.Heal()
	_, err = l.Append(testkit.Many(1, 5), nil)
	require.ErrorIs(t, err, seglog.ErrFailed)
	require.Equal(t, testkit.Span(0, 4), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	require.ErrorIs(t, l.Close(), seglog.ErrFailed)
	l, err = seglog.Open("log", opts)
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(5, 5)...)
	testkit.Roll(t, l)
	require.NoError(t, l.Close())
	l, err = seglog.Open("log", opts)
	require.NoError(t, err)
	require.Equal(t, testkit.Span(0, 9), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	require.NoError(t, l.Close())
}

// describeManifest describes a manifest without its random id. The order of its lines depends on a background flush.
func describeManifest(t *testing.T, disk *logtest.Disk, path string) string {
	f := manifest.File{FS: disk.FS(), Path: path}
	require.NoError(t, f.Read(0))
	m := *f.Manifest()
	require.NotEmpty(t, m.Segments)
	m.ID, m.Writers, m.Times = 0, nil, nil // ids are random, and a background task adds times
	for i := range m.Segments {
		m.Segments[i].Changed = 0
	}
	_, created := m.Origin(0) // the first edit has its id, which is random too
	edits := strings.SplitN(string(m.Encode()), "\n", 3)
	return fmt.Sprintln(m.Number, m.Rebuilt, m.Shipped, created) + edits[2]
}
