package offsetslog

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

var grownTopic = TopicPartition{"orders", 0}

func withPartitions(n int32) Options {
	opts := quiet
	opts.Partitions = n
	return opts
}

func (h *harness) grow(to int32) {
	_, err := h.dir.CreatePartition(Topic, to-1, nil)
	require.NoError(h.t, err)
}

func TestGroupsFindTheirCommitsAfterTheTopicHasGrown(t *testing.T) {
	const groups = 30
	h := newHarness(t, withPartitions(8))
	for i := range int64(groups) {
		h.commit(fmt.Sprint("g", i), grownTopic, i)
	}
	member := h.stable("members", "orders")
	require.NotEqual(t, PartitionFor("members", 8), PartitionFor("members", 10))
	requireFound := func(s *Store) {
		for i := range int64(groups) {
			f, err := s.Fetch(ctx, FetchRequest{Group: fmt.Sprint("g", i), Partitions: []TopicPartition{grownTopic}})
			require.NoError(t, err)
			require.Equal(t, i, f[0].Offset)
		}
		g, err := s.DescribeGroup(ctx, "members")
		require.NoError(t, err)
		require.EqualValues(t, 1, g.MemberCount)
		require.Equal(t, groups+1, s.Stats().Groups)
		require.Equal(t, groups, s.Stats().Offsets)
	}
	for _, count := range []int32{10, 13} {
		h.grow(count)
		reader, err := OpenReadOnly(h.dir, count, Options{})
		require.NoError(t, err)
		requireFound(reader)
		for range 2 {
			h.reopen()
			require.Equal(t, count, h.Partitions())
			requireFound(h.Store)
			require.NoError(t, h.Heartbeat(ctx, "members", member))
		}
	}
	require.NoError(t, h.DeleteGroup(ctx, "g7"))
	h.reopen()
	require.EqualValues(t, -1, h.at("g7", grownTopic))
}

func TestTheNewestCommitOfAGroupInTwoPartitionsWins(t *testing.T) {
	h := newHarness(t, withPartitions(10))
	old, home := PartitionFor("members", 8), PartitionFor("members", 10)
	store := func(n, partition int32, offset, timestamp int64) {
		log, err := h.dir.EnsurePartition(Topic, n)
		require.NoError(t, err)
		e := newEncoder()
		e.offset("members", TopicPartition{"orders", partition}, Committed{Offset: offset, CommitTimestamp: timestamp, ExpireTimestamp: -1})
		_, err = log.Append(e.build(timestamp), nil)
		require.NoError(t, err)
	}
	store(old, 0, 90, 1000)
	store(home, 0, 5, 2000)
	store(old, 1, 7, 2000)
	store(home, 1, 80, 1000)
	store(old, 2, 3, 1000)
	h.reopen()
	for partition, want := range []int64{5, 7, 3} {
		require.Equal(t, want, h.at("members", TopicPartition{"orders", int32(partition)}))
	}
}

func TestATransactionThatSpansTheGrowthCommitsItsOffsets(t *testing.T) {
	h := newHarness(t, withPartitions(8))
	h.commit("members", grownTopic, 1)
	producer := Producer{ID: 7}
	pending := TransactionalCommitRequest{Group: "members", Producer: producer, Offsets: simple("members", grownTopic, 2).Offsets}
	require.NoError(t, h.Hooks().CommitTransactional(ctx, pending))
	h.grow(10)
	h.reopen()
	require.EqualValues(t, 1, h.at("members", grownTopic))
	require.NoError(t, h.Hooks().EndTransactionIn(ctx, PartitionFor("members", 8), producer, seglog.Commit, 0))
	require.EqualValues(t, 2, h.at("members", grownTopic))
	require.Equal(t, 1, h.Stats().Groups)
}

func TestAnExistingTopicKeepsItsPartitionCount(t *testing.T) {
	h := newHarness(t, withPartitions(8))
	h.commit("g", grownTopic, 4)
	for _, count := range []int32{0, 3, 50} {
		h.opts.Partitions = count
		h.reopen()
		require.EqualValues(t, 8, h.Partitions())
		require.EqualValues(t, 4, h.at("g", grownTopic))
	}
}

func TestTheGroupsOfALostPartitionWaitUntilItIsGivenUp(t *testing.T) {
	h := newHarnessOnDisk(t, withPartitions(2))
	h.commit("g", grownTopic, 4)
	h.close()
	path := filepath.Join(h.path, TopicPartition{Topic, PartitionFor("g", 2)}.String())
	require.NoError(t, os.RemoveAll(path))
	h.open()
	_, err := h.Fetch(ctx, FetchRequest{Group: "g"})
	require.ErrorContains(t, err, "logtool repair")
	require.ErrorIs(t, h.Commit(ctx, simple("g", grownTopic, 5)), ErrNotCoordinator)
	h.close()
	_, err = seglog.Repair(ctx, path, seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
	h.open()
	require.EqualValues(t, -1, h.at("g", grownTopic))
	h.commit("g", grownTopic, 5)
}
