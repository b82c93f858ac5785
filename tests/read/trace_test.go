package read_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/segment"
)

func TestATraceReportsTheStepsOfTheActualLookup(t *testing.T) {
	open := func(lookupBytes int64) *seglog.Log {
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{LookupBytes: lookupBytes, IndexIntervalBytes: 100})
		for i := range int64(10) {
			testkit.AppendEach(t, l, seglog.Record{Timestamp: 100 + i, Value: testkit.Noise(1000)})
		}
		testkit.Roll(t, l)
		return l
	}
	kinds := func(steps []trace.Step, err error) (all []trace.Kind) {
		require.NoError(t, err)
		for _, s := range steps {
			all = append(all, s.Kind)
		}
		require.EqualValues(t, 5, steps[len(steps)-1].Offset)
		return all
	}

	l := open(0)
	first := trace.CacheMiss
	if segment.NewPlaces(1) == nil { // on Windows, and with 32 bits
		first = trace.CacheUnusable
	}
	steps, err := trace.Get(l, 5)
	require.Equal(t, []trace.Kind{trace.Segment, first, trace.OffsetIndex, trace.Scan, trace.Found}, kinds(steps, err))
	// Each batch has its own index entry, so the search reads no other batch.
	require.Equal(t, []trace.Batch{{Position: steps[4].Position, BaseOffset: 5, LastOffset: 5}}, steps[3].Batches)
	require.Equal(t, testkit.IndexEntries(t, l.Dir(), 0)[steps[2].Entry].Position, steps[4].Position)
	mapped, err := trace.Get(l, 5)
	require.NoError(t, err)
	require.Equal(t, steps, mapped, "the second look-up takes the same steps in the mapping")

	l = open(-1)
	require.Equal(t, []trace.Kind{trace.Segment, trace.CacheUnusable, trace.OffsetIndex, trace.Scan, trace.Found}, kinds(trace.Get(l, 5)))
	require.Equal(t, []trace.Kind{trace.Segment, trace.CacheUnusable, trace.TimeIndex, trace.OffsetIndex, trace.Scan, trace.Found},
		kinds(trace.OffsetForTime(l, 105)))
}
