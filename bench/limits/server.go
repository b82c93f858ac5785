package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
)

func serverRows() []row {
	return []row{
		{"server: n connections", 3, 100, false, connections, ""},
		{"server: refused, a request of n MiB", 101, 101, true, requestSize, ""},
		{"server: n entries in a request", 100, 20_000, false, entries, "the larger request outgrows the processor's cache, and starts the garbage collector"},
		{"server: n topics", 4, 50, false, topics, ""},
		{"server: n partitions", 1, 50, false, topicPartitions, ""},
		{"server: n groups", 3, 1000, false, groups, ""},
		{"server: n members of a group", 30, 100, false, members, ""},
		{"server: n members of a classic group", 3, 100, false, classicMembers, ""},
		{"server: n idempotent producers", 10, 2000, false, idempotentProducers, ""},
		{"server: n connections of one address", 3, 100, false, connectionsOfAddress, ""},
		{"server: n logins time out", 2, 100, false, slowLogins, ""},
		{"server: n idle connections time out", 2, 100, false, idleConnections, ""},
		{"server: n half-sent requests time out", 2, 100, false, slowTransfers, ""},
		{"server: n produces at once, 4 in flight", 5, 2000, false, inFlight, ""},
		{"server: n requests of 100 KB at once, memory for 10", 2, 50, false, requestMemory, ""},
		{"server: n fetch sessions, memory for a few", 5, 50, false, fetchSessions, ""},
		{"server: n batches of 100 KB, two in a fetch", 4, 200, false, fetchSize, ""},
		{"server: n KB through a quota of 500 KB/s", 2, 50, false, quota, ""},
		{"server: n transactional ids", 3, 1000, false, transactionalIDs, ""},
	}
}

// A broker is a server on a free port of loopback.
type broker struct {
	*server.Server
	dir      *seglog.Dir
	address  string
	conns    []net.Conn
	warnings chan error
}

func (t *trial) serve(o server.Options) *broker {
	l := must(net.Listen("tcp", "127.0.0.1:0"))
	b := &broker{address: l.Addr().String(), warnings: make(chan error, 1)}
	if o.Limits.InFlight == 0 { // only produces that wait for the disk stay in flight
		o.Sync = seglog.SyncNever
	}
	o.Logger = slog.New(slog.NewTextHandler(b, &slog.HandlerOptions{Level: slog.LevelWarn}))
	b.dir = must(seglog.OpenDir(t.dir, must(server.ConfigFromProperties(nil)).Dir))
	b.Server = must(server.New(b.dir, o))
	go b.ServeListener(l, server.ListenerOptions{SASL: o.Limits.LoginTimeout > 0})
	return b
}

// Write keeps the server's first warning.
func (b *broker) Write(line []byte) (int, error) {
	select {
	case b.warnings <- errors.New(string(line)):
	default:
	}
	return len(line), nil
}

func (b *broker) stop() {
	for _, c := range b.conns {
		c.Close()
	}
	check(errors.Join(b.Shutdown(ctx), b.dir.Close()))
}

func (b *broker) dial() net.Conn {
	c := must(net.Dial("tcp", b.address))
	check(c.SetDeadline(time.Now().Add(2 * time.Minute)))
	b.conns = append(b.conns, c)
	return c
}

// closes checks that the server closes c and logs the limit.
func (b *broker) closes(c net.Conn, limit string) {
	_, err := c.Read(make([]byte, 1))
	expect(err != nil, "the connection is closed")
	select {
	case err = <-b.warnings:
	case <-time.After(time.Minute):
	}
	refused(err, limit)
}

func framed(r kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, r, 1) }

func send(c net.Conn, r kmsg.Request) { must(c.Write(framed(r))) }

func ask(c net.Conn, r kmsg.Request) kmsg.Response {
	send(c, r)
	return receive(c, r)
}

func receive(c net.Conn, r kmsg.Request) kmsg.Response {
	var size uint32
	check(binary.Read(c, binary.BigEndian, &size))
	body, response := make([]byte, size), r.ResponseKind()
	must(io.ReadFull(c, body))
	if body = body[4:]; r.IsFlexible() {
		body = body[1:]
	}
	check(response.ReadFrom(body))
	return response
}

// fill measures n additions, and checks that one more is refused.
func (t *trial) fill(n int, limit string, add func(name string) error) {
	t.measure(func() {
		for i := range n {
			check(add(fmt.Sprint("n", i)))
		}
	})
	refused(add("more"), limit)
}

func codeError(code int16) error {
	if code == 0 {
		return nil
	}
	return fmt.Errorf("error code %d", code)
}

func connections(t *trial, n int) {
	t.connect(n, server.Limits{Connections: n}, "max.connections")
}

