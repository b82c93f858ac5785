package consumer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

func (h *house) runQueue(q Queue, d time.Duration, work func(context.Context, Job) error) {
	limited, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	require.NoError(h.t, q.Run(limited, h.dir, h.store, work))
}

func (h *house) deadLetters(q Queue) (letters []map[string]string) {
	for r, err := range h.log(tp{Topic: q.DeadLetterTopic()}).Records(ctx, seglog.FromStart, nil) {
		require.NoError(h.t, err)
		letter := map[string]string{"value": string(r.Value)}
		for _, header := range r.Headers {
			letter[header.Key] = string(header.Value)
		}
		require.NotEmpty(h.t, letter[headerRevision])
		delete(letter, headerRevision)
		letters = append(letters, letter)
	}
	return letters
}

func TestRetriesKeepTheirTimesAcrossAKill(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, "bad", "good")
		q, began := Queue{Topic: "orders", Group: "g", Delays: []time.Duration{time.Second, time.Minute}}, time.Now()
		var seen []string
		work := func(_ context.Context, j Job) error {
			seen = append(seen, fmt.Sprintf("%v %s #%d at %d", time.Since(began), j.Value, j.Attempt, j.Offset))
			if clear(j.Value); j.Offset == 0 {
				return fmt.Errorf("échec %d", j.Attempt)
			}
			return nil
		}
		next := make(chan *house, 1)
		time.AfterFunc(9*time.Second, func() { next <- h.killed() })
		h.runQueue(q, 11*time.Second, work)
		h = <-next
		q.Delays = nil // the waiting retry is not forgotten
		h.runQueue(q, 2*time.Minute, work)
		require.Equal(t, []string{"0s bad #1 at 0", "0s good #1 at 1", "1s bad #2 at 0", "1m1s bad #3 at 0"}, seen)
		require.Equal(t, []map[string]string{{
			"value": "bad", HeaderError: "échec 3", HeaderAttempts: "3", HeaderTopic: "orders",
			HeaderPartition: "0", HeaderOffset: "0", HeaderTimestamp: "1", headerVersion: "1",
		}}, h.deadLetters(q))
		require.EqualValues(t, 1, h.log(tp{Topic: "orders.g.retry.2"}).Offsets().Start, "finished retries are deleted")
	})
}

func TestAQueueSurvivesItsJobs(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, strings.Repeat("x", 1<<19-40))
		h.write(orders, "panics", "hangs")
		q := Queue{Topic: "orders", Group: "g", Delays: []time.Duration{0}, Workers: 2}
		work := func(ctx context.Context, j Job) error {
			switch j.Offset {
			case 0:
				return fmt.Errorf("%w: %s", ErrPermanent, j.Value)
			case 1:
				time.Sleep(time.Second) // orders the dead letters
				panic("oops")
			}
			<-ctx.Done()
			return ctx.Err()
		}
		second := make(chan error, 1)
		time.AfterFunc(time.Second, func() { second <- q.Run(ctx, h.dir, h.store, work) })
		h.runQueue(q, 9*time.Second, work)
		require.ErrorIs(t, <-second, ErrConcurrent)
		dead := h.deadLetters(q)
		require.Len(t, dead, 2)
		require.Equal(t, []string{"1", "2", "panic: oops"}, []string{dead[0][HeaderAttempts], dead[1][HeaderAttempts], dead[1][HeaderError]})
		require.Len(t, dead[0][HeaderError], 2000)
		require.EqualValues(t, 2, h.committed(orders), "the interrupted job comes again")
		require.ErrorIs(t, Queue{Topic: "typo", Group: "g"}.Run(ctx, h.dir, h.store, work), seglog.ErrNoPartition)
	})
}

func TestWaitingRetriesHoldUpNoJob(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.writeN(orders, 0, 50)
		time.AfterFunc(time.Second, func() { h.write(tp{Topic: "orders", Partition: 1}, "in a new partition") })
		q, attempts := Queue{Topic: "orders", Group: "g", Delays: []time.Duration{time.Minute}, Workers: 3, MaxInFlight: 4}, map[int]int{}
		var mu sync.Mutex
		for _, want := range []map[int]int{{1: 51}, {1: 51, 2: 51}} {
			h.runQueue(q, 40*time.Second, func(_ context.Context, j Job) error {
				mu.Lock()
				defer mu.Unlock()
				attempts[j.Attempt]++
				return errors.New("no")
			})
			require.Equal(t, want, attempts)
		}
	})
}

