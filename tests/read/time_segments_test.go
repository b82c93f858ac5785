package read_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
)

// The timestamps rise slowly, and some are far in the past or the future.
func TestALookupByTimeAmongManySegmentsEqualsASearchOfAllRecords(t *testing.T) {
	effort.Slow(t)
	opts, random := testkit.Quick, rand.New(rand.NewPCG(1, 2))
	l := testkit.OpenLog(t, t.TempDir(), opts)
	var times []int64 // by offset
	for round := range 40 {
		for range 30 {
			timestamp := int64(1000 + 5*len(times) + random.IntN(20))
			if random.IntN(40) == 0 {
				timestamp += int64(random.IntN(2000) - 1000)
			}
			testkit.AppendEach(t, l, testkit.One(timestamp, "v"))
			if times = append(times, timestamp); random.IntN(3) == 0 {
				_, err := l.Roll()
				require.NoError(t, err)
			}
		}
		switch at := l.Offsets(); round % 5 {
		case 1:
			times = times[:at.End-random.Int64N(20)]
			require.NoError(t, l.ForceTruncateTo(int64(len(times))))
		case 2:
			require.NoError(t, l.DeleteBefore(at.Start+random.Int64N(20)))
		case 3:
			l = testkit.Reopen(t, l, opts) // the largest timestamps are unknown again
		}
		start := l.Offsets().Start
		for range 100 {
			timestamp := int64(random.IntN(2100 + 5*len(times)))
			want := slices.IndexFunc(times[start:], func(other int64) bool { return other >= timestamp })
			at, found, err := l.OffsetForTime(timestamp)
			require.NoError(t, err)
			if require.Equal(t, want >= 0, found); found {
				require.Equal(t, start+int64(want), at.Offset, "round %d, time %d", round, timestamp)
			}
		}
	}
}
