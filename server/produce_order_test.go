package server_test

import (
	"math"
	"testing"
	"time"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server/servertest"
)

// sequenced sends a batch of one record to t-0, and returns the error code.
func (c *client) sequenced(version int16, id [16]byte, epoch int16, sequence int32) int16 {
	o := record.BuilderOptions{Producer: &record.Producer{ID: 7, Epoch: epoch, BaseSequence: sequence}}
	req := produceRequest("t", 0, batchOf(o, record.Record{Timestamp: time.Now().UnixMilli()}))
	req.Version, req.Topics[0].TopicID = version, id
	return ask(c, req).Topics[0].Partitions[0].ErrorCode
}

func TestAProducerGoesOnInARecreatedTopic(t *testing.T) {
	b, c := start(t)
	for sequence := range int32(3) {
		is(t, 0, c.sequenced(9, [16]byte{}, 0, sequence))
		is(t, 1, logOf(t, b.Dir()).Offsets().End)
		is(t, 0, c.deleteTopic("t"))
		b.CreateTopic("t", 1)
	}
	p := c.transactor()
	is(t, []int16{0}, p.add(3, 0))
	is(t, 0, p.append(9, 5))
}

func TestARefusedFirstBatchIsNotOvertaken(t *testing.T) {
	injected := func(b *servertest.Broker, _ *client, send func()) {
		b.FailProduces(1, servertest.NotLeaderOrFollower)
		send()
	}
	for name, refuse := range map[string]func(b *servertest.Broker, c *client, send func()){
		"an empty log": injected,
		"a log with records": func(b *servertest.Broker, c *client, send func()) {
			c.produce("t", 0, batch("other"))
			injected(b, c, send)
		},
		"a deleted topic": func(b *servertest.Broker, c *client, send func()) {
			c.deleteTopic("t")
			send()
			b.CreateTopic("t", 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, version := range []int16{9, 13} {
				for _, first := range []int32{0, 5, math.MaxInt32} {
					b, c := start(t)
					id := c.topic("t").TopicID
					refuse(b, c, func() { is(t, true, c.sequenced(version, id, 0, first) != 0) })
					c, id = dial(t, b.Addr()), c.topic("t").TopicID
					before := logOf(t, b.Dir()).Offsets().End
					second := record.IncrementSequence(first, 1)
					is(t, 45, c.sequenced(version, id, 0, second))
					is(t, 0, c.sequenced(version, id, 0, first))
					is(t, 0, c.sequenced(version, id, 0, second))
					is(t, before+2, logOf(t, b.Dir()).Offsets().End)
				}
			}
		})
	}
}

func TestARefusalHoldsBackOnlyLaterBatchesOfAnUnknownProducer(t *testing.T) {
	type batch struct {
		epoch    int16
		sequence int32
	}
	for name, c := range map[string]struct {
		stored bool
		code   servertest.ErrorCode
		next   batch
	}{
		"a new epoch":           {false, servertest.RequestTimedOut, batch{1, 6}},
		"a new count":           {false, servertest.RequestTimedOut, batch{0, 0}},
		"a final refusal":       {false, servertest.InvalidRecord, batch{0, 6}},
		"a refused second copy": {true, servertest.RequestTimedOut, batch{0, 6}},
	} {
		t.Run(name, func(t *testing.T) {
			b, client := start(t)
			if c.stored {
				is(t, 0, client.sequenced(9, [16]byte{}, 0, 5))
			}
			b.FailProduces(1, c.code)
			is(t, c.code, client.sequenced(9, [16]byte{}, 0, 5))
			is(t, 0, client.sequenced(9, [16]byte{}, c.next.epoch, c.next.sequence))
		})
	}
}
