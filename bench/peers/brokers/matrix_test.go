//go:build linux

package brokers

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

var (
	floodBytes = flag.Int("bytes", 40<<20, "bytes of values in a flood of the matrix")
	paced      = flag.Int("paced", 2000, "records whose latency a row of the matrix measures")
	rows       = flag.String("rows", "", "run only the rows of the matrix whose names begin like one of these, such as '100 B,1024 B lz4 16'")
)

// pacedRate is in records a second, of all clients together.
const pacedRate = 2000

// load is a row of the matrix.
type load struct {
	size, clients int
	codec         string
}

func loads() (all []load) {
	for _, size := range []int{100, 1024} {
		for _, codec := range []string{"plain", "lz4"} {
			for _, clients := range []int{1, 16, 256} {
				if name := fmt.Sprintf("%d B %s %d ", size, codec, clients); chosen(name) {
					all = append(all, load{size, clients, codec})
				}
			}
		}
	}
	return all
}

// chosen compares whole words, so that 1 client is not 16.
func chosen(row string) bool {
	return *rows == "" || slices.ContainsFunc(strings.Split(*rows, ","), func(start string) bool {
		return strings.HasPrefix(row, strings.TrimSpace(start)+" ")
	})
}

// TestMatrix prints a table in Markdown for each sync policy. A cell has the medians of
// seglog / Kafka.
func TestMatrix(t *testing.T) {
	require.NotEmpty(t, loads(), "no row begins with %q", *rows)
	for _, policy := range []string{"never", "always"} {
		t.Run(policy, func(t *testing.T) {
			kafka := startTunedKafka(t) // a new one, so that the partitions of the first table cost it nothing
			printStarts("Kafka", 1, func() *broker { return kafka })
			if policy == "always" {
				kafka.settings = map[string]*string{"flush.messages": kadm.StringPtr("1")}
			}
			kafka.warmUp()
			var ours *broker
			printStarts("seglog --sync "+policy, *rounds, func() *broker {
				if ours != nil {
					ours.Kill()
				}
				ours = startSeglog(t, policy)
				return ours
			})
			compare(ours, kafka, startBare(t, policy))
			fmt.Printf("\nPeak resident memory: %.0f / %.0f MiB.\n\n", ours.memory("VmHWM"), kafka.memory("VmHWM"))
		})
	}
}

// warmUp writes and reads -warm records, in large and in small requests.
func (b *broker) warmUp() {
	const size = 100
	kinds := []load{{size, 1, "plain"}, {size, 16, "lz4"}, {size, 16, "plain"}}
	for i := 0; i*max(1, *floodBytes/size) < *warmRecords; i++ {
		c := b.gather(kinds[i%len(kinds)])
		c.throughput()
		if i%4 == 0 {
			c.percentiles()
		}
		c.leave()
	}
}

// The figures of a load. The latencies follow.
const (
	produceRate = iota
	consumeRate
	cpuTime
)

// compare runs all loads in each round, so that a slow minute spoils no median.
func compare(ours, kafka, bare *broker) {
	a, b, floor := samples{}, samples{}, samples{}
	for round := range *rounds {
		for _, l := range loads() {
			figures := takeTurns(l, round, ours, kafka, bare)
			a[l], b[l], floor[l] = append(a[l], figures[0]), append(b[l], figures[1]), append(floor[l], figures[2])
		}
	}
	fmt.Println("| value | clients | produce, 1000/s | consume, 1000/s | CPU ms per million | Kafka ÷ seglog | floor | p50, µs | p99, µs | p99.9, µs |")
	fmt.Println("| --- |" + strings.Repeat(" ---: |", 9))
	for _, l := range loads() {
		fmt.Printf("| %d B %s | %d |", l.size, l.codec, l.clients)
		for i := range a[l][0] {
			fmt.Printf(" %.0f / %.0f |", a.median(l, i), b.median(l, i))
			if i == cpuTime {
				fmt.Printf(" %.2f | %.0f |", b.median(l, i)/a.median(l, i), floor.median(l, i))
			}
		}
		fmt.Println()
	}
}

// takeTurns floods the brokers, and then takes the latencies of all but the floor, which comes
// last. Each round starts with another broker, so that none always follows a flood.
func takeTurns(l load, round int, brokers ...*broker) [][]float64 {
	n := len(brokers)
	crowds, figures := make([]*crowd, n), make([][]float64, n)
	for turn := range n {
		i := (round + turn) % n
		crowds[i] = brokers[i].gather(l)
		defer crowds[i].leave()
		figures[i] = crowds[i].throughput()
	}
	for turn := range n - 1 {
		i := (round + turn) % (n - 1)
		figures[i] = append(figures[i], crowds[i].percentiles()...)
	}
	return figures
}

// samples has the figures of each round.
type samples map[load][][]float64

func (s samples) median(l load, figure int) float64 {
	var all []float64
	for _, round := range s[l] {
		all = append(all, round[figure])
	}
	slices.Sort(all)
	return all[len(all)/2]
}

// printStarts prints how soon n new servers hand out a record, and their memory then.
func printStarts(name string, n int, start func() *broker) {
	times, memory := make([]float64, n), make([]float64, n)
	for i := range n {
		b := start()
		times[i], memory[i] = b.firstRecord(), b.memory("VmRSS")
	}
	slices.Sort(times)
	slices.Sort(memory)
	fmt.Printf("%s: first record read after %s ms, with %s MiB resident.\n\n", name, cell(times), cell(memory))
}

