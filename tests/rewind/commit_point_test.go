package rewind_test

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/remote"
)

// This file interrupts each kind of removal everywhere. It must then have happened entirely, or not at all.

// site is where the log lives.
type site string

const (
	alone   site = "single log"
	inDir   site = "with a group"
	inTiers site = "tiered"
)

var partitionT = offsetslog.TopicPartition{Topic: "t"}

// outcome is what a log has. Group is the committed offset, and 0 without a group.
type outcome struct {
	Start, End, Group int64
	Offsets           []int64
}

func (s site) path() string {
	if s == alone {
		return "log"
	}
	return "data/t-0"
}

func (s site) remote(t *testing.T, disk *logtest.Disk) seglog.RemoteOptions {
	if s != inTiers {
		return seglog.RemoteOptions{}
	}
	store, err := remote.NewDirectory("bucket", disk.FS())
	require.NoError(t, err)
	return seglog.RemoteOptions{Store: store, Interval: time.Hour}
}

func (s site) nodeOptions(t *testing.T, disk *logtest.Disk) func(*embedded.Options) {
	return func(o *embedded.Options) {
		o.Dir.FS, o.Dir.Logger, o.Dir.ManualMaintenance = disk.FS(), slog.New(slog.DiscardHandler), true
		o.Dir.Log.SegmentIndexBytes, o.Dir.Remote = 1024, s.remote(t, disk)
		o.Groups.Partitions, o.Transactions.Partitions = 1, 1
		if s == inTiers {
			o.Dir.Log.Tiered, o.Dir.Log.LocalRetentionBytes = true, 700
		}
	}
}

// opened is a log that is open for writing. Its node is nil if it is alone.
type opened struct {
	*seglog.Log
	node *embedded.Node
}

func (s site) open(t *testing.T, disk *logtest.Disk, when string, more ...func(*embedded.Options)) opened {
	if s == alone {
		l, err := seglog.Open(s.path(), seglog.Options{FS: disk.FS(), SegmentIndexBytes: 1024})
		require.NoError(t, err, when)
		return opened{Log: l}
	}
	node, err := embedded.Open("data", append([]func(*embedded.Options){s.nodeOptions(t, disk)}, more...)...)
	require.NoError(t, err, when)
	l, err := node.Dir().EnsurePartition("t", 0)
	if err != nil {
		_ = node.Close()
	}
	require.NoError(t, err, when)
	return opened{l, node}
}

func (o opened) close() error {
	if o.node == nil {
		return o.Close()
	}
	return o.node.Close()
}

func (o opened) outcome(t *testing.T, when string) outcome {
	got := outcome{Start: o.Offsets().Start, End: o.Offsets().End}
	for r, err := range o.Records(t.Context(), seglog.FromStart, nil) {
		assert.NoError(t, err, when)
		got.Offsets = append(got.Offsets, r.Offset)
	}
	if o.node != nil {
		offsets, err := o.node.Groups().Fetch(t.Context(), offsetslog.FetchRequest{Group: "g", Partitions: []offsetslog.TopicPartition{partitionT}})
		if assert.NoError(t, err, when) {
			got.Group = offsets[0].Offset
		}
	}
	return got
}

// fill appends the offsets 0 to 25 in segments that begin at 0, 5, 17, 20 and 23. The batch from 9 to 12 has a producer,
// and the next one has none. The group has read everything.
func (o opened) fill(t *testing.T) {
	add := func(batches, size int, opts *seglog.AppendOptions) {
		for range batches {
			_, err := o.Append(slices.Repeat([]seglog.Record{{Value: []byte("old")}}, size), opts)
			require.NoError(t, err)
		}
	}
	add(5, 1, nil)
	testkit.Roll(t, o.Log)
	add(4, 1, nil)
	add(1, 4, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 77}})
	add(1, 4, nil)
	for range 3 {
		testkit.Roll(t, o.Log)
		add(3, 1, nil)
	}
	if o.node != nil {
		offsets := []offsetslog.Commit{{TopicPartition: partitionT, Offset: 26, LeaderEpoch: -1}}
		require.NoError(t, o.node.Groups().Commit(t.Context(), offsetslog.CommitRequest{Group: "g", Offsets: offsets}))
	}
}

// removalCase has the outcome of a change. `first` precedes it.
type removalCase struct {
	first, change func(*seglog.Log) error
	after         outcome
}

const farOffset = 1 << 32 // too far for the index of the active segment

