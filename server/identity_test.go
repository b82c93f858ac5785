package server_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

// identityOf serves a directory, and returns the ids that a client sees, and the server's warnings.
func identityOf(t *testing.T, path string, lines ...string) (cluster string, node int32, warnings string) {
	var log strings.Builder
	t.Run("served", func(t *testing.T) {
		addr := servertest.Start(t, servertest.WithDir(path), configured(t, lines...), option(func(o *server.Options) {
			o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		}))
		all := ask(dial(t, addr), &kmsg.MetadataRequest{Version: 12})
		cluster, node = *all.ClusterID, all.Brokers[0].NodeID
	})
	return cluster, node, log.String()
}

func refusalOf(t *testing.T, path, clusterID string) error {
	dir, err := seglog.OpenDir(path, seglog.DirOptions{})
	require.NoError(t, err)
	defer dir.Close()
	_, err = server.New(dir, server.Options{ClusterID: clusterID})
	return err
}

func TestANewDirectoryTakesTheClusterIDAndKeepsIt(t *testing.T) {
	const id = "bG9jYWwtY2x1c3Rlci0wMQ==" // Kafka accepts any text
	path := t.TempDir()
	for _, wrong := range []string{"a\nb", "\xff", strings.Repeat("a", 256)} {
		require.ErrorIs(t, refusalOf(t, path, wrong), seglog.ErrOption)
	}
	for _, line := range []string{"cluster.id=" + id, "cluster.id=" + id, "cluster.id="} {
		cluster, _, _ := identityOf(t, path, line)
		is(t, id, cluster)
		err := refusalOf(t, path, "other")
		require.ErrorIs(t, err, seglog.ErrIdentity)
		require.ErrorContains(t, err, id)
	}
}

func TestABrokersDirectoryKeepsItsIDs(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, brokerdir.Unpack(brokerdir.Clean, path))
	require.ErrorIs(t, refusalOf(t, path, "other"), seglog.ErrIdentity)
	cluster, node, warnings := identityOf(t, path)
	require.NotContains(t, warnings, "node.id")
	again, sameNode, warnings := identityOf(t, path, "cluster.id="+cluster, "node.id=0")
	is(t, []any{cluster, node}, []any{again, sameNode})
	require.Contains(t, warnings, "node.id has no effect")
}
