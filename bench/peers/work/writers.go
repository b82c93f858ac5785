package work

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// longBoxes is how many boxes a workload with many synced writers takes: ten seconds by default. A shorter time
// would leave out seglog's checkpoints of its journal, and pebble's flushes.
const longBoxes = 20

// sampleEvery says how many operations of a writer share one measurement of the latency.
const sampleEvery = 8

// together calls op on all writers at once, and returns how many calls each has made. op gets the writer and the
// number of its call. The rate becomes the figure `rate`, and that of the first tenth of the time "first".
func (t *task) together(rate string, op func(writer int, i int64) error) ([]int64, error) {
	var (
		wg        sync.WaitGroup
		mu        sync.Mutex
		latencies Histogram
		early     atomic.Int64
	)
	counts, errs := make([]int64, t.Goroutines), make([]error, t.Goroutines)
	box := t.box()
	if t.Goroutines > 1 {
		box *= longBoxes
	}
	used, start := usage(), time.Now()
	for w := range t.Goroutines {
		wg.Go(func() {
			counts[w], _, errs[w] = repeat(box, 1<<62, func(i int64) error {
				if (i+int64(w))%sampleEvery != 0 {
					return op(w, i)
				}
				began := time.Since(start)
				err := op(w, i)
				ended := time.Since(start)
				if ended < box/10 {
					early.Add(sampleEvery)
				}
				mu.Lock()
				defer mu.Unlock()
				latencies.Add(ended - began)
				return err
			})
		})
	}
	wg.Wait()
	elapsed, total := time.Since(start), 0.0
	for _, n := range counts {
		total += float64(n)
	}
	for name, now := range usage() {
		t.figures[name+"/op"] = (now - used[name]) / total
	}
	t.figures[rate], t.figures["first"] = total/elapsed.Seconds(), float64(early.Load())/(box/10).Seconds()
	t.quantiles(&latencies)
	t.measured()
	return counts, errors.Join(errs...)
}
