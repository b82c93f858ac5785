package forward_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/forward"
)

func TestATombstoneWaitsForTheForwarderWhileItRuns(t *testing.T) {
	central := newLink(t)
	dir, log := open(t, t.TempDir(), nil)
	require.NoError(t, dir.StoreTopicSettings("orders", map[string]string{"cleanup.policy": "compact"}))
	put := func(key string, value []byte) {
		_, err := log.Append([]seglog.Record{{Key: []byte(key), Value: value}}, nil)
		require.NoError(t, err)
	}
	expired := func() int64 {
		_, err := log.Roll()
		require.NoError(t, err)
		result, err := log.Compact(t.Context(), &seglog.CompactOptions{DeleteRetention: -1, Full: true})
		require.NoError(t, err)
		return result.Expired
	}
	put("ann", []byte("a"))
	put("bob", []byte("b"))
	f := start(t, dir, central.url, forward.Options{})
	require.NoError(t, flush(t, f))
	f.Release()

	central.down.Store(true)
	f = start(t, dir, central.url, forward.Options{})
	put("bob", nil)
	put("cy", []byte("c"))
	require.Zero(t, expired())
	central.down.Store(false)
	require.NoError(t, flush(t, f))
	require.EqualValues(t, 1, expired())
	put("dan", []byte("d"))
	require.NoError(t, flush(t, f))
	require.Equal(t, []string{"a", "b", "", "c", "d"}, values(t, central.Dir()))
	f.Release()

	put("ann", nil)
	put("eve", []byte("e"))
	require.EqualValues(t, 1, expired())
	err := flush(t, start(t, dir, central.url, forward.Options{}))
	require.ErrorIs(t, err, forward.ErrOvertaken)
	require.ErrorIs(t, err, seglog.ErrTombstoneExpired)
}
