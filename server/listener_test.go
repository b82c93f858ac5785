package server_test

import (
	"bytes"
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	return l
}

// wrapped is a loopback listener that claims to be open to the network. Its connections
// hide their sockets, as those of TLS do.
type wrapped struct{ net.Listener }

func (wrapped) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero} }

func (w wrapped) Accept() (net.Conn, error) {
	conn, err := w.Listener.Accept()
	return struct{ net.Conn }{conn}, err
}

func TestTheNetworkNeedsConsent(t *testing.T) {
	b, _ := start(t)
	require.ErrorIs(t, b.Server().Serve(wrapped{listen(t)}), server.ErrNotLoopback)

	b, _ = start(t, option(func(o *server.Options) { o.AllowUnauthenticatedNetwork = true }))
	l := listen(t)
	go b.Server().Serve(wrapped{l})
	c, sent := dial(t, l.Addr().String()), batch(large)
	c.produce("t", 0, sent)
	require.True(t, bytes.Equal(sent, c.fetch(fetchRequest(0)).RecordBatches))
}

func TestAClientThatNeverArrivesIsLogged(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	var log journal
	b, _ := start(t, log.option())
	for _, host := range []string{"reached.invalid", "lost.invalid"} {
		l := listen(t)
		go b.Server().ServeListener(l, server.ListenerOptions{Advertise: host + ":19092"})
		if host == "reached.invalid" {
			dial(t, l.Addr().String()).fetch(fetchRequest(0))
		}
		c := dial(t, l.Addr().String())
		is(t, kmsg.MetadataResponseBroker{NodeID: 1, Host: host, Port: 19092}, ask(c, &kmsg.MetadataRequest{}).Brokers[0])
		is(t, host, ask(c, &kmsg.FindCoordinatorRequest{}).Host)
	}
	eventually(t, func() bool { return len(log.with("advertised=lost.invalid:19092")) == 1 })
	require.Empty(t, log.with("reached.invalid"))
	require.ErrorIs(t, b.Server().ServeListener(listen(t), server.ListenerOptions{Advertise: "0.0.0.0:1"}), seglog.ErrOption)
}

func TestIdleConnectionsAreClosed(t *testing.T) {
	_, c := start(t, option(func(o *server.Options) { o.IdleTimeout = time.Millisecond }))
	c.requireClosed()
}

func TestShutdownAnswersAWaitingJoin(t *testing.T) {
	b, c := start(t)
	join := joinRequest(2, nil)
	ask(c, join)
	waiting := dial(t, b.Addr())
	waiting.send(join)
	eventually(t, func() bool { return len(c.group().Members) == 2 })
	require.NoError(t, b.Server().Shutdown(t.Context()))
	is(t, 15, receive[*kmsg.JoinGroupResponse](waiting, join).ErrorCode)
	c.requireClosed()
	require.ErrorIs(t, b.Server().Serve(listen(t)), server.ErrServerClosed)
}

func TestFaultsOnDemand(t *testing.T) {
	b, c := start(t)
	b.FailProduces(3, servertest.NotEnoughReplicas)
	b.FailFetches(1, servertest.NotLeaderOrFollower)
	b.FailCommits(1, servertest.CoordinatorNotAvailable)
	for range 3 {
		is(t, 19, c.produce("t", 0, batch("a")).ErrorCode)
	}
	is(t, 0, c.produce("t", 0, batch("a")).BaseOffset)
	is(t, 6, c.fetch(fetchRequest(0)).ErrorCode)
	is(t, 15, c.commit(1))
	is(t, -1, c.committed().Offset)

	is(t, 0, c.commit(1))
	joined := ask(c, joinRequest(2, nil))
	b.ForgetGroup("g")
	is(t, 25, c.heartbeat(joined, nil))
	is(t, -1, c.committed().Offset)

	b.LoseAcks(1)
	c.send(produceRequest("t", 0, batch("b")))
	c.requireClosed()
	is(t, 2, logOf(t, b.Dir()).Offsets().End)

	b.Delay(time.Hour)
	c = dial(t, b.Addr())
	c.send(&kmsg.ApiVersionsRequest{})
	eventually(t, func() bool { return b.Requests(kmsg.ApiVersions) == 1 })
	b.CloseConnections()
	c.requireClosed()
}

func TestTheExampleStopsWithItsContext(t *testing.T) {
	dir, err := seglog.OpenDir(t.TempDir(), offsetslog.Configure(seglog.DirOptions{}))
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	stop()
	require.ErrorIs(t, serve(ctx, dir, "127.0.0.1:0"), server.ErrServerClosed)
	require.NoError(t, dir.Close())
}
