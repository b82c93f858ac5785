package server_test

import (
	"fmt"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
)

// startTiered serves a topic "t" whose two partitions have the offsets 0 to 2 in three offloaded
// segments, and offset 3 on disk. The record at offset i has the timestamp since+i and the leader
// epoch i.
func startTiered(t *testing.T, remote seglog.RemoteOptions) (s *shipped, since int64) {
	s, since = startShipped(t, simstore.New(), remote), time.Now().UnixMilli()
	is(t, 0, s.setTopic("remote.storage.enable=true", "local.retention.bytes=1").ErrorCode)
	for n := range int32(2) {
		log := testkit.Partition(t, s.dir, "t", n)
		for i := range int32(4) {
			if i > 0 {
				testkit.Roll(t, log)
			}
			require.NoError(t, log.SetLeaderEpoch(i))
			is(t, 0, s.produce("t", n, batchOf(record.BuilderOptions{}, record.Record{Value: []byte("value"), Timestamp: since + int64(i)})).ErrorCode)
		}
		require.NoError(t, log.Offload(t.Context()))
		is(t, 3, log.Tiers().LocalStart)
	}
	require.NoError(t, s.dir.Ship(t.Context()))
	return s, since
}

func (c *client) setTopic(settings ...string) kmsg.IncrementalAlterConfigsResponseResource {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: &value})
	}
	return ask(c, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}).Resources[0]
}

// onReads decides what happens to each read of a remote segment.
func (s *shipped) onReads(fault func(key string) simstore.Fault) {
	s.link.SetFaults(func(r simstore.Request) simstore.Fault {
		if r.Verb == "read" && strings.HasPrefix(r.Key, "segments/") {
			return fault(r.Key)
		}
		return simstore.None
	})
}

// holdReads stalls the reads of remote segments until resume is called. It counts them.
func (s *shipped) holdReads() (held *atomic.Int32, resume func()) {
	held, gate := new(atomic.Int32), make(chan struct{})
	resume = sync.OnceFunc(func() { close(gate) })
	s.t.Cleanup(resume)
	s.onReads(func(string) simstore.Fault {
		held.Add(1)
		<-gate
		return simstore.None
	})
	return held, resume
}

func listAt(version int16, timestamps ...int64) *kmsg.ListOffsetsRequest {
	req := &kmsg.ListOffsetsRequest{Version: version, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "t"}}}
	for n, timestamp := range timestamps {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: int32(n), Timestamp: timestamp, CurrentLeaderEpoch: -1})
	}
	return req
}

// list returns the code, offset and leader epoch of each partition.
func (c *client) list(req *kmsg.ListOffsetsRequest) string {
	var answers []string
	for _, p := range ask(c, req).Topics[0].Partitions {
		answers = append(answers, fmt.Sprint(p.ErrorCode, p.Offset, p.LeaderEpoch))
	}
	return strings.Join(answers, ", ")
}

// firstOffset returns the offset of the first batch in a response, or -1.
func firstOffset(t *testing.T, p kmsg.FetchResponseTopicPartition) int64 {
	is(t, 0, p.ErrorCode)
	if len(p.RecordBatches) == 0 {
		return -1
	}
	b, err := record.Parse(p.RecordBatches)
	require.NoError(t, err)
	return b.BaseOffset()
}

// patient makes a fetch wait for longer than a test does.
func patient(req *kmsg.FetchRequest) *kmsg.FetchRequest {
	req.MaxWaitMillis = int32(time.Hour.Milliseconds())
	return req
}

