package objectstore

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/storetest"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/remote/s3"
)

func open(t *testing.T, url string) remote.Store {
	store, err := s3.Open(t.Context(), url)
	require.NoError(t, err)
	return store
}

// TestSeaweedFS has most tests of this package, because a server takes long to start.
func TestSeaweedFS(t *testing.T) {
	server := interop.StartSeaweedFS(t)
	server.Setenv(t)
	t.Run("wrong settings", wrongSettings)
	t.Run("benchmarks", func(t *testing.T) { benchmarks(t, server) })

	parallel := func(name string, test func(*testing.T)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
	parallel("contract", storetest.Suite{Keys: 1100, LargeBytes: 101 << 20, SortsByDirectory: true, New: func(t *testing.T) func() remote.Store {
		t.Parallel() // the losers of a race wait for SeaweedFS's lock for many seconds
		return func() remote.Store { return open(t, server.URL(t.Name())) }
	}}.Run)
	parallel("tiers", func(t *testing.T) { largerThanItsDisk(t, server) })
	parallel("every point", func(t *testing.T) { everyPoint(t, server.URL("interval"), false) })
	parallel("every point with Sync", func(t *testing.T) { everyPoint(t, server.URL("sync"), true) })
	parallel("clean-up", func(t *testing.T) { cleanUp(t, server.URL("clean up+ü")) })
}

func wrongSettings(t *testing.T) {
	refused := func(url, want string) {
		_, err := seglog.OpenDir(t.TempDir(), seglog.DirOptions{Remote: seglog.RemoteOptions{Store: open(t, url)}})
		require.ErrorIs(t, err, remote.ErrRefused)
		require.ErrorContains(t, err, want)
	}
	refused("s3://missing/a", "the bucket missing does not exist")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "mistyped")
	refused("s3://bucket/a", "the credentials are wrong")
	require.ErrorIs(t, storetest.Put(t.Context(), open(t, "s3://bucket/a"), "k", make([]byte, 3<<20)), remote.ErrRefused)
}