func removalCases(t *testing.T) map[string]removalCase {
	to := func(offset int64) func(*seglog.Log) error {
		return func(l *seglog.Log) error { return l.ForceTruncateTo(offset) }
	}
	fully := func(offset int64) func(*seglog.Log) error {
		return func(l *seglog.Log) error { return l.TruncateFullyAndStartAt(offset) }
	}
	before := func(offset int64) func(*seglog.Log) error {
		return func(l *seglog.Log) error { return l.DeleteBefore(offset) }
	}
	far := testkit.PlainBatch(t, farOffset, farOffset)
	return map[string]removalCase{
		"into a gap":            {nil, to(11), outcome{0, 11, 11, testkit.Span(0, 8)}},
		"between batches":       {nil, to(7), outcome{0, 7, 7, testkit.Span(0, 6)}},
		"inside a batch":        {nil, to(15), outcome{0, 15, 15, testkit.Span(0, 14)}},
		"in the active segment": {nil, to(25), outcome{0, 25, 25, testkit.Span(0, 24)}},
		"at the start":          {before(25), to(25), outcome{25, 25, 25, nil}},
		"at a start in a batch": {before(11), to(11), outcome{11, 11, 11, nil}},
		"below the start":       {before(8), to(6), outcome{6, 6, 6, nil}},
		"fully, downwards":      {nil, fully(5), outcome{5, 5, 5, nil}},
		"fully, upwards":        {nil, fully(40), outcome{40, 40, 26, nil}},
		"a start in a segment":  {nil, before(3), outcome{3, 26, 26, testkit.Span(3, 25)}},
		"a start after some":    {nil, before(21), outcome{21, 26, 26, testkit.Span(21, 25)}},
		"a roll after a gap": {nil, func(l *seglog.Log) error {
			_, err := l.AppendReplicated(far, nil)
			return err
		}, outcome{0, farOffset + 1, 26, append(testkit.Span(0, 25), farOffset)}},
	}
}

// forEachRemoval calls `run` with a closed log on a synced disk. `allowed` has its outcome before and after the change.
func forEachRemoval(t *testing.T, run func(t *testing.T, s site, disk *logtest.Disk, change func(*seglog.Log) error, allowed []outcome)) {
	for _, s := range []site{alone, inDir, inTiers} {
		for name, c := range removalCases(t) {
			t.Run(fmt.Sprint(s, ", ", name), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					disk := logtest.NewDisk(logtest.DiskOptions{})
					l := s.open(t, disk, "new")
					l.fill(t)
					if s == inTiers {
						require.NoError(t, l.Offload(t.Context()))
						require.EqualValues(t, 5, l.Tiers().LocalStart)
					}
					if c.first != nil {
						require.NoError(t, c.first(l.Log))
					}
					allowed := []outcome{l.outcome(t, "before"), c.after}
					if c.after.End > farOffset { // the roll has happened, but not the append
						allowed = slices.Insert(allowed, 1, outcome{0, farOffset, 26, testkit.Span(0, 25)})
					}
					for i := range allowed {
						if s == alone {
							allowed[i].Group = 0
						}
					}
					require.NoError(t, l.close())
					disk.SyncAll()
					run(t, s, disk, c.change, allowed)
				})
			})
		}
	}
}

// every yields a sample of the cases, at the distance for the level of the tests.
func every[T any](cases []T, quick, full, long int) iter.Seq2[int, T] {
	stride := effort.Long(effort.Size(quick, full), long)
	return func(yield func(int, T) bool) {
		for i := int(level.Seed()) % stride; i < len(cases) && yield(i, cases[i]); i += stride {
		}
	}
}

func crashesDuring(disk *logtest.Disk, work func()) (crashes []logtest.Crash) {
	var mu sync.Mutex
	disk.OnCrash(2, 1+level.Seed(), nil, func(c logtest.Crash) {
		mu.Lock()
		defer mu.Unlock()
		crashes = append(crashes, c)
	})
	work()
	synctest.Wait()
	disk.OnOp(nil)
	return crashes
}

// requireOpens returns what a writer finds, which must be no loss.
func (s site) requireOpens(t *testing.T, disk *logtest.Disk, when string) outcome {
	l := s.open(t, disk, when)
	got := l.outcome(t, when)
	recovery := testkit.Stats(t, l.Log).Recovery
	assert.False(t, recovery.Rewound, when)
	assert.Empty(t, recovery.Missing, when)
	assert.Empty(t, recovery.SetAside, when)
	if s == inDir {
		synctest.Wait()
		assert.Empty(t, l.node.Dir().HealthProblems(), when)
	}
	require.NoError(t, l.close(), when)
	return got
}

