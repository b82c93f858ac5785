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

// BenchmarkTruncateFloor makes the durable writes of BenchmarkTruncate on plain files.
func BenchmarkTruncateFloor(b *testing.B) {
	b.Run("kept=1", func(b *testing.B) { truncatePlainFiles(b, true, false) })
	b.Run("own epochs", func(b *testing.B) { truncatePlainFiles(b, false, false) })
	b.Run("group", func(b *testing.B) { truncatePlainFiles(b, true, true) })
}

func truncatePlainFiles(b *testing.B, newEpoch, group bool) {
	const batchBytes, commitBytes = 175, 124
	dir := b.TempDir()
	create := func(name string) vfs.File {
		f, err := vfs.OS.OpenFile(filepath.Join(dir, name), os.O_CREATE|os.O_WRONLY, 0o644)
		require.NoError(b, err)
		return f
	}
	write := func(f vfs.File, size, position int64) {
		_, err := f.WriteAt(make([]byte, size), position)
		require.NoError(b, err)
		require.NoError(b, f.Sync())
	}
	replace := func(name string) {
		f := create("tmp")
		write(f, 128, 0)
		require.NoError(b, f.Close())
		require.NoError(b, os.Rename(f.Name(), filepath.Join(dir, name)))
		require.NoError(b, vfs.OS.SyncDir(dir))
	}
	log, manifest, state, offsets := create("log"), create("manifest"), create("state"), create("offsets")
	for _, f := range []vfs.File{log, manifest, state, offsets} {
		defer f.Close()
	}

	var truncations, appends []time.Duration
	for i := int64(0); b.Loop(); i++ {
		appends = append(appends, timeOf(func() {
			if newEpoch {
				replace("epochs")
			}
			write(log, batchBytes, i*batchBytes)
		}))
		write(log, batchBytes, (i+1)*batchBytes)
		truncations = append(truncations, timeOf(func() {
			if group {
				replace("rewound")
			}
			write(manifest, 25, 0)
			write(state, 512, 0)
			require.NoError(b, log.Truncate((i+1)*batchBytes))
			require.NoError(b, log.Sync())
			if group {
				write(offsets, commitBytes, i*commitBytes)
				require.NoError(b, vfs.RemoveDurably(vfs.OS, filepath.Join(dir, "rewound")))
			}
		}))
	}
	b.ReportMetric(medianMicros(truncations), "µs/truncation")
	b.ReportMetric(medianMicros(appends), "µs/next-append")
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
