package compaction_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
)

// compactable is a log on a simulated disk with every kind of input for compaction: superseded values,
// tombstones, committed and aborted transactions, a producer whose last batch is superseded, and records in
// the active segment.
type compactable struct {
	disk *logtest.Disk
	opts seglog.Options
	// latest is the value of each key; "" if its last record is a tombstone.
	latest map[string]string
	// written maps each offset to its record, as "key=value".
	written map[int64]string
	end     int64
}

func compactableOptions(disk *logtest.Disk) seglog.Options {
	return seglog.Options{
		FS: disk.FS(), SegmentBytes: 700, SegmentIndexBytes: 96, IndexIntervalBytes: 100, TimestampAfterMax: -1,
		CleanupPolicy: seglog.CleanupCompact, DeleteRetention: 10 * time.Second,
		ProducerIDExpiration: math.MaxInt64, TransactionMaxTimeout: math.MaxInt64,
	}
}

func newCompactable(t testing.TB) *compactable {
	t.Helper()
	c := &compactable{disk: logtest.NewDisk(logtest.DiskOptions{}), latest: map[string]string{}, written: map[int64]string{}}
	c.opts = compactableOptions(c.disk)
	l, err := seglog.Open("log", c.opts)
	require.NoError(t, err)
	for i := range 36 {
		key := fmt.Sprint("k", i%5)
		value := fmt.Sprintf("value %d %0*d", i, i*7%60, 0)
		if i%7 == 3 {
			value = ""
		}
		var opts seglog.AppendOptions
		aborted := i%9 == 4
		switch {
		case aborted || i%9 == 7:
			opts.Producer = &seglog.Producer{ID: 9, Sequence: testkit.SequenceOf(t, l, 9), Transactional: true}
		case i%4 == 1:
			opts.Producer = &seglog.Producer{ID: int64(i % 3), Sequence: testkit.SequenceOf(t, l, int64(i%3))}
		}
		at, err := l.Append([]seglog.Record{testkit.KV(key, value)}, &opts)
		require.NoError(t, err)
		c.written[at.BaseOffset] = key + "=" + value
		switch {
		case aborted:
			_, err = l.EndTransaction(seglog.Producer{ID: 9}, seglog.Abort, nil)
		case opts.Producer != nil && opts.Producer.Transactional:
			_, err = l.EndTransaction(seglog.Producer{ID: 9}, seglog.Commit, nil)
		}
		require.NoError(t, err)
		if !aborted {
			c.latest[key] = value
		}
	}
	c.end = l.Offsets().End
	require.NoError(t, l.Close())
	c.disk.SyncAll()
	return c
}

// compactTwice compacts in passes of a few keys, and again after the tombstones have expired.
func (c *compactable) compactTwice(l *seglog.Log) error {
	o := &seglog.CompactOptions{MapBytes: 4 * 24, Now: time.UnixMilli(1_000_000)}
	if _, err := l.Compact(context.Background(), o); err != nil {
		return err
	}
	o.Full, o.MapBytes, o.Now = true, 0, time.UnixMilli(1_020_000)
	_, err := l.Compact(context.Background(), o)
	return err
}

// requireLatest opens the log and checks that each key has its last value, or none after a tombstone. No
// unwritten, aborted or duplicate record may appear, and another compaction must succeed.
func (c *compactable) requireLatest(t testing.TB, disk *logtest.Disk, what string) {
	t.Helper()
	testkit.RequireVerifyAgrees(t, disk, "log", what)
	opts := compactableOptions(disk)
	l, err := seglog.Open("log", opts)
	require.NoError(t, err, what)
	require.Equal(t, c.end, l.Offsets().End, what)
	c.requireContent(t, l, what)
	// Producers continue at their next sequence, and no transaction is open.
	for id := range int64(3) {
		at, err := l.Append([]seglog.Record{testkit.KV("new", "n")}, &seglog.AppendOptions{
			Producer: &seglog.Producer{ID: id, Sequence: testkit.SequenceOf(t, l, id)}})
		require.NoError(t, err, what)
		require.False(t, at.Duplicate)
		require.NotZero(t, testkit.SequenceOf(t, l, id)-1, what)
	}
	open, err := l.Transactions()
	require.NoError(t, err)
	require.Empty(t, open, what)
	testkit.Roll(t, l)
	_, err = l.Compact(t.Context(), &seglog.CompactOptions{Full: true, Now: time.UnixMilli(1_020_000)})
	require.NoError(t, err, what)
	c.requireContent(t, l, what)
	require.NoError(t, l.Close(), what)
	report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: disk.FS(), Jobs: 1})
	require.NoError(t, err, what)
	require.Zero(t, report.Damage, "%s: %v", what, report.Problems)
	for _, p := range report.Problems {
		require.NotEqual(t, "leftover", p.Kind, "%s: %s", what, p)
	}
	require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), what)
}

