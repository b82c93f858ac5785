package bench

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

// compacted returns a log of 101 records, the first of which follows a gap.
func compacted(t *testing.T, gap int) *seglog.Log {
	l, err := seglog.Open(t.TempDir(), seglog.Options{Sync: seglog.SyncNever, CleanupPolicy: seglog.CleanupCompact})
	require.NoError(t, err)
	for i := range gap + 101 {
		_, err := l.Append([]seglog.Record{{Key: fmt.Append(nil, max(i, gap)), Value: []byte("v")}}, nil)
		require.NoError(t, err)
	}
	_, err = l.Roll()
	require.NoError(t, err)
	require.NoError(t, l.Close())
	_, err = seglog.Compact(t.Context(), l.Dir(), nil)
	require.NoError(t, err)
	return opened(t, l.Dir())
}

func TestEachRecordOfACompactedLogIsEquallyLikely(t *testing.T) {
	for _, gap := range []int{300, 5000} {
		o := quick(t)
		o.Sample = 2000
		b := &bench{opts: o, log: compacted(t, gap)}
		require.NoError(t, b.draw(t.Context()))
		counts := map[int64]int{}
		for _, target := range b.targets {
			counts[target.offset]++
		}
		require.Len(t, counts, 101)
		for offset, n := range counts {
			require.Less(t, n, len(b.targets)/30, "offset %d", offset)
		}
	}
}

func TestLookupsWithoutARecordAreReported(t *testing.T) {
	r := Result{Workload: Workload{Name: "get-anywhere"}, Ops: 200, Records: 10}
	require.Contains(t, r.Misses(), "95 % of its offsets had no record")
	r.Records = r.Ops
	require.Empty(t, r.Misses())
}
