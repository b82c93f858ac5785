package consumer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestADueRetryDoesNotWaitForTheBacklog(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.writeN(orders, 0, 100)
		var seen []string
		q := Queue{Topic: "orders", Group: "g", Delays: []time.Duration{2500 * time.Millisecond}}
		h.runQueue(q, 10*time.Second, func(_ context.Context, j Job) error {
			seen = append(seen, fmt.Sprintf("%d#%d", j.Offset, j.Attempt))
			if j.Offset == 0 && j.Attempt == 1 {
				return errors.New("later")
			}
			time.Sleep(time.Second) // on the test's own clock
			return nil
		})
		require.Equal(t, []string{"0#1", "1#1", "2#1", "3#1", "4#1", "0#2", "5#1"}, seen[:7])
	})
}

func TestAFullLaneMakesItsPollerWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		running, stop := context.WithCancel(ctx)
		defer stop()
		s, added := newLanes(running, 2), make(chan int64, 10)
		go func() {
			for offset := range int64(5) {
				s.add(orders, []task{{offset: offset}})
				added <- offset
			}
		}()
		synctest.Wait()
		require.Len(t, added, 2)
		var first task
		require.True(t, s.take(&first))
		require.Zero(t, first.offset)
		synctest.Wait()
		require.Len(t, added, 3)
		stop()
		synctest.Wait()
		require.Len(t, added, 5)
		require.False(t, s.take(&first))
	})
}

// Records reuses its slices from one poll to the next, but not the bytes of the records.
func TestTheRecordsOfALoopBelongToTheCaller(t *testing.T) {
	h := newHouse(t)
	h.topic("orders", 3)
	partitions := []tp{of("orders", 0), of("orders", 1), of("orders", 2)}
	var want, got []string
	for i, p := range partitions {
		for n := range 2 + 9*i {
			want = append(want, fmt.Sprintf("%d at %d", p.Partition, n))
			h.write(p, want[len(want)-1])
		}
	}
	c := h.assigned(Options{MaxPollRecords: 7}, partitions...)
	defer h.closeConsumer(c)
	var kept []Record
	for r, err := range c.Records(ctx) {
		require.NoError(t, err)
		if kept = append(kept, r); len(kept) == len(want) {
			break
		}
	}
	for _, r := range kept {
		require.Equal(t, fmt.Sprintf("%d at %d", r.Partition, r.Offset), string(r.Value))
		got = append(got, string(r.Value))
	}
	require.Equal(t, slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(got)))
}
