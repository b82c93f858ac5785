package serve_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/share"
)

const jobPartitions = 3

// TestShareKills sends SIGKILL 50 times under eight members of a share group that accept, release, reject
// and vanish.
func TestShareKills(t *testing.T) {
	t.Parallel()
	s := interop.StartServer(t, "", "--set=group.share.record.lock.duration.ms=1000", "--set=share.coordinator.state.topic.prune.interval.ms=20",
		"--set=share.coordinator.state.topic.num.partitions=2")
	c := at(t, s.Addr, impatient...)
	c.create("jobs", jobPartitions)
	c.create("dlq.jobs", 1, "errors.deadletterqueue.group.enable=true")
	c.alterGroup("workers", "share.auto.offset.reset=earliest", "errors.deadletterqueue.topic.name=dlq.jobs")
	metadata, err := c.admin.Metadata(limited(t), "jobs")
	require.NoError(t, err)
	q := &queue{t: t, addr: s.Addr, topic: metadata.Topics["jobs"].ID, accepted: map[job]bool{}, confirmed: map[job]int64{}}

	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for id := range 8 {
		workers.Go(func() {
			for life := 0; ctx.Err() == nil; life++ {
				if q.work(ctx, fmt.Sprint(id, "-", life)) != nil {
					time.Sleep(5 * time.Millisecond) // the server is down
				}
			}
		})
	}
	const kills, perKill = 50, 300
	for n := range kills {
		var before int64
		for values := numbers(n*perKill, (n+1)*perKill); len(values) > 0; values = values[30:] {
			before = q.clock.Load() // the members may finish the last records before produce returns
			c.produce("jobs", jobPartitions, values[:30]...)
		}
		s.Await("new confirmations", func() bool { return q.clock.Load() > before })
		time.Sleep(rand.N(5 * time.Millisecond)) // varies the moment of the kill
		s.Kill()
		s.Start()
	}
	s.Await("all records are finished", func() bool { return c.shareLag("workers", jobPartitions) == 0 })
	stop()
	workers.Wait()

	dead := map[job]bool{}
	for _, r := range c.consume("dlq.jobs", c.size("dlq.jobs")) {
		partition, _ := strconv.Atoi(header(r, "partition"))
		offset, _ := strconv.Atoi(header(r, "offset"))
		dead[job{int32(partition), int64(offset)}] = true
	}
	require.Equal(t, kills*perKill, c.size("jobs"))
	for n := range kills * perKill {
		j := job{int32(n % jobPartitions), int64(n / jobPartitions)}
		require.True(t, dead[j] || q.accepted[j], "%v is neither accepted nor dead-lettered", j)
	}
	require.Positive(t, q.again.Load())
	require.Positive(t, q.vanished.Load())
	s.Stop()
	mustRun(t, exec.Command(interop.LogtoolPath(t), "verify", s.LogDir))
	t.Logf("%d confirmed, %d dead letters, %d redeliveries, %d members vanished", len(q.confirmed), len(dead), q.again.Load(), q.vanished.Load())
}

func header(r *kgo.Record, name string) string {
	for _, h := range r.Headers {
		if h.Key == "__dlq.errors."+name {
			return string(h.Value)
		}
	}
	return ""
}

type job struct {
	partition int32
	offset    int64
}

// outcome never accepts some of the records.
func (j job) outcome() int8 {
	switch {
	case j.offset%97 == 0:
		return share.Reject
	case j.offset%89 == 0, rand.IntN(10) == 0:
		return share.Release
	}
	return share.Accept
}

// queue has members that send single requests, because no client tells which record an answer confirms.
type queue struct {
	t     *testing.T
	addr  string
	topic [16]byte

	clock           atomic.Int64 // counts the confirmed requests
	again, vanished atomic.Int64

	mu        sync.Mutex
	accepted  map[job]bool  // the answer may have been lost
	confirmed map[job]int64 // the clock at which the server has confirmed an accept or a reject
}

