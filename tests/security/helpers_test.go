// Package security_test checks the server's logins, rights and limits on the wire. Tests
// about time run on the clock of testing/synctest, over pipes.
package security_test

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"math"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
)

const (
	topicName, groupName, txnName = "the-topic", "the-group", "the-txn"
	password                      = "pässword, =1"
)

var sasl = server.ListenerOptions{SASL: true}

func requireEqual(t testing.TB, want, got any) {
	t.Helper()
	require.EqualValues(t, want, got)
}

// advanceClock advances the fake clock and waits until the server is idle.
func advanceClock(d time.Duration) {
	time.Sleep(d) // on the synctest clock
	synctest.Wait()
}

// broker has one topic, and the users admin and alice. It keeps what the server logs.
type broker struct {
	*server.Server
	t     testing.TB
	dir   *seglog.Dir
	users *access.Store

	mu  sync.Mutex
	log strings.Builder
}

var credentials = sync.OnceValue(func() map[access.Mechanism]access.Credential {
	p := access.Policy{Users: map[string]access.User{}}
	if err := p.SetPassword("any", password); err != nil {
		panic(err)
	}
	return p.Users["any"].Credentials
})

func start(t testing.TB, opts server.Options) *broker { return startOn(t, seglog.DirOptions{}, opts) }

func startOn(t testing.TB, dirOpts seglog.DirOptions, opts server.Options) *broker {
	if opts.Security.Users == nil {
		opts.Security.Users = access.InMemory()
	}
	b := &broker{t: t, users: opts.Security.Users}
	b.change(func(p *access.Policy) {
		p.Users["admin"], p.Users["alice"] = access.User{Admin: true, Credentials: credentials()}, access.User{Credentials: credentials()}
	})
	opts.Logger = slog.New(slog.NewTextHandler(b, &slog.HandlerOptions{Level: slog.LevelWarn}))
	opts.Groups.Partitions, opts.Transactions.Partitions = 1, 1
	var err error
	b.dir, err = seglog.OpenDir(t.TempDir(), dirOpts)
	require.NoError(t, err)
	b.Server, err = server.New(b.dir, opts)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, b.Shutdown(context.Background()))
		require.NoError(t, b.dir.Close())
		require.Zero(t, b.RequestMemory())
		b.logged()
	})
	require.NoError(t, b.CreateTopic(topicName, 1, nil))
	return b
}

func (b *broker) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.log.Write(line)
}

// logged returns what was logged since the last call.
func (b *broker) logged() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.log.Reset()
	if text := b.log.String(); strings.Contains(text, "after a panic") || strings.Contains(text, password) {
		panic("the log has a panic or a password:\n" + text) // a fuzz target cannot use b.t
	}
	return b.log.String()
}

func (b *broker) change(edit func(*access.Policy)) {
	require.NoError(b.t, b.users.Update(func(p *access.Policy) error { edit(p); return nil }))
}

func (b *broker) trustAnonymous() {
	b.change(func(p *access.Policy) { p.SetAdmin(access.Anonymous, true) })
}

func (b *broker) end() int64 {
	log, err := b.dir.Partition(topicName, 0)
	require.NoError(b.t, err)
	return log.Offsets().End
}

// pipes is a listener in memory.
type pipes struct {
	t     testing.TB
	conns chan net.Conn
	peer  string // the address that the next connection seems to come from
}

type pipe struct {
	net.Conn
	peer net.Addr
}

func (p pipe) RemoteAddr() net.Addr { return p.peer }

func (p *pipes) Addr() net.Addr { return &net.UnixAddr{} }
func (p *pipes) Close() error   { close(p.conns); return nil }

func (p *pipes) Accept() (net.Conn, error) {
	if conn, ok := <-p.conns; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (b *broker) pipes(opts server.ListenerOptions) *pipes {
	p := &pipes{b.t, make(chan net.Conn), "127.0.0.1"}
	go b.ServeListener(p, opts)
	return p
}

func (p *pipes) dial() *client {
	near, far := net.Pipe()
	p.conns <- pipe{far, &net.TCPAddr{IP: net.ParseIP(p.peer)}}
	return &client{p.t, near}
}

func (b *broker) listen(opts server.ListenerOptions) (addr string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b.t, err)
	go b.ServeListener(l, opts)
	return l.Addr().String()
}

