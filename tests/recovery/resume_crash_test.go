package recovery_test

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
	"github.com/seglog/seglog/logtest"
)

func requireVerified(t *testing.T, fsys vfs.FS, path, what string) {
	report, err := seglog.Verify(t.Context(), path, seglog.VerifyOptions{FS: fsys})
	require.NoError(t, err, what)
	require.Zero(t, report.Damage+report.Warnings, "%s: %+v", what, report.Problems)
}

// answers holds the query results of a recovered log.
type answers struct {
	End, Stable       int64
	Records           []seglog.Record
	Committed, ByTime []int64
	Producers         []string
	Epoch             int32
}

var small = seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 3000, SegmentIndexBytes: 512, IndexIntervalBytes: 150}

// ask recovers the log and queries it. It also reports whether recovery used a resume point.
func (h openMode) ask(t *testing.T, disk *logtest.Disk, what string) (a answers, resumed bool) {
	testkit.RequireVerifyAgrees(t, disk, logPath, what)
	var reused atomic.Bool // only a resumed recovery writes an index before it is mapped
	l, done := h.open(t, faultfs.New(disk.FS()).Do(faultfs.Op(faultfs.Write).Name("*.index"), func(faultfs.Call) error {
		reused.Store(true)
		return nil
	}), "", small)
	a = answers{End: l.Offsets().End, Stable: testkit.Stable(t, l), Records: testkit.ReadAll(t, l, 0), Committed: testkit.Committed(t, l), Epoch: l.LeaderEpoch()}
	for _, r := range a.Records {
		a.ByTime = append(a.ByTime, testkit.OffsetForTime(t, l, r.Timestamp))
	}
	producers, err := l.Producers()
	require.NoError(t, err)
	for _, p := range producers {
		a.Producers = append(a.Producers, fmt.Sprintf("%+v", p))
	}
	done()
	requireVerified(t, disk.FS(), logPath, what)
	return a, reused.Load()
}

// withoutPoints is a copy on which recovery reads whole segments.
func withoutPoints(t *testing.T, disk *logtest.Disk) *logtest.Disk {
	disk = disk.Kill()
	points := resume.Files{FS: disk.FS(), Dir: logPath, CheckPath: func() error { return nil }}
	require.NoError(t, points.Forget())
	return disk
}

// step does one random thing. Producer 0 is idempotent, and the others have transactions.
func step(t *testing.T, l *seglog.Log, random *rand.Rand) {
	id := random.Int64N(3)
	open, err := l.Transactions()
	require.NoError(t, err)
	switch n := random.IntN(30); {
	case n == 0:
		err = l.TruncateTo(max(0, l.Offsets().End-random.Int64N(8)))
	case n == 1:
		err = l.SetLeaderEpoch(l.LeaderEpoch() + 1)
	case n < 5:
		err = l.Sync()
	case n < 11 && len(open) > 0:
		_, err = l.EndTransaction(seglog.Producer{ID: open[0].ProducerID}, seglog.TransactionResult(n%2), nil)
	default:
		record := seglog.Record{Timestamp: time.Now().UnixMilli() - random.Int64N(5000), Value: make([]byte, random.IntN(200))}
		_, err = l.Append([]seglog.Record{record}, &seglog.AppendOptions{
			Producer: &seglog.Producer{ID: id, Sequence: testkit.SequenceOf(t, l, id), Transactional: id > 0}})
	}
	require.NoError(t, err)
}

// Simulates a kill or a power cut before each disk operation, including those of recovery.
func TestResumedRecoveryMatchesFullRecoveryAfterKillOrPowerCut(t *testing.T) {
	effort.Slow(t)
	setInterval(t, 400)
	for seed := range level.Seeds(max(2, *testkit.CrashSeeds/2)) {
		h, random := openModes[seed%2], rand.New(rand.NewPCG(seed, 1))
		var crashes []logtest.Crash
		disk := logtest.NewDisk(logtest.DiskOptions{})
		for life := range 3 {
			disk.OnCrash(max(2, *testkit.CrashStates/8), seed, nil, testkit.SampleCrashes(func(c logtest.Crash) { crashes = append(crashes, c) }))
			l, done := h.open(t, disk.FS(), "", testkit.BothWays(small)[(int(seed)+life)%2])
			for range 25 {
				step(t, l, random)
			}
			killed := disk.Kill()
			if done(); life == 0 {
				disk = killed
			}
		}
		resumed := map[bool]int{}
		for _, c := range crashes {
			want, _ := h.ask(t, withoutPoints(t, c.Disk), "without points, "+c.String())
			got, used := h.ask(t, c.Disk, c.String())
			require.Equal(t, want, got, "seed %d: %s", seed, c)
			if used {
				resumed[c.Killed]++
			}
		}
		t.Logf("%s: %d states; a point was used after %d kills and %d power cuts", h, len(crashes), resumed[true], resumed[false])
		require.Positive(t, resumed[true])
	}
}
