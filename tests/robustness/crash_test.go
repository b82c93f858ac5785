package robustness_test

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
)

// crashAtEveryOperation runs a workload. Before each file system operation that changes something, it checks
// the disk states that a kill or a power cut could leave.
func crashAtEveryOperation(t *testing.T, opts seglog.Options, seed uint64, workload func(d *testkit.Driver)) {
	if opts.AheadBytes == 0 {
		opts.AheadBytes = *testkit.Ahead
	}
	d := &testkit.Driver{T: t, Disk: logtest.NewDisk(logtest.DiskOptions{}), Model: &logtest.Model{}, Opts: opts}
	var points, states atomic.Int64
	d.Disk.OnCrash(*testkit.CrashStates, seed, d.Model, testkit.SampleCrashes(func(c logtest.Crash) {
		if c.Killed {
			points.Add(1)
		}
		states.Add(1)
		testkit.RequireSurvived(t, c, opts, c.String())
	}))
	runWorkload(d, workload)
	t.Logf("%d crash points, %d disk states", points.Load(), states.Load())
}

func runWorkload(d *testkit.Driver, workload func(d *testkit.Driver)) {
	t := d.T
	d.Opts.FS = d.Disk.FS()
	d.Remote.Connect(&d.Opts)
	l, err := seglog.Open("log", d.Opts)
	require.NoError(t, err)
	d.Log = l
	workload(d)
	require.NoError(t, d.Model.Check(t.Context(), d.Log))
	require.NoError(t, d.Log.Close())
	d.Disk.OnOp(nil)
}

func TestNothingDurableIsLostInAPowerCut(t *testing.T) {
	workloads := map[string]func(d *testkit.Driver){
		"appends of every policy": func(d *testkit.Driver) {
			for i := range 12 {
				d.Append(1+i%4, seglog.SyncPolicy(i%2))
			}
			d.Sync()
		},
		"one sync after unsynced appends": func(d *testkit.Driver) {
			for range 8 {
				d.Append(3, seglog.SyncNever)
			}
			d.Sync()
			d.Append(1, seglog.SyncNever)
		},
		"rolls before anything is synced": func(d *testkit.Driver) {
			for range 5 {
				d.Append(4, seglog.SyncNever)
				d.Roll()
			}
		},
		"gaps": func(d *testkit.Driver) {
			d.Append(3, seglog.SyncNever)
			d.Replicate(10)
			d.Roll()
			d.Replicate(40)
			d.Append(2, seglog.SyncNever)
			d.Truncate(41)
			d.Append(2, seglog.SyncAlways)
		},
		"rolls": func(d *testkit.Driver) {
			for i := range 5 {
				d.Append(2, seglog.SyncPolicy(i%2))
				d.Roll()
			}
			d.Sync()
		},
		"truncation": func(d *testkit.Driver) {
			for range 8 {
				d.Append(3, seglog.SyncAlways)
			}
			d.Truncate(20)
			d.Append(2, seglog.SyncAlways)
			d.Truncate(7)
			d.Append(2, seglog.SyncNever)
			d.Truncate(3)
			d.Append(4, seglog.SyncAlways)
		},
		"deleting the oldest records": func(d *testkit.Driver) {
			for range 8 {
				d.Append(3, seglog.SyncAlways)
			}
			d.DeleteBefore(5)
			d.Append(1, seglog.SyncNever)
			d.DeleteBefore(20)
			d.Append(1, seglog.SyncAlways)
			d.DeleteBefore(26)
		},
		"reopening": func(d *testkit.Driver) {
			for i := range 4 {
				d.Append(3, seglog.SyncPolicy(i%2))
				d.Reopen()
			}
		},
	}
	for name, workload := range workloads {
		for _, opts := range testkit.BothWays(testkit.Small) {
			t.Run(fmt.Sprint(name, ", ahead ", opts.AheadBytes), func(t *testing.T) {
				t.Parallel()
				crashAtEveryOperation(t, opts, 1, workload)
			})
		}
	}
}

// After a power cut, any subset of the pages written through mmap may be on disk, including later ones.
func TestNothingDurableIsLostWhenMmapPagesPersistInAnyMix(t *testing.T) {
	effort.Slow(t)
	opts := seglog.Options{SegmentBytes: 60_000, IndexIntervalBytes: 3000, SegmentIndexBytes: 1 << 10, AheadBytes: 8192}
	crashAtEveryOperation(t, opts, 1, func(d *testkit.Driver) {
		for i := range 11 {
			d.Append(12, seglog.SyncNever)
			if i == 3 {
				d.Sync()
			}
		}
		d.Truncate(80)
		for range 2 {
			d.Append(12, seglog.SyncNever)
		}
		d.Append(1, seglog.SyncAlways)
	})
}

func TestRandomHistoriesSurviveAPowerCut(t *testing.T) {
	for seed := range level.Seeds(*testkit.CrashSeeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 1))
			crashAtEveryOperation(t, testkit.BothWays(testkit.Small)[seed%2], seed, func(d *testkit.Driver) {
				for range 25 {
					at := d.Log.Offsets()
					switch random.IntN(10) {
					case 0:
						d.Truncate(at.Start + random.Int64N(at.End-at.Start+1))
					case 1:
						d.DeleteBefore(at.Start + random.Int64N(at.End-at.Start+1))
					case 2:
						d.Sync()
					case 3:
						d.Roll()
					default:
						d.Append(1+random.IntN(4), seglog.SyncPolicy(random.IntN(2)))
					}
				}
			})
		})
	}
}

// After a crash during the truncation, the log either still has its old start offset or is already truncated.
func TestACrashWhileTruncatingBelowTheStartRestoresNoDeletedRecords(t *testing.T) {
	effort.Slow(t)
	for name, truncate := range map[string]func(*seglog.Log, int64) error{
		"TruncateTo": (*seglog.Log).TruncateTo, "TruncateFullyAndStartAt": (*seglog.Log).TruncateFullyAndStartAt,
	} {
		for _, second := range []int64{0, 5, 9} { // base offset of the second segment, or 0 for none
			t.Run(fmt.Sprint(name, " ", second), func(t *testing.T) {
				disk, opts := logtest.NewDisk(logtest.DiskOptions{}), testkit.Small
				opts.FS = disk.FS()
				l := testkit.OpenLog(t, "log", opts)
				testkit.AppendEach(t, l, testkit.Many(int(second), 1)...)
				testkit.Roll(t, l)
				testkit.AppendEach(t, l, testkit.Many(int(10-second), 1)...)
				testkit.DeleteBefore(t, l, 8)
				disk.OnCrash(*testkit.CrashStates, 1+level.Seed(), nil, func(c logtest.Crash) {
					opts := testkit.Small
					opts.FS = c.Disk.FS()
					again, err := seglog.Open("log", opts)
					require.NoError(t, err, c.String())
					at := again.Offsets()
					require.True(t, at.Start >= 8 || at.End <= 3, "%s: %+v", c, at)
					require.NoError(t, again.Close(), c.String())
				})
				require.NoError(t, truncate(l, 3))
				disk.OnOp(nil)
				require.Equal(t, seglog.Offsets{Start: 3, Durable: 3, End: 3}, l.Offsets())
				testkit.AppendEach(t, l, testkit.One(1, "goes on"))
				l = testkit.Reopen(t, l, opts)
				require.Equal(t, []int64{3}, testkit.OffsetsOf(testkit.ReadAll(t, l, 3)))
				testkit.CloseLog(t, l)
			})
		}
	}
}
