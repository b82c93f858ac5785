package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
)

// BenchmarkTruncate times a truncation and the synced append after it, which may begin a leader epoch.
func BenchmarkTruncate(b *testing.B) {
	for _, kept := range []int64{1, 0} { // how many of the two batches since the last truncation stay
		b.Run(fmt.Sprint("kept=", kept), func(b *testing.B) {
			truncateRepeatedly(b, open(b, b.TempDir(), seglog.AppOptions()), kept, func(int64) {})
		})
	}
	b.Run("floor of a new epoch", func(b *testing.B) { // Kafka's format needs a new leader-epoch-checkpoint
		dir := b.TempDir()
		var times []time.Duration
		for b.Loop() {
			times = append(times, timeOf(func() { replaceFile(b, dir) }))
		}
		b.ReportMetric(medianMicros(times), "µs/replacement")
	})
	b.Run("own epochs", func(b *testing.B) {
		l := open(b, b.TempDir(), seglog.AppOptions())
		require.NoError(b, l.SetLeaderEpoch(0))
		truncateRepeatedly(b, l, 1, func(int64) {})
	})
	b.Run("group", func(b *testing.B) {
		node, err := embedded.Open(b.TempDir())
		require.NoError(b, err)
		defer node.Close()
		l, err := node.Dir().EnsurePartition("t", 0)
		require.NoError(b, err)
		truncateRepeatedly(b, l, 1, func(end int64) {
			offsets := []offsetslog.Commit{{TopicPartition: offsetslog.TopicPartition{Topic: "t"}, Offset: end, LeaderEpoch: -1}}
			require.NoError(b, node.Groups().Commit(b.Context(), offsetslog.CommitRequest{Group: "g", Offsets: offsets}))
		})
	})
}

func truncateRepeatedly(b *testing.B, l *seglog.Log, kept int64, commit func(end int64)) {
	records := messages(1, 100)
	add := func() {
		_, err := l.Append(records, nil)
		require.NoError(b, err)
	}
	add()
	var truncations, appends []time.Duration
	for b.Loop() {
		appends = append(appends, timeOf(add))
		add()
		end := l.Offsets().End
		commit(end)
		truncations = append(truncations, timeOf(func() { require.NoError(b, l.TruncateTo(end-2+kept)) }))
	}
	b.ReportMetric(medianMicros(truncations), "µs/truncation")
	b.ReportMetric(medianMicros(appends), "µs/next-append")
}

// replaceFile durably replaces a small file, with nothing but system calls.
func replaceFile(b *testing.B, dir string) {
	f, err := os.Create(filepath.Join(dir, "new"))
	require.NoError(b, err)
	_, err = f.WriteString("0\n1\n0 0\n")
	require.NoError(b, err)
	require.NoError(b, f.Sync())
	require.NoError(b, f.Close())
	require.NoError(b, os.Rename(f.Name(), filepath.Join(dir, "current")))
	require.NoError(b, vfs.OS.SyncDir(dir))
}

func timeOf(call func()) time.Duration {
	start := time.Now()
	call()
	return time.Since(start)
}

func medianMicros(times []time.Duration) float64 {
	slices.Sort(times)
	return float64(times[len(times)/2].Microseconds())
}
