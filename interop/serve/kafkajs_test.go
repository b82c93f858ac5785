package serve_test

import (
	"os/exec"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/interop"
)

func kafkajs(t *testing.T) []string {
	return append(interop.Node(t, "clients/package.json"), "clients/client.js")
}

func TestKafkajs(t *testing.T) {
	t.Parallel()
	const topic = "orders"
	program := kafkajs(t)
	with := func(name string, test func(t *testing.T, c cluster, start func(string, ...string) *interop.Process)) {
		t.Run(name, func(t *testing.T) {
			s := interop.StartServer(t, "")
			test(t, at(t, s.Addr), func(name string, values ...string) *interop.Process {
				return interop.StartProcess(t, exec.CommandContext(limited(t), program[0], slices.Concat(program[1:], []string{name, s.Addr, topic}, values)...))
			})
			s.Stop()
		})
	}
	with("admin", func(t *testing.T, _ cluster, start func(string, ...string) *interop.Process) {
		require.Zero(t, start("administer", numbers(0, 8)...).Wait())
	})
	with("transactions", func(t *testing.T, c cluster, start func(string, ...string) *interop.Process) {
		c.create(topic, 1)
		require.Zero(t, start("transact", numbers(0, 6)...).Wait())
		require.Equal(t, 5, c.committed("input"))
		c.produce(topic, 1, "end")
		want := []string{"0", "2", "4", "end"}
		c.expect(topic, want, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		consumer := start("kafkajs")
		consumer.Await("all is read", func() bool { return slices.Contains(printed(consumer), "end") })
		require.Equal(t, want, printed(consumer))
	})
	// kafkajs resets by committing -2 for the earliest offset, and -1 for the latest.
	for name, want := range map[string][]string{"kafkajs": {"6", "7", "new"}, "latest": {"new"}} {
		with("retention has passed the commit/"+name, func(t *testing.T, c cluster, start func(string, ...string) *interop.Process) {
			c.create(topic, 1)
			c.produce(topic, 1, numbers(0, 8)...)
			require.NoError(t, c.admin.CommitAllOffsets(limited(t), topic, kadm.Offsets{topic: {0: {Topic: topic, At: 2, LeaderEpoch: -1}}}))
			_, err := c.admin.DeleteRecords(limited(t), kadm.Offsets{topic: {0: {Topic: topic, At: 6}}})
			require.NoError(t, err)

			consumer := start(name)
			consumer.Await("it has reset its position", func() bool { return c.committed(topic) != 2 })
			consumer.Await("it reads new records", func() bool {
				c.produce(topic, 1, "new") // one of them comes after it has asked for the latest offset
				return slices.Contains(printed(consumer), "new")
			})
			require.Zero(t, consumer.Stop())
			require.Equal(t, want, slices.Compact(printed(consumer)))
		})
	}
}
