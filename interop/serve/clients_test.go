package serve_test

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/interop"
)

// TestClients has each library produce, consume in a group, rebalance, commit, and resume
// after a restart of the server.
func TestClients(t *testing.T) {
	t.Parallel()
	for library, program := range groupClients(t) {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			groupLife(t, slices.Concat(program, []string{library}))
		})
	}
}

// groupClients returns the command of each library's client. clients/main.go describes its arguments.
func groupClients(t *testing.T) map[string][]string {
	buildingClients.Lock()
	defer buildingClients.Unlock()
	python, goClients := append(interop.Python(t, "clients/requirements.txt"), "clients/client.py"), interop.Path("target", "clients.exe")
	mustRun(t, exec.Command("go", "build", "-o", goClients, "./clients"))
	oldJava := interop.BuildJava(t, "serve/clients/pom.xml", "java/GroupClient.java")
	return map[string][]string{
		"librdkafka": python, "librdkafka-848": python, "kafka-python": python, "aiokafka": python,
		"sarama": {goClients}, "kafka-go": {goClients}, "kafkajs": kafkajs(t),
		"java":     interop.JavaCommand(t, interop.Classpath(t), "GroupClient").Args,
		"java-2.1": interop.JavaCommand(t, oldJava, "GroupClient").Args,
	}
}

// buildingClients keeps parallel tests from building into the same folders.
var buildingClients sync.Mutex

func mustRun(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s\n%s", cmd, out)
}

func groupLife(t *testing.T, program []string) {
	const topic = "orders"
	s := interop.StartServer(t, "", quickHeartbeats)
	c := at(t, s.Addr)
	c.create(topic, 4)
	start := func(values ...string) *interop.Process {
		return interop.StartProcess(t, exec.CommandContext(limited(t), program[0], slices.Concat(program[1:], []string{s.Addr, topic}, values)...))
	}
	awaitCommit := func(p *interop.Process, n int) {
		p.Await(fmt.Sprint(n, " records are committed"), func() bool { return c.committed(topic) == n })
	}

	require.Zero(t, start(numbers(0, 100)...).Wait())
	first := start()
	awaitCommit(first, 100)

	second := start()
	second.Await("two members share the partitions", func() bool { return slices.Equal(c.shares(topic), []int{2, 2}) })
	c.produce(topic, 4, numbers(100, 200)...)
	awaitCommit(second, 200)
	require.Len(t, printed(second), 50)

	first.Stop()
	second.Await("one member has all partitions", func() bool { return slices.Equal(c.shares(topic), []int{4}) })
	c.produce(topic, 4, numbers(200, 300)...)
	awaitCommit(second, 300)
	second.Stop()
	require.ElementsMatch(t, numbers(0, 300), append(printed(first), printed(second)...))

	s.Stop()
	s.Start()
	c.produce(topic, 4, numbers(300, 400)...)
	third := start()
	awaitCommit(third, 400)
	third.Stop()
	require.ElementsMatch(t, numbers(300, 400), printed(third))
	s.Stop()
}

// shares counts the partitions of each member of a stable group.
func (c cluster) shares(group string) (counts []int) {
	groups, err := c.admin.DescribeGroups(limited(c.t), group)
	require.NoError(c.t, err)
	for _, m := range groups[group].Members {
		if assigned, ok := m.Assigned.AsConsumer(); ok && len(assigned.Topics) == 1 {
			counts = append(counts, len(assigned.Topics[0].Partitions))
		}
	}
	return counts
}

func printed(p *interop.Process) (values []string) {
	for line := range strings.Lines(p.Output()) {
		if value, ok := strings.CutPrefix(line, "record "); ok {
			values = append(values, strings.TrimSpace(value))
		}
	}
	return values
}
