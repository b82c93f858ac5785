package objectstore

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/interop"
)

const (
	tieredTopic      = "events"
	tieredPartitions = 4
)

// ledger is the model of the tiered topic. It knows only what the producers sent, and the offsets
// that the server acknowledged. A record's content follows from its id.
type ledger struct {
	noise   []byte
	since   int64
	entries [tieredPartitions][]entry // by offset
	aborted map[int]bool              // by transaction
	records int64
	bytes   int64
}

type entry struct {
	offset, id  int64
	transaction int // 0 outside of transactions
}

// newLedger dates the records in the future. Markers have the server's time, and would otherwise be
// the answer to every look-up by time.
func newLedger() *ledger {
	return &ledger{noise: random(1 << 20), since: time.Now().Add(24 * time.Hour).UnixMilli(), aborted: map[int]bool{}}
}

// timestamp rises with the id, but not steadily.
func (l *ledger) timestamp(id int64) int64 { return l.since + id + id*7919%50 }

func (l *ledger) record(id int64) *kgo.Record {
	return &kgo.Record{
		Topic: tieredTopic, Partition: int32(id % tieredPartitions), Timestamp: time.UnixMilli(l.timestamp(id)),
		Key: binary.BigEndian.AppendUint64(nil, uint64(id)), Value: l.noise[id*104_729%1_000_003:][:id*613%8191],
	}
}

// produce sends at least n bytes, spread over all partitions.
func (l *ledger) produce(t *testing.T, producer *kgo.Client, transaction int, n int64) {
	var records []*kgo.Record
	first := l.records
	for end := l.bytes + n; l.bytes < end || l.records%tieredPartitions != 0; l.records++ {
		r := l.record(l.records)
		records, l.bytes = append(records, r), l.bytes+int64(len(r.Value))
		producer.Produce(t.Context(), r, func(_ *kgo.Record, err error) { assert.NoError(t, err) })
	}
	require.NoError(t, producer.Flush(t.Context()))
	require.False(t, t.Failed())
	for i, r := range records {
		l.entries[r.Partition] = append(l.entries[r.Partition], entry{r.Offset, first + int64(i), transaction})
	}
}

// query is a line of AnswerQueries.java.
type query struct {
	kind        string // time, read_committed or read_uncommitted
	partition   int32
	first, last int64
}

// digest sums up records as AnswerQueries.java does.
type digest struct {
	count int
	sum   uint32
}

func (d *digest) add(offset int64, r *kgo.Record) {
	numbers := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(offset)), uint64(r.Timestamp.UnixMilli()))
	for _, b := range [][]byte{numbers, r.Key, r.Value} {
		d.sum = crc32.Update(d.sum, crc32.IEEETable, b)
	}
	d.count++
}

func (d *digest) String() string { return fmt.Sprint(d.count, " ", d.sum) }

func (l *ledger) answer(q query) string {
	var d digest
	for _, e := range l.entries[q.partition] {
		switch {
		case q.kind == "time" && l.timestamp(e.id) >= q.first:
			return fmt.Sprint(e.offset, " ", l.timestamp(e.id))
		case q.kind == "time", e.offset < q.first, e.offset > q.last, q.kind == "read_committed" && l.aborted[e.transaction]:
		default:
			d.add(e.offset, l.record(e.id))
		}
	}
	return d.String()
}

var isolations = []string{"read_uncommitted", "read_committed"}

// whole reads a partition from its start to its end.
func (l *ledger) whole(isolation string, partition int32) query {
	entries := l.entries[partition]
	return query{isolation, partition, 0, entries[len(entries)-1].offset}
}

// samples returns n look-ups by time, and n short reads from random offsets. Some of the reads begin
// inside of aborted transactions.
func (l *ledger) samples(rng *rand.Rand, n int) (queries []query) {
	for i := range n {
		partition := rng.Int32N(tieredPartitions)
		entries := l.entries[partition]
		at := rng.IntN(len(entries) - 20)
		visible := slices.IndexFunc(entries[at+19:], func(e entry) bool { return !l.aborted[e.transaction] })
		queries = append(queries,
			query{isolations[i%2], partition, entries[at].offset, entries[at+19+visible].offset},
			query{"time", partition, l.timestamp(entries[rng.IntN(len(entries))].id) - rng.Int64N(3), 0})
	}
	return queries
}

// check has both clients answer their queries at the same time, and compares the answers with the model.
func (l *ledger) check(t *testing.T, addr string, byFranz, byJava []query) {
	java, franz := startJava(t, addr, byJava), startFranz(t, addr, byFranz)
	for name, c := range map[string]struct {
		queries []query
		answers []string
	}{"franz-go": {byFranz, franz()}, "Java": {byJava, java()}} {
		require.Len(t, c.answers, len(c.queries), name)
		for i, q := range c.queries {
			require.Equal(t, l.answer(q), c.answers[i], "%s: %+v", name, q)
		}
	}
}

func startJava(t *testing.T, addr string, queries []query) (answers func() []string) {
	if len(queries) == 0 {
		return func() []string { return nil }
	}
	var lines strings.Builder
	for _, q := range queries {
		fmt.Fprintln(&lines, q.kind, q.partition, q.first, q.last)
	}
	path := filepath.Join(t.TempDir(), "queries")
	require.NoError(t, os.WriteFile(path, []byte(lines.String()), 0o644))
	java := interop.StartJava(t, "AnswerQueries", addr, tieredTopic, path)
	return func() (answers []string) {
		require.Zero(t, java.Wait())
		for _, m := range regexp.MustCompile(`(?m)^answer (.*\d)`).FindAllStringSubmatch(java.Output(), -1) {
			answers = append(answers, m[1])
		}
		return answers
	}
}

func startFranz(t *testing.T, addr string, queries []query) (answers func() []string) {
	done := make(chan []string, 1)
	go func() {
		var answers []string
		for _, q := range queries {
			answer, err := askFranz(t.Context(), addr, q)
			if err != nil {
				done <- append(answers, slices.Repeat([]string{err.Error()}, len(queries)-len(answers))...)
				return
			}
			answers = append(answers, answer)
		}
		done <- answers
	}()
	return func() []string { return <-done }
}

func askFranz(ctx context.Context, addr string, q query) (string, error) {
	from, isolation := kgo.NewOffset().At(q.first), kgo.ReadUncommitted()
	switch q.kind {
	case "time":
		from = kgo.NewOffset().AfterMilli(q.first)
	case "read_committed":
		isolation = kgo.ReadCommitted()
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.MetadataMinAge(100*time.Millisecond), kgo.FetchIsolationLevel(isolation),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{tieredTopic: {q.partition: from}}))
	if err != nil {
		return "", err
	}
	defer client.Close()
	for d := new(digest); ; {
		poll, cancel := context.WithTimeout(ctx, 2*time.Minute)
		fetches := client.PollFetches(poll)
		cancel()
		if err := fetches.Err(); err != nil {
			return "", err
		}
		for r := range fetches.RecordsAll() {
			if q.kind == "time" {
				return fmt.Sprint(r.Offset, " ", r.Timestamp.UnixMilli()), nil
			}
			if d.add(r.Offset, r); r.Offset >= q.last {
				return d.String(), nil
			}
		}
	}
}
