package interop

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
)

const erasedKey, erasedValue = "customer-to-forget", "value-to-forget"

// fillToErase writes batches in which erasedKey has the first, a middle, the last or every record. It also has the
// first and the last record of the log. Transactions are committed and aborted in turn.
func fillToErase(p *Producer, transactional bool) {
	n := int64(0)
	for round := range 4 {
		for i, pattern := range []string{"x..", ".x.", "..x", "xx", "..", ".", "x"} {
			var batch []Record
			for _, kind := range pattern {
				n++
				r := Record{Timestamp: firstTime + n, Key: fmt.Appendf(nil, "key-%d", n), Value: fmt.Appendf(nil, "%080d", n)}
				if kind == 'x' {
					r.Key, r.Value = []byte(erasedKey), []byte(erasedValue)
				}
				batch = append(batch, r)
			}
			if transactional {
				p.Begin()
			}
			p.Batch(batch...)
			if transactional {
				p.End((round+i)%2 == 0)
			}
		}
	}
}

// secondSegment returns the offsets of the second segment of a log.
func secondSegment(t *testing.T, dir string) (first, last int64) {
	log, err := seglog.Open(dir, seglog.Options{ReadOnly: true})
	require.NoError(t, err)
	defer log.Close()
	segments, err := log.Segments()
	require.NoError(t, err)
	require.Greater(t, len(segments), 2, dir)
	return segments[1].BaseOffset, segments[1].NextOffset - 1
}

// awaitMarkers waits until no transaction is open, because Kafka writes the markers after it has answered.
func awaitMarkers(broker *Broker, client *Client, topics []string) {
	broker.await("write the markers", clientTimeout, func(context.Context) bool {
		return !slices.ContainsFunc(topics, func(topic string) bool {
			_, end := client.Offsets(topic)
			return client.list(topic, client.admin.ListCommittedOffsets).Offset < end
		})
	})
}

func TestKafkaServesAnErasedDirectory(t *testing.T) {
	t.Parallel()
	broker := StartKafka(t, BrokerOptions{})
	client := broker.NewClient()
	codecs := map[string]string{
		"plain": "uncompressed", "gzip": "gzip", "snappy": "snappy", "lz4": "lz4", "zstd": "zstd", "txn": "uncompressed", "txn-zstd": "zstd",
	}
	topics := slices.Sorted(maps.Keys(codecs))
	transactional := []string{"txn", "txn-zstd"}
	ends, committed := map[string]int64{}, map[string][]Record{}
	producers := map[string]*Producer{}
	for _, topic := range topics {
		client.CreateTopic(topic, with(smallSegments(1000), "compression.type", codecs[topic], "retention.ms", "-1"))
		var opts []kgo.Opt
		if slices.Contains(transactional, topic) {
			opts = append(opts, kgo.TransactionalID(topic))
		}
		producers[topic] = client.ProduceIdempotent(topic, opts...)
		defer producers[topic].Close()
		fillToErase(producers[topic], opts != nil)
	}
	awaitMarkers(broker, client, transactional)
	all := client.ConsumeWithJava(topics...)
	for _, topic := range topics {
		_, ends[topic] = client.Offsets(topic)
		committed[topic] = client.ConsumeCommitted(topic, 0)
	}
	broker.Stop()

	tool := BuildLogtool(t)
	for _, topic := range topics {
		args, first, last := []string{"erase", topic, "--key", erasedKey, "--yes"}, int64(-1), int64(-1)
		if !slices.Contains(transactional, topic) { // markers cannot be erased
			first, last = secondSegment(t, filepath.Join(broker.LogDir, topic+"-0"))
			args = append(args, "--offset", fmt.Sprintf("%d-%d", first, last))
		}
		res := tool.Run(broker.LogDir, args...)
		require.Zero(t, res.Exit, res.Stderr)
		erased := func(r Record) bool { return string(r.Key) == erasedKey || first <= r.Offset && r.Offset <= last }
		all[topic], committed[topic] = slices.DeleteFunc(all[topic], erased), slices.DeleteFunc(committed[topic], erased)
		require.NotEmpty(t, committed[topic])
	}
	res := tool.Run(broker.LogDir, "verify", ".")
	require.Zero(t, res.Exit, res.Stdout+res.Stderr)
	require.NoError(t, filepath.WalkDir(broker.LogDir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		require.False(t, bytes.Contains(content, []byte(erasedKey)) || bytes.Contains(content, []byte(erasedValue)), path)
		return err
	}))

	broker.Start()
	require.Equal(t, all, client.ConsumeWithJava(topics...))
	for _, topic := range topics {
		start, end := client.Offsets(topic)
		require.Equal(t, [2]int64{0, ends[topic]}, [2]int64{start, end}, topic)

		// The producer whose last batch was erased goes on.
		p, next := producers[topic], Record{Offset: end, Timestamp: firstTime + 1000, Key: []byte("next"), Value: []byte("next"), Headers: []Header{}}
		if slices.Contains(transactional, topic) {
			p.Begin()
		}
		p.Batch(next)
		if slices.Contains(transactional, topic) {
			p.End(kgo.TryCommit)
		}
		committed[topic] = append(committed[topic], next)
	}
	awaitMarkers(broker, client, transactional)
	for _, topic := range topics {
		require.Equal(t, committed[topic], client.ConsumeCommitted(topic, 0), topic)
	}
	requireNoComplaint(t, broker, 0)
}
