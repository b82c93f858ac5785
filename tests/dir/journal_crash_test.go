package dir_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/logtest"
)

func newJournalDriver(t testing.TB) *dirDriver {
	return &dirDriver{t: t, claims: &claims{partitions: map[string]*claim{}}}
}

// runJournaled wraps around a small journal several times, and runs every operation that invalidates
// journal entries.
func (d *dirDriver) runJournaled(disk *logtest.Disk) {
	opts := journalOptions(disk)
	opts.JournalBytes, opts.Log.SegmentBytes = 1<<10, 600
	dir, err := seglog.OpenDir("logs", opts)
	if !d.succeeded(err) {
		return
	}
	d.dir = dir
	d.create("a")
	d.create("b")
	for range 3 {
		d.append("a", 4)
		d.append("b", 2)
	}
	d.truncate("a", 10)
	d.append("a", 4)
	d.append("b", 1)
	d.delete("b")
	d.create("b")
	d.append("b", 3)
	d.deleteBefore("a", 9)
	d.append("a", 2)
	d.truncate("a", 1)
	d.append("a", 3)
	d.succeeded(dir.Close())
}

// requireReplayed returns how many appends only the journal had. A reader must find them before the replay.
func requireReplayed(t testing.TB, disk *logtest.Disk, acked map[string]claim, what string) (restored int64) {
	if journal.Exists(disk.FS(), "logs") {
		requireDirReadable(t, disk, acked, what+", before the replay")
		testkit.RequireVerifyAgreesInDir(t, disk, "logs", what+", before the replay")
	}
	logs, err := journal.Replay(disk.FS(), "logs", false)
	require.NoError(t, err, what)
	for _, l := range logs {
		require.NoError(t, l.Err, what)
		restored += l.Writes
	}
	require.False(t, journal.Exists(disk.FS(), "logs"), what)
	requireDirSurvived(t, disk, acked, what)
	return restored
}

func TestAJournalSurvivesAPowerCutAtEveryOperation(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	requireEveryPowerCutSurvived(t, (*dirDriver).runJournaled)
}

func requireEveryPowerCutSurvived(t *testing.T, run func(*dirDriver, *logtest.Disk)) {
	disk, d := logtest.NewDisk(logtest.DiskOptions{}), newJournalDriver(t)
	type crash struct {
		disk  *logtest.Disk
		acked map[string]claim
		op    logtest.Op
	}
	var crashes []crash
	disk.OnOp(func(op logtest.Op) {
		d.claims.Lock() // an operation in the background must see claims and disk of one moment
		defer d.claims.Unlock()
		crashes = append(crashes, crash{disk.Kill(), (&claims{partitions: d.claims.partitions}).copy(), op})
	})
	run(d, disk)
	disk.OnOp(nil)
	require.Empty(t, d.errs)
	var states, restored int64
	for i, c := range crashes {
		if !testkit.InSample(i) {
			continue
		}
		for state := range c.disk.States(max(2, *testkit.CrashStates/4), uint64(i)) {
			states++
			restored += requireReplayed(t, state, c.acked, fmt.Sprintf("crash before %s, %s", c.op, state))
		}
		requireReplayed(t, c.disk, c.acked, fmt.Sprintf("killed before %s", c.op))
	}
	require.Positive(t, restored)
	t.Logf("%d disk states, %d appends replayed", states, restored)
}

func TestJournalSurvivesEveryFault(t *testing.T) {
	t.Parallel()
	requireEveryFailureSurvived(t, (*dirDriver).runJournaled)
}

func requireEveryFailureSurvived(t *testing.T, run func(*dirDriver, *logtest.Disk)) {
	n := 0
	for disk := range logtest.Faults(logtest.NewDisk(logtest.DiskOptions{}), func(disk *logtest.Disk) { run(newJournalDriver(t), disk) }) {
		if n++; n%*testkit.FaultsEvery != 0 {
			continue
		}
		d := newJournalDriver(t)
		run(d, disk)
		require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), "%s: something is left open", disk)
		for state := range disk.States(2, uint64(n)) {
			requireReplayed(t, state, d.claims.copy(), fmt.Sprintf("after %s (%v), %s", disk, errors.Join(d.errs...), state))
		}
	}
	t.Logf("%d faults", n)
}

func TestAReplaySurvivesAPowerCutAtEveryOperation(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	disk, d := journaled(t, "a", "b")
	cut := powerCut(disk)
	var crashes []*logtest.Disk
	cut.OnOp(func(logtest.Op) { crashes = append(crashes, cut.Kill()) })
	_, err := journal.Replay(cut.FS(), "logs", false)
	require.NoError(t, err)
	require.Greater(t, len(crashes), 10)
	for i, crash := range crashes {
		for state := range crash.States(max(2, *testkit.CrashStates/4), uint64(i)) {
			requireReplayed(t, state, d.claims.copy(), state.String())
		}
	}
}

// Writers of small and large batches share partitions that roll, while the journal wraps around.
func TestPowerCutWithConcurrentWritersLosesNoDurableRecord(t *testing.T) {
	t.Parallel()
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := journalOptions(disk)
	opts.JournalBytes, opts.Log.SegmentBytes = 8<<10, 16<<10
	d := testkit.OpenDir(t, "logs", opts)
	logs := []*seglog.Log{testkit.Create(t, d, "t", 0), testkit.Create(t, d, "t", 1), testkit.Create(t, d, "t", 2)}
	var mu sync.Mutex
	cuts := map[*logtest.Disk][3]int64{}
	var writers sync.WaitGroup
	for w := range 8 {
		writers.Go(func() {
			for i := range 60 {
				l, value := logs[(w+i)%3], make([]byte, 10)
				if i == 7*w {
					value = make([]byte, 5000)
				}
				at, err := l.Append([]seglog.Record{{Value: value}}, nil)
				assert.NoError(t, err)
				assert.Greater(t, l.Offsets().Durable, at.LastOffset)
				if i%20 == w {
					durable := [3]int64{logs[0].Offsets().Durable, logs[1].Offsets().Durable, logs[2].Offsets().Durable}
					mu.Lock()
					cuts[powerCut(disk)] = durable
					mu.Unlock()
				}
			}
		})
	}
	writers.Wait()
	for cut, durable := range cuts {
		after := testkit.OpenDir(t, "logs", journalOptions(cut))
		for n, want := range durable {
			require.GreaterOrEqual(t, int64(len(testkit.ReadAll(t, testkit.Partition(t, after, "t", int32(n)), 0))), want)
		}
	}
}
