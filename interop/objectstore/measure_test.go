package objectstore

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/remote"
)

const recordBytes = 1000

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}

func noise(n int) (records []seglog.Record) {
	for value := range slices.Chunk(random(n*recordBytes), recordBytes) {
		records = append(records, seglog.Record{Value: value})
	}
	return records
}

// figures are the results of one run, by name.
type figures map[string]float64

// interleave runs n variants in turn for several rounds, each round starting with the next one. It
// returns each variant's medians.
func interleave(n int, run func(variant int) figures) []figures {
	runs, medians := make([][]figures, n), make([]figures, n)
	for round := range size(1, 5) {
		for turn := range n {
			i := (round + turn) % n
			runs[i] = append(runs[i], run(i))
		}
	}
	for i, rounds := range runs {
		medians[i] = figures{}
		for name := range rounds[0] {
			var values []float64
			for _, f := range rounds {
				values = append(values, f[name])
			}
			slices.Sort(values)
			medians[i][name] = values[len(values)/2]
		}
	}
	return medians
}

// quantile is in seconds.
func quantile(took []time.Duration, q float64) float64 {
	slices.Sort(took)
	return took[int(q*float64(len(took)))].Seconds()
}

// watchMemory samples the memory that the Go runtime holds, until peak is called.
func watchMemory() (peak func() float64) {
	stop, result := make(chan struct{}), make(chan uint64, 1)
	go func() {
		samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
		for most, tick := uint64(0), time.Tick(20*time.Millisecond); ; {
			metrics.Read(samples)
			most = max(most, samples[0].Value.Uint64()-samples[1].Value.Uint64())
			select {
			case <-tick:
			case <-stop:
				result <- most
				return
			}
		}
	}()
	return func() float64 {
		close(stop)
		return float64(<-result)
	}
}

// cpuTime returns the user and system time of a process in seconds, or NaN without Linux's /proc.
func cpuTime(pid int) float64 {
	const ticksPerSecond = 100
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) < 13 {
		return math.NaN()
	}
	user, _ := strconv.ParseFloat(fields[11], 64)
	system, _ := strconv.ParseFloat(fields[12], 64)
	return (user + system) / ticksPerSecond
}

// table is in Markdown.
type table struct{ strings.Builder }

func newTable(columns ...string) *table {
	t := new(table)
	fmt.Fprintf(t, "| %s |\n| --- |%s\n", strings.Join(columns, " | "), strings.Repeat(" ---: |", len(columns)-1))
	return t
}

// row takes a format with a bar between the cells.
func (t *table) row(format string, cells ...any) {
	fmt.Fprintf(t, "| %s |\n", strings.ReplaceAll(fmt.Sprintf(format, cells...), "|", " | "))
}

func (t *table) print() {
	if *full {
		fmt.Println(t.String())
	}
}

// distant delays each request, and notes which objects are read.
type distant struct {
	remote.Store
	delay time.Duration
	read  sync.Map
}

func (d *distant) travel() { time.Sleep(d.delay) } // the simulated network

func (d *distant) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	d.travel()
	return d.Store.Create(ctx, key, body, size)
}

func (d *distant) Read(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	d.travel()
	d.read.Store(key, true)
	return d.Store.Read(ctx, key, position, length)
}

func (d *distant) List(ctx context.Context, prefix, after string) ([]remote.Object, bool, error) {
	d.travel()
	return d.Store.List(ctx, prefix, after)
}

func (d *distant) Delete(ctx context.Context, keys ...string) error {
	d.travel()
	return d.Store.Delete(ctx, keys...)
}

// discarding reads each object, and keeps only its size and its first bytes. That is enough for a
// writer, and costs almost no time and memory.
type discarding struct {
	remote.Store
	sizes sync.Map
}

func newDiscarding() *discarding { return &discarding{Store: simstore.New().Client()} }

func (d *discarding) Create(ctx context.Context, key string, body io.Reader, size int64) error {
	first := make([]byte, min(size, 16<<10))
	if _, err := io.ReadFull(body, first); err != nil {
		return err
	}

	if _, err := io.CopyN(struct{ io.Writer }{io.Discard}, body, size-int64(len(first))); err != nil { // in pieces of 32 KiB, as HTTP does
		return err
	}
	d.sizes.LoadOrStore(key, size)
	return d.Store.Create(ctx, key, bytes.NewReader(first), int64(len(first)))
}

func (d *discarding) List(ctx context.Context, prefix, after string) ([]remote.Object, bool, error) {
	page, more, err := d.Store.List(ctx, prefix, after)
	for i, o := range page {
		size, _ := d.sizes.Load(o.Key)
		page[i].Size = size.(int64)
	}
	return page, more, err
}

// touchFreeMemory makes a virtual machine's host back n bytes of free memory. Otherwise each new page
// of the page cache waits for the host, which takes longer than the append that needs it.
func touchFreeMemory(n int) {
	memory := make([]byte, n)
	for i := 0; i < n; i += 4 << 10 {
		memory[i] = 1
	}
	debug.FreeOSMemory()
}
