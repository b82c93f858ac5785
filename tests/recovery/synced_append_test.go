package recovery_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// BenchmarkSyncedAppend includes the note of the durable end. Set TMPDIR to a directory on the disk: in memory a sync is free.
func BenchmarkSyncedAppend(b *testing.B) {
	for _, partitions := range []int{1, 64, 2000} {
		b.Run(fmt.Sprint("partitions=", partitions), func(b *testing.B) {
			d := testkit.OpenDir(b, b.TempDir(), seglog.DirOptions{AutoJournal: true})
			logs := make([]*seglog.Log, partitions)
			for i := range logs {
				logs[i] = testkit.Create(b, d, "events", int32(i))
			}
			var turn atomic.Int64
			var writers sync.WaitGroup
			b.ResetTimer()
			for range min(partitions, 64) {
				writers.Go(func() {
					records := []seglog.Record{{Value: make([]byte, 100)}}
					for i := turn.Add(1); i <= int64(b.N); i = turn.Add(1) {
						if _, err := logs[i%int64(partitions)].Append(records, nil); err != nil {
							b.Error(err)
						}
					}
				})
			}
			writers.Wait()
			b.StopTimer()
		})
	}
}
