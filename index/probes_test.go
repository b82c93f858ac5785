package index

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/mapped"
)

func TestProbesAreThoseOfABinarySearch(t *testing.T) {
	x, err := Create(filepath.Join(t.TempDir(), "00000000000000000000.index"), 0, Options{})
	require.NoError(t, err)
	defer x.Close()
	for i := range int64(101) {
		require.NoError(t, x.Append(10*i, 100*i))
	}
	var slots []int
	for _, p := range mapped.Probes(x, 505) {
		slots = append(slots, p.Slot)
	}
	require.Equal(t, []int{50, 75, 63, 56, 53, 52, 51}, slots)
}