// requireAllAgree checks that a reader, Verify, a backup and a writer find one of the allowed outcomes, and the same one.
func (s site) requireAllAgree(t *testing.T, disk *logtest.Disk, allowed []outcome, when string) outcome {
	want := s.requireOpens(t, disk.Kill(), when)
	require.Contains(t, allowed, want, when)

	l, err := seglog.Open(s.path(), seglog.Options{FS: disk.FS(), ReadOnly: true, Remote: s.remote(t, disk)})
	require.NoError(t, err, when)
	read := opened{Log: l}.outcome(t, when)
	read.Group = want.Group
	losses := l.Hooks().Losses(true)
	require.NoError(t, l.Close())
	require.Equal(t, want, read, "a reader, %s", when)
	require.Empty(t, losses, when)

	_, err = seglog.Verify(t.Context(), s.path(), seglog.VerifyOptions{FS: disk.FS(), Jobs: 1, OnProblem: func(p seglog.Problem) {
		torn := p.File == layout.SeglogStateName || p.File == layout.SeglogStateCopyName
		assert.True(t, p.Severity != seglog.Damage || torn && p.Kind == "checkpoint_bad", "%s: %+v", when, p)
	}})
	require.NoError(t, err, when)

	if s == inDir {
		store, restored := simstore.New().Client(), logtest.NewDisk(logtest.DiskOptions{})
		_, err := seglog.BackupTo(t.Context(), "data", store, seglog.BackupOptions{FS: disk.Kill().FS()})
		require.NoError(t, err, when)
		_, err = seglog.RestoreFrom(t.Context(), store, "data", seglog.RestoreFromOptions{FS: restored.FS()})
		require.NoError(t, err, when)
		again := s.open(t, restored, when)
		assert.Equal(t, want, again.outcome(t, when), "a backup, %s", when)
		require.NoError(t, again.close())
	}
	return want
}

func TestACrashLeavesARemovalDoneOrNotBegun(t *testing.T) {
	forEachRemoval(t, func(t *testing.T, s site, disk *logtest.Disk, change func(*seglog.Log) error, allowed []outcome) {
		l := s.open(t, disk, "first")
		l.outcome(t, "first")
		crashes := crashesDuring(disk, func() { require.NoError(t, change(l.Log)) })
		last := disk.Kill()
		require.NoError(t, l.close())
		require.Equal(t, allowed[len(allowed)-1], s.requireOpens(t, last, "afterwards"))
		require.Equal(t, allowed[0], s.requireOpens(t, crashes[0].Disk.Kill(), "at first"))

		for i, c := range every(crashes, 23, 5, 1) {
			want := s.requireAllAgree(t, c.Disk, allowed, c.String())
			if !c.Killed {
				continue
			}
			// A kill has left the line in the page cache, so a power loss in the next open may still take it.
			second := crashesDuring(c.Disk, func() { s.requireOpens(t, c.Disk, c.String()) })
			for _, again := range every(second[i%min(len(second), 41):], 211, 41, 23) {
				when := fmt.Sprint(c, ", and then ", again)
				got := s.requireOpens(t, again.Disk, when)
				require.Contains(t, allowed, got, when)
				if again.Killed {
					require.Equal(t, want, got, when)
				}
			}
		}
	})
}

// Recovery changes the size of each segment that it reads, so a crash may leave a zero before the gap of a new end.
func TestACrashInTheRecoveryOfANewEndLosesNothing(t *testing.T) {
	forEachRemoval(t, func(t *testing.T, s site, disk *logtest.Disk, change func(*seglog.Log) error, allowed []outcome) {
		if s != alone {
			return
		}
		l := s.open(t, disk, "first")
		crashes := crashesDuring(disk, func() { require.NoError(t, change(l.Log)) })
		require.NoError(t, l.close())
		committed := slices.IndexFunc(crashes, func(c logtest.Crash) bool {
			return c.Killed && !assert.ObjectsAreEqual(allowed[0], s.requireOpens(t, c.Disk.Kill(), c.String()))
		})
		if committed < 0 { // no call follows the commit of a new start
			return
		}
		var want outcome
		disk = crashes[committed].Disk
		for _, c := range crashesDuring(disk, func() { want = s.requireOpens(t, disk, "second") }) {
			if c.Before.Kind == logtest.Truncate {
				require.Equal(t, want, s.requireOpens(t, c.Disk, c.String()), c.String())
			}
		}
	})
}

