package serve_test

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/interop"
)

// The second of two brokers is first frozen, then killed, and then removed from the metadata.
func TestNothingPartialIsShownAsComplete(t *testing.T) {
	t.Parallel()
	config := map[string]string{"offsets.topic.num.partitions": "2", "transaction.state.log.num.partitions": "2", "broker.session.timeout.ms": "900000"}
	first := interop.StartKafka(t, interop.BrokerOptions{Config: config})
	config["node.id"] = "2"
	second := interop.StartKafka(t, interop.BrokerOptions{Config: config, Join: first})
	c, url := at(t, first.Addr), "kafka://"+second.Addr+","+first.Addr
	c.create("orders", 2)
	c.produce("orders", 2, numbers(0, 14)...)
	for _, name := range []string{"a", "b"} { // each broker coordinates one group and one id
		interop.Await(t, "the group has committed", func() bool {
			return c.admin.CommitAllOffsets(limited(t), name, kadm.Offsets{"orders": {0: {Topic: "orders", LeaderEpoch: -1}, 1: {Topic: "orders", Partition: 1, LeaderEpoch: -1}}}) == nil
		})
		_, _, err := c.connect(kgo.TransactionalID(name)).ProducerID(limited(t))
		require.NoError(t, err)
	}
	kept, lost := "a", "b"
	if c.admin.FindGroupCoordinators(limited(t), "a")["a"].NodeID == 2 {
		kept, lost = lost, kept
	}
	console := consoleOf(t, interop.StartProcess(t, logtool(t, "console", url, "--listen", "127.0.0.1:0")))
	page := func(path string) string {
		began := time.Now()
		answer, err := http.Get(console + path)
		require.NoError(t, err)
		defer answer.Body.Close()
		body, err := io.ReadAll(answer.Body)
		require.NoError(t, err)
		t.Logf("%s: %v", path, time.Since(began).Round(10*time.Millisecond))
		return strings.Join(strings.Fields(html.UnescapeString(regexp.MustCompile(`<[^>]*>`).ReplaceAllString(string(body), " "))), " ")
	}
	interop.Await(t, "the page is complete", func() bool { return regexp.MustCompile(`a 14 .* b 14 `).MatchString(page("/groups")) })

	check := func(cause string, commands bool) {
		// On a busy machine the broker that runs may miss the time limit too.
		eventually := func(path, want string) {
			var got string
			for range 5 {
				if got = page(path); regexp.MustCompile(want).MatchString(got) {
					return
				}
			}
			assert.Regexp(t, want, got, path)
		}
		eventually("/groups", fmt.Sprintf(`Groups incomplete .*some groups may be missing: %s.* %s 7 unknown in 1 partition `, cause, kept))
		eventually("/groups/"+kept, `Lag 7 unknown in 1 partition `)
		eventually("/groups/"+lost, `Service Unavailable`)
		eventually("/topics", `orders 1 partition unreadable 2 delete - - `)
		eventually("/topics/orders", `Records - Size - .* Value Size \d (broker 2 at \S+ is down|the partition has no leader)`)
		eventually("/health", `broker 2|has no leader`)
		if !commands {
			return
		}
		for command, want := range map[string]string{"offsets list": kept + ` +orders .*may be missing`, "offsets groups": kept + ` +Classic.*may be missing`, "transactions list": `Empty.*may be missing`} {
			cmd := logtool(t, append(strings.Fields(command), url, "--timeout", "4s")...)
			out, _ := cmd.CombinedOutput()
			assert.Regexp(t, "(?s)"+want, string(out), command)
			assert.Equal(t, 1, cmd.ProcessState.ExitCode(), command)
		}
	}
	require.NoError(t, syscall.Kill(second.Pid(), syscall.SIGSTOP))
	check(`broker 2 at \S+ is down: no answer within 2s`, false)
	second.Kill()
	check(`broker 2 at \S+ is down`, true)
	// Ask only the first broker: another test may have taken the port of the second.
	seed := c.connect().SeedBrokers()[0]
	interop.Await(t, "the metadata lacks the broker", func() bool {
		if _, err := (&kmsg.UnregisterBrokerRequest{BrokerID: 2}).RequestWith(limited(t), seed); err != nil {
			return false
		}
		metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(limited(t), seed)
		return err == nil && len(metadata.Brokers) == 1
	})
	check(`__consumer_offsets-\d has no leader`, true)
}
