package compaction_test

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/segment"
)

func TestVerifyFindsAWrongBaseOffsetOfAFilesLastBatchByTheTimeIndex(t *testing.T) {
	dir := t.TempDir()
	f, err := segment.CreateFile(dir, 0, nil)
	require.NoError(t, err)
	var position int64
	for n := range int64(5) {
		position = f.Size()
		_, err := f.Append(seglog.Record{Timestamp: 1000 + n}, seglog.Record{Timestamp: 1000})
		require.NoError(t, err)
	}
	require.NoError(t, f.Close())
	verify := func() (details []string) {
		_, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{OnProblem: func(p seglog.Problem) { details = append(details, p.Detail) }})
		require.NoError(t, err)
		return details
	}
	require.Empty(t, verify())

	data, err := os.ReadFile(f.Path())
	require.NoError(t, err)
	data[position+6] ^= 16
	require.NoError(t, os.WriteFile(f.Path(), data, 0o644))
	require.Equal(t, []string{"the last batch begins at offset 4104, but the time index has it at 8: its base offset is probably wrong"}, verify())
}

func TestVerifyDoesNotBlameTheLastBatchForTheDamageBeforeIt(t *testing.T) {
	dir := t.TempDir()
	f, err := segment.CreateFile(dir, 0, nil)
	require.NoError(t, err)
	var lastBegins int64
	for _, timestamp := range []int64{1000, 1001, 1001} { // the time index has the second batch
		lastBegins = f.Size()
		_, err := f.Append(seglog.Record{Timestamp: timestamp})
		require.NoError(t, err)
	}
	require.NoError(t, f.Close())
	data, err := os.ReadFile(f.Path())
	require.NoError(t, err)
	data[lastBegins-1] ^= 1
	require.NoError(t, os.WriteFile(f.Path(), data, 0o644))

	var kinds []string
	_, err = seglog.Verify(t.Context(), dir, seglog.VerifyOptions{OnProblem: func(p seglog.Problem) { kinds = append(kinds, p.Kind) }})
	require.NoError(t, err)
	require.Equal(t, []string{"crc_mismatch"}, kinds)
}
