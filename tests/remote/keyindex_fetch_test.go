package remote_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// A key index file is validated only against its last batch, which does not change when an earlier
// segment is fetched.
func TestAKeyIndexFindsFetchedRecords(t *testing.T) {
	const keys, lostFrom, lostTo = 12, 3, 6
	key := func(offset int64) []byte { return fmt.Append(nil, "key ", offset) }
	synctest.Test(t, func(t *testing.T) {
		w := started(t, nil)
		l := w.log("keyed", 0)
		for offset := range int64(keys) {
			if offset == lostFrom || offset == lostTo {
				testkit.Roll(t, l)
			}
			_, err := l.Append([]seglog.Record{{Key: key(offset), Value: []byte("value")}}, nil)
			require.NoError(t, err)
		}
		require.NoError(t, w.Close())
		notFound := func(l *seglog.Log) (offsets []int64) {
			for offset := range int64(keys) {
				_, found, err := l.LatestByKey(t.Context(), key(offset))
				require.NoError(t, err)
				if !found {
					offsets = append(offsets, offset)
				}
			}
			return offsets
		}

		w.removeSegment("keyed-0", w.filesOf("keyed-0", ".log")[1])
		_, err := seglog.Repair(t.Context(), "data/keyed-0", seglog.RepairOptions{FS: w.disk.FS(), Apply: true})
		require.NoError(t, err)
		l, err = seglog.Open("data/keyed-0", seglog.Options{FS: w.disk.FS(), RetentionTime: -1, KeyIndex: true})
		require.NoError(t, err)
		require.Equal(t, testkit.Span(lostFrom, lostTo-1), notFound(l))
		require.NoError(t, l.Close())
		require.NotEmpty(t, w.filesOf("keyed-0", ".keyindex"))

		w.change = func(o *seglog.DirOptions) { o.Log.KeyIndex = true }
		require.NoError(t, w.open())
		l = w.log("keyed", 0)
		require.Len(t, testkit.ReadAll(t, l, 0), keys, "the records are fetched")
		require.Empty(t, notFound(l))
	})
}
