package server

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestProduceResponsesHaveTheBytesOfKmsg(t *testing.T) {
	r, served := rand.New(rand.NewPCG(1, 1)), requests()[kmsg.Produce]
	for version := served.min; version <= served.max; version++ {
		for range 50 {
			resp := &kmsg.ProduceResponse{Version: version, ThrottleMillis: r.Int32()}
			for range r.IntN(3) {
				topic := kmsg.ProduceResponseTopic{Topic: orEmpty(someText(r)), TopicID: [16]byte{1, 15: byte(r.Int())}}
				for range []int{0, 1, 130}[r.IntN(3)] {
					topic.Partitions = append(topic.Partitions, somePartition(r))
				}
				resp.Topics = append(resp.Topics, topic)
			}
			require.Equal(t, resp.AppendTo([]byte("header")), appendBody([]byte("header"), resp), "version %d", version)
		}
	}
}

func TestAFlexibleProduceResponseAllocatesNothing(t *testing.T) {
	b := make([]byte, 0, 1<<10)
	resp := &kmsg.ProduceResponse{Topics: []kmsg.ProduceResponseTopic{{
		Partitions: []kmsg.ProduceResponseTopicPartition{kmsg.NewProduceResponseTopicPartition()},
	}}}
	for resp.Version = 9; resp.Version <= requests()[kmsg.Produce].max; resp.Version++ {
		require.Zero(t, testing.AllocsPerRun(10, func() { b = appendBody(b[:0], resp) }), "version %d", resp.Version)
	}
}

func somePartition(r *rand.Rand) kmsg.ProduceResponseTopicPartition {
	p := kmsg.NewProduceResponseTopicPartition()
	p.Partition, p.ErrorCode, p.ErrorMessage = r.Int32(), int16(r.Int()), someText(r)
	p.BaseOffset, p.LogAppendTime, p.LogStartOffset = r.Int64(), -r.Int64(), r.Int64()
	for range r.IntN(3) {
		p.ErrorRecords = append(p.ErrorRecords, kmsg.ProduceResponseTopicPartitionErrorRecord{RelativeOffset: r.Int32(), ErrorMessage: someText(r)})
	}
	return p
}

// someText is null, empty, or has a length of one or two bytes.
func someText(r *rand.Rand) *string {
	return []*string{nil, kmsg.StringPtr(""), kmsg.StringPtr("größe"), kmsg.StringPtr(strings.Repeat("x", 200))}[r.IntN(4)]
}
