package reading

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/manifest"
)

// Each offset of the model has the step that has last given it bounds, or 0.
func TestBlocksEqualAModel(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var bounds timeBounds
	var model [60]int64
	for step := int64(1); step < 5000; step++ {
		first := random.Int64N(40)
		middle := first + 1 + random.Int64N(8)
		one := manifest.Times{First: first, Next: middle, Oldest: step, Newest: step}
		two := manifest.Times{First: middle + random.Int64N(3), Next: middle + 3 + random.Int64N(8), Oldest: step, Newest: step}
		set := func(t manifest.Times, value int64, always bool) {
			for offset := t.First; offset < t.Next; offset++ {
				if always || model[offset] == 0 {
					model[offset] = value
				}
			}
		}
		switch random.IntN(4) {
		case 0:
			bounds.fill(one, two)
			set(one, step, false)
			set(two, step, false)
		case 1:
			bounds.put(block{Times: one})
			set(one, step, true)
		default:
			bounds.remove(first, two.Next)
			set(manifest.Times{First: first, Next: two.Next}, 0, true)
		}
		var got [60]int64
		for i, b := range bounds.blocks {
			require.True(t, b.First < b.Next && (i == 0 || bounds.blocks[i-1].Next <= b.First), "step %d", step)
			for offset := b.First; offset < b.Next; offset++ {
				got[offset] = b.Oldest
			}
		}
		require.Equal(t, model, got, "step %d", step)
	}
}

func TestZonesHaveALimit(t *testing.T) {
	var bounds timeBounds
	zones := make([]manifest.Times, 512)
	for i := range int64(1000) {
		bounds.put(block{manifest.NoTimes(i, i+1), zones})
	}
	kept := 0
	for _, b := range bounds.blocks {
		kept += len(b.zones)
	}
	require.Len(t, bounds.blocks, 1000)
	require.LessOrEqual(t, kept, maxZones)
}
