package servertest_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/access"
	"github.com/seglog/seglog/server/servertest"
)

func connect(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(addr), kgo.DefaultProduceTopic("orders"))...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

func TestLoginsAndRightsApply(t *testing.T) {
	addr := servertest.Start(t, servertest.WithTopic("orders", 1), servertest.WithAdmin("admin", "secret"), servertest.WithUser("guest", "secret"),
		servertest.WithUser("shop", "secret", access.Allow("shop", kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "orders")))
	as := func(user, password string) *kgo.Client {
		return connect(t, addr, kgo.SASL(plain.Auth{User: user, Pass: password}.AsMechanism()), kgo.DisableIdempotentWrite())
	}
	for user, want := range map[string]error{"admin": nil, "shop": nil, "guest": kerr.TopicAuthorizationFailed} {
		require.ErrorIs(t, as(user, "secret").ProduceSync(t.Context(), kgo.StringRecord("created")).FirstErr(), want, user)
	}
	require.ErrorIs(t, as("admin", "wrong").Ping(t.Context()), kerr.SaslAuthenticationFailed)
	require.Error(t, connect(t, addr).Ping(t.Context()))
}

func TestABrokerIsDownBetweenAStopAndAStart(t *testing.T) {
	b := servertest.New(t, servertest.WithTopic("orders", 1))
	for i, stop := range []func(){b.Shutdown, b.Kill} {
		require.NoError(t, connect(t, b.Addr()).ProduceSync(t.Context(), kgo.StringRecord("created")).FirstErr())
		stop()
		other, err := net.Listen("tcp", b.Addr())
		require.NoError(t, err, "the port is still open")
		require.NoError(t, other.Close())
		b.StartAgain()

		require.Equal(t, i == 0, b.Dir().Stats().Clean)
		log, err := b.Dir().Partition("orders", 0)
		require.NoError(t, err)
		require.EqualValues(t, i+1, log.Offsets().End)
	}
	b.Kill()
	b.Restart()
	require.NoError(t, connect(t, b.Addr()).Ping(t.Context()))
}

func TestAKillAnswersNoWaitingRequest(t *testing.T) {
	b := servertest.New(t)
	conn, err := net.Dial("tcp", b.Addr())
	require.NoError(t, err)
	defer conn.Close()
	b.Delay(time.Hour)
	_, err = conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.ApiVersionsRequest{}, 1))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return b.Requests(kmsg.ApiVersions) == 1 }, time.Minute, time.Millisecond)
	b.Kill()
	_, err = conn.Read(make([]byte, 1))
	require.Error(t, err)
}

func TestOldRecordsStayUnlessARetentionIsSet(t *testing.T) {
	b := servertest.New(t, servertest.WithTopic("default", 1), servertest.WithTopic("limited", 1, "retention.ms=1000"),
		servertest.WithOptions(func(_ *server.Options, dir *seglog.DirOptions) {
			dir.Topics = map[string]seglog.Options{"listed": {KeyIndex: true}}
		}))
	for topic, start := range map[string]int64{"default": 0, "listed": 0, "limited": 1} {
		log, err := b.Dir().EnsurePartition(topic, 0)
		require.NoError(t, err)
		_, err = log.Append([]seglog.Record{{Timestamp: 1000}}, nil)
		require.NoError(t, err)
		_, err = log.ApplyRetention(context.Background())
		require.NoError(t, err)
		require.Equal(t, start, log.Offsets().Start, topic)
	}
}