func (c *compactable) requireContent(t testing.TB, l *seglog.Log, what string) {
	t.Helper()
	found := map[string]string{}
	last := int64(-1)
	for r, err := range l.Records(t.Context(), l.Offsets().Start, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
		require.NoError(t, err, what)
		require.Greater(t, r.Offset, last, what)
		last = r.Offset
		if string(r.Key) == "new" {
			continue
		}
		require.Equal(t, c.written[r.Offset], string(r.Key)+"="+string(r.Value), what)
		found[string(r.Key)] = string(r.Value)
		got, err := l.Get(r.Offset)
		require.NoError(t, err, what)
		require.Equal(t, r.Value, got.Value, what)
	}
	for key, value := range c.latest {
		require.Equal(t, value, found[key], "%s: %s", what, key)
	}
	require.LessOrEqual(t, len(found), len(c.latest), what)
}

// The power goes out, or the process is killed, before every step of a compaction. Conformance row 337.
func TestACompactionSurvivesAPowerCut(t *testing.T) {
	t.Parallel()
	c := newCompactable(t)
	l, err := seglog.Open("log", c.opts)
	require.NoError(t, err)
	points, states := 0, 0
	c.disk.OnCrash(max(1, *testkit.CrashStates/20), 1+level.Seed(), nil, testkit.SampleCrashes(func(crash logtest.Crash) {
		if crash.Killed {
			points++
		}
		states++
		c.requireLatest(t, crash.Disk, crash.String())
	}))
	require.NoError(t, c.compactTwice(l))
	require.NoError(t, l.Close())
	c.disk.OnOp(nil)
	c.requireLatest(t, c.disk, "no crash")
	t.Logf("%d crash points, %d disk states", points, states)
}

func TestTheGapsOfAnInterruptedCompactionAreNoWarning(t *testing.T) {
	t.Parallel()
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l := testkit.OpenLog(t, "log", compactableOptions(disk))
	for i := range 12 { // the second record of each segment is superseded
		testkit.AppendEach(t, l, testkit.KV(fmt.Sprint(i), fmt.Sprintf("%0400d", i)), testkit.KV("a", "v"))
	}
	var killed []*logtest.Disk
	disk.OnOp(func(logtest.Op) { killed = append(killed, disk.Kill()) })
	testkit.Compact(t, l, &seglog.CompactOptions{MapBytes: 4096})
	disk.OnOp(nil)
	for i := 0; i < len(killed); i += 5 {
		for _, when := range []string{"before the restart", "after it"} {
			report, err := seglog.Verify(t.Context(), "log", seglog.VerifyOptions{FS: killed[i].FS(), Jobs: 1})
			require.NoError(t, err)
			for _, p := range report.Problems {
				require.NotEqual(t, "segment_gap", p.Kind, "kill %d, %s: %s", i, when, p)
			}
			require.NoError(t, testkit.OpenLog(t, "log", compactableOptions(killed[i])).Close())
		}
	}
}