func TestAStalledStoreHoldsUpOnlyRemoteRecords(t *testing.T) {
	s, _ := startTiered(t, seglog.RemoteOptions{Timeout: time.Hour})
	held, resume := s.holdReads()
	req := patient(fetchRequest(0, 3))
	req.SessionEpoch = 0
	resp := ask(s.client, req)
	parts := resp.Topics[0].Partitions
	is(t, []int64{-1, 0, 4, 3}, []int64{firstOffset(t, parts[0]), parts[0].LogStartOffset, parts[0].HighWatermark, firstOffset(t, parts[1])})
	eventually(t, func() bool { return held.Load() > 0 })

	// The session goes on at the tail of partition 1, and does not name partition 0 again.
	next := func(offset int64) *kmsg.FetchRequest {
		more := patient(fetchRequest(0, offset))
		req.SessionEpoch++
		more.SessionID, more.SessionEpoch, more.Topics[0].Partitions = resp.SessionID, req.SessionEpoch, more.Topics[0].Partitions[1:]
		s.send(more)
		return more
	}
	waiting := next(4)
	is(t, 0, s.another(t).produce("t", 1, batch("tail")).ErrorCode)
	parts = receive[*kmsg.FetchResponse](s.client, waiting).Topics[0].Partitions
	is(t, []int64{1, 1, 4}, []int64{int64(len(parts)), int64(parts[0].Partition), firstOffset(t, parts[0])})
	is(t, 3, firstOffset(t, s.another(t).fetch(patient(fetchRequest(3)))))

	waiting = next(5)
	resume()
	parts = receive[*kmsg.FetchResponse](s.client, waiting).Topics[0].Partitions
	is(t, []int64{0, 0}, []int64{int64(parts[0].Partition), firstOffset(t, parts[0])})
}

func TestAFetchThatDoesNotWaitWaitsForRemoteRecords(t *testing.T) {
	s, _ := startTiered(t, seglog.RemoteOptions{Timeout: time.Hour})
	req := fetchRequest(1)
	req.MinBytes = 0
	_, resume := s.holdReads()
	is(t, -1, firstOffset(t, s.fetch(req))) // after remote.fetch.max.wait.ms
	resume()

	s = s.successor(t, func(o *server.Options) { o.RemoteFetchWait = time.Hour })
	is(t, 1, firstOffset(t, s.fetch(req)))
}

func TestAnAbsentStoreGivesAnErrorThatClientsRetry(t *testing.T) {
	effort.Slow(t)
	s, since := startTiered(t, seglog.RemoteOptions{Timeout: 50 * time.Millisecond})
	for _, fault := range []simstore.Fault{simstore.Fail, simstore.Hang} {
		s.onReads(func(string) simstore.Fault { return fault })
		for version, code := range map[int16]int16{5: 6, 12: 56} {
			req := patient(fetchRequest(0))
			req.Version = version
			is(t, code, s.fetch(req).ErrorCode)
		}
		parts := ask(s.client, patient(fetchRequest(0, 3))).Topics[0].Partitions
		require.Contains(t, []int16{0, 56}, parts[0].ErrorCode)
		is(t, 3, firstOffset(t, parts[1]))
		is(t, "56 -1 -1, 0 3 3", s.list(listAt(7, since, since+3)))
	}
	require.NotEmpty(t, s.log.with("cannot read from the remote store"))
	s.link.SetFaults(nil)
	eventually(t, func() bool { return len(s.fetch(patient(fetchRequest(0))).RecordBatches) > 0 })
}

func TestALostObjectIsLoggedByNameButNotWithoutEnd(t *testing.T) {
	s, _ := startTiered(t, seglog.RemoteOptions{})
	key := testkit.Segments(t, logOf(t, s.dir))[1].Object
	s.store.Set(key, nil)
	for range 300 {
		is(t, 2, s.fetch(patient(fetchRequest(1))).ErrorCode)
	}
	require.InDelta(t, 5, len(s.log.with(key)), 4) // a repeat is logged every 30 seconds
	is(t, 2, firstOffset(t, s.fetch(patient(fetchRequest(2)))))
}

func TestLookUpsByTimeShareTheirWaitForTheStore(t *testing.T) {
	s, since := startTiered(t, seglog.RemoteOptions{Timeout: time.Hour})
	_, resume := s.holdReads()
	hurried := listAt(10, since+1, since+3)
	hurried.TimeoutMillis = 20
	is(t, "7 -1 -1, 0 3 3", s.list(hurried))
	resume()

	// Neither partition gets an answer from the store before both have asked.
	var asked sync.Map
	var held atomic.Int32
	both := make(chan struct{})
	s.onReads(func(key string) simstore.Fault {
		if _, again := asked.LoadOrStore(path.Dir(key), true); !again && held.Add(1) == 2 {
			close(both)
		}
		select {
		case <-both:
		case <-t.Context().Done():
		}
		return simstore.None
	})
	is(t, "0 2 2, 0 0 0", s.list(listAt(7, since+2, since)))
}

