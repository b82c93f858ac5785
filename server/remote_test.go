package server_test

import (
	"context"
	"log/slog"
	"net"
	"strings"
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

// shipped is a server whose Dir ships to a simulated store. It has the topic "t" of two partitions.
type shipped struct {
	*client
	store *simstore.Store
	link  *simstore.Client
	away  atomic.Bool
	dir   *seglog.Dir
	srv   *server.Server
	log   journal
}

// startShipped takes the store over. Without remote.Sync only Dir.Ship ships.
func startShipped(t *testing.T, store *simstore.Store, remote seglog.RemoteOptions, edits ...func(*server.Options)) *shipped {
	path := t.TempDir()
	testkit.InitStore(t, store.Client())
	_, err := seglog.TakeOver(t.Context(), store.Client(), path, seglog.RestoreFromOptions{})
	require.NoError(t, err)
	return serveShipped(t, path, store, remote, edits...)
}

func serveShipped(t *testing.T, path string, store *simstore.Store, remote seglog.RemoteOptions, edits ...func(*server.Options)) *shipped {
	return serveShippedOn(t, nil, path, store, remote, edits...)
}

func serveShippedOn(t *testing.T, fsys seglog.FS, path string, store *simstore.Store, remote seglog.RemoteOptions, edits ...func(*server.Options)) *shipped {
	s := &shipped{store: store, link: store.Client()}
	s.link.SetFaults(func(simstore.Request) simstore.Fault {
		if s.away.Load() {
			return simstore.Fail
		}
		return simstore.None
	})
	remote.Store, remote.Interval = s.link, time.Hour
	logger := slog.New(slog.NewTextHandler(&s.log, nil))
	var err error
	s.dir, err = seglog.OpenDir(path, seglog.DirOptions{FS: fsys, Remote: remote, Served: true, Logger: logger})
	require.NoError(t, err)
	opts := server.Options{Logger: logger}
	opts.Groups.Partitions, opts.Transactions.Partitions = 1, 1
	for _, edit := range edits {
		edit(&opts)
	}
	s.srv, err = server.New(s.dir, opts)
	require.NoError(t, err)
	t.Cleanup(func() {
		s.link.Kill()
		s.srv.Shutdown(context.Background())
		s.dir.Close() // it fails if the store lacks records
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go s.srv.Serve(l)
	s.client = dial(t, l.Addr().String())
	// With a short remote.Timeout, the request can time out on a busy machine.
	require.Contains(t, []int16{0, 36}, retried(t, func() int16 { return ask(s.client, createRequest("t", 2, 1)).Topics[0].ErrorCode }))
	return s
}

// successor serves what the store has now, as after the loss of the machine. s does not notice.
func (s *shipped) successor(t *testing.T, edits ...func(*server.Options)) *shipped {
	return startShipped(t, s.store.Clone(), seglog.RemoteOptions{Sync: true}, edits...)
}

func (s *shipped) another(t *testing.T) *client { return dial(t, s.RemoteAddr().String()) }

// seen is what consumers of t-0 and the group "g" see.
type seen struct{ records, listed, stable, committed int64 }

func (c *client) seen() (s seen) {
	req := fetchRequest(0)
	req.MinBytes = 0
	for data := c.fetch(req).RecordBatches; len(data) > 0; {
		b, err := record.Parse(data)
		require.NoError(c.t, err)
		if data = data[b.Size():]; !b.IsControl() {
			s.records++
		}
	}
	req.IsolationLevel = 1
	s.stable, s.committed = c.fetch(req).LastStableOffset, c.committed().Offset
	s.listed = ask(c, &kmsg.ListOffsetsRequest{Version: 5, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: "t", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1, CurrentLeaderEpoch: -1}}},
	}}).Topics[0].Partitions[0].Offset
	return s
}

// briefOutage is a Timeout that a test can wait for.
var briefOutage = seglog.RemoteOptions{Sync: true, Timeout: 100 * time.Millisecond}

// retried repeats a request while it gets the errors of an outage.
func retried(t *testing.T, request func() int16) (code int16) {
	eventually(t, func() bool {
		code = request()
		return code != 7 && code != 15 && code != 16 && code != 19 && code != 51
	})
	return code
}

