package operator

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/interop"
)

const (
	clusterID  = "c2VnbG9nLWludGVyb3AtMQ"
	brokerUser = 1234
)

// node is a Kafka process that, unlike interop.Broker, may be given a directory, may fail
// to start, and runs as another user than the tests.
type node struct {
	t          *testing.T
	home, data string
	addr       string
	config     map[string]string
	process    *interop.Process
}

// scratch is a directory that the brokers' user can enter, with a copy of Kafka.
var scratch string

func TestMain(m *testing.M) {
	var err error
	if scratch, err = os.MkdirTemp("", "operator"); err == nil {
		err = os.Chmod(scratch, 0o755)
	}
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(scratch)
	m.Run()
}

var copyKafka sync.Once

func newNode(t *testing.T, config map[string]string) *node {
	copyKafka.Do(func() {
		paths := filepath.SplitList(interop.Classpath(t))
		require.NoError(t, os.CopyFS(filepath.Join(scratch, "jars"), os.DirFS(filepath.Dir(paths[0]))))
		testkit.WriteFile(t, filepath.Join(scratch, "log4j2.properties"), testkit.ReadFile(t, interop.Path("java", "log4j2.properties")))
	})
	home, err := os.MkdirTemp(scratch, "node")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(home) })
	n, controller := &node{t: t, home: home, data: filepath.Join(home, "data"), addr: freeAddress(t)}, freeAddress(t)
	n.config = map[string]string{
		"process.roles": "broker,controller", "node.id": "1", "controller.quorum.voters": "1@" + controller, "log.dirs": n.data,
		"listeners": "PLAINTEXT://" + n.addr + ",CONTROLLER://" + controller, "controller.listener.names": "CONTROLLER",
		"log.retention.ms": "-1", "log.cleaner.dedupe.buffer.size": "4194304", "log.cleaner.backoff.ms": "100",
		"auto.create.topics.enable": "false", "broker.heartbeat.interval.ms": "300",
		"group.share.min.heartbeat.interval.ms": "200", "group.share.heartbeat.interval.ms": "200",
		"group.consumer.min.heartbeat.interval.ms": "200", "group.consumer.heartbeat.interval.ms": "200",
	}
	for _, topic := range []string{"offsets.topic", "transaction.state.log", "share.coordinator.state.topic"} {
		n.config[topic+".num.partitions"], n.config[topic+".replication.factor"], n.config[topic+".min.isr"] = "1", "1", "1"
	}
	maps.Copy(n.config, config)
	return n
}

var ports struct {
	sync.Mutex
	last int
}

// freeAddress stays below the ports that the system gives to outgoing connections, one of
// which could take the port while its broker is stopped.
func freeAddress(t *testing.T) string {
	ports.Lock()
	defer ports.Unlock()
	for ports.last = max(ports.last+1, 20000+os.Getpid()%50*200); ports.last < 32000; ports.last++ {
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", ports.last)); err == nil {
			l.Close()
			return l.Addr().String()
		}
	}
	t.Fatal("no free port")
	return ""
}

// own gives everything that is there now to the broker's user.
func (n *node) own() {
	if os.Geteuid() == 0 {
		n.shell(fmt.Sprintf("chown -R %d:%[1]d .", brokerUser))
	}
}

