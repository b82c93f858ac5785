package cli

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
)

const simulatedCapacity = 1 << 30

var fullDiskOptions = seglog.Options{SegmentIndexBytes: 256, IndexIntervalBytes: 200, AheadBytes: -1}

// fullDiskLog returns a disk with a log of 20 records, in four segments. how says in what state
// its last writer left it.
func fullDiskLog(t *testing.T, how string) (*logtest.Disk, *logtest.Model) {
	disk, model, opts := logtest.NewDisk(logtest.DiskOptions{Capacity: simulatedCapacity}), new(logtest.Model), fullDiskOptions
	opts.FS = disk.FS()
	log, err := seglog.Open("log", opts)
	require.NoError(t, err)
	for n := range 20 {
		if n%5 == 0 {
			testkit.Roll(t, log)
		}
		_, err := model.Append(log, []seglog.Record{{Timestamp: int64(1 + n), Value: testkit.Noise(3000)}}, nil)
		require.NoError(t, err)
	}
	killed := disk.Kill()
	require.NoError(t, log.Close())
	if how == "killed" {
		return killed, model
	}
	fsys, path := disk.FS(), func(name string) string { return filepath.Join("log", name) }
	names, err := disk.ReadDir("log")
	require.NoError(t, err)
	for _, name := range names {
		f, _ := layout.ParseFile(name)
		index := f.Kind == layout.OffsetIndex || f.Kind == layout.TimeIndex
		if how == "by a broker" && !index && f.Kind != layout.Log && name != layout.LockFileName || how == "without indexes" && index {
			require.NoError(t, fsys.Remove(path(name)))
		}
	}
	if how == "in a swap" { // a compaction has joined the first two segments
		first, err := disk.ReadFile(path(layout.LogName(0)))
		require.NoError(t, err)
		second, err := disk.ReadFile(path(layout.LogName(5)))
		require.NoError(t, err)
		require.NoError(t, disk.WriteFile(path(layout.LogName(0)+layout.SwapSuffix), append(first, second...)))
		recorded := manifest.File{FS: disk.FS(), Path: path(layout.ManifestName)}
		require.NoError(t, recorded.Read(0))
		recorded.Note(true, manifest.Swap(manifest.Segment{End: 10, Next: 10, Size: int64(len(first) + len(second))}))
		require.NoError(t, recorded.Flush())
	}
	disk.SyncAll()
	return disk, model
}

// reopened gives a disk space again, opens its log and compares that with the model.
func reopened(t *testing.T, disk *logtest.Disk, model *logtest.Model) *seglog.Log {
	disk.SetCapacity(simulatedCapacity)
	opts := fullDiskOptions
	opts.FS = disk.FS()
	log := testkit.OpenLog(t, "log", opts)
	require.NoError(t, model.Claims().AfterPowerLoss(t.Context(), log))
	return log
}

// The command itself runs on a simulated disk without a free byte, and loses power before each step.
func TestTrimOnAFullDiskSurvivesAPowerCut(t *testing.T) {
	effort.Slow(t)
	starts := map[string]int64{"--before 12": 12, "--before 20": 20, "--keep-size 15000": 15, "--older-than 1h": 20, "--free 40000": 15, "--free 60000": 20}
	for _, how := range []string{"closed", "killed", "by a broker", "without indexes", "in a swap"} {
		for limit, start := range starts {
			// With reserved blocks, or another writer, the space that trim frees does not become available.
			for _, staysFull := range []bool{false, true} {
				t.Run(fmt.Sprint(how, " ", limit, " ", staysFull), func(t *testing.T) {
					disk, model := fullDiskLog(t, how)
					free, err := disk.FS().FreeSpace("log")
					require.NoError(t, err)
					if disk.SetCapacity(simulatedCapacity - free); staysFull {
						disk.SetCapacity(1)
					}
					survived := func(c logtest.Crash) {
						c.Disk.SetCapacity(simulatedCapacity)
						testkit.RequireSurvived(t, c, fullDiskOptions, c.String())
					}
					done := model.Deleting(start)
					disk.OnCrash(*testkit.CrashStates, 1+level.Seed(), model, testkit.SampleCrashes(survived))
					r := runIn(t, app.Env{FS: disk.FS(), Now: time.Now}, append([]string{"trim", "log", "--yes"}, strings.Fields(limit)...)...)
					disk.OnOp(nil)
					if staysFull && (start == 12 || start == 20) { // that takes a new state file or segment
						require.Equal(t, 1, r.status)
						require.Contains(t, r.stderr, "no space")
						for left := range disk.States(*testkit.CrashStates, 1) {
							require.GreaterOrEqual(t, reopened(t, left, model).Offsets().Start, min(start/5*5, 15))
						}
						return
					}
					require.Zero(t, r.status, r.stderr)
					require.Contains(t, r.stdout, fmt.Sprintf("start offset is now %d\n", start))
					done(start)

					for left := range disk.States(*testkit.CrashStates, 1) {
						log := reopened(t, left, model)
						require.Equal(t, start, log.Offsets().Start)
						if !strings.HasPrefix(limit, "--before") {
							require.Equal(t, start, testkit.Bases(t, log)[0])
						}
					}
				})
			}
		}
	}
}
