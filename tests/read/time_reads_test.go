package read_test

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

// Without a mapping, a look-up reads as it does in a cold log.
func TestALookupByTimeReadsItsFileOnceInSmallAndLargeBatches(t *testing.T) {
	for _, size := range []int{100, 2500, 6000, 8000, 20_000} {
		var reads atomic.Int64
		disk := faultfs.New(vfs.OS).Do(faultfs.Op(faultfs.Read).Name("*.log"), func(faultfs.Call) error {
			reads.Add(1)
			return nil
		})
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{FS: disk, Sync: seglog.SyncNever, LookupBytes: -1})
		const records, first, lookups = 300, 100, 100
		for offset := range int64(records) {
			_, err := l.Append([]seglog.Record{{Timestamp: 1000 + offset, Value: make([]byte, size)}}, nil)
			require.NoError(t, err)
		}
		reads.Store(0)
		for offset := int64(first); offset < first+lookups; offset++ {
			rec, found, err := l.RecordForTime(1000 + offset)
			require.NoError(t, err)
			require.True(t, found)
			require.Equal(t, offset, rec.Offset)
		}
		require.InDelta(t, lookups, reads.Load(), lookups/10, "batches of %d bytes", size)
	}
}
