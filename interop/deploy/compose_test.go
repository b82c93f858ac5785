package deploy_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"go.yaml.in/yaml/v3"

	"github.com/seglog/seglog/internal/testkit/pki"
	"github.com/seglog/seglog/interop"
)

// service is the service "kafka" of a compose file.
type service struct {
	Build       struct{ Context, Dockerfile string }
	Volumes     []string
	Environment variables
}

type variables map[string]string

// UnmarshalYAML takes both of Compose's forms: a mapping, or a list of NAME=VALUE.
func (v *variables) UnmarshalYAML(node *yaml.Node) error {
	*v = variables{}
	if node.Kind == yaml.MappingNode {
		return node.Decode((*map[string]string)(v))
	}
	for _, item := range node.Content {
		name, value, _ := strings.Cut(item.Value, "=")
		(*v)[name] = value
	}
	return nil
}

func readService(t *testing.T, path string) service {
	var file struct{ Services struct{ Kafka service } }
	require.NoError(t, yaml.Unmarshal([]byte(read(t, path)), &file))
	require.NotEmpty(t, file.Services.Kafka.Environment)
	return file.Services.Kafka
}

// onLoopback returns the variables with a free loopback port for each listener, and with the
// container's paths below root. The advertised names stay.
func (v variables) onLoopback(root string) (environ []string) {
	for name, value := range v {
		if name == "KAFKA_LISTENERS" {
			value = regexp.MustCompile(`://[^,]*`).ReplaceAllString(value, "://127.0.0.1:0")
		}
		if name == "KAFKA_SEGLOG_CONSOLE" {
			value = "127.0.0.1:0"
		}
		environ = append(environ, name+"="+regexp.MustCompile(`/(etc|tmp|var)/`).ReplaceAllStringFunc(value, func(top string) string { return root + top }))
	}
	return environ
}

// composed is a server that has started with the variables of a compose file.
type composed struct {
	*interop.Process
	t       *testing.T
	sockets map[string]string // by advertised address
}

func startComposed(t *testing.T, v variables, root string, advertised ...string) composed {
	cmd := exec.Command(interop.LogtoolPath(t), "serve", "--env", "--sync", "never", "--disk-reserve", "0")
	cmd.Env = append(v.onLoopback(root), "KAFKA_LOG_DIR="+root+"/data")
	return awaitListeners(t, interop.StartProcess(t, cmd), advertised...)
}

func awaitListeners(t *testing.T, p *interop.Process, advertised ...string) composed {
	c := composed{p, t, map[string]string{}}
	for _, address := range advertised {
		c.sockets[address] = said(t, p, `serving .* on ([\d.:]+).*, advertised as `+address+`\n`)
	}
	require.Equal(t, len(advertised), strings.Count(p.Output(), "serving "), "a controller's listener stays closed")
	return c
}

// client can reach only one advertised address, as a container's network or a port mapping would allow.
func (c composed) client(advertised string, secure *tls.Config, opts ...kgo.Opt) *kgo.Client {
	return connect(c.t, advertised, append(opts, kgo.FetchMaxWait(50*time.Millisecond), kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		if address != advertised {
			c.t.Errorf("a client of %s was sent to %s", advertised, address)
			return nil, net.ErrClosed
		}
		if secure != nil {
			return (&tls.Dialer{Config: secure}).DialContext(ctx, network, c.sockets[address])
		}
		return new(net.Dialer).DialContext(ctx, network, c.sockets[address])
	}))...)
}

// use produces to a new topic, consumes it in a group and commits. It returns the cluster's metadata.
func (c composed) use(topic, advertised string, secure *tls.Config, opts ...kgo.Opt) kadm.Metadata {
	t := c.t
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	producer := c.client(advertised, secure, opts...)
	require.NoError(t, producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(advertised)}).FirstErr())

	consumer := c.client(advertised, secure, append(opts, kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))...)
	fetches := consumer.PollFetches(ctx)
	require.NoError(t, fetches.Err())
	require.Len(t, fetches.Records(), 1)
	got := fetches.Records()[0]
	require.Equal(t, advertised, string(got.Value))
	require.NoError(t, consumer.CommitRecords(ctx, got))
	consumer.Close()

	offsets, err := kadm.NewClient(producer).FetchOffsets(ctx, topic)
	require.NoError(t, err)
	require.EqualValues(t, 1, offsets[topic][got.Partition].At)
	metadata, err := kadm.NewClient(producer).Metadata(ctx, topic)
	require.NoError(t, err)
	return metadata
}

// stop returns the variables that the server has listed as without effect.
func (c composed) stop() []string {
	require.Zero(c.t, c.Stop())
	require.NotRegexp(c.t, `level=ERROR|did you mean|secret-of`, c.Output())
	require.Equal(c.t, 1, strings.Count(c.Output(), "no effect"))
	return strings.Split(find(c.t, `no effect here: (.*)`, c.Output()), ", ")
}

