package serve_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/record"
)

// erasedShapes have a word for each batch, in which "x" is an erased record and "." another one. The word "|" begins
// a segment.
var erasedShapes = []string{
	"x x. .",                // the start
	". . x x x .x. .",       // the middle
	". . x",                 // the tail
	". . ..x",               // the tail of the last batch
	". . x x | ..x | .",     // the tails of sealed segments
	"x x | x | . .",         // the first segments
	". . | x xx | x | . .x", // other whole segments
	"x x",                   // everything
}

// The writers of an erasedPartition.
const (
	noProducer    = "none"
	idempotent    = "idempotent"
	twoProducers  = "two"
	transactional = "transactional"
	// emptied is a log as release 0.8.0 left it, with an empty batch for each erased batch of a producer.
	emptied = "emptied"
	// gapped has no batch for those offsets, as after a repair, a copy by time, or a truncation among compacted offsets.
	gapped = "gapped"
)

type erasedPartition struct {
	shape, writer string
	codec         record.Codec

	kept []seglog.Record
	end  int64
}

func (p *erasedPartition) String() string { return fmt.Sprintf("%q/%s/%v", p.shape, p.writer, p.codec) }

func erasedPartitions(writers ...string) (all []*erasedPartition) {
	for _, shape := range erasedShapes {
		for _, writer := range writers {
			for _, codec := range []record.Codec{record.None, record.Gzip} { // every client has gzip
				all = append(all, &erasedPartition{shape: shape, writer: writer, codec: codec})
			}
		}
	}
	return all
}

// erasedSince is the timestamp of offset 0. Each further offset is a millisecond later.
var erasedSince = time.Now().Add(-time.Hour).UnixMilli()

// write appends the shape to the log in dir, and erases its records. With `heedsStalls` it erases nothing if the
// result of a dry run says that a client may stop.
func (p *erasedPartition) write(t *testing.T, dir string, heedsStalls bool) {
	log, err := seglog.Open(dir, seglog.Options{Sync: seglog.SyncNever, Compression: p.codec, SegmentIndexBytes: 4096, RetentionTime: -1})
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()
	sequences := map[int64]int32{}
	for i, word := range strings.Fields(p.shape) {
		if word == "|" {
			_, err := log.Roll()
			require.NoError(t, err)
			continue
		}
		producer := &seglog.Producer{ID: 1_000_000, Transactional: p.writer == transactional}
		if p.writer == twoProducers {
			producer.ID += int64(i % 2)
		}
		producer.Sequence = sequences[producer.ID]
		sequences[producer.ID] += int32(len(word))
		if p.writer == noProducer {
			producer = nil
		}
		p.appendBatch(t, log, word, producer)
	}
	erase := &seglog.EraseOptions{Keys: [][]byte{[]byte("x")}, DryRun: true}
	plan, err := log.Erase(t.Context(), erase)
	require.NoError(t, err)
	stalls := len(plan.Clients.Stalls) > 0
	if erase.DryRun = false; !stalls || !heedsStalls {
		_, err = log.Erase(t.Context(), erase)
		require.NoError(t, err)
	}
	for r, err := range log.Records(t.Context(), 0, nil) {
		require.NoError(t, err)
		p.kept = append(p.kept, seglog.Record{Offset: r.Offset, Timestamp: r.Timestamp, Value: slices.Clone(r.Value)})
	}
	if end := p.end; log.Offsets().End < end { // after the erasure, which would cover this gap
		p.end++
		p.appendBatch(t, log, ".", nil)
		require.NoError(t, log.TruncateTo(end))
	}
	p.end = log.Offsets().End
}

func (p *erasedPartition) appendBatch(t *testing.T, log *seglog.Log, word string, producer *seglog.Producer) {
	base := max(p.end, log.Offsets().End)
	p.end = base + int64(len(word))
	var records []seglog.Record
	for i, kind := range word {
		offset := base + int64(i)
		value := fmt.Appendf(nil, "value %v at %d %s", p, offset, strings.Repeat("z", 100))
		records = append(records, seglog.Record{Key: []byte{byte(kind)}, Value: value, Timestamp: erasedSince + offset})
	}
	var err error
	if p.writer == emptied && !strings.Contains(word, ".") {
		_, err = log.AppendReplicated(record.AppendEmptyBatch(nil, record.BatchHeader{
			BaseOffset: base, LastOffsetDelta: int32(len(word) - 1), MaxTimestamp: records[len(word)-1].Timestamp,
			ProducerID: producer.ID, BaseSequence: producer.Sequence,
		}), nil)
	} else if p.writer == gapped && strings.Contains(word, ".") {
		var b record.Builder
		b.Reset(record.BuilderOptions{BaseOffset: base, Codec: p.codec})
		for _, r := range records {
			require.NoError(t, b.Append(r))
		}
		var batch []byte
		batch, err = b.Build()
		require.NoError(t, err)
		_, err = log.AppendReplicated(batch, nil)
	} else if p.writer != gapped {
		_, err = log.Append(records, &seglog.AppendOptions{Producer: producer})
	}
	require.NoError(t, err)
	if p.writer == transactional {
		_, err := log.EndTransaction(*producer, seglog.Commit, nil)
		require.NoError(t, err)
	}
}

