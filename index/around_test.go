package index_test

import (
	"math"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/index"
)

func TestAroundReturnsTheNeighboursOfAnOffset(t *testing.T) {
	x, err := index.Create(filepath.Join(t.TempDir(), "index"), 10, index.Options{})
	require.NoError(t, err)
	defer x.Close()
	none, a, b := index.Entry{Offset: 10}, index.Entry{Offset: 20, Position: 100}, index.Entry{Offset: 30, Position: 200}
	require.NoError(t, x.Append(a.Offset, a.Position))
	require.NoError(t, x.Append(b.Offset, b.Position))
	for offset, want := range map[int64][3]index.Entry{
		math.MinInt64: {none, a, b}, 20: {none, a, b}, 21: {a, b, none}, 30: {a, b, none}, math.MaxInt64: {b, none, none},
	} {
		below, first, second := x.Around(offset)
		require.Equal(t, want, [3]index.Entry{below, first, second}, offset)
	}
}
