package recovery_test

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

var neverSynced = seglog.Options{Sync: seglog.SyncNever}

// killedLog returns the directory of a killed log with 10 records that are recorded as durable, and a tail of
// 10 unsynced ones. The next Open rewrites and fsyncs that tail in the background, and moves the recovery
// point to one below the log end offset.
func killedLog(t *testing.T) string {
	l := testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), neverSynced)
	testkit.AppendEach(t, l, testkit.Many(10, 0)...)
	l = testkit.Reopen(t, l, neverSynced)
	testkit.AppendEach(t, l, testkit.Many(10, 10)...)
	return testkit.Crash(t, l)
}

// openWithBlockedRewrite opens a log and blocks the rewrite of its tail until release is called.
// It returns once the rewrite has started.
func openWithBlockedRewrite(t *testing.T, dir string) (l *seglog.Log, release func()) {
	fsys := faultfs.New(vfs.OS)
	begun, proceed := make(chan struct{}), make(chan struct{})
	fsys.Do(faultfs.Op(faultfs.Write).Name("*.log").Nth(1), func(faultfs.Call) error {
		close(begun)
		<-proceed
		return nil
	})
	o := neverSynced
	o.FS, o.AheadBytes = fsys, -1
	l = testkit.OpenLog(t, dir, o)
	release = sync.OnceFunc(func() { close(proceed) })
	t.Cleanup(release) // runs before the log is closed
	<-begun
	return l, release
}

// Records after the recovery point are readable immediately, but count as durable only after the background
// rewrite, which needs no call to Sync.
func TestTheTailOfAKilledLogIsDurableOnlyAfterItsRewrite(t *testing.T) {
	l, release := openWithBlockedRewrite(t, killedLog(t))
	require.Equal(t, seglog.Offsets{Durable: 10, End: 20}, l.Offsets())
	require.Len(t, testkit.ReadAll(t, l, 0), 20)
	durable := func() int {
		n := 0
		for _, err := range l.Records(t.Context(), 0, &seglog.IterOptions{Durable: true}) {
			require.NoError(t, err)
			n++
		}
		return n
	}
	require.Equal(t, 10, durable())
	// A durable reader that was already inside the tail before the kill gets no records yet, and no error.
	res, err := l.Read(15, 1<<20, &seglog.ReadOptions{Durable: true})
	require.NoError(t, err)
	require.Equal(t, seglog.ReadResult{NextOffset: 15, Offsets: l.Offsets()}, res)
	for r, err := range l.Records(t.Context(), 15, &seglog.IterOptions{Durable: true}) {
		t.Errorf("read %d: %v", r.Offset, err)
	}
	// Appends do not wait.
	testkit.AppendEach(t, l, testkit.Many(1, 20)...)
	require.Equal(t, seglog.Offsets{Durable: 10, End: 21}, l.Offsets())
	require.Equal(t, 10, durable())
	release()
	testkit.WaitForRecoveryPoint(t, l, 19)
	require.GreaterOrEqual(t, l.Offsets().Durable, int64(20))
	require.GreaterOrEqual(t, durable(), 20)
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, l.Dir())
}

func TestCallsThatNeedDurabilityWaitForTheTailRewrite(t *testing.T) {
	always := seglog.SyncAlways
	for name, call := range map[string]func(l *seglog.Log) error{
		"Sync":        (*seglog.Log).Sync,
		"WaitDurable": func(l *seglog.Log) error { return l.WaitDurable(context.Background(), 15) },
		"WaitDurable with a cancellable context": func(l *seglog.Log) error {
			ctx, cancel := context.WithCancel(context.Background())
			defer cancel()
			return l.WaitDurable(ctx, 15)
		},
		"a synced append": func(l *seglog.Log) error {
			_, err := l.Append(testkit.Many(1, 20), &seglog.AppendOptions{Sync: &always})
			return err
		},
		"DeleteBefore": func(l *seglog.Log) error { return l.DeleteBefore(15) },
		"truncation":   func(l *seglog.Log) error { return l.TruncateTo(15) },
	} {
		t.Run(name, func(t *testing.T) {
			l, release := openWithBlockedRewrite(t, killedLog(t))
			done := make(chan error, 1)
			go func() { done <- call(l) }()
			require.Equal(t, int64(10), l.Offsets().Durable)
			require.Empty(t, done)
			release()
			require.NoError(t, <-done)
			require.GreaterOrEqual(t, l.Offsets().Durable, int64(15))
		})
	}
}

