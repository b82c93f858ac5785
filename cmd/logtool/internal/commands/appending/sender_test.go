package appending

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/record"
)

// Otherwise no round would be full, and the budget would not grow.
func TestBatchesGrowUntilTheyFillARoundAfterCompression(t *testing.T) {
	builder := record.NewBuilder(record.BuilderOptions{})
	require.NoError(t, builder.Append(record.Record{Value: []byte("v")}))
	encoded, err := builder.Build()
	require.NoError(t, err)
	b, err := record.Parse(encoded)
	require.NoError(t, err)
	for ratio, want := range map[int]int{1: minBudget / inFlight, 3: minBudget / inFlight * 3, 1000: maxGrown} {
		s := newSender(t.Context(), nil, 1, maxGrown)
		s.wasFull = true
		require.NoError(t, s.finish(round{sent: []queuedBatch{{Batch: b, lane: &lane{}, plain: ratio * b.Size()}}}))
		require.Equal(t, want, s.batchBytes)
	}
}