func TestComposeWithOneListener(t *testing.T) {
	c := startComposed(t, readService(t, "interop/deploy/testdata/one-listener.yaml").Environment, t.TempDir(), "localhost:9092")
	require.EqualValues(t, 7, c.use("orders", "localhost:9092", nil).Brokers[0].NodeID)
	require.Equal(t, []string{"KAFKA_ADVERTISED_HOST_NAME", "KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE", "KAFKA_HEAP_OPTS", "KAFKA_JMX_PORT", "KAFKA_LOG4J_LOGGERS",
		"KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR", "KAFKA_REPLICA_FETCH_MAX_BYTES", "KAFKA_ZOOKEEPER_CONNECT"}, c.stop())
}

func TestComposeWithTwoListenersAndAController(t *testing.T) {
	v, root := readService(t, "interop/deploy/testdata/two-listeners.yaml").Environment, t.TempDir()
	for start := range 2 {
		c := startComposed(t, v, root, "broker:29092", "localhost:9092")
		for i, address := range slices.Sorted(maps.Keys(c.sockets)) {
			topic := fmt.Sprintf("orders%d%d", start, i)
			metadata := c.use(topic, address, nil)
			require.Equal(t, v["CLUSTER_ID"], metadata.Cluster)
			require.Zero(t, metadata.Brokers[0].NodeID)
			require.DirExists(t, filepath.Join(root, v["KAFKA_LOG_DIRS"], topic+"-1"))
		}
		require.Subset(t, c.stop(), []string{"KAFKA_PROCESS_ROLES", "KAFKA_MIN_INSYNC_REPLICAS"})
	}

	v["CLUSTER_ID"] = "another"
	cmd := exec.Command(interop.LogtoolPath(t), "serve", "--env")
	cmd.Env = v.onLoopback(root)
	refused := interop.StartProcess(t, cmd)
	require.NotZero(t, refused.Wait())
	require.Contains(t, refused.Output(), `CLUSTER_ID) is "another"`)
}

func TestComposeWithSASL(t *testing.T) {
	const inside, outside = "kafka:9092", "localhost:9094"
	root, authority := t.TempDir(), pki.New(t)
	secrets := filepath.Join(root, "etc/kafka/secrets")
	require.NoError(t, os.CopyFS(secrets, os.DirFS("testdata")))
	require.NoError(t, os.Rename(authority.Issue("kafka", time.Hour), filepath.Join(secrets, "server.pem")))
	trusted, err := os.ReadFile(authority.Path)
	require.NoError(t, err)
	secure := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}
	secure.RootCAs.AppendCertsFromPEM(trusted)
	as := func(user string) sasl.Mechanism {
		return plain.Auth{User: user, Pass: "secret-of-" + user}.AsMechanism()
	}

	c := startComposed(t, readService(t, "interop/deploy/testdata/sasl.yaml").Environment, root, inside, outside)
	c.use("from-a-variable", inside, nil, kgo.SASL(as("admin")))
	c.use("from-the-file", outside, secure, kgo.SASL(as("shop")))
	c.use("with-scram", outside, secure, kgo.SASL(scram.Auth{User: "billing", Pass: "secret-of-billing"}.AsSha512Mechanism()))

	for _, login := range []sasl.Mechanism{as("controller"), as("zookeeper"), plain.Auth{User: "admin", Pass: "wrong"}.AsMechanism()} {
		require.ErrorIs(t, c.client(inside, nil, kgo.SASL(login)).Ping(t.Context()), kerr.SaslAuthenticationFailed)
	}
	_, err = kadm.NewClient(c.client(inside, nil, kgo.SASL(as("guest")))).CreateTopic(t.Context(), 1, 1, nil, "of-a-guest")
	require.ErrorIs(t, err, kerr.TopicAuthorizationFailed)
	admin := kadm.NewClient(c.client(inside, nil, kgo.SASL(as("admin"))))
	_, err = admin.CreateACLs(t.Context(), kadm.NewACLs().Allow("User:guest").AllowHosts().Topics("of-a-guest").Groups("of-a-guest").
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpAll))
	require.NoError(t, err)
	c.use("of-a-guest", inside, nil, kgo.SASL(as("guest")))

	described, err := admin.DescribeBrokerConfigs(t.Context(), 1)
	require.NoError(t, err)
	require.NotEmpty(t, described[0].Configs)
	for _, setting := range described[0].Configs {
		require.NotContains(t, setting.MaybeValue(), "secret-of")
	}
	unused := c.stop()
	require.Subset(t, unused, []string{"KAFKA_LISTENER_NAME_CONTROLLER_PLAIN_SASL_JAAS_CONFIG", "KAFKA_SSL_TRUSTSTORE_PASSWORD"})
	require.NotRegexp(t, `KAFKA_OPTS|INSIDE|OUTSIDE`, strings.Join(unused, " "))
}
