package secure_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/interop"
)

func (s *server) commandConfig(user string) []string {
	path := filepath.Join(s.t.TempDir(), "client.properties")
	require.NoError(s.t, os.WriteFile(path, fmt.Appendf(nil, `security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=%s
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;
`, s.ca.Path, user, password), 0o600))
	return []string{"--bootstrap-server", s.addrs["SASL_TLS"], "--command-config", path}
}

type throttled struct{ atomic.Int64 }

func (t *throttled) OnBrokerThrottle(_ kgo.BrokerMetadata, pause time.Duration, _ bool) {
	t.Store(int64(pause))
}

// requireThrottle fetches ten seconds' worth of the default quota.
func (s *server) requireThrottle() {
	ctx, pause := limited(s.t), new(throttled)
	require.NoError(s.t, franz{}.with(ctx, s.attempt("SASL", "PLAIN"), func(client *kgo.Client) error {
		require.NoError(s.t, client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: make([]byte, 20_480)}).FirstErr())
		return client.PollFetches(ctx).Err()
	}, kgo.WithHooks(pause), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(1)}})))
	require.InDelta(s.t, 9, time.Duration(pause.Load()).Seconds(), 0.1)
}

func TestKafkaConfigsAndKafkaACLs(t *testing.T) {
	t.Parallel()
	const configs, acls = "kafka.admin.ConfigCommand", "AclCommand"
	s, tools := startServer(t), interop.StartTools(t)
	run := func(tool, args string) string {
		return tools.Run(tool, append(s.commandConfig("admin"), strings.Fields(args)...)...)
	}
	refused := func(user, tool, args, want string) {
		result := tools.Try("", tool, append(s.commandConfig(user), strings.Fields(args)...)...)
		require.NotZero(t, result.Exit, args)
		require.Contains(t, result.Stdout+result.Stderr, want)
	}
	consume := func(mechanism string) string {
		a := s.attempt("SASL_TLS", mechanism)
		a.user, a.password = "billing", "from-java"
		return fmt.Sprint(franz{}.consume(limited(t), a))
	}

	const billing = " --entity-type users --entity-name billing"
	run(configs, "--alter --add-config SCRAM-SHA-256=[iterations=8192,password=from-java]"+billing)
	require.Contains(t, consume("PLAIN"), "AUTHORIZATION_FAILED")
	require.Contains(t, consume("SCRAM-SHA-512"), "SASL_AUTHENTICATION_FAILED")
	run(acls, "--add --allow-principal User:billing --consumer --topic ord --group SASL --resource-pattern-type prefixed")
	require.Contains(t, consume("SCRAM-SHA-256"), secret)

	const denial = " --deny-principal User:billing --deny-host 127.0.0.1 --operation Read --topic orders"
	run(acls, "--add"+denial)
	require.Contains(t, consume("PLAIN"), "TOPIC_AUTHORIZATION_FAILED")
	listed := run(acls, "--list --topic orders --resource-pattern-type match")
	require.Contains(t, listed, "principal=User:billing, host=127.0.0.1, operation=READ, permissionType=DENY")
	require.Contains(t, listed, "principal=User:shop, host=*, operation=WRITE, permissionType=ALLOW")
	require.NotContains(t, listed, "no-topic")
	run(acls, "--remove --force"+denial)
	require.Contains(t, consume("PLAIN"), secret)

	run(configs, "--alter --add-config producer_byte_rate=1024"+billing)
	run(configs, "--alter --add-config consumer_byte_rate=2048 --entity-type users --entity-default")
	described := run(configs, "--describe --entity-type users")
	for _, want := range []string{"'billing' are producer_byte_rate=1024", "default user-principal are consumer_byte_rate=2048", "'billing' are SCRAM-SHA-256=iterations=8192"} {
		require.Contains(t, described, want)
	}
	require.Contains(t, run(configs, "--describe"+billing), "iterations=8192")
	require.Regexp(t, `billing +set +1024/s +2048/s .*read topic ord\*`, s.logtool("users", "list", s.users, "--bytes"))

	s.requireThrottle()

	refused("admin", configs, "--alter --add-config request_percentage=10"+billing, "want producer_byte_rate")
	refused("shop", configs, "--alter --delete-config SCRAM-SHA-256"+billing, "ClusterAuthorizationException")
	refused("shop", acls, "--add --allow-principal User:shop --operation All --cluster", "ClusterAuthorizationException")
	run(configs, "--alter --delete-config SCRAM-SHA-256"+billing)
	require.Contains(t, consume("PLAIN"), "SASL_AUTHENTICATION_FAILED")
	s.stop()
}
