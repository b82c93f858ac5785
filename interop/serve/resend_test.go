package serve_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/forward"
	"github.com/seglog/seglog/interop"
)

// At a restart Kafka forgets a producer whose timestamps are a day old, and all but the last batch of any other.
func TestEachSenderStoresEachRecordOnceIfKafkaRestartsWithLostAnswers(t *testing.T) {
	t.Parallel()
	const total, answered = 3000, 6 // records of each topic, and its requests before the first lost answer
	link := interop.StartLongLink(t)
	requests := map[string]*atomic.Int64{"append-old": {}, "append-new": {}, "copy-old": {}, "forward-old": {}}
	var restarted atomic.Bool
	link.LoseAnswers(func(request []byte) bool {
		for topic, n := range requests {
			if kmsg.Key(binary.BigEndian.Uint16(request)) == kmsg.Produce && bytes.Contains(request[:min(len(request), 100)], []byte(topic)) {
				return n.Add(1) > answered && !restarted.Load()
			}
		}
		return false
	})
	broker := interop.StartKafka(t, interop.BrokerOptions{Link: link})
	c, url := at(t, broker.Addr), "kafka://"+link.Addr
	for topic := range requests {
		c.create(topic, 1, "max.message.bytes=15000") // so that a copy has several batches in flight too
	}
	link.SetRoundTrip(50 * time.Millisecond)

	old := time.Now().Add(-48 * time.Hour)
	value := func(n int) string { return fmt.Sprintf("%0100d", n) }
	source := func(topic string) *seglog.Dir {
		dir, err := seglog.OpenDir(t.TempDir(), seglog.AppDirOptions())
		require.NoError(t, err)
		t.Cleanup(func() { dir.Close() })
		log, err := dir.EnsurePartition(topic, 0)
		require.NoError(t, err)
		for n := 0; n < total; n += 100 {
			var batch []seglog.Record
			for i := range 100 {
				batch = append(batch, seglog.Record{Timestamp: old.UnixMilli(), Value: []byte(value(n + i))})
			}
			_, err = log.Append(batch, nil)
			require.NoError(t, err)
		}
		return dir
	}
	commands := map[string]*interop.Process{}
	for topic, at := range map[string]time.Time{"append-old": old, "append-new": time.Now()} {
		var input strings.Builder
		for n := range total {
			fmt.Fprintf(&input, "{\"time\":%q,\"value\":%q}\n", at.UTC().Format(time.RFC3339), value(n))
		}
		cmd := logtool(t, "append", url+"/"+topic, "--input", "json", "--timeout", "5m")
		cmd.Stdin = strings.NewReader(input.String())
		commands[topic] = interop.StartProcess(t, cmd)
	}
	copied := source("copy-old")
	require.NoError(t, copied.Close())
	commands["copy-old"] = interop.StartProcess(t, logtool(t, "copy", copied.Path(), url, "--timeout", "5m"))
	forwarder, err := forward.Start(source("forward-old"), url, forward.Options{Name: "forwarder"})
	require.NoError(t, err)
	defer forwarder.Stop()

	for topic, n := range requests {
		interop.Await(t, topic+" has a batch without an answer", func() bool { return n.Load() > answered && c.size(topic) > 100*(answered+1) })
	}
	broker.Stop()
	restarted.Store(true)
	broker.Start()

	for topic, command := range commands {
		assert.Zero(t, command.Wait(), "%s: %s", topic, command.Output())
	}
	assert.Contains(t, commands["append-old"].Output(), "appended 3,000 records at offsets [0, 3000)")
	interop.Await(t, "the forwarder is done", func() bool { return forwarder.Stats().Records >= total })
	for topic := range requests {
		t.Run(topic, func(t *testing.T) {
			got := at(t, broker.Addr).read(topic, 0, -1, kgo.ReadCommitted())
			require.Equal(t, total, len(got))
			for n, r := range got {
				require.Contains(t, r.text, value(n))
			}
		})
	}
}
