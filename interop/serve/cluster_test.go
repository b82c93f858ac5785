package serve_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/interop"
)

// manual runs the commands of the pages about moving to a cluster, as they stand there.
type manual struct {
	t   *testing.T
	dir string
	env []string
}

// openManual puts logtool and Kafka's scripts on the path, and sets the page's variables.
func openManual(t *testing.T, variables ...string) manual {
	bin, err := os.MkdirTemp(filepath.Dir(interop.LogtoolPath(t)), "bin")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(bin) })
	java := func(class string) []string {
		return interop.JavaCommand(t, interop.Classpath(t), "org.apache.kafka."+class).Args
	}
	for name, program := range map[string][]string{
		"kafka-server-start.sh":        interop.JavaCommand(t, interop.Classpath(t), "kafka.Kafka").Args,
		"kafka-storage.sh":             interop.JavaCommand(t, interop.Classpath(t), "kafka.tools.StorageTool").Args,
		"kafka-reassign-partitions.sh": java("tools.reassign.ReassignPartitionsCommand"),
		"logtool":                      {interop.LogtoolPath(t)},
		"kafka-topics.sh":              java("tools.TopicCommand"),
		"kafka-consumer-groups.sh":     java("tools.consumer.group.ConsumerGroupCommand"),
	} {
		script := "#!/bin/sh\nexec '" + strings.Join(program, "' '") + "' \"$@\"\n"
		require.NoError(t, os.WriteFile(filepath.Join(bin, name), []byte(script), 0o755))
	}
	return manual{t, t.TempDir(), slices.Concat(os.Environ(), variables, []string{"PATH=" + bin + ":" + os.Getenv("PATH")})}
}

// command is the code block after the comment <!-- run: NAME -->.
func (m manual) command(name, prefix string) *exec.Cmd {
	var pages string
	for _, page := range []string{"docs/reference/handover.md", "docs/server/copy.md"} {
		pages += readFile(m.t, "../../"+page)
	}
	block := regexp.MustCompile("(?s)<!-- run: " + name + " -->\n```sh\n(.*?)```").FindStringSubmatch(pages)
	require.NotNil(m.t, block, "the manual has no step %s", name)
	cmd := exec.Command("bash", "-euc", prefix+block[1])
	cmd.Dir, cmd.Env = m.dir, m.env
	return cmd
}

func (m manual) run(name string) { mustRun(m.t, m.command(name, "")) }

func (m manual) start(name string) *interop.Process {
	return interop.StartProcess(m.t, m.command(name, "exec "))
}

const mirrorMaker = "org.apache.kafka.connect.mirror.MirrorMaker"

// mirrorSettings returns a file with which MirrorMaker copies committed records and groups, and keeps the names of topics.
func mirrorSettings(t *testing.T, from, to string, more ...string) string {
	return writeFile(t, append(more, "old.bootstrap.servers = "+from, "new.bootstrap.servers = "+to, `clusters = old, new
old->new.enabled = true
replication.policy.class = org.apache.kafka.connect.mirror.IdentityReplicationPolicy
old.consumer.isolation.level = read_committed
sync.group.offsets.enabled = true
sync.group.offsets.interval.seconds = 1
emit.checkpoints.interval.seconds = 1
refresh.groups.interval.seconds = 2
new.plugin.discovery = service_load
new.offset.flush.interval.ms = 1000
emit.heartbeats.enabled = false
sync.topic.acls.enabled = false
replication.factor = 1
checkpoints.topic.replication.factor = 1
heartbeats.topic.replication.factor = 1
offset-syncs.topic.replication.factor = 1
config.storage.replication.factor = 1
offset.storage.replication.factor = 1
status.storage.replication.factor = 1`)...)
}

