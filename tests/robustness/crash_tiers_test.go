package robustness_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/record"
)

func tieredDriver(t *testing.T, seed uint64) *testkit.Driver {
	d := &testkit.Driver{T: t, Disk: logtest.NewDisk(logtest.DiskOptions{}), Model: &logtest.Model{}, Opts: testkit.Small, Remote: testkit.NewRemote(seed)}
	d.Opts.Tiered, d.Opts.LocalRetentionBytes, d.Opts.RetentionBytes, d.Opts.RetentionTime = true, 500, 1200, -1
	t.Cleanup(func() { _ = d.Log.Close() }) // after a failure, synctest would panic about the log's goroutines
	return d
}

// crashTieredLog is crashAtEveryOperation for a tiered log. It pairs each disk with the store of that
// moment. Only the long form tries every crash point.
func crashTieredLog(t *testing.T, seed uint64, workload func(d *testkit.Driver)) {
	type pair struct {
		logtest.Crash
		remote *testkit.Remote
	}
	var pairs []pair
	var points int
	d := tieredDriver(t, seed)
	opts := d.Opts
	// The fake clock is stopped while the disk is copied, so this latency keeps later requests out of the
	// copy.
	d.Remote.Store.Latency = time.Millisecond
	d.Disk.OnCrash(effort.Long(1, 3), seed, d.Model, func(c logtest.Crash) {
		if c.Before.N%effort.Long(effort.Size(41, 7), 1) != 0 {
			return
		}
		if pairs = append(pairs, pair{c, d.Remote.Clone()}); c.Killed {
			points++
		}
	})
	runWorkload(d, workload)
	require.NotEmpty(t, pairs)
	for _, p := range pairs {
		requireTiersSurvived(t, p.Crash, p.remote, opts)
	}
	t.Logf("%d crash points, %d disk states", points, len(pairs))
}

// requireTiersSurvived requires that the log matches the model and can continue tiering.
func requireTiersSurvived(t *testing.T, c logtest.Crash, remote *testkit.Remote, opts seglog.Options) {
	defer func() {
		if t.Failed() {
			t.Log(c)
		}
	}()
	testkit.RequireVerifyAgrees(t, c.Disk, "log", c.String(), func(o *seglog.Options) { o.Remote.Store = remote.Store.Clone().Client() })
	alone := testkit.Small
	alone.FS = c.Disk.Kill().FS()
	if l, err := seglog.Open("log", alone); err == nil {
		defer l.Close()
		require.NoError(t, c.Check(t.Context(), l), "without the store")
	} else {
		require.ErrorIs(t, err, seglog.ErrNeedsStore)
	}
	opts.FS = c.Disk.FS()
	remote.Connect(&opts)
	l, err := seglog.Open("log", opts)
	require.NoError(t, err)
	defer l.Close()
	require.NoError(t, c.Check(t.Context(), l))
	want := testkit.Readable(t, l, 0)
	require.NoError(t, l.Offload(t.Context()))
	requireAllTiered(t, l)
	remote.RequireTidy(t, l)
	require.Equal(t, want, testkit.Readable(t, l, 0))
	require.NoError(t, l.Close())
	require.Zero(t, c.Disk.Open()+c.Disk.Mapped()+c.Disk.Locked())
}

// offloadSegments leaves some segments in both tiers, and the others in the store only.
func offloadSegments(d *testkit.Driver, n int) {
	for i := range n {
		d.Append(3, seglog.SyncPolicy(i%2))
		d.Append(4, seglog.SyncNever)
		d.Offload()
	}
}

