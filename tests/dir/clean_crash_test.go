package dir_test

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/logtest"
)

// compactionDriver runs operations on a Dir with a compacted log and records which were acknowledged.
type compactionDriver struct {
	t    testing.TB
	errs []error

	mu    sync.Mutex
	acked map[int64]keptRecord // by offset
	maybe []keptRecord         // records with an unknown outcome
}

type keptRecord struct {
	offset     int64
	key, value string
}

func (d *compactionDriver) succeeded(err error) bool {
	if err != nil {
		d.errs = append(d.errs, err)
	}
	return err == nil
}

func compactionDriverOptions(disk *logtest.Disk) seglog.DirOptions {
	return seglog.DirOptions{FS: disk.FS(), ManualMaintenance: true, Log: seglog.Options{
		CleanupPolicy: seglog.CleanupCompact, MinCleanableDirtyRatio: -1, RetentionTime: -1, FileDeleteDelay: -1,
		SegmentBytes: 300, SegmentIndexBytes: 96, IndexIntervalBytes: 100, TimestampAfterMax: -1,
	}}
}

func (d *compactionDriver) append(l *seglog.Log, n int) {
	for i := range n {
		key, value := fmt.Sprint("k", i%3), fmt.Sprintf("value %d of %d", i, n)
		next := keptRecord{l.Offsets().End, key, value}
		d.mu.Lock()
		d.maybe = append(d.maybe, next)
		d.mu.Unlock()
		at, err := l.Append([]seglog.Record{testkit.KV(key, value)}, nil)
		if d.succeeded(err) {
			next.offset = at.BaseOffset
			d.mu.Lock()
			d.acked[at.BaseOffset] = next
			d.mu.Unlock()
		}
	}
}

func (d *compactionDriver) truncate(l *seglog.Log, offset int64) {
	d.mu.Lock()
	var taken []keptRecord
	for o, r := range d.acked {
		if o >= offset {
			taken = append(taken, r)
			delete(d.acked, o)
		}
	}
	d.maybe = append(d.maybe, taken...)
	d.mu.Unlock()
	if d.succeeded(l.TruncateTo(offset)) {
		d.mu.Lock()
		d.maybe = nil
		d.mu.Unlock()
	}
}

// run compacts, truncates, appends and compacts again. It then reopens the directory and repeats this.
func (d *compactionDriver) run(disk *logtest.Disk) {
	for round := range 2 {
		dir, err := seglog.OpenDir("logs", compactionDriverOptions(disk))
		if !d.succeeded(err) {
			return
		}
		var l *seglog.Log
		if round == 0 {
			l, err = dir.CreatePartition("topic", 0, nil)
		} else {
			l, err = dir.Partition("topic", 0)
		}
		if d.succeeded(err) {
			d.append(l, 8)
			d.succeeded(dir.Clean(d.t.Context()))
			// The truncated record has not caused compaction to remove an earlier one.
			d.truncate(l, l.Offsets().End-1)
			d.append(l, 5)
			d.succeeded(dir.Clean(d.t.Context()))
		}
		d.succeeded(dir.Close())
		if errors.Is(errors.Join(d.errs...), seglog.ErrFailed) {
			return
		}
	}
}

func (d *compactionDriver) copy() *compactionDriver {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &compactionDriver{acked: maps.Clone(d.acked), maybe: append([]keptRecord{}, d.maybe...)}
}

// requireSurvived opens the disk and checks that the last record of each key exists, that every record
// was appended by the driver, and that no key occurs twice below the first dirty offset.
func (d *compactionDriver) requireSurvived(t testing.TB, disk *logtest.Disk, what string) {
	t.Helper()
	testkit.RequireVerifyAgreesInDir(t, disk, "logs", what)
	dir, err := seglog.OpenDir("logs", compactionDriverOptions(disk))
	require.NoError(t, err, what)
	l, err := dir.Partition("topic", 0)
	if err != nil {
		require.ErrorIs(t, err, seglog.ErrNoPartition, what)
		require.Empty(t, d.acked, what)
		require.NoError(t, dir.Close(), what)
		return
	}
	for range 2 {
		found := map[string]int64{}
		clean, err := l.Dirtiness()
		require.NoError(t, err, what)
		for r, err := range l.Records(t.Context(), l.Offsets().Start, nil) {
			require.NoError(t, err, what)
			got := keptRecord{r.Offset, string(r.Key), string(r.Value)}
			require.True(t, d.acked[r.Offset] == got || contains(d.maybe, got), "%s: %v was not appended", what, got)
			if before, twice := found[got.key]; twice && clean.FirstDirty > 0 {
				require.GreaterOrEqual(t, r.Offset, clean.FirstDirty, "%s: %v is also at %d", what, got, before)
			}
			found[got.key] = r.Offset
		}
		for _, must := range d.acked {
			last, there := found[must.key]
			require.True(t, there && last >= must.offset, "%s: %v is missing, found %v", what, must, found)
		}
		require.NoError(t, dir.Clean(t.Context()), what)
		require.Empty(t, dir.CleanerStats().Uncleanable, what)
	}
	require.NoError(t, dir.Close(), what)
	require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), what)
}

func contains(all []keptRecord, one keptRecord) bool {
	for _, r := range all {
		if r == one {
			return true
		}
	}
	return false
}

// Simulates a power cut and a process kill at every step of a Dir that alternates between compaction and
// truncation.
func TestDirCompactionSurvivesAPowerCut(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	disk := logtest.NewDisk(logtest.DiskOptions{})
	d := &compactionDriver{t: t, acked: map[int64]keptRecord{}}
	points, states := 0, 0
	var one sync.Mutex
	disk.OnOp(func(op logtest.Op) {
		one.Lock()
		defer one.Unlock()
		if !effort.Tries(int(op.N)) {
			return
		}
		acked := d.copy()
		points++
		acked.requireSurvived(t, disk.Kill(), fmt.Sprintf("killed before %s", op))
		for state := range disk.States(max(1, *testkit.CrashStates/6), uint64(op.N)) {
			states++
			acked.requireSurvived(t, state, fmt.Sprintf("crash before %s, %s", op, state))
		}
	})
	d.run(disk)
	disk.OnOp(nil)
	require.Empty(t, d.errs)
	d.requireSurvived(t, disk, "at the end")
	t.Logf("%d crash points, %d disk states", points, states)
}

// Every file system call fails once, in each possible way.
func TestDirCompactionSurvivesEveryFault(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	n := 0
	for disk := range logtest.Faults(logtest.NewDisk(logtest.DiskOptions{}), func(disk *logtest.Disk) {
		d := &compactionDriver{t: t, acked: map[int64]keptRecord{}}
		d.run(disk)
		require.Empty(t, d.errs)
	}) {
		if n++; n%*testkit.FaultsEvery != 0 {
			continue
		}
		d := &compactionDriver{t: t, acked: map[int64]keptRecord{}}
		d.run(disk)
		require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), "%s: something is left open", disk)
		d.requireSurvived(t, disk.Kill(), fmt.Sprintf("after %s (%v)", disk, d.errs))
	}
	t.Logf("%d faults", n)
}
