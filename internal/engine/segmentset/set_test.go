package segmentset

import (
	"math"
	"slices"
	"testing"

	_ "github.com/seglog/seglog/internal/testkit/effort" // for the seed of rapid
	"github.com/seglog/seglog/segment"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// A set that has grown, shrunk and been compacted answers as a plain slice of its segments does, and those
// that it was made from stay what they were.
func TestASetOfSegmentsAnswersAsASliceDoes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		next := rapid.Int64Range(0, 10).Draw(t, "first")
		another := func() *segment.Segment {
			s := segment.Open("", next, segment.Options{})
			next += rapid.Int64Range(1, 3).Draw(t, "offsets")
			return s
		}
		all := []*segment.Segment{another()}
		for range rapid.IntRange(0, 3).Draw(t, "more") {
			all = append(all, another())
		}
		set := New(all)
		for range rapid.IntRange(0, 4*maxRun+5).Draw(t, "rolls") {
			before, n := set, len(all)
			all = append(all, another())
			set = before.With(all[n])
			require.Equal(t, n, before.Len())
			require.Same(t, all[n-1], before.Active)
		}
		for range rapid.IntRange(0, 4).Draw(t, "swaps") {
			set, all = swapSome(t, set, all)
		}
		require.Equal(t, len(all), set.Len())
		require.Same(t, all[len(all)-1], set.Active)
		require.Same(t, all[0], set.First())
		require.True(t, slices.Equal(all, set.Slice()))

		for _, offset := range []int64{math.MinInt64, rapid.Int64Range(0, next).Draw(t, "offset"), math.MaxInt64} {
			at := len(all) - 1
			for at >= 0 && all[at].Base() > offset {
				at--
			}
			var floor, after *segment.Segment
			if at >= 0 {
				floor = all[at]
			}
			if at+1 < len(all) {
				after = all[at+1]
			}
			require.Same(t, floor, set.Floor(offset))
			require.Same(t, after, set.After(offset))
			first, next := set.FloorAndNext(offset)
			require.Same(t, all[max(at, 0)], first)
			require.Same(t, set.After(first.Base()), next)
			require.True(t, slices.Equal(all[max(at, 0):], slices.Collect(set.From(offset))))
		}
	})
}

// swapSome replaces neighbours by none, fewer or more segments, in the set and in its model.
func swapSome(t *rapid.T, before *Set, all []*segment.Segment) (*Set, []*segment.Segment) {
	if len(all) == 1 {
		return before, all
	}
	from := rapid.IntRange(0, len(all)-2).Draw(t, "from")
	to := rapid.IntRange(from+1, len(all)-1).Draw(t, "to")
	var fresh []*segment.Segment
	for i := range rapid.Int64Range(0, all[to].Base()-all[from].Base()).Draw(t, "fresh") {
		fresh = append(fresh, segment.Open("", all[from].Base()+i, segment.Options{}))
	}
	after := before.Replace(all[from:to], fresh...)
	require.True(t, slices.Equal(all, before.Slice()))
	require.False(t, after.Has(all[from]))
	require.True(t, after.Has(all[to]))
	return after, slices.Concat(all[:from], fresh, all[to:])
}