// filesWith returns the files below dir that contain value.
func (h *house) filesWith(dir, value string) (found []string) {
	names, _ := h.disk.ReadDir(dir)
	for _, name := range names {
		name = path.Join(dir, name)
		found = append(found, h.filesWith(name, value)...)
		if content, _ := h.disk.ReadFile(name); bytes.Contains(content, []byte(value)) {
			found = append(found, name)
		}
	}
	return found
}

func TestAFinishedRetryLeavesTheDiskWithinItsRetention(t *testing.T) {
	const retention, delay, failure = time.Hour, 2 * time.Hour, "the failure of job 0" // only the retry has that text
	for name, c := range map[string]struct {
		later int           // jobs that fail later, one in ten minutes
		runs  time.Duration // after the retry has finished
	}{
		"idle queue":         {runs: retention},
		"stopped queue":      {runs: time.Second},
		"other retries wait": {runs: retention, later: 17},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &house{t: t, disk: logtest.NewDisk(logtest.DiskOptions{})}
				var err error
				h.dir, err = seglog.OpenDir("dir", offsetslog.Configure(seglog.DirOptions{
					FS: h.disk.FS(), Journal: true, Log: seglog.Options{SegmentIndexBytes: 64 << 10, RetentionTime: retention},
				}))
				require.NoError(t, err)
				h.store, err = offsetslog.Open(h.dir, quiet)
				require.NoError(t, err)
				defer h.close()
				h.topic("orders", 1)
				for n := range 1 + c.later {
					time.AfterFunc(time.Duration(n)*10*time.Minute, func() {
						_, err := h.log(orders).Append([]seglog.Record{{Value: []byte("job")}}, nil)
						require.NoError(t, err)
					})
				}
				var whileWaiting []string
				h.runQueue(Queue{Topic: "orders", Group: "g", Delays: []time.Duration{delay}}, delay+c.runs, func(_ context.Context, j Job) error {
					if j.Attempt == 1 {
						return fmt.Errorf("the failure of job %d", j.Offset)
					}
					if j.Offset == 0 {
						whileWaiting = h.filesWith("dir", failure)
					}
					return nil
				})
				time.Sleep(retention - c.runs) // on the bubble's clock
				require.NotEmpty(t, whileWaiting, "a retry outlives the retention until it has run")
				require.Empty(t, h.filesWith("dir", failure))
			})
		})
	}
}

func TestAJobChoosesItsDelayAndHoldsUpNoShorterOne(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		delays := []string{"3h", "3h", "3h", "2h59m", "1m30s", "1m29s", "1s", "5ms", "0s", "-1s"}
		h.write(orders, delays...)
		q, began := Queue{Topic: "orders", Group: "g", Delays: []time.Duration{time.Hour}, MaxInFlight: 2}, time.Now()
		retried := map[int64]time.Duration{}
		work := func(_ context.Context, j Job) error {
			delay, _ := time.ParseDuration(string(j.Value))
			if j.Attempt == 2 {
				require.NotContains(t, retried, j.Offset)
				retried[j.Offset] = time.Since(began) - max(delay, 0)
			}
			return fmt.Errorf("busy: %w", RetryAfter(delay, errors.New("429")))
		}
		next := make(chan *house, 1)
		time.AfterFunc(10*time.Minute, func() { next <- h.killed() })
		h.runQueue(q, 11*time.Minute, work)
		h = <-next
		h.runQueue(q, 4*time.Hour, work)
		require.Len(t, retried, len(delays))
		for offset, late := range retried {
			require.True(t, 0 <= late && late <= 16*time.Millisecond, "%s is %v late", delays[offset], late)
		}
		dead := h.deadLetters(q)
		require.Len(t, dead, len(delays))
		require.Equal(t, []string{"2", "busy: 429"}, []string{dead[0][HeaderAttempts], dead[0][HeaderError]})
	})
}