func TestAnErrorLeavesARemovalNotBegunOrFailsTheLog(t *testing.T) {
	forEachRemoval(t, func(t *testing.T, s site, start *logtest.Disk, change func(*seglog.Log) error, allowed []outcome) {
		var faults []func(*logtest.Disk)
		for _, kind := range []logtest.Kind{logtest.Create, logtest.Write, logtest.Truncate, logtest.Sync, logtest.Rename, logtest.Remove, logtest.SyncDir} {
			for n := range 8 {
				for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
					names := s.path() + "/*"
					if kind == logtest.SyncDir {
						names = "*" + s.path()[len(s.path())-3:]
					}
					faults = append(faults, func(d *logtest.Disk) { d.Fail(logtest.Calls{Kind: kind, Name: names, Nth: 1 + n}, cause) })
				}
			}
		}
		for i, fail := range every(faults, 23, 5, 1) {
			disk, when := start.Kill(), fmt.Sprint("fault ", i)
			l := s.open(t, disk, when)
			l.outcome(t, when)
			fail(disk)
			err := change(l.Log)
			synctest.Wait()
			disk.Heal()
			when = fmt.Sprint(when, ": ", err)
			now, failed := l.outcome(t, when), l.Sync() != nil || l.DeleteBefore(0) != nil
			killed := disk.Kill()
			_ = l.close() // a failed log returns its error again
			reopened := s.requireOpens(t, killed, when)
			switch {
			case failed:
				require.Contains(t, allowed, reopened, when)
			case err == nil:
				require.Equal(t, []outcome{allowed[len(allowed)-1], now}, []outcome{now, reopened}, when)
			default:
				require.Contains(t, allowed[:len(allowed)-1], now, when)
				require.Equal(t, now, reopened, when)
			}
		}
	})
}

func TestALogOpensOnAFullDiskAfterACrashInARemoval(t *testing.T) {
	forEachRemoval(t, func(t *testing.T, s site, disk *logtest.Disk, change func(*seglog.Log) error, allowed []outcome) {
		if s != alone {
			return
		}
		l := s.open(t, disk, "first")
		crashes := crashesDuring(disk, func() { require.NoError(t, change(l.Log)) })
		require.NoError(t, l.close())
		for _, c := range every(crashes, 11, 2, 1) {
			free, err := c.Disk.FS().FreeSpace("log")
			require.NoError(t, err)
			c.Disk.SetCapacity(crashfs.DefaultCapacity - free)
			log, err := seglog.Open(s.path(), seglog.Options{FS: c.Disk.FS(), SegmentIndexBytes: 1024})
			if err != nil { // this disk charges for an empty file, as one without free inodes does
				require.ErrorIs(t, err, syscall.ENOSPC, c.String())
				require.Regexp(t, `open \S+index: `, err.Error(), c.String())
				c.Disk.SetCapacity(1 << 30)
				require.Contains(t, allowed, s.requireOpens(t, c.Disk, c.String()), c.String())
				continue
			}
			l := opened{Log: log}
			got := l.outcome(t, c.String())
			killed := c.Disk.Kill()
			_ = l.close() // it may find the disk full
			require.Contains(t, allowed, got, c.String())
			killed.SetCapacity(1 << 30)
			require.Equal(t, got, s.requireOpens(t, killed, c.String()), c.String())
		}
	})
}

// A broker, or a copy of an older file, must not lead to a truncation of the records that were appended since.
func TestATruncationIsNotRepeatedOverLaterRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		l := inDir.open(t, disk, "new")
		l.fill(t)
		crashes := crashesDuring(disk, func() { require.NoError(t, l.TruncateTo(25)) })
		testkit.AppendEach(t, l.Log, testkit.Many(3, 1)...)
		later := disk.Kill()
		require.NoError(t, l.close())

		putBack := func(to, from *logtest.Disk, names ...string) {
			for _, name := range names {
				data, err := from.ReadFile("data/t-0/" + name)
				require.NoError(t, err)
				require.NoError(t, to.WriteFile("data/t-0/"+name, data))
			}
		}
		for _, c := range crashes {
			if !c.Killed || c.Before.Kind != logtest.Truncate {
				continue
			}
			state, manifest, broker := later.Kill(), later.Kill(), c.Disk.Kill()
			putBack(state, c.Disk, layout.SeglogStateName, layout.SeglogStateCopyName)
			putBack(manifest, c.Disk, layout.ManifestName)
			putBack(broker, later, layout.LogName(23))
			require.NoError(t, broker.FS().Remove("data/t-0/"+layout.UntouchedName))
			for name, disk := range map[string]*logtest.Disk{"older state": state, "older manifest": manifest, "broker": broker} {
				l := inDir.open(t, disk, name)
				assert.Equal(t, testkit.Span(0, 27), l.outcome(t, name).Offsets, name)
				require.NoError(t, l.close())
			}
			return
		}
		require.Fail(t, "the truncation has cut no file")
	})
}