func TestATieredLogLosesNoRecordInAPowerCut(t *testing.T) {
	effort.Slow(t)
	workloads := map[string]func(d *testkit.Driver){
		"upload and local removal": func(d *testkit.Driver) {
			offloadSegments(d, 4)
			d.Reopen()
			offloadSegments(d, 1)
			require.Greater(d.T, d.Log.Tiers().OffloadedSegments, 1)
		},
		"remote removal": func(d *testkit.Driver) {
			offloadSegments(d, 5)
			d.DeleteBefore(3)
			d.Retain()
			require.Greater(d.T, d.Log.Offsets().Start, int64(3))
			testkit.Pass(2 * testkit.RemoteWindow)
			d.DeleteBefore(d.Log.Tiers().LocalStart + 1)
			testkit.Pass(2 * testkit.RemoteWindow)
			d.DeleteBefore(d.Log.Offsets().End)
		},
		"truncation": func(d *testkit.Driver) {
			offloadSegments(d, 4)
			d.Truncate(d.Log.Offsets().End - 2)
			offloadSegments(d, 1)
			d.Truncate(d.Log.Tiers().LocalStart)
			offloadSegments(d, 1)
			d.Truncate(d.Log.Offsets().Start)
			offloadSegments(d, 1)
		},
		"packing": func(d *testkit.Driver) {
			offloadSegments(d, 3)
			_, err := d.Log.Pack(d.T.Context(), &seglog.PackOptions{Compression: record.Snappy})
			require.NoError(d.T, err)
			offloadSegments(d, 2)
		},
		"turning tiers off": func(d *testkit.Driver) {
			offloadSegments(d, 4)
			local := d.Log.Tiers().LocalStart
			require.NoError(d.T, d.Log.Close())
			done := d.Model.Deleting(local)
			d.Opts.Tiered, d.Opts.RemoteDeleteOnDisable = false, true
			d.Log = testkit.OpenLog(d.T, "log", d.Opts)
			d.Offload()
			require.Equal(d.T, local, d.Log.Offsets().Start)
			done(local)
			testkit.Pass(2 * testkit.RemoteWindow)
		},
	}
	for seed := range level.Seeds(effort.Long(1, 4)) {
		workloads[fmt.Sprint("seed ", seed)] = func(d *testkit.Driver) {
			random := rand.New(rand.NewPCG(seed, 1))
			var lastReplicated int64
			for range 20 {
				at := d.Log.Offsets()
				switch within := at.Start + random.Int64N(at.End-at.Start+1); random.IntN(12) {
				case 0:
					if within < lastReplicated { // a batch between two replicated ones cannot be split
						within = max(at.Start, startOfBatch(d, within))
					}
					d.Truncate(within)
				case 1:
					d.DeleteBefore(within)
				case 2:
					d.Retain()
				case 3:
					testkit.Pass(testkit.RemoteWindow)
				case 4:
					lastReplicated = at.End + 3
					d.Replicate(lastReplicated)
				case 5, 6, 7:
					offloadSegments(d, 1)
				default:
					d.Append(1+random.IntN(4), seglog.SyncPolicy(random.IntN(2)))
				}
			}
		}
	}
	for name, workload := range workloads {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { crashTieredLog(t, 1, workload) })
		})
	}
}

// startOfBatch returns the base offset of the batch that contains the offset, or the offset if no batch does.
func startOfBatch(d *testkit.Driver, offset int64) int64 {
	for b, err := range d.Log.Batches(d.T.Context(), offset, &seglog.IterOptions{To: offset + 1}) {
		require.NoError(d.T, err)
		offset = min(offset, b.BaseOffset())
	}
	return offset
}

// Each file system call fails in each possible way, including a disk that stays full from that call on. The
// process keeps running until the cleanup has finished, and is then killed.
func TestATieredLogLosesNoRecordWhenAFileSystemCallFails(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := tieredDriver(t, 1)
		runWorkload(d, func(d *testkit.Driver) {
			offloadSegments(d, 4)
			d.Append(5, seglog.SyncAlways)
		})
		var remote *testkit.Remote
		var start int64
		var killed *logtest.Disk
		run := func(disk *logtest.Disk) {
			opts := d.Opts
			remote, opts.FS, start = d.Remote.Clone(), disk.FS(), 0
			remote.Connect(&opts)
			l, err := seglog.Open("log", opts)
			if err == nil {
				defer l.Close()
				start = tierAndRemove(t, l, disk)
				remote.Disconnect()
			}
			require.True(t, err == nil || testkit.Known(err), "%s: %v", disk, err)
			killed = disk.Kill()
		}
		var n, tried int
		for disk := range logtest.Faults(d.Disk, run) {
			if n++; n%effort.Long(effort.Size(499, 97), 1) != 0 {
				continue
			}
			run(disk)
			tried++
			opts := d.Opts
			opts.FS, opts.Remote.Store, opts.Remote.NoShipping = killed.FS(), remote.Store.Client(), true
			l, err := seglog.Open("log", opts)
			require.NoError(t, err, "%s", disk)
			at := l.Offsets()
			require.NoError(t, l.Close())
			// A removal that has failed may be completed by the next open.
			require.True(t, start <= at.Start && at.Start <= max(start, deletedByTheWorkload), "%s: %+v, was %d", disk, at, start)
			undo := d.Model.Deleting(at.Start)
			claims := d.Model.Claims()
			undo(0)
			requireTiersSurvived(t, logtest.Crash{Killed: true, Disk: killed, Claims: claims}, remote, d.Opts)
		}
		require.Positive(t, tried)
		t.Logf("%d of %d faults", tried, n)
	})
}

const deletedByTheWorkload = 29

// tierAndRemove uploads, removes local segments and removes remote segments. It returns the log start.
func tierAndRemove(t *testing.T, l *seglog.Log, disk *logtest.Disk) int64 {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.RemoteWindow) // shipping waits for a failing disk
	defer cancel()
	for _, step := range []func() error{
		func() error { _, err := l.Roll(); return err },
		func() error { return l.Offload(ctx) },
		func() error { return l.DeleteBefore(3) },
		func() error { _, err := l.ApplyRetention(t.Context()); return err },
		func() error { testkit.Pass(2 * testkit.RemoteWindow); return nil },
		func() error { return l.DeleteBefore(deletedByTheWorkload) },
	} {
		synctest.Wait()
		err := step()
		require.True(t, err == nil || disk.Failed() > 0, "%s: %v", disk, err)
	}
	testkit.Pass(2 * testkit.RemoteWindow)
	return l.Offsets().Start
}
