package cuts

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAListIsExactAboveTheLogStart(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var list List
	var all []int64
	var start int64
	for n := range int64(3000) {
		start = max(start, n-500)
		all = append(all, n+r.Int64N(4))
		list.Add(Cut{n + 1, all[n]}, start)
	}
	require.LessOrEqual(t, len(list), 510)
	lowest := int64(math.MaxInt64)
	for seen := len(all); seen > 0; seen-- {
		require.Equal(t, max(lowest, start), max(list.Since(int64(seen)), start), "after %d truncations", seen)
		lowest = min(lowest, all[seen-1])
	}
}
