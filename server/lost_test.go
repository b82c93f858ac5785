package server_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/server/servertest"
)

// startWithout starts a broker whose topic "t" has three partitions, of which those that match the pattern are lost.
func startWithout(t *testing.T, pattern string) (b *servertest.Broker, c *client, aside string) {
	b, c = start(t)
	is(t, 0, c.extendOn("t", 3, 1))
	is(t, 0, c.produce("t", 2, batch("c")).ErrorCode)
	data, aside := b.Dir().Path(), t.TempDir()
	b.Shutdown()
	moveAll(t, data, aside, pattern)
	b.StartAgain()
	return b, dial(t, b.Addr()), aside
}

// leaders returns the leader of each partition of "t".
func (c *client) leaders() (leaders []int32) {
	for _, p := range c.topic("t").Partitions {
		leaders = append(leaders, p.Leader)
	}
	return leaders
}

func TestALostLastPartitionIsOfflineUntilItIsPutBack(t *testing.T) {
	b, c, aside := startWithout(t, "t-[12]")
	is(t, []int32{1, -1, -1}, c.leaders())
	is(t, 3, b.Dir().PartitionCounts()["t"])
	require.NotZero(t, c.produce("t", 2, batch("d")).ErrorCode)
	is(t, 0, c.produce("t", 0, batch("b")).ErrorCode)
	is(t, 37, c.extendOn("t", 3, 1)) // that would take the place of the lost records

	data := b.Dir().Path()
	b.Shutdown()
	moveAll(t, aside, data, "t-*")
	b.StartAgain()
	c = dial(t, b.Addr())
	is(t, []int32{1, 1, 1}, c.leaders())
	is(t, 1, c.produce("t", 2, batch("d")).BaseOffset)
}

func TestALostLastPartitionCountsUntilItIsGivenUp(t *testing.T) {
	b, c, _ := startWithout(t, "t-[12]")
	require.NoError(t, b.Dir().DeletePartition("t", 2))
	is(t, []int32{1, -1}, c.leaders())
	_, err := b.Dir().Repair(t.Context(), "t", 1, seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
	is(t, []int32{1, 1}, c.leaders())
}

func TestTheLostPartitionsOfAnEarlierTopicDoNotCount(t *testing.T) {
	_, c, _ := startWithout(t, "t-2")
	is(t, 0, c.deleteTopic("t"))
	is(t, 0, ask(c, createRequest("t", 1, 1)).Topics[0].ErrorCode)
	is(t, []int32{1}, c.leaders())

	_, c, _ = startWithout(t, "t-*")
	is(t, 56, ask(c, createRequest("t", 1, 1)).Topics[0].ErrorCode)
	is(t, 0, c.deleteTopic("t"))
	is(t, 0, ask(c, createRequest("t", 1, 1)).Topics[0].ErrorCode)
	is(t, []int32{1}, c.leaders())
}

func TestACopyThatWasMovedAwayAddsNoPartitions(t *testing.T) {
	b, _ := start(t)
	data := b.Dir().Path()
	b.Shutdown()
	require.NoError(t, os.CopyFS(filepath.Join(data, "t-2024"), os.DirFS(filepath.Join(data, "t-1"))))
	b.StartAgain()
	b.Shutdown()
	moveAll(t, data, t.TempDir(), "t-2024")
	b.StartAgain()
	is(t, []int32{2024}, b.Dir().LostPartitions("t"))
	is(t, []int32{1, 1}, dial(t, b.Addr()).leaders())
}

func TestAnInternalTopicKeepsItsLostLastPartition(t *testing.T) {
	b, c := start(t)
	is(t, 0, c.commit(0))
	data := b.Dir().Path()
	b.Shutdown()
	moveAll(t, data, t.TempDir(), "__consumer_offsets-49")
	b.StartAgain()
	require.Len(t, dial(t, b.Addr()).topic("__consumer_offsets").Partitions, 50)
}