// work is the life of one member.
func (q *queue) work(ctx context.Context, member string) error {
	conn, err := net.Dial("tcp", q.addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	group := "workers"
	joined, err := roundTrip[*kmsg.ShareGroupHeartbeatResponse](conn, &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: group, MemberID: member[:1], SubscribedTopicNames: []string{"jobs"}})
	if err != nil || !assert.Zero(q.t, joined.ErrorCode) {
		return errors.Join(err, io.EOF)
	}
	fetch := &kmsg.ShareFetchRequest{
		Version: 2, GroupID: &group, MemberID: &member, MaxWaitMillis: 50, MaxBytes: 1 << 20, MaxRecords: 7, ShareAcquireMode: int8(rand.IntN(2)),
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: q.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: 0}, {Partition: 1}, {Partition: 2}}}},
	}
	for ; ctx.Err() == nil; fetch.ShareSessionEpoch++ {
		sent := q.clock.Load()
		got, err := roundTrip[*kmsg.ShareFetchResponse](conn, fetch)
		if err != nil || !assert.Zero(q.t, got.ErrorCode) {
			return errors.Join(err, io.EOF)
		}
		acks := q.decide(got, sent)
		if len(acks) == 0 {
			continue
		}
		if n := rand.IntN(100); n < 3 {
			if q.vanished.Add(1); n == 0 {
				conn.Read(make([]byte, 1)) // it keeps its locks until they expire, or the connection times out
			}
			return nil
		}
		fetch.ShareSessionEpoch++
		q.note(acks, nil)
		answer, err := roundTrip[*kmsg.ShareAcknowledgeResponse](conn, &kmsg.ShareAcknowledgeRequest{
			Version: 2, GroupID: &group, MemberID: &member, ShareSessionEpoch: fetch.ShareSessionEpoch, Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: q.topic, Partitions: acks}},
		})
		if err != nil || !assert.Zero(q.t, answer.ErrorCode) {
			return errors.Join(err, io.EOF)
		}
		q.note(acks, answer.Topics[0].Partitions)
	}
	return nil
}

// decide checks that no record was confirmed before the fetch was sent.
func (q *queue) decide(got *kmsg.ShareFetchResponse, sent int64) (acks []kmsg.ShareAcknowledgeRequestTopicPartition) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, t := range got.Topics {
		for _, p := range t.Partitions {
			assert.Zero(q.t, p.ErrorCode)
			out := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p.Partition}
			for _, a := range p.AcquiredRecords {
				batch := kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{FirstOffset: a.FirstOffset, LastOffset: a.LastOffset}
				for j := (job{p.Partition, a.FirstOffset}); j.offset <= a.LastOffset; j.offset++ {
					at, confirmed := q.confirmed[j]
					assert.False(q.t, confirmed && at <= sent, "%v comes again after its confirmation", j)
					batch.AcknowledgeTypes = append(batch.AcknowledgeTypes, j.outcome())
					q.again.Add(int64(min(a.DeliveryCount-1, 1)))
				}
				out.AcknowledgementBatches = append(out.AcknowledgementBatches, batch)
			}
			if len(p.AcquiredRecords) > 0 {
				acks = append(acks, out)
			}
		}
	}
	return acks
}

// note records acknowledgements that are about to be sent or, with results, their confirmation.
func (q *queue) note(acks []kmsg.ShareAcknowledgeRequestTopicPartition, results []kmsg.ShareAcknowledgeResponseTopicPartition) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, p := range acks {
		for _, b := range p.AcknowledgementBatches {
			for n, kind := range b.AcknowledgeTypes {
				j := job{p.Partition, b.FirstOffset + int64(n)}
				q.accepted[j] = q.accepted[j] || kind == share.Accept
				if results != nil && results[i].ErrorCode == 0 && kind != share.Release {
					q.confirmed[j] = q.clock.Load() + 1
				}
			}
		}
	}
	if results != nil {
		q.clock.Add(1)
	}
}

// roundTrip gives up after a time that outlasts a lock.
func roundTrip[Resp kmsg.Response](conn net.Conn, req kmsg.Request) (resp Resp, err error) {
	conn.SetDeadline(time.Now().Add(1500 * time.Millisecond))
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)); err != nil {
		return resp, err
	}
	var size int32
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return resp, err
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(conn, body); err != nil {
		return resp, err
	}
	resp = req.ResponseKind().(Resp)
	return resp, resp.ReadFrom(body[5:]) // after the correlation id and the tags
}
