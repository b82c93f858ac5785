package server_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server/servertest"
)

// large is a value that goes out by sendfile, and fills a socket's buffers when repeated.
var large = strings.Repeat("0123456789", 90_000)

func TestFetchInEveryVersion(t *testing.T) {
	_, c := start(t)
	sent := [][]byte{batch(large, "b", "c"), batch("a", "b", "c")}
	c.produce("t", 0, sent[0])
	c.produce("t", 1, sent[1])
	req := fetchRequest(2, 1, 0) // within the batches, and in a partition that is missing
	req.Topics[0].TopicID = c.topic("t").TopicID
	for req.Version = 4; req.Version <= 18; req.Version++ {
		for req.IsolationLevel = range int8(2) {
			got := ask(c, req).Topics[0].Partitions
			for n, want := range sent {
				require.True(t, bytes.Equal(want, got[n].RecordBatches))
				is(t, 3, got[n].HighWatermark)
				is(t, 3, got[n].LastStableOffset)
				is(t, -1, got[n].CurrentLeader.LeaderID) // no tags
			}
			is(t, 3, got[2].ErrorCode)
			require.NotNil(t, got[2].RecordBatches)
		}
	}
}

func TestFetchBoundsAndLimits(t *testing.T) {
	b, c := start(t)
	one := batch("a")
	for range 4 {
		c.produce("t", 0, one)
		c.produce("t", 1, one)
	}
	require.NoError(t, logOf(t, b.Dir()).DeleteBefore(1))
	for offset, code := range map[int64]int{-1: 1, 0: 1, 1: 0, 4: 0, 5: 1} {
		is(t, code, c.fetch(fetchRequest(offset)).ErrorCode)
	}
	batches := func(total, first int) []int {
		req := fetchRequest(1, 0)
		req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = int32(total), int32(first)
		got := ask(c, req).Topics[0].Partitions
		return []int{len(got[0].RecordBatches) / len(one), len(got[1].RecordBatches) / len(one)}
	}
	is(t, []int{1, 0}, batches(1, 1))
	is(t, []int{2, 3}, batches(5*len(one), 3*len(one)-1))

	require.NoError(t, logOf(t, b.Dir()).SetLeaderEpoch(2))
	req := fetchRequest(1)
	for epoch, code := range map[int32]int{1: 74, 2: 0, 3: 75} {
		req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch
		is(t, code, c.fetch(req).ErrorCode)
	}
}

// poll begins a fetch that waits for ever.
func poll(t *testing.T, b *servertest.Broker, req *kmsg.FetchRequest) (result func() []kmsg.FetchResponseTopicPartition) {
	c, before := dial(t, b.Addr()), b.Requests(kmsg.Fetch)
	req.MaxWaitMillis = math.MaxInt32
	c.send(req)
	eventually(t, func() bool { return b.Requests(kmsg.Fetch) > before })
	return func() []kmsg.FetchResponseTopicPartition {
		return receive[*kmsg.FetchResponse](c, req).Topics[0].Partitions
	}
}

func TestLongPolls(t *testing.T) {
	b, c := start(t)
	req := fetchRequest(0, 0)
	req.MaxWaitMillis = 1
	require.Empty(t, c.fetch(req).RecordBatches)

	req.MinBytes = int32(len(batch("a"))) + 1
	result := poll(t, b, req)
	c.produce("t", 1, batch("a"))
	_, err := logOf(t, b.Dir()).Append([]seglog.Record{{}}, nil) // the program that embeds the server
	require.NoError(t, err)
	for _, p := range result() {
		require.NotEmpty(t, p.RecordBatches)
	}

	result = poll(t, b, fetchRequest(1))
	b.Restart()
	is(t, 1, result()[0].HighWatermark)

	result = poll(t, b, fetchRequest(1))
	dial(t, b.Addr()).deleteTopic("t")
	require.Contains(t, []int16{3, 6}, result()[0].ErrorCode)
}

func TestFetchCommitted(t *testing.T) {
	b, c := start(t)
	log := logOf(t, b.Dir())
	c.produce("t", 0, batch("plain"))
	_, err := log.Append([]seglog.Record{{}}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 9, Transactional: true}})
	require.NoError(t, err)
	req := fetchRequest(0)
	req.IsolationLevel = 1
	got := c.fetch(req)
	require.Len(t, got.RecordBatches, len(batch("plain")))
	is(t, []int64{1, 2}, []int64{got.LastStableOffset, got.HighWatermark})
	is(t, 1, c.listOffset(-1, 1)[0])

	req.Topics[0].Partitions[0].FetchOffset = 1
	result := poll(t, b, req)
	_, err = log.AbortTransaction(9, &seglog.AppendOptions{CoordinatorEpoch: 5})
	require.NoError(t, err)
	is(t, []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: 9, FirstOffset: 1}}, result()[0].AbortedTransactions)

	var marker kmsg.Record
	require.NoError(t, marker.ReadFrom(c.fetch(fetchRequest(2)).RecordBatches[record.HeaderSize:]))
	is(t, []byte{0, 0, 0, 0, 0, 5}, marker.Value)
}