func connectionsOfAddress(t *trial, n int) {
	t.connect(n, server.Limits{ConnectionsPerAddress: n}, "max.connections.per.ip")
}

func (t *trial) connect(n int, limits server.Limits, name string) {
	b := t.serve(server.Options{Limits: limits})
	defer b.stop()
	t.measure(func() {
		for range n {
			ask(b.dial(), &kmsg.ApiVersionsRequest{})
		}
	})
	b.closes(b.dial(), name)
}

func requestSize(t *trial, n int) {
	b := t.serve(server.Options{})
	defer b.stop()
	c := b.dial()
	t.measure(func() {
		check(binary.Write(c, binary.BigEndian, [4]uint32{uint32(n) << 20}))
		b.closes(c, "socket.request.max.bytes")
	})
}

func entries(t *trial, n int) {
	b := t.serve(server.Options{})
	defer b.stop()
	c, r := b.dial(), &kmsg.FindCoordinatorRequest{Version: 4}
	for i := range n {
		r.CoordinatorKeys = append(r.CoordinatorKeys, fmt.Sprint(i))
	}
	t.measure(func() { expect(len(ask(c, r).(*kmsg.FindCoordinatorResponse).Coordinators) == n, "all are answered") })
	r.CoordinatorKeys = make([]string, 500_001)
	send(c, r)
	b.closes(c, "500000 entries")
}

func topics(t *trial, n int) {
	b := t.serve(server.Options{Limits: server.Limits{Topics: n}})
	defer b.stop()
	t.fill(n, "seglog.max.topics", func(name string) error { return b.CreateTopic(name, 1, nil) })
}

func topicPartitions(t *trial, n int) {
	b := t.serve(server.Options{Limits: server.Limits{Partitions: n}})
	defer b.stop()
	t.fill(1, "seglog.max.partitions", func(name string) error { return b.CreateTopic(name, int32(n), nil) })
}

func groups(t *trial, n int) {
	b := t.serve(server.Options{Groups: offsetslog.Options{MaxGroups: n}})
	defer b.stop()
	c := b.dial()
	t.fill(n, "code 81", func(name string) error { return join(c, name, "m") }) // GROUP_MAX_SIZE_REACHED
}

func members(t *trial, n int) {
	b := t.serve(server.Options{Groups: offsetslog.Options{MaxGroupSize: n, ConsumerSessionTimeout: time.Hour}})
	defer b.stop()
	check(b.CreateTopic("t", 8, nil))
	c := b.dial()
	t.fill(n, "code 81", func(name string) error { return join(c, "g", name) })
}

// classicMembers measures one rebalance. The founder holds it open until the group is full.
func classicMembers(t *trial, n int) {
	b := t.serve(server.Options{Groups: offsetslog.Options{MaxGroupSize: n}})
	defer b.stop()
	r := &kmsg.JoinGroupRequest{Version: 2, Group: "g", SessionTimeoutMillis: 600_000, ProtocolType: "any", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "any"}}}
	founder := ask(b.dial(), r).(*kmsg.JoinGroupResponse).MemberID
	t.together(b, n+1, func(c net.Conn) {
		joined := ask(c, r).(*kmsg.JoinGroupResponse)
		if err := codeError(joined.ErrorCode); err != nil {
			refused(err, "code 81")
			check(codeError(ask(c, &kmsg.LeaveGroupRequest{Group: "g", MemberID: founder}).(*kmsg.LeaveGroupResponse).ErrorCode))
			return
		}
		check(codeError(ask(c, &kmsg.SyncGroupRequest{Group: "g", MemberID: joined.MemberID, Generation: joined.Generation}).(*kmsg.SyncGroupResponse).ErrorCode))
	})
	d := must(b.Groups().DescribeGroup(ctx, "g"))
	expect(d.State == offsetslog.Stable && len(d.Members) == n, "a stable, full group")
}

func join(c net.Conn, group, member string) error {
	r := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: group, MemberID: member, RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	return codeError(ask(c, r).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)
}

func transactionalIDs(t *trial, n int) {
	var o server.Options
	o.Transactions.MaxIDs = n
	b := t.serve(o)
	defer b.stop()
	c := b.dial()
	t.measure(func() {
		for i := range 2 * n { // the second half evicts the first
			name := fmt.Sprint("n", i)
			r := &kmsg.InitProducerIDRequest{TransactionalID: &name, TransactionTimeoutMillis: 60_000}
			check(codeError(ask(c, r).(*kmsg.InitProducerIDResponse).ErrorCode))
		}
	})
	expect(b.Transactions().Stats().IDs == n, "as many ids as the limit")
}