func TestOffsetsAndSizesOfATieredTopic(t *testing.T) {
	s, since := startTiered(t, seglog.RemoteOptions{})
	for _, s := range []*shipped{s, s.successor(t)} {
		for timestamp, want := range map[int64]string{-2: "0 0 0", -3: "0 3 3", -4: "0 3 3", -5: "0 2 2", -6: "0 3 3", since + 1: "0 1 1"} {
			is(t, want, s.list(listAt(11, timestamp)))
		}
		for timestamp, version := range map[int64]int16{-4: 7, -5: 8, -6: 10} {
			is(t, "35 -1 -1", s.list(listAt(version, timestamp)))
		}
		end := ask(s.client, &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
			{Topic: "t", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1, LeaderEpoch: 1}}},
		}}).Topics[0].Partitions[0]
		is(t, []int64{1, 2}, []int64{int64(end.LeaderEpoch), end.EndOffset})
		req := patient(fetchRequest(1))
		req.Topics[0].Partitions[0].LastFetchedEpoch = 0
		is(t, 1, firstOffset(t, s.fetch(req)))

		dirs := ask(s.client, &kmsg.DescribeLogDirsRequest{Version: 4, Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: "t", Partitions: []int32{0}}}})
		is(t, testkit.Segments(t, logOf(t, s.dir))[3].Size, dirs.Dirs[0].Topics[0].Partitions[0].Size)

		deleted := ask(s.client, &kmsg.DeleteRecordsRequest{Version: 2, Topics: []kmsg.DeleteRecordsRequestTopic{
			{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 2}}},
		}}).Topics[0].Partitions[0]
		is(t, []int64{0, 2}, []int64{int64(deleted.ErrorCode), deleted.LowWatermark})
		is(t, 1, s.fetch(fetchRequest(1)).ErrorCode)
		is(t, 2, firstOffset(t, s.fetch(patient(fetchRequest(2)))))
		is(t, "0 2 2", s.list(listAt(11, since)))
	}
}

func TestClientsTurnTiersOnAndOff(t *testing.T) {
	hasStore := func(c *client) string {
		return *ask(c, &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1", ConfigNames: []string{"remote.log.storage.system.enable"}},
		}}).Resources[0].Configs[0].Value
	}
	refused := func(c *client, text string, settings ...string) {
		result := c.setTopic(settings...)
		is(t, 40, result.ErrorCode)
		require.True(t, strings.HasPrefix(*result.ErrorMessage, text), *result.ErrorMessage)
	}
	_, local := start(t)
	is(t, "false", hasStore(local))
	refused(local, "Tiered Storage functionality is disabled in the broker.", "remote.storage.enable=true")

	fresh := startShipped(t, simstore.New(), seglog.RemoteOptions{})
	is(t, 0, fresh.produce("t", 0, batch("a")).ErrorCode)
	is(t, "0 -1 -1", fresh.list(listAt(11, -6)))
	is(t, 0, fresh.setTopic("remote.storage.enable=true").ErrorCode)
	is(t, "0 0 0, 0 -1 -1", fresh.list(listAt(11, -6, -5)))

	s, _ := startTiered(t, seglog.RemoteOptions{})
	is(t, "true", hasStore(s.client))
	refused(s.client, "Remote log storage only supports", "cleanup.policy=compact")
	refused(s.client, "It is invalid to disable remote storage", "remote.storage.enable=false")
	is(t, 0, s.setTopic("remote.log.copy.disable=true", "local.retention.bytes=-2").ErrorCode)
	is(t, 0, firstOffset(t, s.fetch(patient(fetchRequest(0)))))
	is(t, 0, s.setTopic("remote.storage.enable=false", "remote.log.delete.on.disable=true").ErrorCode)
	require.NoError(t, logOf(t, s.dir).Offload(t.Context()))
	is(t, "0 3 3", s.list(listAt(11, -2)))
	is(t, "0 -1 -1", s.list(listAt(11, -5)))
}