func TestFetchSession(t *testing.T) {
	b, c := start(t)
	id := c.topic("t").TopicID
	req := fetchRequest(0, 0)
	req.Version, req.SessionEpoch, req.MaxBytes, req.Topics[0].TopicID = 16, 0, 1, id
	first := ask(c, req)
	require.Len(t, first.Topics[0].Partitions, 2)
	req.SessionID, req.Topics = first.SessionID, nil
	next := func() *kmsg.FetchResponse {
		req.SessionEpoch++
		return ask(c, req)
	}
	require.Empty(t, next().Topics)

	c.produce("t", 0, batch("a"))
	c.produce("t", 1, batch("b"))
	served := func() int32 {
		p := next().Topics[0].Partitions[0]
		require.NotEmpty(t, p.RecordBatches)
		return p.Partition
	}
	is(t, []int32{0, 1, 0, 1}, []int32{served(), served(), served(), served()})
	req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{TopicID: id, Partitions: []int32{0}}}
	is(t, []int32{1, 1}, []int32{served(), served()})
	is(t, 71, ask(c, req).ErrorCode)
	is(t, 70, ask(dial(t, b.Addr()), req).ErrorCode)

	c.deleteTopic("t")
	b.CreateTopic("t", 2)
	stale := next().Topics[0]
	is(t, id, stale.TopicID)
	is(t, 100, stale.Partitions[0].ErrorCode)
	req.Version = 12
	is(t, 106, next().ErrorCode)
}

func TestAClientThatDoesNotReadHoldsUpNobody(t *testing.T) {
	b, c := start(t)
	const batches = 20
	one := batch(large)
	for range batches {
		c.produce("t", 0, one)
	}
	slow := dial(t, b.Addr())
	slow.send(fetchRequest(0))
	var size int32
	require.NoError(t, binary.Read(slow, binary.BigEndian, &size))
	dial(t, b.Addr()).write([]byte{0, 0, 1}) // and one that falls silent

	is(t, batches, c.produce("t", 0, one).BaseOffset)
	is(t, 0, c.deleteTopic("t"))
	rest := make([]byte, size)
	_, err := io.ReadFull(slow, rest)
	require.NoError(t, err)
	is(t, batches, bytes.Count(rest, one[8:]))
}

// listOffset returns offset, timestamp and leader epoch.
func (c *client) listOffset(timestamp int64, isolation int8) []int64 {
	p := ask(c, &kmsg.ListOffsetsRequest{Version: 11, ReplicaID: -1, IsolationLevel: isolation, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: timestamp}}},
	}}).Topics[0].Partitions[0]
	is(c.t, 0, p.ErrorCode)
	return []int64{p.Offset, p.Timestamp, int64(p.LeaderEpoch)}
}

func TestOffsetsByTimeAndEpoch(t *testing.T) {
	b, c := start(t)
	none := []int64{-1, -1, -1}
	is(t, none, c.listOffset(5, 0))
	for i := range int64(3) { // epochs 0, 2 and 4
		require.NoError(t, logOf(t, b.Dir()).SetLeaderEpoch(int32(2*i)))
		c.produce("t", 0, batchOf(record.BuilderOptions{}, record.Record{Timestamp: 100*i + 10}, record.Record{Timestamp: 100*i + 20}))
	}
	for timestamp, want := range map[int64][]int64{
		0: {0, 10, 0}, 110: {2, 110, 2}, 111: {3, 120, 2}, 221: none,
		-1: {6, -1, 4}, -2: {0, -1, 0}, -3: {5, 220, 4}, -4: {0, -1, 0}, -5: none,
	} {
		assert.Equal(t, want, c.listOffset(timestamp, 0), "timestamp %d", timestamp)
	}
	end := func(replica, epoch int32) []int64 {
		p := ask(c, &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: replica, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
			{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1, LeaderEpoch: epoch}}},
		}}).Topics[0].Partitions[0]
		return []int64{int64(p.ErrorCode), int64(p.LeaderEpoch), p.EndOffset}
	}
	is(t, []int64{0, 2, 4}, end(-1, 3))
	is(t, []int64{0, 4, 6}, end(-2, 4))
	is(t, []int64{0, 4, 6}, end(0, 4))
}