// firstRecord returns the milliseconds from the start until a client has read a record.
func (b *broker) firstRecord() float64 {
	topic := b.newTopic(1)
	client := b.connect(kgo.ConsumeTopics(topic), kgo.ProducerLinger(0))
	defer client.Close()
	require.NoError(b.t, client.ProduceSync(b.t.Context(), &kgo.Record{Topic: topic, Value: value}).FirstErr())
	require.Equal(b.t, 1, client.PollFetches(b.t.Context()).NumRecords())
	return float64(time.Since(b.started).Milliseconds())
}

// text is where values are cut from. It has words that repeat, and numbers that do not.
var text = func() (b []byte) {
	for r := rand.New(rand.NewPCG(1, 1)); len(b) < 4<<20; {
		b = fmt.Appendf(b, `{"order":%d,"customer":"%x","status":"created"}`, r.Uint32(), r.Uint64())
	}
	return b
}()

// crowd is the clients of a load. The first 16 also read one partition each.
type crowd struct {
	*broker
	load
	topic            string
	writers, readers []*kgo.Client
}

func (b *broker) gather(l load) *crowd {
	partitions := min(l.clients, 16)
	c := &crowd{broker: b, load: l, topic: b.newTopic(int32(partitions))}
	codec := map[string]kgo.CompressionCodec{"plain": kgo.NoCompression(), "lz4": kgo.Lz4Compression()}[l.codec]
	for range l.clients {
		client := b.connect(kgo.ProducerBatchCompression(codec), kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerLinger(0), kgo.MaxBufferedRecords((4<<20)/l.size/l.clients), kgo.DisableClientMetrics())
		c.writers = append(c.writers, client)
	}
	c.readers = c.writers[:partitions]
	c.flood(1) // connects
	return c
}

func (c *crowd) leave() {
	for _, client := range c.writers {
		client.Close()
	}
}

// throughput writes and reads a flood, and returns the figures up to cpuTime.
func (c *crowd) throughput() []float64 {
	unix.Sync()
	touchFreeMemory(c.t, 4**floodBytes)
	each := max(1, *floodBytes/c.size/c.clients)
	thousands, cpu, start := float64(each*c.clients)/1000, c.cpu(), time.Now()
	c.flood(each)
	written := time.Now()
	for n, client := range c.readers {
		client.AddConsumePartitions(map[string]map[int32]kgo.Offset{c.topic: {int32(n): kgo.NewOffset().At(0)}})
	}
	c.read(each+1, func(*kgo.Record) {})
	figures := []float64{
		produceRate: thousands / written.Sub(start).Seconds(),
		consumeRate: thousands / time.Since(written).Seconds(),
		cpuTime:     (c.cpu() - cpu).Seconds() * 1e6 / thousands,
	}
	unix.Sync()
	runtime.GC()
	return figures
}

// percentiles returns the p50, p99 and p99.9 of the latency. It must follow throughput.
func (c *crowd) percentiles() []float64 {
	times := c.latencies(*paced)
	return []float64{times[len(times)/2], times[len(times)*99/100], times[len(times)*999/1000]}
}

// touchFreeMemory leaves n bytes of free memory that the host has backed. A virtual machine may
// give free pages back to its host, and the broker that next needs them would pay for that.
func touchFreeMemory(t *testing.T, n int) {
	memory, err := unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	require.NoError(t, err)
	_ = unix.Madvise(memory, unix.MADV_HUGEPAGE) // small pages only take longer
	for i := 0; i < n; i += 4 << 10 {
		memory[i] = 1
	}
	require.NoError(t, unix.Munmap(memory))
}

func (c *crowd) send(writer, i int, key []byte) {
	r := &kgo.Record{Topic: c.topic, Partition: int32(writer % len(c.readers)), Key: key, Value: text[i*c.size%(len(text)-c.size):][:c.size]}
	c.writers[writer].Produce(context.Background(), r, func(_ *kgo.Record, err error) {
		if err != nil {
			panic(err) // the readers would wait for ever
		}
	})
}

// flood has each writer send n records as fast as it can.
func (c *crowd) flood(n int) {
	var all sync.WaitGroup
	for w, client := range c.writers {
		all.Go(func() {
			for i := range n {
				c.send(w, i, nil)
			}
			assert.NoError(c.t, client.Flush(c.t.Context()))
		})
	}
	all.Wait()
}

// read waits for n records of each writer.
func (c *crowd) read(n int, see func(*kgo.Record)) {
	var all sync.WaitGroup
	for _, client := range c.readers {
		all.Go(func() {
			for left := n * len(c.writers) / len(c.readers); left > 0; {
				fetches := client.PollFetches(c.t.Context())
				if !assert.NoError(c.t, fetches.Err()) {
					return
				}
				fetches.EachRecord(see)
				left -= fetches.NumRecords()
			}
		})
	}
	all.Wait()
}

// latencies sends at a fixed rate, however slowly the server answers. It returns the
// sorted microseconds from each send to its read.
func (c *crowd) latencies(paced int) []float64 {
	each := (paced + c.clients - 1) / c.clients
	times, start := make([]float64, each*c.clients), time.Now()
	var seen atomic.Int64
	var sender sync.WaitGroup
	sender.Go(func() {
		for i := range times {
			time.Sleep(time.Until(start.Add(time.Duration(i) * time.Second / pacedRate))) // keeps the pace
			c.send(i%c.clients, i, binary.BigEndian.AppendUint64(nil, uint64(time.Since(start))))
		}
	})
	c.read(each, func(r *kgo.Record) {
		times[seen.Add(1)-1] = float64((time.Since(start) - time.Duration(binary.BigEndian.Uint64(r.Key))).Microseconds())
	})
	sender.Wait()
	c.flood(0) // waits for the last acknowledgements
	slices.Sort(times)
	return times
}
