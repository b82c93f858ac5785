package consumer

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

// The sleeps of these tests are in a bubble.

// replacements change a log with the records "0" to "5", one in each batch. `kept` are those that stay.
var replacements = map[string]struct {
	do   func(*house)
	kept []string
}{
	"truncated": {func(h *house) {
		assert.NoError(h.t, h.log(orders).TruncateTo(3))
		h.write(orders, "new", "last")
	}, []string{"0", "1", "2"}},
	"re-created": {func(h *house) {
		assert.NoError(h.t, h.dir.DeletePartition("orders", 0))
		h.write(orders, "new", "last")
	}, nil},
}

// afterFirst is what a reader must get that has had the record "0" before the change.
func afterFirst(kept []string) []string {
	return append(append([]string{"0"}, kept[min(1, len(kept)):]...), "new", "last")
}

func TestALoopOverRecordsYieldsNoReplacedRecord(t *testing.T) {
	for name, change := range replacements {
		for _, readOnly := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, read-only %v", name, readOnly), func(t *testing.T) {
				turned(t, func(t *testing.T, h *house) {
					h.writeN(orders, 0, 6)
					dir := h.dir
					if readOnly {
						var err error
						dir, err = seglog.OpenDir("dir", seglog.DirOptions{FS: h.disk.FS(), ReadOnly: true})
						require.NoError(t, err)
						defer dir.Close()
					}
					c, err := New(dir, Options{})
					require.NoError(t, err)
					defer h.closeConsumer(c)
					require.NoError(t, c.Assign(ctx, orders))
					var got []string
					for r, err := range c.Records(ctx) {
						require.NoError(t, err)
						if got = append(got, string(r.Value)); len(got) == 1 {
							change.do(h)
							time.Sleep(100 * time.Millisecond) // the default RefreshInterval
						}
						if string(r.Value) == "last" {
							break
						}
					}
					require.Equal(t, afterFirst(change.kept), got)
				})
			})
		}
	}
}

func TestALoopOverRecordsYieldsNothingOfADeletedPartition(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.writeN(orders, 0, 3)
		c := h.assigned(Options{}, orders)
		defer h.closeConsumer(c)
		for r, err := range c.Records(ctx) {
			if err != nil {
				require.ErrorIs(t, err, seglog.ErrNoPartition)
				return
			}
			require.Zero(t, r.Offset)
			require.NoError(t, h.dir.DeletePartition("orders", 0))
		}
	})
}

func TestALoopOverRecordsYieldsNothingOfAPausedPartition(t *testing.T) {
	for _, inFlight := range []int{0, 10} {
		turned(t, func(t *testing.T, h *house) {
			h.write(orders, "a", "b", "c")
			c := h.assigned(Options{MaxInFlight: inFlight}, orders)
			defer h.closeConsumer(c)
			var got []string
			began := time.Now()
			for r, err := range c.Records(ctx) {
				require.NoError(t, err)
				got = append(got, fmt.Sprintf("%s at %v", r.Value, time.Since(began)))
				if r.Offset == 0 {
					require.NoError(t, c.Pause(orders))
					time.AfterFunc(time.Minute, func() { assert.NoError(t, c.Resume(orders)) })
				} else if r.Offset == 2 {
					break
				}
			}
			require.Equal(t, []string{"a at 0s", "b at 1m0s", "c at 1m0s"}, got)
		})
	}
}

func TestAQueueRunsNoReplacedJob(t *testing.T) {
	// With 6 in flight, the queue reads on only when a job has finished. With more it may find no partition, and fail.
	for name, limits := range map[string][]int{"truncated": {6, 256}, "re-created": {6}} {
		change := replacements[name]
		for _, inFlight := range limits {
			t.Run(fmt.Sprint(name, ", in flight ", inFlight), func(t *testing.T) {
				turned(t, func(t *testing.T, h *house) {
					h.writeN(orders, 0, 6)
					time.AfterFunc(time.Second, func() { change.do(h) })
					var ran []string
					h.runQueue(Queue{Topic: "orders", Group: "g", MaxInFlight: inFlight}, time.Hour, func(_ context.Context, j Job) error {
						ran = append(ran, string(j.Value))
						time.Sleep(time.Minute)
						return nil
					})
					want := afterFirst(change.kept)
					require.LessOrEqual(t, len(ran), len(want)+1, "only the job that runs during the reset may come again")
					require.Equal(t, want, slices.Compact(ran))
					require.Equal(t, h.log(orders).Offsets().End, h.committed(orders))
				})
			})
		}
	}
}

func TestAQueueRunsTheJobsInMemoryThatRetentionHasDeleted(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.writeN(orders, 0, 3)
		var ran []string
		h.runQueue(Queue{Topic: "orders", Group: "g", MaxInFlight: 3}, time.Hour, func(_ context.Context, j Job) error {
			if ran = append(ran, string(j.Value)); len(ran) == 1 {
				h.writeN(orders, 3, 6)
				assert.NoError(t, h.log(orders).DeleteBefore(5))
			}
			time.Sleep(time.Minute)
			return nil
		})
		require.Equal(t, []string{"0", "1", "2", "5"}, ran)
	})
}

func TestAQueueStoresNoRetryOfAJobThatWasTruncatedWhileItRan(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, "job")
		q := Queue{Topic: "orders", Group: "g"}
		h.runQueue(q, time.Minute, func(context.Context, Job) error {
			assert.NoError(t, h.log(orders).TruncateTo(0))
			return ErrPermanent
		})
		require.Empty(t, h.deadLetters(q))
	})
}

func TestExactlyOnceWritesNothingFromAReplacedRecord(t *testing.T) {
	for name, want := range map[string][]string{
		"truncated":  {"0", "1", "2", "new", "last"},
		"re-created": {"0", "1", "new", "last"},
	} {
		t.Run(name, func(t *testing.T) {
			inPlant(t, func(t *testing.T, p plant) {
				done := p.start("p", func(*Output) error { // it has the records 2 and 3
					replacements[name].do(p.house)
					return nil
				})
				require.ErrorIs(t, <-done, context.DeadlineExceeded)
				require.Equal(t, want, p.output())
			})
		})
	}
}

func TestDedupProcessesNoRecordThatHasGone(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*house)
		worked   []string
		position int64
	}{
		"truncated":  {replacements["truncated"].do, []string{"0", "1", "2"}, 3},
		"re-created": {replacements["re-created"].do, nil, 0},
		"erased":     {func(h *house) { h.erase(orders, "3") }, []string{"0", "1", "2", "4", "5"}, 6},
	} {
		t.Run(name, func(t *testing.T) {
			turned(t, func(t *testing.T, h *house) {
				h.writeN(orders, 0, 6)
				d := h.dedup(DedupOptions{ID: KeyID})
				consumer := h.assigned(h.grouped(Options{ManualCommit: true}), orders)
				defer h.closeConsumer(consumer)
				batch := &mustPoll(t, consumer)[0]
				c.change(h)
				h.writeN(orders, 6, 12)
				mustPoll(t, consumer) // which passes the offsets of the batch again
				var worked []string
				require.NoError(t, d.Process(ctx, consumer, batch, func(records []seglog.Record) error {
					worked = keys(records)
					return nil
				}))
				require.Equal(t, c.worked, worked)
				require.Equal(t, []int64{c.position, c.position}, []int64{d.Position(), h.committed(orders)})
				require.Equal(t, sixOrders, keys(batch.Records), "the batch belongs to the caller")
			})
		})
	}
}
