package bench

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

// BenchmarkActivePartitions appends one unsynced record to each partition in turn. Run it with
// "ulimit -n 20000": the last two sizes are then above the default limit of open segments.
func BenchmarkActivePartitions(b *testing.B) {
	for _, n := range []int{200, 2000, 5000, 5600, 7000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			d, err := seglog.OpenDir(b.TempDir(), seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever}})
			require.NoError(b, err)
			logs := make([]*seglog.Log, n)
			for i := range logs {
				logs[i], err = d.CreatePartition("t", int32(i), nil)
				require.NoError(b, err)
			}
			one := []seglog.Record{{Value: make([]byte, 100)}}
			round := func() {
				for _, l := range logs {
					if _, err := l.Append(one, nil); err != nil {
						b.Fatal(err)
					}
				}
			}
			round() // the first append to a log writes its state
			round()
			for b.Loop() {
				round()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/partition")
			require.NoError(b, d.Close())
		})
	}
}
