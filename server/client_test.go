package server_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"math"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

// client sends single requests, so a test sees exactly what the server answers.
type client struct {
	t testing.TB
	net.Conn
	sent, received int32
}

func dial(t testing.TB, addr string) *client {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return &client{t: t, Conn: conn}
}

// start gives a broker with the topic "t" of two partitions.
func start(t testing.TB, opts ...servertest.Option) (*servertest.Broker, *client) {
	t.Helper()
	b := servertest.New(t, append(opts, servertest.WithTopic("t", 2))...)
	return b, dial(t, b.Addr())
}

// frame has a null client id, which some clients send.
func frame(req kmsg.Request, correlation int32) []byte {
	return kmsg.NewRequestFormatter().AppendRequest(nil, req, correlation)
}

func (c *client) write(b []byte) {
	c.t.Helper()
	_, err := c.Write(b)
	require.NoError(c.t, err)
}

func (c *client) send(req kmsg.Request) {
	c.t.Helper()
	c.sent++
	c.write(frame(req, c.sent))
}

// receive also demands the very bytes that kmsg would write for the response.
func receive[Resp kmsg.Response](c *client, req kmsg.Request) Resp {
	c.t.Helper()
	var head struct{ Size, Correlation int32 }
	require.NoError(c.t, binary.Read(c, binary.BigEndian, &head), "%T version %d", req, req.GetVersion())
	c.received++
	require.Equal(c.t, c.received, head.Correlation)
	body := make([]byte, head.Size-4)
	_, err := io.ReadFull(c, body)
	require.NoError(c.t, err)
	resp := req.ResponseKind()
	if resp.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		body = body[1:]
	}
	require.NoError(c.t, resp.ReadFrom(body))
	require.True(c.t, bytes.Equal(body, resp.AppendTo(nil)), "%T version %d has stray bytes", resp, resp.GetVersion())
	return resp.(Resp)
}

// typed lets the compiler find the response of a request.
type typed[Resp any] interface {
	kmsg.Request
	RequestWith(context.Context, kmsg.Requestor) (Resp, error)
}

func ask[Resp kmsg.Response](c *client, req typed[Resp]) Resp {
	c.t.Helper()
	c.send(req)
	return receive[Resp](c, req)
}

func (c *client) requireClosed() {
	c.t.Helper()
	_, err := c.Read(make([]byte, 1))
	require.Error(c.t, err)
	require.NotErrorIs(c.t, err, os.ErrDeadlineExceeded)
}

func is(t testing.TB, want, got any) {
	t.Helper()
	require.EqualValues(t, want, got)
}

func eventually(t testing.TB, done func() bool) {
	t.Helper()
	require.Eventually(t, done, time.Minute, time.Millisecond)
}

func batchOf(o record.BuilderOptions, records ...record.Record) []byte {
	var b record.Builder
	b.Reset(o)
	for _, r := range records {
		if err := b.Append(r); err != nil {
			panic(err)
		}
	}
	built, err := b.Build()
	if err != nil {
		panic(err)
	}
	return built
}

func batch(values ...string) []byte {
	var records []record.Record
	for _, v := range values {
		records = append(records, record.Record{Value: []byte(v), Timestamp: time.Now().UnixMilli()})
	}
	return batchOf(record.BuilderOptions{}, records...)
}

func produceRequest(topic string, n int32, records []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{Version: 9, Acks: -1, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: n, Records: records}}},
	}}
}

func (c *client) produce(topic string, n int32, records []byte) kmsg.ProduceResponseTopicPartition {
	c.t.Helper()
	return ask(c, produceRequest(topic, n, records)).Topics[0].Partitions[0]
}

// fetchRequest reads the topic "t", partition i from offsets[i].
func fetchRequest(offsets ...int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.Topics = 12, 1, []kmsg.FetchRequestTopic{{Topic: "t"}}
	for n, offset := range offsets {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = int32(n), offset, math.MaxInt32
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return req
}

func (c *client) fetch(req *kmsg.FetchRequest) kmsg.FetchResponseTopicPartition {
	c.t.Helper()
	return ask(c, req).Topics[0].Partitions[0]
}

func (c *client) topic(name string) kmsg.MetadataResponseTopic {
	c.t.Helper()
	return ask(c, &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}).Topics[0]
}

func (c *client) deleteTopic(name string) int16 {
	c.t.Helper()
	return ask(c, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{name}}).Topics[0].ErrorCode
}

// commitRequest commits for the group "g" in partition 0 of "t".
func commitRequest(offset int64) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 8, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}},
	}}
}

func (c *client) commit(offset int64) int16 {
	c.t.Helper()
	return ask(c, commitRequest(offset)).Topics[0].Partitions[0].ErrorCode
}

func (c *client) committed() kmsg.OffsetFetchResponseTopicPartition {
	c.t.Helper()
	req := &kmsg.OffsetFetchRequest{Version: 7, Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
	return ask(c, req).Topics[0].Partitions[0]
}

func logOf(t testing.TB, dir *seglog.Dir) *seglog.Log {
	t.Helper()
	log, err := dir.Partition("t", 0)
	require.NoError(t, err)
	return log
}

// journal keeps what a server logs.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) Write(line []byte) (int, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, string(line))
	return len(line), nil
}

func (j *journal) with(text string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(j.lines), func(line string) bool { return !strings.Contains(line, text) })
}

func (j *journal) option() servertest.Option {
	return option(func(o *server.Options) { o.Logger = slog.New(slog.NewTextHandler(j, nil)) })
}

func option(edit func(*server.Options)) servertest.Option {
	return servertest.WithOptions(func(o *server.Options, _ *seglog.DirOptions) { edit(o) })
}
