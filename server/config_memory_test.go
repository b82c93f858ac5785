package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

func TestMemoryLowersOnlyTheBudgetsThatAreNotSet(t *testing.T) {
	c, err := ConfigFromProperties(map[string]string{"log.cleaner.dedupe.buffer.size": "100000000"})
	require.NoError(t, err)
	process, err := c.FitMemory(128 << 20)
	require.NoError(t, err)
	require.Equal(t, ProcessMemory{Runtime: 96 << 20, Decompression: 16 << 20}, process)
	require.EqualValues(t, 16<<20, c.Server.Limits.RequestMemory)
	require.EqualValues(t, 8<<20, c.Dir.LookupBytes)
	require.EqualValues(t, 100_000_000, c.Dir.Cleaner.MapBytes)

	var large Config
	process, err = large.FitMemory(1 << 40)
	require.NoError(t, err)
	require.Equal(t, record.DecompressionBudget, process.Decompression)
	require.Equal(t, Config{}, large, "much memory raises no default")

	_, err = large.FitMemory(MinMemory - 1)
	require.ErrorIs(t, err, seglog.ErrOption)
}