func dial(t testing.TB, addr string) *client {
	conn, err := net.Dial("tcp", addr)
	require.NoError(t, err)
	conn.SetDeadline(time.Now().Add(5 * time.Minute))
	return &client{t, conn}
}

type client struct {
	t testing.TB
	net.Conn
}

func frame(req kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, req, 1) }

func sized(b []byte) []byte { return append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...) }

func (c *client) readSized() ([]byte, error) {
	var n uint32
	if err := binary.Read(c, binary.BigEndian, &n); err != nil {
		return nil, err
	}
	b := make([]byte, n)
	_, err := io.ReadFull(c, b)
	return b, err
}

func (c *client) receive(req kmsg.Request) (kmsg.Response, error) {
	b, err := c.readSized()
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	if resp.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		b = b[1:]
	}
	return resp, resp.ReadFrom(b[4:])
}

func (c *client) try(req kmsg.Request) (kmsg.Response, error) {
	if _, err := c.Write(frame(req)); err != nil {
		return nil, err
	}
	return c.receive(req)
}

func (c *client) must(req kmsg.Request) kmsg.Response {
	c.t.Helper()
	resp, err := c.try(req)
	require.NoError(c.t, err, "%T version %d", req, req.GetVersion())
	return resp
}

// typed lets the compiler infer a request's response type.
type typed[Resp any] interface {
	kmsg.Request
	RequestWith(context.Context, kmsg.Requestor) (Resp, error)
}

func ask[Resp kmsg.Response](c *client, req typed[Resp]) Resp {
	c.t.Helper()
	return c.must(req).(Resp)
}

// served reports whether the server answers a request that needs a login but no right.
func (c *client) served() bool {
	_, err := c.try(&kmsg.MetadataRequest{})
	return err == nil
}

func (c *client) handshake(m access.Mechanism) int16 {
	return ask(c, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: string(m)}).ErrorCode
}

func (c *client) step(message string) *kmsg.SASLAuthenticateResponse {
	return ask(c, &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(message)})
}

func (c *client) plain(user, password string) *kmsg.SASLAuthenticateResponse {
	requireEqual(c.t, 0, c.handshake(access.Plain))
	return c.step("\x00" + user + "\x00" + password)
}

func (c *client) as(user string) *client {
	requireEqual(c.t, 0, c.plain(user, password).ErrorCode)
	return c
}

func batch(o record.BuilderOptions, value []byte) []byte {
	var b record.Builder
	b.Reset(o)
	if err := b.Append(record.Record{Value: value, Timestamp: time.Now().UnixMilli()}); err != nil {
		panic(err)
	}
	built, err := b.Build()
	if err != nil {
		panic(err)
	}
	return built
}

func produce(bytes int) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topicName, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch(record.BuilderOptions{}, make([]byte, bytes))}}},
	}}
}

func (c *client) produce(bytes int) int16 {
	return ask(c, produce(bytes)).Topics[0].Partitions[0].ErrorCode
}

func fetch(offset int64) *kmsg.FetchRequest {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes = offset, math.MaxInt32
	req.Version, req.MinBytes = 12, 1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topicName, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	return req
}

func (c *client) commit(group string) int16 {
	return ask(c, &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: topicName, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, Metadata: kmsg.StringPtr("secret")}}},
	}}).Topics[0].Partitions[0].ErrorCode
}

func (c *client) join(group string) int16 {
	return ask(c, &kmsg.JoinGroupRequest{Version: 2, Group: group, SessionTimeoutMillis: 600_000, ProtocolType: "any", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "any"}}}).ErrorCode
}

// begin opens a transaction on the topic.
func (c *client) begin(id string) int16 {
	p := ask(c, &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 600_000})
	if p.ErrorCode != 0 {
		return p.ErrorCode
	}
	return ask(c, &kmsg.AddPartitionsToTxnRequest{TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topicName, Partitions: []int32{0}}}}).Topics[0].Partitions[0].ErrorCode
}

func (c *client) create(name string, partitions int32) int16 {
	return ask(c, &kmsg.CreateTopicsRequest{Version: 5, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}}}).Topics[0].ErrorCode
}
