package embedded_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
)

func TestOnlyACommitReplacesMissingOffsetsAndTheOriginalIsAccepted(t *testing.T) {
	data, aside := t.TempDir(), filepath.Join(t.TempDir(), "aside")
	offsets := filepath.Join(data, offsetslog.Topic+"-0")
	var starts byte
	// run returns the number of stored offsets, after a commit of each group.
	run := func(groups ...string) int {
		starts++
		node, err := embedded.Open(data, func(o *embedded.Options) { o.Groups.Partitions, o.Groups.TopicID = 1, [16]byte{starts} })
		require.NoError(t, err)
		defer func() { require.NoError(t, node.Close()) }()
		l, err := node.Dir().EnsurePartition("t", 0)
		require.NoError(t, err)
		testkit.Put(t, l, "k", "v")
		for _, group := range groups {
			require.NoError(t, node.Groups().Commit(t.Context(), offsetslog.CommitRequest{Group: group, Offsets: []offsetslog.Commit{
				{TopicPartition: offsetslog.TopicPartition{Topic: "t"}, Offset: 1},
			}}))
		}
		require.NoError(t, node.Groups().Load(t.Context()))
		return node.Groups().Stats().Offsets
	}
	require.Equal(t, 2, run("a", "b"))
	require.NoError(t, os.Rename(offsets, aside))
	require.Zero(t, run())
	require.NoDirExists(t, offsets)
	require.Equal(t, 1, run("a"))
	require.NoError(t, os.RemoveAll(offsets))
	require.NoError(t, os.Rename(aside, offsets))
	require.Equal(t, 2, run())
}