// Close also leaks no goroutine.
func TestCloseWaitsForTheTailRewrite(t *testing.T) {
	testkit.RequireNoLeak(t)
	l, release := openWithBlockedRewrite(t, killedLog(t))
	done := make(chan error, 1)
	go func() { done <- l.Close() }()
	require.Empty(t, done)
	release()
	require.NoError(t, <-done)
	l = testkit.OpenLog(t, l.Dir(), neverSynced)
	require.True(t, testkit.Stats(t, l).Recovery.Clean)
	require.Equal(t, seglog.Offsets{Durable: 20, End: 20}, l.Offsets())
}

// If the write or the fsync of the tail fails, the log fails as after any failed fsync. Reads still work, and
// the next Open finds all records.
func TestATailThatCannotBeWrittenFailsTheLog(t *testing.T) {
	for name, calls := range map[string]faultfs.Match{
		"write": faultfs.Op(faultfs.Write).Name("*.log"),
		"sync":  faultfs.Op(faultfs.Sync).Name("*.log"),
	} {
		t.Run(name, func(t *testing.T) {
			dir := killedLog(t)
			fsys := faultfs.New(vfs.OS)
			o := neverSynced
			o.FS = fsys
			held := make(chan struct{})
			fsys.Do(calls, func(faultfs.Call) error {
				<-held
				return syscall.EIO
			})
			l := testkit.OpenLog(t, dir, o)
			close(held)
			require.ErrorIs(t, l.Sync(), seglog.ErrFailed)
			require.ErrorIs(t, testkit.Stats(t, l).Failed, syscall.EIO)
			require.Equal(t, seglog.Offsets{Durable: 10, End: 20}, l.Offsets())
			_, err := l.Append(testkit.Many(1, 20), nil)
			require.ErrorIs(t, err, seglog.ErrFailed)
			fsys.Clear()
			require.Len(t, testkit.ReadAll(t, l, 0), 20)
			require.ErrorIs(t, l.Close(), seglog.ErrFailed)
			l = testkit.OpenLog(t, dir, neverSynced)
			require.NoError(t, l.Sync())
			require.Equal(t, seglog.Offsets{Durable: 20, End: 20}, l.Offsets())
			require.Len(t, testkit.ReadAll(t, l, 0), 20)
		})
	}
}

// A full disk does not put the log into the failed state.
func TestWaitDurableReturnsErrNoSpaceFromTheTailRewrite(t *testing.T) {
	dir := killedLog(t)
	fsys := faultfs.New(vfs.OS)
	held := make(chan struct{})
	fsys.Do(faultfs.Op(faultfs.Write).Name("*.log"), func(faultfs.Call) error {
		<-held
		return syscall.ENOSPC
	})
	o := neverSynced
	o.FS = fsys
	l := testkit.OpenLog(t, dir, o)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- l.WaitDurable(ctx, 20) }()
	close(held)
	require.ErrorIs(t, <-done, seglog.ErrNoSpace)
	require.Nil(t, testkit.Stats(t, l).Failed)
	require.Equal(t, seglog.Offsets{Durable: 10, End: 20}, l.Offsets())
	fsys.Clear()
	testkit.AppendEach(t, l, testkit.Many(1, 20)...)
	require.NoError(t, l.Sync())
	require.Equal(t, seglog.Offsets{Durable: 21, End: 21}, l.Offsets())
}

// This holds whether the append or the background rewrite gets ENOSPC first.
func TestAnAppendStoresNothingIfTheDiskIsFullDuringTheTailRewrite(t *testing.T) {
	always := seglog.SyncAlways
	for _, row := range []struct {
		name   string
		flush  int64
		append func(l *seglog.Log) error
	}{
		{"synced", 0, func(l *seglog.Log) error {
			_, err := l.Append(testkit.Many(1, 20), &seglog.AppendOptions{Sync: &always})
			return err
		}},
		{"synced by FlushMessages", 1, func(l *seglog.Log) error {
			_, err := l.Append(testkit.Many(1, 20), nil)
			return err
		}},
		{"replicated", 0, func(l *seglog.Log) error {
			_, err := l.AppendReplicated(testkit.BatchAt(t, record.BuilderOptions{BaseOffset: 20}, testkit.At(20, 5, "v")), &seglog.AppendOptions{Sync: &always})
			return err
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			dir := killedLog(t)
			fsys := faultfs.New(vfs.OS)
			reached, held := make(chan struct{}, 10), make(chan struct{})
			fsys.Do(faultfs.Op(faultfs.Write).Name("*.log"), func(faultfs.Call) error {
				reached <- struct{}{}
				<-held
				return syscall.ENOSPC
			})
			o := neverSynced
			o.FS, o.FlushMessages = fsys, row.flush
			l := testkit.OpenLog(t, dir, o)
			<-reached
			done := make(chan error, 1)
			go func() { done <- row.append(l) }()
			<-reached // the append has reached its write
			close(held)
			require.ErrorIs(t, <-done, seglog.ErrNoSpace)
			require.EqualValues(t, 20, l.Offsets().End)
			require.Nil(t, testkit.Stats(t, l).Failed)
			fsys.Clear()
			require.NoError(t, row.append(l))
			require.Equal(t, seglog.Offsets{Durable: 21, End: 21}, l.Offsets())
			testkit.CloseLog(t, l)
		})
	}
}