func TestRecordsAndCommitsWaitForTheStore(t *testing.T) {
	t.Parallel()
	s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true})
	is(t, []int16{0, 0}, []int16{s.produce("t", 0, batch("a")).ErrorCode, s.commit(1)})
	s = startShipped(t, s.store.Clone(), briefOutage)
	is(t, seen{1, 1, 1, 1}, s.seen())

	s.away.Store(true)
	once := batchOf(record.BuilderOptions{Producer: &record.Producer{ID: 7}}, record.Record{Value: []byte("b"), Timestamp: time.Now().UnixMilli()})
	produce := func() int16 { return s.produce("t", 0, once).ErrorCode }
	is(t, []int16{7, 7, 16}, []int16{produce(), produce(), s.commit(2)})
	is(t, seen{1, 1, 1, 1}, s.seen())
	require.Empty(t, s.log.with("a request failed"))

	s.away.Store(false)
	is(t, []int16{0, 0}, []int16{retried(t, produce), retried(t, func() int16 { return s.commit(2) })})
	is(t, seen{2, 2, 2, 2}, s.successor(t).seen())
	is(t, seen{2, 2, 2, 2}, s.seen())
}

func TestATransactionEndsOnlyInTheStore(t *testing.T) {
	t.Parallel()
	for _, commit := range []bool{true, false} {
		s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true})
		p := s.transactor()
		is(t, []int16{0, 0}, []int16{p.append(12, 0), p.sendOffset(5, 1)})
		s = startShipped(t, s.store.Clone(), briefOutage) // the transaction survives the machine
		p.client = s.client

		s.away.Store(true)
		end := func() int16 { return p.end(5, commit).ErrorCode }
		is(t, []int16{15, 15}, []int16{end(), end()})
		require.NoError(t, s.srv.Transactions().Maintain(t.Context()))
		is(t, seen{1, 1, 0, -1}, s.seen())

		s.away.Store(false)
		is(t, 0, retried(t, end))
		want := seen{records: 1, committed: map[bool]int64{true: 1, false: -1}[commit]}
		is(t, want.committed, s.committed().Offset)
		next := s.successor(t)
		p.client = next.client
		is(t, 0, end())
		next.seen()                                    // its ListOffsets waits for the marker
		want.listed = logOf(t, next.dir).Offsets().End // the restored coordinator may repeat the marker
		want.stable = want.listed
		is(t, want, next.seen())
	}
}

// The store is away until a request's last write, so a request that waits for it earlier fails.
func TestARequestWaitsForTheStoreOnlyOnce(t *testing.T) {
	t.Parallel()
	s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true})
	is(t, 0, s.commit(0))
	p := s.transactor()
	is(t, 0, ask(s.client, createRequest("flushed", 2, 1)).Topics[0].ErrorCode)
	require.NoError(t, s.dir.StoreTopicSettings("flushed", map[string]string{"flush.messages": "1"}))
	is(t, 1, s.dir.TopicOptions("flushed").FlushMessages)
	wide := produceRequest("flushed", 0, batch("a"))
	wide.Topics = append(wide.Topics, produceRequest("flushed", 1, batch("a")).Topics...)
	end := func(topic string, n int32) func() int64 {
		return func() int64 {
			log, err := s.dir.Partition(topic, n)
			require.NoError(t, err)
			return log.Offsets().End
		}
	}
	unacknowledged := produceRequest("t", 0, batch("a"))
	unacknowledged.Acks = 1
	for _, step := range []struct {
		name    string
		last    func() int64 // grows with the last write that the answer waits for
		request func() int16
	}{
		{"produce", end("flushed", 1), func() int16 { return ask(s.client, wide).Topics[1].Partitions[0].ErrorCode }},
		{"commit", end("__consumer_offsets", 0), func() int16 { ask(s.client, unacknowledged); return s.commit(1) }},
		{"transactional produce", end("t", 0), func() int16 { return p.append(12, 0) }},
		{"transactional commit", end("__consumer_offsets", 0), func() int16 { return p.sendOffset(5, 2) }},
		{"end", end("__transaction_state", 0), func() int16 { return p.end(5, true).ErrorCode }},
	} {
		s.link.SetFaults(nil)
		require.NoError(t, s.dir.Ship(t.Context()))
		before := step.last()
		s.link.SetFaults(func(simstore.Request) simstore.Fault {
			if step.last() == before {
				return simstore.Fail
			}
			return simstore.None
		})
		require.Zero(t, step.request(), step.name)
	}
	is(t, 2, s.committed().Offset)
}

