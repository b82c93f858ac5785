package bench

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

func TestKeysAreSampledWithTheirLastOffsets(t *testing.T) {
	l, err := seglog.Open(t.TempDir(), seglog.Options{})
	require.NoError(t, err)
	defer l.Close()
	b := &bench{opts: quick(t), log: l}
	_, err = l.Append(make([]seglog.Record, 1), nil)
	require.NoError(t, err)
	require.ErrorContains(t, byKey(t.Context(), b, new(Result)), "no committed record has a key")

	records := make([]seglog.Record, 600)
	for i := range records {
		records[i].Key = []byte{byte(i % 200)}
	}
	_, err = l.Append(records, nil)
	require.NoError(t, err)
	keys, err := b.sampleKeys(t.Context(), l)
	require.NoError(t, err)
	require.Len(t, keys, b.opts.Sample)
	for _, k := range keys {
		require.Equal(t, 401+int64(k.key[0]), k.last)
	}
	keys[0].last--
	_, _, err = keys[0].lookUp(t.Context(), l)
	require.ErrorIs(t, err, ErrWrong)
}