func TestMirrorMaker(t *testing.T) {
	t.Parallel()
	first, broker, last := interop.StartServer(t, ""), interop.StartKafka(t, interop.BrokerOptions{}), interop.StartServer(t, "")
	from := at(t, first.Addr)
	from.create("orders", 3, "cleanup.policy=compact")
	from.produce("orders", 3, numbers(0, 300)...)
	read := 300
	from.expect("orders", numbers(0, read), kgo.ConsumerGroup("billing"))
	for _, to := range []cluster{at(t, broker.Addr), at(t, last.Addr)} {
		mirror := interop.StartJava(t, mirrorMaker, mirrorSettings(t, from.addr, to.addr, "offset.lag.max = 0"), "--clusters", "new")
		n := from.size("orders")
		mirror.Await("the old records are copied", func() bool { return to.size("orders") == n })
		from.produce("orders", 3, numbers(n, n+30)...)
		n += 30
		from.expect("orders", numbers(read, n), kgo.ConsumerGroup("billing"))
		mirror.Await("the group is copied", func() bool { return to.committed("billing") == n })
		mirror.Kill()
		to.expect("orders", numbers(0, n))
		require.Equal(t, "compact", to.setting("orders", "cleanup.policy"))
		from, read = to, n
	}
	from.produce("orders", 3, "next")
	from.expect("orders", []string{"next"}, kgo.ConsumerGroup("billing"))
	first.Stop()
	last.Stop()
}

// TestServeABrokersDirectory serves a stopped broker's directory, and gives it back.
func TestServeABrokersDirectory(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	broker := interop.StartKafka(t, interop.BrokerOptions{Dir: home, Config: map[string]string{"offsets.topic.num.partitions": "3"}})
	halfRead(at(t, broker.Addr), "known")
	broker.Stop()

	m := openManual(t, "KAFKA="+broker.Addr, "KAFKA_DIR="+broker.LogDir, "GROUP=known")
	serve := func() *interop.Process {
		p := m.start("serve")
		p.Await("the server starts", func() bool { return strings.Contains(p.Output(), "serving") })
		return p
	}
	served := serve()
	c := at(t, broker.Addr)
	require.Equal(t, "compact", c.setting("known", "cleanup.policy"))
	c.expect("known", numbers(30, 60), kgo.ConsumerGroup("known"))
	var epochs []int32
	for from := 60; from < 90; from += 6 { // more crashes than the broker's leader epoch allows for
		c.produce("known", 3, numbers(from, from+6)...)
		served.Kill()
		served = serve()
		c = at(t, broker.Addr)
		epochs = append(epochs, c.leaderEpoch("known"))
	}
	require.Equal(t, []int32{1, 2, 2, 2, 2}, epochs)
	require.Contains(t, served.Output(), "the leader epoch is not bumped")
	require.Zero(t, served.Stop())

	before := len(readFile(t, filepath.Join(home, "kafka.out")))
	m.run("export")
	broker.Start()
	c = at(t, broker.Addr)
	c.expect("known", numbers(0, 90))
	c.expect("known", numbers(60, 90), kgo.ConsumerGroup("known"))
	require.GreaterOrEqual(t, c.leaderEpoch("known"), epochs[len(epochs)-1])
	m.run("offsets")
	require.Equal(t, 60, c.committed("known"))
	assertNoComplaint(t, readFile(t, filepath.Join(home, "kafka.out"))[before:])
}

// leaderEpoch is that of partition 0.
func (c cluster) leaderEpoch(topic string) int32 {
	c.t.Helper()
	topics, err := c.admin.ListTopics(limited(c.t), topic)
	require.NoError(c.t, err)
	return topics[topic].Partitions[0].LeaderEpoch
}

// aboutData matches the errors of a broker, and its warnings about logs, groups and
// producers. Every restart also brings warnings of the controller and its connections.
var aboutData = regexp.MustCompile(`(ERROR|FATAL) |WARN \S*(Log|Partition|Replica|Coordinator|Producer|Epoch|Index|Group|Offset|Checkpoint)|\bknown-\d|__consumer_offsets|__transaction_state|stray`)

func assertNoComplaint(t *testing.T, brokerOutput string) {
	t.Helper()
	for line := range strings.Lines(brokerOutput) {
		if !interop.IsCausedByLoad(line) {
			assert.NotRegexp(t, aboutData, line, "the broker complains")
		}
	}
}

// halfRead makes a topic of 60 records, of which a group of the same name has read 30.
func halfRead(c cluster, topic string) {
	c.create(topic, 3, "cleanup.policy=compact")
	c.produce(topic, 3, numbers(0, 30)...)
	c.expect(topic, numbers(0, 30), kgo.ConsumerGroup(topic))
	c.produce(topic, 3, numbers(30, 60)...)
}
