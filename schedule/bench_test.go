package schedule_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/schedule"
)

// Run these with -benchtime 1x. The jobs have ids of 36 bytes, and values of 100.

const million = 1_000_000

func openOnDisk(b *testing.B) (*embedded.Node, *seglog.Log) {
	node, err := embedded.Open(b.TempDir())
	require.NoError(b, err)
	b.Cleanup(func() { node.Close() })
	log, err := node.Dir().EnsurePartition("a", 0)
	require.NoError(b, err)
	return node, log
}

func randomID(random *rand.Rand) string {
	return fmt.Sprintf("%016x%020x", random.Uint64(), random.Uint64())
}

// fill schedules jobs with random ids.
func fill(b *testing.B, s *schedule.Scheduler, count int, at func() time.Time) {
	random, jobs := rand.New(rand.NewPCG(uint64(count), 0)), make([]schedule.Job, 1000)
	for range count / len(jobs) {
		for i := range jobs {
			due := at()
			jobs[i] = schedule.Job{ID: randomID(random), At: due, Topic: "a", Value: fmt.Appendf(nil, "%0100d", due.UnixNano())}
		}
		require.NoError(b, s.Put(b.Context(), jobs...))
	}
}

func within(from time.Time, span time.Duration) func() time.Time {
	random := rand.New(rand.NewPCG(1, 1))
	return func() time.Time { return from.Add(time.Duration(random.Int64N(int64(span)))) }
}

func heap() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

// BenchmarkAMillionWait also measures how late 5,000 further jobs are, which come due within 5 seconds.
func BenchmarkAMillionWait(b *testing.B) {
	for b.Loop() {
		node, log := openOnDisk(b)
		before := heap()
		fill(b, node.Schedule(), million, within(time.Now().Add(time.Hour), time.Hour))
		b.ReportMetric((heap()-before)/million, "B/job")

		const count = 5000
		fill(b, node.Schedule(), count, within(time.Now().Add(time.Second), 5*time.Second))
		var late []time.Duration
		for r, err := range log.Records(b.Context(), 0, &seglog.IterOptions{Follow: true}) {
			require.NoError(b, err)
			due, err := strconv.ParseInt(string(r.Value), 10, 64)
			require.NoError(b, err)
			if late = append(late, time.Since(time.Unix(0, due))); len(late) == count {
				break
			}
		}
		slices.Sort(late)
		b.ReportMetric(late[count/2].Seconds()*1000, "p50-ms")
		b.ReportMetric(late[count*99/100].Seconds()*1000, "p99-ms")
	}
}

// BenchmarkAMillionAreDue has jobs with one time, and jobs that came due in a random order.
func BenchmarkAMillionAreDue(b *testing.B) {
	for _, span := range []time.Duration{1, time.Hour} {
		b.Run(fmt.Sprint("span=", span), func(b *testing.B) {
			for b.Loop() {
				node, log := openOnDisk(b)
				// The jobs are written as Put writes them, while no scheduler runs.
				require.NoError(b, node.Schedule().Put(b.Context(), schedule.Job{ID: "first", At: time.Now().Add(time.Hour), Topic: "a"}))
				require.NoError(b, node.Schedule().Close())
				stored, err := node.Dir().Partition(schedule.Topic, 0)
				require.NoError(b, err)
				first, err := stored.Get(0)
				require.NoError(b, err)
				random, at := rand.New(rand.NewPCG(2, 0)), within(time.Now().Add(-span), span)
				for records := make([]seglog.Record, 1000); stored.Offsets().End < million; {
					for i := range records {
						headers := slices.Clone(first.Headers)
						headers[1].Value, headers[2].Value = []byte("a 0"), strconv.AppendInt(nil, at().UnixMilli(), 10)
						records[i] = seglog.Record{Key: []byte(randomID(random)), Value: make([]byte, 100), Headers: headers}
					}
					_, err = stored.Append(records, nil)
					require.NoError(b, err)
				}

				began, opened := time.Now(), make(chan *schedule.Scheduler, 1)
				go func() {
					s, _ := schedule.Open(node.Transactions())
					opened <- s
				}()
				count := 0
				for _, err := range log.Records(b.Context(), 0, &seglog.IterOptions{Follow: true}) {
					if count++; err != nil || count == million {
						require.NoError(b, err)
						break
					} else if count == 1 {
						b.ReportMetric(time.Since(began).Seconds(), "start-s")
						began = time.Now()
					}
				}
				b.ReportMetric(million/time.Since(began).Seconds(), "jobs/s")
				require.NoError(b, (<-opened).Close())
			}
		})
	}
}
