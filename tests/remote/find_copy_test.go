package remote_test

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs/crashfs"
)

// When an outage ends, a directory claims the store while its offline partitions look for their copies.
// A partition that finds none stays offline.
func TestACopyIsFoundWhileItsDirectoryClaimsTheStore(t *testing.T) {
	for n := int64(1); ; n++ {
		store, disk := simstore.New(), crashfs.New(crashfs.Options{})
		opts := seglog.Options{FS: disk, Remote: seglog.RemoteOptions{Store: store.Client()}}
		l, err := seglog.Open("/orders-0", opts)
		require.NoError(t, err)
		_, err = l.Append([]seglog.Record{{Value: []byte("a")}, {Value: []byte("b")}}, nil)
		require.NoError(t, err)
		require.NoError(t, l.Close())

		var requests atomic.Int64
		client := store.Client()
		client.SetFaults(func(simstore.Request) simstore.Fault {
			if requests.Add(1) == n {
				if l, err := seglog.Open("/orders-0", opts); assert.NoError(t, err) {
					assert.NoError(t, l.Close())
				}
			}
			return simstore.None
		})
		found, err := backup.NewReader(client, 0).FindCopy(t.Context(), disk, "/orders-0")
		require.NoError(t, err)
		require.NotNil(t, found, "with a claim before request %d", n)
		require.EqualValues(t, 2, found.Log.End)
		if requests.Load() < n {
			require.Greater(t, n, int64(3))
			return
		}
	}
}