// The writer goes on past the group's old offset, so only a rewind or a lowered offset keeps the group from skipping.
func TestAGroupSkipsNothingAfterAStandbyCrashesInATruncation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, copied := simstore.New(), logtest.NewDisk(logtest.DiskOptions{})
		l := inDir.open(t, logtest.NewDisk(logtest.DiskOptions{}), "new", func(o *embedded.Options) {
			o.Dir.Remote = seglog.RemoteOptions{Store: store.Client(), Sync: true}
		})
		l.fill(t)
		ctx, cancel := context.WithCancel(t.Context())
		var standby sync.WaitGroup
		standby.Go(func() {
			o := seglog.AppDirOptions()
			o.FS, o.Log.SegmentIndexBytes = copied.FS(), 1024
			o.Remote = seglog.RemoteOptions{Store: store.Client(), Sync: true}
			_, err := seglog.OpenStandby(ctx, "data", o, seglog.StandbyOptions{})
			assert.ErrorIs(t, err, context.Canceled)
		})
		testkit.Pass(time.Second)
		copied.SyncAll()
		crashes := crashesDuring(copied, func() {
			require.NoError(t, l.TruncateTo(24))
			_, err := l.Append(slices.Repeat([]seglog.Record{{Value: []byte("new")}}, 8), nil)
			require.NoError(t, err)
			testkit.Pass(time.Second)
		})
		for after := range copied.States(40, 1+level.Seed()) {
			crashes = append(crashes, logtest.Crash{Disk: after})
		}
		cancel()
		standby.Wait()
		require.NoError(t, l.close())

		truncated := 0
		for _, c := range every(crashes, 2, 1, 1) {
			promoted, err := seglog.Promote(t.Context(), "data", seglog.PromoteOptions{FS: c.Disk.FS()})
			require.NoError(t, err, c.String())
			if len(promoted.Damaged) > 0 {
				require.False(t, promoted.Whole, c.String())
				continue
			}
			l := inDir.open(t, c.Disk, c.String())
			got := l.outcome(t, c.String())
			r, err := l.Get(24)
			require.NoError(t, l.close())
			if err != nil || string(r.Value) == "new" {
				truncated++
				require.EqualValues(t, 24, got.Group, c.String())
			} else if promoted.Whole {
				require.EqualValues(t, 26, got.Group, c.String())
			}
		}
		require.Positive(t, truncated)
	})
}

// tests/release/record_crashes.go has recorded these disks, and how version 0.10.1 opens each.
func TestTheCrashesOfTheLastReleaseOpenAsTheyDid(t *testing.T) {
	file, err := os.Open("../release/testdata/crashes-0.10.1.json.gz")
	require.NoError(t, err)
	defer file.Close()
	unpacked, err := gzip.NewReader(file)
	require.NoError(t, err)
	var fixture struct {
		Contents [][]byte
		States   []struct {
			Name   string
			Tiered bool
			Files  map[string]int
			outcome
		}
	}
	require.NoError(t, json.NewDecoder(unpacked).Decode(&fixture))
	require.Greater(t, len(fixture.States), 300)
	for _, state := range every(fixture.States, 4, 1, 1) {
		disk, s := logtest.NewDisk(logtest.DiskOptions{}), inDir
		if state.Tiered {
			s = inTiers
		}
		for name, content := range state.Files {
			require.NoError(t, disk.WriteFile(name, fixture.Contents[content]))
		}
		for range 2 { // the second open finds the new versions of the files
			l := s.open(t, disk, state.Name)
			assert.Equal(t, state.outcome, l.outcome(t, state.Name), state.Name)
			require.NoError(t, l.close(), state.Name)
		}
	}
}
