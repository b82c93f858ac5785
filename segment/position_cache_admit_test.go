package segment

import (
	"hash/maphash"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/record"
)

// Two batches that shared a slot would reset each other's count in every pass.
func TestPassesOverALogOfferEachLargeBatchToTheCache(t *testing.T) {
	builder := record.NewBuilder(record.BuilderOptions{})
	for range 100 {
		require.NoError(t, builder.Append(record.Record{Value: make([]byte, 50)}))
	}
	bytes, err := builder.Build()
	require.NoError(t, err)
	b, err := record.Parse(bytes)
	require.NoError(t, err)

	const batches = 300_000
	s := Open("log", 0, Options{Places: &Places{budget: 1 << 20, seed: maphash.MakeSeed()}})
	var offered []int
	for range 4 {
		n := 0
		for i := range int64(batches) {
			b.SetBaseOffset(100 * i)
			if s.admits(b) {
				n++
			}
		}
		offered = append(offered, n)
	}
	require.Equal(t, []int{0, 0, 0, batches}, offered)
}
