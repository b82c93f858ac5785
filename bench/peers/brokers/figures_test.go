//go:build linux

package brokers

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

var (
	records = flag.Int("records", 2_000_000, "records of a throughput round")
	trips   = flag.Int("trips", 3000, "records of a latency round")
	warmups = flag.Int("warmups", 5, "rounds that do not count")
	rounds  = flag.Int("rounds", 3, "rounds that count")
)

var value = bytes.Repeat([]byte("0123456789"), 10)

// TestFigures prints a table in Markdown.
func TestFigures(t *testing.T) {
	var all table
	for _, policy := range []string{"never", "always"} {
		b, note := startSeglog(t, policy), all.column("seglog `--sync "+policy+"`")
		b.firstRecord(note)
		b.measure(*warmups, note)
		b.Kill()
	}
	b, note := startKafka(t), all.column("Kafka")
	b.firstRecord(note)
	b.measure(*warmups, note)
	b.settings = map[string]*string{"flush.messages": kadm.StringPtr("1")}
	b.measure(1, all.column("Kafka `flush.messages=1`")) // its JVM is warm
	all.print()
}

type notes func(row string, figure float64)

func (b *broker) firstRecord(note notes) {
	b.roundTrips(1)
	note("start to the first record read, ms", time.Since(b.started).Seconds()*1000)
	note("resident memory then, MiB", b.memory("VmRSS"))
}

func (b *broker) measure(warmups int, note notes) {
	for range warmups {
		b.round(func(string, float64) {})
	}
	for range *rounds {
		b.round(note)
	}
	note("peak resident memory, MiB", b.memory("VmHWM"))
}

func (b *broker) round(note notes) {
	topic, millions := b.newTopic(4), float64(*records)/1e6
	timed := func(name string, work func(topic string)) {
		unix.Sync() // earlier writes must not slow this part down
		cpu, start := b.cpu(), time.Now()
		work(topic)
		note(name+", million records/s", millions/time.Since(start).Seconds())
		note(name+", server CPU ms per million", (b.cpu()-cpu).Seconds()*1000/millions)
	}
	timed("produce", b.produce)
	timed("consume", b.consume)
	times := b.roundTrips(*trips)
	slices.Sort(times)
	note("produce to consume p50, µs", float64(times[len(times)/2].Microseconds()))
	note("produce to consume p99, µs", float64(times[len(times)*99/100].Microseconds()))
}

func (b *broker) produce(topic string) {
	client := b.connect(kgo.MaxBufferedRecords(50_000))
	defer client.Close()
	var acked atomic.Int64
	count := func(_ *kgo.Record, err error) {
		if err == nil {
			acked.Add(1)
		}
	}
	for range *records {
		client.Produce(context.Background(), &kgo.Record{Topic: topic, Value: value}, count)
	}
	require.NoError(b.t, client.Flush(b.t.Context()))
	require.EqualValues(b.t, *records, acked.Load())
}

func (b *broker) consume(topic string) {
	// A fetch of only finished partitions would otherwise idle for seconds.
	client := b.connect(kgo.ConsumeTopics(topic), kgo.FetchMaxWait(10*time.Millisecond))
	defer client.Close()
	for n := 0; n < *records; {
		fetches := client.PollFetches(b.t.Context())
		require.NoError(b.t, fetches.Err())
		n += fetches.NumRecords()
	}
}

// roundTrips times single records until each is both acknowledged and read.
func (b *broker) roundTrips(n int) (times []time.Duration) {
	topic := b.newTopic(1)
	client := b.connect(kgo.ConsumeTopics(topic), kgo.ProducerLinger(0))
	defer client.Close()
	for range n {
		start := time.Now()
		require.NoError(b.t, client.ProduceSync(b.t.Context(), &kgo.Record{Topic: topic, Value: value}).FirstErr())
		require.Equal(b.t, 1, client.PollFetches(b.t.Context()).NumRecords())
		times = append(times, time.Since(start))
	}
	return times
}

type table struct {
	rows, names []string
	columns     []map[string][]float64
}

func (t *table) column(name string) notes {
	figures := map[string][]float64{}
	t.names, t.columns = append(t.names, name), append(t.columns, figures)
	return func(row string, figure float64) {
		if !slices.Contains(t.rows, row) {
			t.rows = append(t.rows, row)
		}
		figures[row] = append(figures[row], figure)
	}
}

func (t *table) print() {
	fmt.Printf("| | %s |\n| --- |%s\n", strings.Join(t.names, " | "), strings.Repeat(" ---: |", len(t.names)))
	for _, row := range t.rows {
		fmt.Printf("| %s |", row)
		for _, column := range t.columns {
			fmt.Printf(" %s |", cell(slices.Sorted(slices.Values(column[row]))))
		}
		fmt.Println()
	}
}

// cell is the median, with the range.
func cell(sorted []float64) string {
	text := func(f float64) string {
		if f < 10 {
			return fmt.Sprintf("%.1f", f)
		}
		return fmt.Sprintf("%.0f", f)
	}
	switch n := len(sorted); n {
	case 0:
		return ""
	case 1:
		return text(sorted[0])
	default:
		return fmt.Sprintf("%s (%s–%s)", text(sorted[n/2]), text(sorted[0]), text(sorted[n-1]))
	}
}