func (n *node) java(class string, args ...string) *interop.Process {
	var text strings.Builder
	for key, value := range n.config {
		fmt.Fprintf(&text, "%s=%s\n", key, value)
	}
	require.NoError(n.t, os.WriteFile(filepath.Join(n.home, "server.properties"), []byte(text.String()), 0o644))
	classpath := scratch + "/jars/*:" + scratch
	args = slices.Concat([]string{"java", "-Xmx512m", "-XX:-UsePerfData"}, interop.FastStartFlags(classpath), []string{"-cp", classpath, class}, args)
	if id := fmt.Sprint(brokerUser); os.Geteuid() == 0 {
		args = append([]string{"setpriv", "--reuid", id, "--regid", id, "--clear-groups", "--pdeathsig", "KILL"}, args...)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = n.home
	return interop.StartProcess(n.t, cmd)
}

func (n *node) format() {
	n.own()
	require.Zero(n.t, n.java("kafka.tools.StorageTool", "format", "-t", clusterID, "-c", "server.properties").Wait())
}

func (n *node) launch() { n.process = n.java("kafka.Kafka", "server.properties") }

// serves waits until the broker leads all partitions of the topics, or has ended.
func (n *node) serves(topics ...string) bool {
	interop.Await(n.t, "the broker serves or ends", func() bool {
		client := n.client()
		defer client.Close()
		ctx, cancel := context.WithTimeout(n.t.Context(), 2*time.Second)
		defer cancel()
		if n.process.Exited() || client.Ping(ctx) != nil {
			return n.process.Exited()
		}
		ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topics...)
		return len(topics) == 0 || err == nil && ends.Error() == nil && len(ends) == len(topics)
	})
	return !n.process.Exited()
}

func (n *node) start(topics ...string) {
	n.launch()
	require.True(n.t, n.serves(topics...), "the broker has ended")
}

func (n *node) client(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(n.addr), kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.UnknownTopicRetries(-1), kgo.RequestRetries(100), kgo.RetryTimeout(2 * time.Minute)}, opts...)...)
	require.NoError(n.t, err)
	n.t.Cleanup(client.Close)
	return client
}

func (n *node) admin() *kadm.Client { return kadm.NewClient(n.client()) }

// create makes a topic. settings are pairs of key and value.
func (n *node) create(topic string, partitions int32, replicas int16, settings ...string) {
	config := map[string]*string{}
	for pair := range slices.Chunk(settings, 2) {
		config[pair[0]] = &pair[1]
	}
	_, err := n.admin().CreateTopic(n.t.Context(), partitions, replicas, config, topic)
	require.NoError(n.t, err)
	require.True(n.t, n.serves(topic))
}

// produce writes each record as a batch of its own.
func (n *node) produce(topic string, records ...*kgo.Record) {
	client := n.client(kgo.DefaultProduceTopic(topic), kgo.DisableIdempotentWrite()) // the cleaner would keep its last batch
	defer client.Close()
	for _, r := range records {
		require.NoError(n.t, client.ProduceSync(n.t.Context(), r).FirstErr())
	}
}

func (n *node) commit(group, topic string, offset int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	admin := n.admin()
	n.process.Await("a commit", func() bool { return admin.CommitAllOffsets(n.t.Context(), group, offsets) == nil })
}

func (n *node) committed(group, topic string) int64 {
	offsets, err := n.admin().FetchOffsets(n.t.Context(), group)
	require.NoError(n.t, err)
	return offsets[topic][0].At
}

// consume returns the offsets that Kafka's own consumer gets, by topic. It ends only when
// its position has reached the end of each log.
func (n *node) consume(topics ...string) map[string][]int64 {
	res := interop.RunJava(n.t, "", "ConsumeAll", append([]string{n.addr}, topics...)...)
	require.Zero(n.t, res.Exit, res.Stderr)
	offsets := map[string][]int64{}
	for line := range strings.Lines(res.Stdout) {
		var r struct {
			Topic  string
			Offset int64
		}
		require.NoError(n.t, json.Unmarshal([]byte(line), &r))
		offsets[r.Topic] = append(offsets[r.Topic], r.Offset)
	}
	return offsets
}

// try runs a shell line in the node's home, with logtool at hand.
func (n *node) try(line string) (output string, status int) {
	cmd := exec.Command("sh", "-ec", `logtool() { "$0" "$@"; }; `+line, interop.LogtoolPath(n.t))
	cmd.Dir = n.home
	out, _ := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode()
}

func (n *node) shell(line string) string {
	n.t.Helper()
	output, status := n.try(line)
	require.Zero(n.t, status, "%s\n%s", line, output)
	return output
}

func (n *node) refused(line, reason string) {
	n.t.Helper()
	output, status := n.try(line)
	require.Equal(n.t, 1, status, "%s\n%s", line, output)
	require.Regexp(n.t, "refused: .*"+reason, output)
}
