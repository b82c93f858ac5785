package embedded_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

func TestOnlyARepairReplacesMissingOffsetsAndTheOriginalIsAccepted(t *testing.T) {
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
	node, err := embedded.Open(data)
	require.NoError(t, err)
	require.ErrorContains(t, node.Groups().Load(t.Context()), "logtool repair")
	require.ErrorContains(t, node.Groups().Commit(t.Context(), offsetslog.CommitRequest{Group: "a", Offsets: []offsetslog.Commit{
		{TopicPartition: offsetslog.TopicPartition{Topic: "t"}, Offset: 1},
	}}), "logtool repair")
	require.NoError(t, node.Close())
	require.NoDirExists(t, offsets)
	giveUp(t, offsets)
	require.Equal(t, 1, run("a"))
	require.NoError(t, os.RemoveAll(offsets))
	require.NoError(t, os.Rename(aside, offsets))
	require.Equal(t, 2, run())
}

func giveUp(t *testing.T, partition string) {
	_, err := seglog.Repair(t.Context(), partition, seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
}

func TestAMissingLastPartitionChangesNoPartitionCount(t *testing.T) {
	const partitions, other, last = 7, 2, 6
	names := map[int32]string{} // of a group and a transactional id
	for i := 0; len(names) < partitions; i++ {
		names[offsetslog.PartitionFor(fmt.Sprint("g", i), partitions)] = fmt.Sprint("g", i)
	}
	data, aside := t.TempDir(), t.TempDir()
	// run uses the partitions below upTo, and returns the number of offsets that were stored before.
	run := func(count, upTo int32) int {
		node, err := embedded.Open(data, func(o *embedded.Options) {
			o.Dir.Log.SegmentIndexBytes = 4096
			o.Groups.Partitions, o.Transactions.Partitions = count, count
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, node.Close()) }()
		require.EqualValues(t, partitions, node.Groups().Partitions())
		err = node.Groups().Load(t.Context())
		require.Equal(t, upTo < partitions, err != nil, "%v", err)
		stored := node.Groups().Stats().Offsets
		for n := range upTo {
			require.NoError(t, node.Groups().Commit(t.Context(), offsetslog.CommitRequest{Group: names[n], Offsets: []offsetslog.Commit{
				{TopicPartition: offsetslog.TopicPartition{Topic: "t"}},
			}}))
			_, err := node.Transactions().Init(t.Context(), names[n], 0)
			require.NoError(t, err)
		}
		return stored
	}
	run(partitions, partitions)
	for _, topic := range []string{offsetslog.Topic, txn.Topic} {
		for _, n := range []int{other, last} {
			name := fmt.Sprint(topic, "-", n)
			require.NoError(t, os.Rename(filepath.Join(data, name), filepath.Join(aside, name)))
		}
		giveUp(t, filepath.Join(data, fmt.Sprint(topic, "-", other)))
	}
	require.Equal(t, partitions-2, run(0, last))
	for _, topic := range []string{offsetslog.Topic, txn.Topic} {
		giveUp(t, filepath.Join(data, fmt.Sprint(topic, "-", last)))
	}
	require.Equal(t, partitions-1, run(partitions, partitions))
}