// The power is cut, or the process is killed again, at any step of the background rewrite while each workload
// runs.
func TestACrashDuringTheTailRewriteLosesNoDurableRecords(t *testing.T) {
	workloads := map[string]func(d *testkit.Driver){
		"only a sync": func(d *testkit.Driver) { d.Sync() },
		"appends": func(d *testkit.Driver) {
			for range 4 {
				d.Append(3, seglog.SyncNever)
			}
			d.Append(1, seglog.SyncAlways)
		},
		"a roll": func(d *testkit.Driver) {
			d.Append(2, seglog.SyncNever)
			d.Roll()
			d.Append(2, seglog.SyncNever)
			d.Sync()
		},
		"a gap": func(d *testkit.Driver) {
			d.Replicate(100)
			d.Append(2, seglog.SyncAlways)
		},
		"truncation inside the tail": func(d *testkit.Driver) {
			d.Truncate(17)
			d.Append(5, seglog.SyncNever)
			d.Append(1, seglog.SyncAlways)
		},
		"truncation below the tail": func(d *testkit.Driver) {
			d.Truncate(5)
			d.Append(9, seglog.SyncNever)
			d.Sync()
		},
		"a new log start": func(d *testkit.Driver) { d.DeleteBefore(18) },
		"a close":         func(d *testkit.Driver) { d.Reopen() },
	}
	for name, workload := range workloads {
		for aheadBytes, way := range map[int64]string{-1: "write calls", 4096: "mmap"} {
			t.Run(name+", by "+way, func(t *testing.T) {
				t.Parallel()
				opts := testkit.Small
				opts.AheadBytes = aheadBytes
				afterAKill(t, opts, workload)
			})
		}
	}
}

// afterAKill kills a log that has an unsynced tail. It then reopens the log, runs workload, and checks the
// result of a crash at each step.
func afterAKill(t *testing.T, opts seglog.Options, workload func(d *testkit.Driver)) {
	d := &testkit.Driver{T: t, Disk: logtest.NewDisk(logtest.DiskOptions{}), Model: &logtest.Model{}, Opts: opts}
	d.Opts.FS = d.Disk.FS()
	var err error
	d.Log, err = seglog.Open("log", d.Opts)
	require.NoError(t, err)
	d.Append(6, seglog.SyncAlways)
	d.Append(6, seglog.SyncAlways)
	d.Append(4, seglog.SyncNever)
	d.Append(4, seglog.SyncNever)
	killed := d.Disk.Kill()
	require.NoError(t, d.Log.Close())

	d.Disk, d.Opts.FS = killed, killed.FS()
	d.Disk.OnCrash((*testkit.CrashStates+1)/2, 1+level.Seed(), d.Model, testkit.SampleCrashes(func(c logtest.Crash) { testkit.RequireSurvived(t, c, opts, c.String()) }))
	d.Log, err = seglog.Open("log", d.Opts)
	require.NoError(t, err)
	workload(d)
	require.NoError(t, d.Model.Check(t.Context(), d.Log))
	require.NoError(t, d.Log.Close())
	d.Disk.OnOp(nil)
}

// While the rewrite of a tail waits for free space, the kernel may evict its pages and return what
// the disk holds. The retry must not report that as durable.
func TestARetriedRewriteValidatesTheTail(t *testing.T) {
	dir := killedLog(t)
	fsys := faultfs.New(vfs.OS)
	fsys.Fail(faultfs.Op(faultfs.Write).Name("*.log"), syscall.ENOSPC)
	o := neverSynced
	o.FS = fsys
	l := testkit.OpenLog(t, dir, o)
	require.ErrorIs(t, l.Sync(), seglog.ErrNoSpace)

	size, err := l.Size()
	require.NoError(t, err)
	f, err := os.OpenFile(filepath.Join(dir, "00000000000000000000.log"), os.O_RDWR, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(make([]byte, 10), size-10)
	require.NoError(t, err)
	require.NoError(t, f.Close())

	fsys.Clear()
	err = l.Sync()
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	require.ErrorIs(t, err, seglog.ErrFailed)
	require.Equal(t, seglog.Offsets{Durable: 10, End: 20}, l.Offsets())
	require.ErrorIs(t, l.Close(), seglog.ErrFailed)

	l = testkit.OpenLog(t, dir, neverSynced)
	require.NoError(t, l.Sync())
	require.Equal(t, seglog.Offsets{Durable: 19, End: 19}, l.Offsets())
}
