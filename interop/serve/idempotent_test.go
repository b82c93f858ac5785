package serve_test

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

// startLibrdkafka returns a function that sends values to "orders", and waits until they are stored.
func startLibrdkafka(t *testing.T, addr string) func(values ...string) {
	program := append(interop.Python(t, "clients/requirements.txt"), "clients/idempotent.py", addr, "orders")
	cmd := exec.CommandContext(limited(t), program[0], program[1:]...)
	in, err := cmd.StdinPipe()
	require.NoError(t, err)
	p := interop.StartProcess(t, cmd)
	return func(values ...string) {
		fmt.Fprintln(in, strings.Join(values, " "))
		p.Await("the records are stored", func() bool { return slices.Contains(printed(p), values[len(values)-1]) })
	}
}

func requireInOrder(t *testing.T, addr string, want []string) {
	c := at(t, addr)
	require.Equal(t, len(want), c.size("orders"))
	var got []string
	for _, r := range c.consume("orders", len(want)) {
		got = append(got, string(r.Value))
	}
	require.Equal(t, want, got)
}

func TestLibrdkafkaGoesOnInARecreatedTopic(t *testing.T) {
	t.Parallel()
	b := servertest.New(t, servertest.WithTopic("orders", 1))
	send := startLibrdkafka(t, b.Addr())
	send("first")
	for round := range 2 {
		_, err := at(t, b.Addr()).admin.DeleteTopic(limited(t), "orders")
		require.NoError(t, err)
		b.CreateTopic("orders", 1)
		if round == 1 { // the delay lets the client send further batches before it learns of the refusal
			b.Inject(kmsg.Produce, 1, server.Fault{ErrorCode: servertest.NotEnoughReplicas, Delay: 200 * time.Millisecond})
		}
		values := numbers(10*round, 10*round+10)
		send(values...)
		requireInOrder(t, b.Addr(), values)
	}
}

func TestLibrdkafkaGoesOnWithAServerThatStartsEmpty(t *testing.T) {
	t.Parallel()
	s := interop.StartServer(t, "")
	send := startLibrdkafka(t, s.Addr)
	send("first")
	s.Stop()
	s.LogDir = t.TempDir()
	s.Start()
	send(numbers(0, 10)...)
	requireInOrder(t, s.Addr, numbers(0, 10))
	s.Stop()
}