func TestMarkersDoNotWaitForTheStore(t *testing.T) {
	t.Parallel()
	s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true})
	p := s.transactor()
	is(t, []int16{0, 0}, []int16{p.append(12, 0), p.sendOffset(5, 1)})
	log := logOf(t, s.dir)
	s.link.SetFaults(func(simstore.Request) simstore.Fault {
		if log.Offsets().End > 1 {
			return simstore.Fail
		}
		return simstore.None
	})
	is(t, 0, p.end(5, true).ErrorCode)
	is(t, []int64{1, 1}, []int64{s.committed().Offset, log.Offsets().Durable})
	is(t, 1, s.successor(t).committed().Offset)
}

func TestChangesOfTopicsAndGroupsWaitForTheStore(t *testing.T) {
	t.Parallel()
	s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true})
	is(t, []int16{0, 0, 0}, []int16{s.produce("t", 0, batch("a")).ErrorCode, s.commit(1), ask(s.client, createRequest("old", 1, 1)).Topics[0].ErrorCode})
	s = startShipped(t, s.store.Clone(), briefOutage)
	changes := []func() int16{
		func() int16 { return ask(s.client, createRequest("new", 1, 1)).Topics[0].ErrorCode },
		func() int16 { return s.deleteTopic("old") },
		func() int16 {
			return ask(s.client, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 3}}}).Topics[0].ErrorCode
		},
		func() int16 {
			return ask(s.client, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "new", Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: kmsg.StringPtr("-1")}},
			}}}).Resources[0].ErrorCode
		},
		func() int16 {
			return ask(s.client, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t", Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: kmsg.StringPtr("-1")}},
			}}}).Resources[0].ErrorCode
		},
		func() int16 {
			return ask(s.client, &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
				{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}}},
			}}).Topics[0].Partitions[0].ErrorCode
		},
		func() int16 {
			return ask(s.client, &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}).Groups[0].ErrorCode
		},
	}
	s.away.Store(true)
	var codes []int16
	for _, change := range changes {
		codes = append(codes, change(), change())
	}
	is(t, []int16{7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 16, 16}, codes)
	s.away.Store(false)
	codes = nil
	for _, change := range changes {
		codes = append(codes, retried(t, change))
	}
	is(t, []int16{36, 3, 37, 0, 0, 0, 69}, codes)
	next := s.successor(t)
	require.NotContains(t, next.dir.Topics(), "old")
	is(t, []any{3, "-1", "-1", int64(1), int64(-1)}, []any{
		len(next.topic("t").Partitions), next.dir.TopicSettings("new")["retention.ms"], next.dir.TopicSettings("t")["retention.ms"],
		logOf(t, next.dir).Offsets().Start, next.committed().Offset,
	})
}

func TestShutdownAndStatsDuringAnOutage(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true, Timeout: time.Hour})
	p := s.transactor()
	is(t, []int16{0, 0}, []int16{p.append(12, 0), s.commit(0)})
	s.away.Store(true)
	produce, commit, create := produceRequest("t", 1, batch("a")), commitRequest(1), createRequest("x", 1, 1)
	end := &kmsg.EndTxnRequest{Version: 5, TransactionalID: "x", ProducerID: p.id, ProducerEpoch: p.epoch, Commit: true}
	ends := func() (sum int64) {
		for _, info := range s.dir.Partitions() {
			if log, err := s.dir.Partition(info.Topic, info.Partition); err == nil {
				sum += 1 + log.Offsets().End
			}
		}
		return sum
	}
	before := ends()
	var c []*client
	for i, req := range []kmsg.Request{produce, commit, create, end} {
		c = append(c, s.another(t))
		c[i].send(req)
	}
	eventually(t, func() bool { return ends() == before+4 })
	is(t, 1, s.srv.Transactions().Stats().Open)
	require.NoError(t, s.srv.Shutdown(t.Context()))
	is(t, []int16{7, 16, 7, 15}, []int16{
		receive[*kmsg.ProduceResponse](c[0], produce).Topics[0].Partitions[0].ErrorCode,
		receive[*kmsg.OffsetCommitResponse](c[1], commit).Topics[0].Partitions[0].ErrorCode,
		receive[*kmsg.CreateTopicsResponse](c[2], create).Topics[0].ErrorCode,
		receive[*kmsg.EndTxnResponse](c[3], end).ErrorCode,
	})
}

func TestAServerThatWasTakenOverAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true})
	p := s.transactor()
	is(t, 0, p.append(12, 0))
	next := startShipped(t, s.store, seglog.RemoteOptions{Sync: true})
	one := produceRequest("t", 1, batch("a"))
	one.Acks = 1
	is(t, []int16{56, 56, 16, 15, 56}, []int16{
		s.produce("t", 1, batch("a")).ErrorCode, ask(s.client, one).Topics[0].Partitions[0].ErrorCode, s.commit(1),
		p.end(5, true).ErrorCode, ask(s.client, createRequest("x", 1, 1)).Topics[0].ErrorCode,
	})
	eventually(t, func() bool { return len(s.log.with("level=ERROR")) > 0 })
	require.NoError(t, s.srv.Transactions().Maintain(t.Context()))
	require.Len(t, s.log.with("claimed it at"), 1, strings.Join(s.log.with(""), ""))
	p.client = next.client
	is(t, 0, p.end(5, true).ErrorCode)
}

func TestSyncNeverContradictsRemoteSync(t *testing.T) {
	dir, err := seglog.OpenDir(t.TempDir(), seglog.DirOptions{Remote: seglog.RemoteOptions{Store: simstore.New().Client(), Sync: true}})
	require.NoError(t, err)
	defer dir.Close()
	_, err = server.New(dir, server.Options{Sync: seglog.SyncNever})
	require.ErrorIs(t, err, seglog.ErrOption)
}

// A restore may lack the first records of a transaction. Its producer must not commit the rest.
func TestARestoreThatLosesWritesTearsNoTransaction(t *testing.T) {
	t.Parallel()
	for _, remote := range []seglog.RemoteOptions{{}, {Sync: true}} {
		s := startShipped(t, simstore.New(), remote)
		p := s.transactor()
		is(t, []int16{0, 0}, []int16{p.append(12, 0), p.sendOffset(5, 1)})
		join := &kmsg.JoinGroupRequest{Version: 3, Group: "members", SessionTimeoutMillis: 60_000, ProtocolType: "x", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "x"}}}
		member := ask(s.client, join)
		is(t, 0, ask(s.client, &kmsg.SyncGroupRequest{Group: join.Group, MemberID: member.MemberID, Generation: member.Generation}).ErrorCode)
		require.NoError(t, s.dir.Ship(t.Context()))
		var opts seglog.RestoreFromOptions
		if remote.Sync { // then only a restore to an earlier time loses writes
			opts.At = s.dir.RemoteStats().Point
		}
		s.away.Store(!remote.Sync)
		is(t, 0, p.append(12, 1))

		path, store := t.TempDir(), s.store.Clone()
		_, err := seglog.RestoreFrom(t.Context(), store.Client(), path, opts)
		require.NoError(t, err)
		next := serveShipped(t, path, store, seglog.RemoteOptions{Sync: true})
		p.client = next.client
		is(t, 49, p.end(5, true).ErrorCode)
		is(t, 25, ask(next.client, &kmsg.HeartbeatRequest{Group: join.Group, MemberID: member.MemberID, Generation: member.Generation}).ErrorCode)
		is(t, 1, next.srv.Transactions().Stats().Aborted)
		is(t, -1, next.committed().Offset)

		p = next.transactor() // the reset happens once
		is(t, 0, p.append(12, 0))
		p.client = next.successor(t).client
		is(t, 0, p.end(5, true).ErrorCode)
	}
}