// TestEveryClientReadsAnErasedLog gives each client a topic with a partition for each kind of erasure.
func TestEveryClientReadsAnErasedLog(t *testing.T) {
	t.Parallel()
	eachReader(t, func(t *testing.T, library string, read reader) {
		s := interop.StartServer(t, "", quickHeartbeats)
		partitions := erasedPartitions(noProducer, idempotent, twoProducers, transactional, emptied, gapped)
		at(t, s.Addr).create(library, int32(len(partitions)))
		s.Stop()
		for n, p := range partitions {
			p.write(t, filepath.Join(s.LogDir, fmt.Sprint(library, "-", n)), false)
		}
		s.Start()
		c := at(t, s.Addr)
		c.findsByTime(library, partitions)
		c.readsOn(library, partitions, read)
		s.Stop()
	})
}

// On Kafka, kafkajs and kafka-go get only the erasures whose result does not warn of them.
func TestEveryClientReadsAnErasedLogFromKafka(t *testing.T) {
	t.Parallel()
	broker := interop.StartKafka(t, interop.BrokerOptions{Config: map[string]string{"log.index.size.max.bytes": "4096"}})
	eachReader(t, func(t *testing.T, library string, read reader) {
		partitions := erasedPartitions(noProducer, idempotent, twoProducers, transactional)
		c := at(t, broker.Addr)
		c.create(library, int32(len(partitions)))
		interop.Await(t, "the partitions exist", func() bool {
			ends, err := c.admin.ListEndOffsets(limited(t), library)
			return err == nil && ends.Error() == nil && len(ends[library]) == len(partitions)
		})
		broker.Stop()
		for n, p := range partitions {
			p.write(t, filepath.Join(broker.LogDir, fmt.Sprint(library, "-", n)), library == "kafkajs" || library == "kafka-go")
		}
		broker.Start()
		c = at(t, broker.Addr)
		interop.Await(t, "the partitions have a leader", func() bool { return c.size(library) == endsOf(partitions) })
		c.findsByTime(library, partitions)
		c.readsOn(library, partitions, read)
	})
}

func endsOf(partitions []*erasedPartition) (sum int) {
	for _, p := range partitions {
		sum += int(p.end)
	}
	return sum
}

// reader starts a consumer of a topic. The result waits until it has n values, and returns all that it has.
type reader func(c cluster, topic string) (await func(n int) []string)

// eachReader runs a subtest for each client library, one after the other.
func eachReader(t *testing.T, test func(t *testing.T, library string, read reader)) {
	for library, program := range groupClients(t) {
		t.Run(library, func(t *testing.T) {
			test(t, library, func(c cluster, topic string) func(int) []string {
				p := interop.StartProcess(t, exec.CommandContext(limited(t), program[0], slices.Concat(program[1:], []string{library, c.addr, topic})...))
				return func(n int) (values []string) {
					p.Await(fmt.Sprint(n, " records are read"), func() bool {
						// kafka-go takes transaction markers for records.
						values = slices.DeleteFunc(printed(p), func(v string) bool { return !strings.HasPrefix(v, "value ") })
						return len(values) >= n
					})
					return values
				}
			})
		})
	}
	t.Run("franz-go", func(t *testing.T) {
		test(t, "franz-go", func(c cluster, topic string) func(int) []string {
			client, values := c.connect(kgo.ConsumeTopics(topic)), []string(nil)
			return func(n int) []string {
				for ctx := limited(t); len(values) < n; {
					fetches := client.PollFetches(ctx)
					require.NoError(t, fetches.Err())
					fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
				}
				return values
			}
		})
	})
}

// readsOn requires that a consumer gets each record once, and then those that are appended after the erased tails.
func (c cluster) readsOn(topic string, partitions []*erasedPartition, read reader) {
	var want []string
	for _, p := range partitions {
		for _, r := range p.kept {
			want = append(want, string(r.Value))
		}
	}
	await := read(c, topic)
	require.ElementsMatch(c.t, want, await(len(want)))
	time.Sleep(2 * time.Second) // lets some fetches at the erased tails expire
	for round := range 2 {
		var values []string
		for _, p := range partitions {
			values = append(values, fmt.Sprintf("value %v, new %d", p, round))
		}
		c.produce(topic, len(partitions), values...)
		want = append(want, values...)
	}
	require.ElementsMatch(c.t, want, await(len(want)))
}

// findsByTime requires that a look-up by time finds the first record that is new enough.
func (c cluster) findsByTime(topic string, partitions []*erasedPartition) {
	times := []int64{0}
	for offset := range int64(16) {
		times = append(times, erasedSince+offset)
	}
	for _, timestamp := range times {
		found, err := c.admin.ListOffsetsAfterMilli(limited(c.t), timestamp, topic)
		require.NoError(c.t, err)
		require.NoError(c.t, found.Error())
		for n, p := range partitions {
			want, got := p.end, found[topic][int32(n)].Offset // kadm answers with the log end if no record is found
			if i := slices.IndexFunc(p.kept, func(r seglog.Record) bool { return r.Timestamp >= timestamp }); i >= 0 {
				want = p.kept[i].Offset
			}
			if p.writer == transactional { // an earlier marker has a later timestamp
				want = min(want, got)
			}
			require.Equal(c.t, want, got, "%v at time %d", p, timestamp-erasedSince)
		}
	}
}
