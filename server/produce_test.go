package server_test

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server/servertest"
)

func TestProduceWithoutAcks(t *testing.T) {
	_, c := start(t)
	silent := produceRequest("t", 0, batch("a"))
	silent.Acks = 0
	c.write(frame(silent, -1))
	is(t, 1, c.produce("t", 0, batch("b")).BaseOffset) // the first response is to the second request
	silent.Topics[0].Topic = "missing"
	c.send(silent)
	c.requireClosed()
}

func TestProduceStampsTheBatchAndKeepsTheRest(t *testing.T) {
	b, c := start(t, servertest.WithTopic("stamped", 1, "message.timestamp.type=LogAppendTime"))
	require.NoError(t, logOf(t, b.Dir()).SetLeaderEpoch(7))
	sent := batchOf(record.BuilderOptions{Codec: record.Zstd, LeaderEpoch: 0}, record.Record{Value: []byte("a"), Timestamp: 5})
	is(t, -1, c.produce("t", 0, sent).LogAppendTime)
	binary.BigEndian.PutUint32(sent[12:], 7)
	is(t, sent, c.fetch(fetchRequest(0)).RecordBatches)
	before := time.Now().UnixMilli()
	require.GreaterOrEqual(t, c.produce("stamped", 0, sent).LogAppendTime, before)
}

func TestProduceRefusals(t *testing.T) {
	b, c := start(t, servertest.WithTopic("small", 1, "max.message.bytes=100"), servertest.WithTopic("keyed", 1, "cleanup.policy=compact"))
	good, flipped := batch("a"), batch("a")
	flipped[len(flipped)-2]++
	edited := func(records []byte, version, acks int16) *kmsg.ProduceRequest {
		req := produceRequest("t", 0, records)
		req.Version, req.Acks = version, acks
		return req
	}
	for name, want := range map[string]struct {
		code int16
		req  *kmsg.ProduceRequest
	}{
		"too large":         {10, produceRequest("small", 0, batch(strings.Repeat("x", 100)))},
		"no key":            {87, produceRequest("keyed", 0, good)},
		"wrong checksum":    {2, produceRequest("t", 0, flipped)},
		"cut short":         {87, produceRequest("t", 0, good[:len(good)-1])},
		"null":              {87, produceRequest("t", 0, nil)},
		"two batches":       {87, produceRequest("t", 0, slices.Concat(good, good))},
		"far future":        {32, produceRequest("t", 0, batchOf(record.BuilderOptions{}, record.Record{Timestamp: 1 << 60}))},
		"unknown topic":     {3, produceRequest("missing", 0, good)},
		"unknown partition": {3, produceRequest("t", 2, good)},
		"internal topic":    {17, produceRequest("__consumer_offsets", 49, good)},
		"unknown id":        {100, edited(good, 13, 1)},
		"version 2":         {35, edited(good, 2, 1)},
		"acks=2":            {21, edited(good, 9, 2)},
		"zstd too early":    {76, edited(batchOf(record.BuilderOptions{Codec: record.Zstd}, record.Record{}), 6, 1)},
	} {
		assert.Equal(t, want.code, ask(c, want.req).Topics[0].Partitions[0].ErrorCode, name)
	}
	is(t, 0, logOf(t, b.Dir()).Offsets().End)
	require.Len(t, c.produce("keyed", 0, batch("a", "b")).ErrorRecords, 2)
}

func TestIdempotentProducer(t *testing.T) {
	b, c := start(t)
	id := ask(c, kmsg.NewPtrInitProducerIDRequest()).ProducerID
	send := func(epoch int16, sequence int32) kmsg.ProduceResponseTopicPartition {
		o := record.BuilderOptions{Producer: &record.Producer{ID: id, Epoch: epoch, BaseSequence: sequence}}
		parsed, err := record.Parse(batchOf(o, record.Record{Timestamp: time.Now().UnixMilli()}))
		require.NoError(t, err)
		require.NoError(t, parsed.SetMaxTimestamp(record.CreateTime, -1)) // as sarama did
		return c.produce("t", 0, parsed.Bytes())
	}
	c.produce("t", 0, batch("a"))
	is(t, 1, send(1, 40).BaseOffset) // a forgotten producer goes on at any sequence
	expired, err := logOf(t, b.Dir()).ExpireProducers()
	require.NoError(t, err)
	is(t, 0, expired)

	b.Restart()
	c = dial(t, b.Addr())
	is(t, 1, send(1, 40).BaseOffset)
	is(t, 45, send(1, 42).ErrorCode)
	is(t, 47, send(0, 41).ErrorCode)
	is(t, 2, send(1, 41).BaseOffset)
	require.Greater(t, ask(c, kmsg.NewPtrInitProducerIDRequest()).ProducerID, id)
}