// Each file system call of a compaction fails once, in each possible way.
func TestACompactionSurvivesEveryFault(t *testing.T) {
	t.Parallel()
	c := newCompactable(t)
	n := 0
	// Use one pass per compaction. Several passes would add about a thousand calls.
	run := func(disk *logtest.Disk) error {
		l, err := seglog.Open("log", compactableOptions(disk))
		if err != nil {
			return err
		}
		for i, now := range []int64{1_000_000, 1_020_000} {
			if _, e := l.Compact(context.Background(), &seglog.CompactOptions{Full: i > 0, Now: time.UnixMilli(now)}); err == nil {
				err = e
			}
		}
		if cerr := l.Close(); err == nil {
			err = cerr
		}
		return err
	}
	for disk := range logtest.Faults(c.disk, func(disk *logtest.Disk) { require.NoError(t, run(disk)) }) {
		if n++; n%*testkit.FaultsEvery != 0 {
			continue
		}
		if err := run(disk); err != nil {
			require.True(t, testkit.Known(err), "%s: %v", disk, err)
		}
		require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), "%s", disk)
		c.requireLatest(t, disk.Kill(), fmt.Sprintf("after %s", disk))
		if n / *testkit.FaultsEvery % 4 > 0 { // testing a power cut after every fault would be too slow
			continue
		}
		for state := range disk.States(1, uint64(n)) {
			c.requireLatest(t, state, fmt.Sprintf("after %s, %s", disk, state))
		}
	}
	t.Logf("%d faults", n)
}

// Compaction splits an old broker's segment whose offsets overflow. After a power cut at any step, the log
// has either the old segment or both new ones. Conformance row 336.
func TestASegmentSplitByCompactionSurvivesAPowerCut(t *testing.T) {
	t.Parallel()
	const far = int64(1) << 31
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := compactableOptions(disk)
	write := func(base int64, batches ...[]byte) {
		require.NoError(t, disk.WriteFile(testkit.SegmentFile("log", base, ".log"), slices.Concat(batches...)))
	}
	require.NoError(t, opts.FS.MkdirAll("log", 0o755))
	write(0, keyedBatch(t, 0, "a", "old"), keyedBatch(t, 5, "b", "v"))
	write(far+20, keyedBatch(t, far+20, "d", "v"))
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	require.NoError(t, l.Close())
	// Add the overflowing batches after the clean close, or recovery would split the segment first.
	write(0, keyedBatch(t, 0, "a", "old"), keyedBatch(t, 5, "b", "v"), keyedBatch(t, far+10, "a", "new"), keyedBatch(t, far+12, "c", "v"))
	recorded := manifest.File{FS: opts.FS, Path: "log/seglog.manifest"}
	require.NoError(t, recorded.Read(0))
	recorded.Note(true, manifest.List(manifest.Segment{Next: far + 20, Size: manifest.AnySize}))
	require.NoError(t, recorded.Flush())
	disk.SyncAll()
	want := []string{"5 b=v", fmt.Sprint(far+10, " a=new"), fmt.Sprint(far+12, " c=v"), fmt.Sprint(far+20, " d=v")}
	survived := func(disk *logtest.Disk, what string) {
		l, err := seglog.Open("log", compactableOptions(disk))
		require.NoError(t, err, what)
		found := testkit.Contents(t, l)
		if len(found) == len(want)+1 {
			require.Equal(t, "0 a=old", found[0], what)
			found = found[1:]
		}
		require.Equal(t, want, found, what)
		require.Equal(t, far+21, l.Offsets().End, what)
		testkit.Compact(t, l, &seglog.CompactOptions{Full: true})
		require.Equal(t, want, testkit.Contents(t, l), what)
		require.NoError(t, l.Close(), what)
		require.Zero(t, disk.Open()+disk.Mapped()+disk.Locked(), what)
	}
	l, err = seglog.Open("log", opts)
	require.NoError(t, err)
	require.Equal(t, []int64{0, far + 20}, testkit.Bases(t, l))
	states := 0
	disk.OnCrash(max(1, *testkit.CrashStates/20), 1+level.Seed(), nil, testkit.SampleCrashes(func(c logtest.Crash) {
		states++
		survived(c.Disk, c.String())
	}))
	res := testkit.Compact(t, l, nil)
	disk.OnOp(nil)
	require.Equal(t, 2, res.Segments[0].Left)
	require.Equal(t, []int64{0, far + 10, far + 20}, testkit.Bases(t, l))
	require.Equal(t, want, testkit.Contents(t, l))
	require.NoError(t, l.Close())
	survived(disk, "no crash")
	t.Logf("%d disk states", states)
}
