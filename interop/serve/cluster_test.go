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

// manual runs the commands of docs/cluster.md as they stand there.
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
		"logtool":                  {interop.LogtoolPath(t)},
		"kafka-topics.sh":          java("tools.TopicCommand"),
		"kafka-consumer-groups.sh": java("tools.consumer.group.ConsumerGroupCommand"),
		"connect-mirror-maker.sh":  java("connect.mirror.MirrorMaker"),
	} {
		script := "#!/bin/sh\nexec '" + strings.Join(program, "' '") + "' \"$@\"\n"
		require.NoError(t, os.WriteFile(filepath.Join(bin, name), []byte(script), 0o755))
	}
	return manual{t, t.TempDir(), slices.Concat(os.Environ(), variables, []string{"PATH=" + bin + ":" + os.Getenv("PATH")})}
}

// command is the code block after the comment <!-- run: NAME -->.
func (m manual) command(name, prefix string) *exec.Cmd {
	block := regexp.MustCompile("(?s)<!-- run: " + name + " -->\n```sh\n(.*?)```").FindStringSubmatch(readFile(m.t, "../../docs/cluster.md"))
	require.NotNil(m.t, block, "docs/cluster.md has no step %s", name)
	cmd := exec.Command("bash", "-euc", prefix+block[1])
	cmd.Dir, cmd.Env = m.dir, m.env
	return cmd
}

func (m manual) run(name string) { mustRun(m.t, m.command(name, "")) }

func (m manual) output(name string) string {
	out, err := m.command(name, "").CombinedOutput()
	require.NoError(m.t, err, "%s", out)
	return string(out)
}

func (m manual) start(name string) *interop.Process {
	return interop.StartProcess(m.t, m.command(name, "exec "))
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
		m := openManual(t, "FROM="+from.addr, "TO="+to.addr)
		m.run("mirror-settings")
		mirror := m.start("mirror")
		n := from.size("orders")
		mirror.Await("the old records are copied", func() bool { return to.size("orders") == n })
		from.produce("orders", 3, numbers(n, n+30)...)
		n += 30
		from.expect("orders", numbers(read, n), kgo.ConsumerGroup("billing"))
		mirror.Await("the group is copied", func() bool { return to.committed("billing") == n })
		m.run("mirror-check")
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

// TestHandOver serves a stopped broker's directory and gives it back. Then it brings in a
// topic that was created there meanwhile, and one from a directory of seglog's own.
func TestHandOver(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	broker := interop.StartKafka(t, interop.BrokerOptions{Dir: home, Config: map[string]string{"offsets.topic.num.partitions": "3"}})
	halfRead(at(t, broker.Addr), "known")
	broker.Stop()

	inside := openManual(t, "KAFKA="+broker.Addr, "KAFKA_DIR="+broker.LogDir, "DIR="+broker.LogDir, "TOPIC=inside", "GROUP=inside")
	serve := func() *interop.Process {
		p := inside.start("serve")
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
	halfRead(c, "inside")
	require.Zero(t, served.Stop())

	own := interop.StartServer(t, "")
	halfRead(at(t, own.Addr), "own")
	for range 3 {
		own.Kill()
		own.Start()
		at(t, own.Addr).size("own") // opens its logs
	}
	own.Stop()
	outside := openManual(t, "KAFKA="+broker.Addr, "KAFKA_DIR="+broker.LogDir, "DIR="+own.LogDir, "TOPIC=own", "GROUP=own")
	step := func(name string) { inside.run(name); outside.run(name) }

	before := len(readFile(t, filepath.Join(home, "kafka.out")))
	step("take-out")
	broker.Start()
	c = at(t, broker.Addr)
	c.expect("known", numbers(0, 90))
	c.expect("known", numbers(60, 90), kgo.ConsumerGroup("known"))
	require.GreaterOrEqual(t, c.leaderEpoch("known"), epochs[len(epochs)-1])
	step("create")
	broker.Stop()
	require.Empty(t, inside.output("epochs"))
	require.Contains(t, outside.output("epochs"), "restart the broker")
	broker.Start()
	c = at(t, broker.Addr)
	interop.Await(t, "the broker has loaded its groups", func() bool { // or it logs errors when it stops
		groups, err := c.admin.ListGroups(limited(t))
		return err == nil && slices.Contains(groups.Groups(), "known") && c.committed("known") == 90
	})
	broker.Stop()
	require.Empty(t, outside.output("epochs"))
	step("put-in")
	broker.Start()
	step("offsets")
	c = at(t, broker.Addr)
	for _, topic := range []string{"inside", "own"} {
		c.produce(topic, 3, numbers(60, 90)...)
		c.expect(topic, numbers(0, 90))
		c.expect(topic, numbers(30, 90), kgo.ConsumerGroup(topic))
	}
	require.GreaterOrEqual(t, c.leaderEpoch("own"), int32(3))
	for line := range strings.Lines(readFile(t, filepath.Join(home, "kafka.out"))[before:]) {
		assert.NotRegexp(t, aboutData, line, "the broker complains")
	}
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
var aboutData = regexp.MustCompile(`(ERROR|FATAL) |WARN \S*(Log|Partition|Replica|Coordinator|Producer|Epoch|Index|Group|Offset|Checkpoint)|\b(known|inside|own)-\d|__consumer_offsets|__transaction_state|stray`)

// halfRead makes a topic of 60 records, of which a group of the same name has read 30.
func halfRead(c cluster, topic string) {
	c.create(topic, 3, "cleanup.policy=compact")
	c.produce(topic, 3, numbers(0, 30)...)
	c.expect(topic, numbers(0, 30), kgo.ConsumerGroup(topic))
	c.produce(topic, 3, numbers(30, 60)...)
}
