package consumer

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

// killed is the house that the next process finds.
func (h *house) killed() *house {
	next := &house{t: h.t, disk: h.disk.Kill()}
	next.open()
	h.t.Cleanup(next.close)
	return next
}

// firstPoll returns how long a Poll took on the test's clock.
func firstPoll(t *testing.T, c *Consumer) (time.Duration, []Batch) {
	t.Cleanup(func() { c.Close() })
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	batches, err := c.Poll(limited)
	require.NoError(t, err)
	return time.Since(began), batches
}

// fromAnotherHost joins as a client of the server does.
type fromAnotherHost struct{ Coordinator }

func (f fromAnotherHost) JoinGroup(ctx context.Context, r offsetslog.JoinRequest) (offsetslog.JoinResult, error) {
	r.ClientHost = "/192.0.2.1"
	return f.Coordinator.JoinGroup(ctx, r)
}

func TestOnlyMembersOfTheDeadProcessAreGone(t *testing.T) {
	for kind, want := range map[string]time.Duration{"local": 0, "wrapped": 0, "static": 45 * time.Second, "remote": 45 * time.Second} {
		turned(t, func(t *testing.T, h *house) {
			h.write(orders, "a")
			o := AppOptions("g", h.store)
			switch kind {
			case "static":
				o.InstanceID = "one"
			case "wrapped":
				o.Coordinator = struct{ Coordinator }{h.store}
			case "remote":
				o.Coordinator = fromAnotherHost{h.store}
			}
			firstPoll(t, h.subscribed(o, "orders"))
			waited, _ := firstPoll(t, h.killed().subscribed(Options{OffsetReset: Earliest}, "orders"))
			require.Equal(t, want, waited, kind)
		})
	}
}

func TestOffsetsDoNotExpireUnderAnAssignedConsumer(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.retention = 7 * 24 * time.Hour
		h.reopen()
		h.write(orders, "a")
		c := h.assigned(h.grouped(Options{OffsetReset: Earliest, ManualCommit: true}), orders)
		firstPoll(t, c)
		require.NoError(t, c.CommitSync(ctx, nil))
		for _, want := range []int64{1, -1} {
			time.Sleep(8 * 24 * time.Hour) // on the test's own clock
			_, err := h.store.Expire(ctx)
			require.NoError(t, err)
			require.Equal(t, want, h.committed(orders))
			require.NoError(t, c.Close())
		}
	})
}

func TestClosingInTheWrongPlaceFailsAtOnce(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, "a")
		var c *Consumer
		began, closed := time.Now(), make(chan error, 1)
		within := func([]tp) {
			require.ErrorIs(t, c.Close(), ErrConcurrent)
			require.ErrorIs(t, c.Unsubscribe(ctx), ErrConcurrent)
		}
		c = h.subscribed(Options{OffsetReset: Earliest, Listener: Listener{Assigned: within}}, "orders")
		for range c.Records(ctx) {
			within(nil)
			go func() { closed <- c.Close() }()
			synctest.Wait()
			require.Empty(t, closed, "another goroutine waits for the loop")
			require.NoError(t, h.store.Close())
			break
		}
		require.ErrorIs(t, <-closed, ErrStoreClosed)
		for _, c := range []*Consumer{h.subscribed(Options{}, "orders"), h.assigned(h.grouped(Options{}), orders)} {
			_, err := c.Poll(ctx)
			require.ErrorIs(t, err, ErrStoreClosed)
			require.NoError(t, c.Close())
		}
		require.Zero(t, time.Since(began))
	})
}

func TestAConsumerFollowsTheDirOfAnotherProcess(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		own := newHouse(t)
		for i := range 2 {
			source, err := seglog.OpenDir("dir", seglog.DirOptions{FS: h.disk.FS(), ReadOnly: true})
			require.NoError(t, err)
			c, err := New(source, AppOptions("g", own.store))
			require.NoError(t, err)
			require.NoError(t, c.Subscribe("orders"))
			time.AfterFunc(time.Second, func() { h.write(orders, "a") })
			_, got := firstPoll(t, c)
			require.EqualValues(t, i, got[0].Records[0].Offset)
			finish(t, c)
			require.NoError(t, source.Close())
		}
	})
}

func TestABadSubscriptionHarmsNoOtherMember(t *testing.T) {
	for _, size := range []int{40_000, 400_000, 4_000_000} {
		turned(t, func(t *testing.T, h *house) {
			h.write(orders, "a")
			name, c := strings.Repeat("x", size), h.subscribed(AppOptions("g", h.store), "orders")
			err := c.Subscribe("orders", name)
			require.ErrorIs(t, err, offsetslog.ErrInvalidTopic)
			require.Less(t, len(err.Error()), 300)
			firstPoll(t, c)

			joined := make(chan error, 1)
			go func() {
				_, err := h.store.JoinGroup(ctx, offsetslog.JoinRequest{Group: "g", Protocols: []offsetslog.Protocol{
					{Name: offsetslog.RangeProtocol, Metadata: offsetslog.Subscription{Topics: []string{name}}.AppendTo(nil)}}})
				joined <- err
			}()
			time.Sleep(time.Second) // for a heartbeat
			h.write(orders, "b")
			waited, _ := firstPoll(t, c)
			require.Zero(t, waited)
			if err := <-joined; size > 1<<20 {
				require.ErrorContains(t, err, "MaxMessageBytes")
			}
		})
	}
}

func TestANewGroupReadsOnAFullDiskAndItsCommitSaysSo(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, "a")
		c := h.subscribed(AppOptions("g", h.store), "orders")
		h.disk.Fail(logtest.Calls{Kind: logtest.Write}, syscall.ENOSPC)
		limited, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		batches, err := c.Poll(limited)
		require.NoError(t, err)
		require.Len(t, batches[0].Records, 1)
		require.ErrorIs(t, c.CommitSync(limited, nil), seglog.ErrNoSpace)
		h.disk.Heal()
		require.NoError(t, c.Close())
	})
}

func TestCompletingTakesFewStepsAtAnySize(t *testing.T) {
	for _, n := range []int{10_000, 100_000} {
		for gap, most := range map[int64]int{1: 2, 9: 14} {
			rng, offsets, steps := rand.New(rand.NewPCG(1, 2)), make([]int64, n), 0
			for i := 1; i < n; i++ {
				offsets[i] = offsets[i-1] + 1 + rng.Int64N(gap)
			}
			for range 1000 {
				offset := rng.Int64N(offsets[n-1] + 9)
				want, there := slices.BinarySearch(offsets, offset)
				got, found := find(n, func(i int) int64 { steps++; return offsets[i] }, offset)
				require.True(t, found == there && (!found || got == want))
			}
			require.LessOrEqual(t, steps, most*1000, fmt.Sprint(n, gap))
		}
	}
}

func TestASlowLoopCommitsWithinOnePoll(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.writeN(orders, 0, 20)
		c := h.subscribed(AppOptions("g", h.store), "orders")
		defer c.Close()
		for r, err := range c.Records(ctx) {
			require.NoError(t, err)
			if time.Sleep(time.Second); r.Offset == 12 { // on the test's own clock
				break
			}
		}
		require.EqualValues(t, 10, h.committed(orders))
	})
}

func TestAConsumerWaitsForAPartitionThatAnotherProcessIsCreating(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		require.NoError(t, h.disk.FS().MkdirAll("other/orders-0", 0o755))
		source, err := seglog.OpenDir("other", seglog.DirOptions{FS: h.disk.FS(), ReadOnly: true})
		require.NoError(t, err)
		defer source.Close()
		c, err := New(source, AppOptions("g", h.store))
		require.NoError(t, err)
		defer c.Close()
		require.NoError(t, c.Subscribe("orders"))
		limited, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_, err = c.Poll(limited)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		l, err := seglog.Open("other/orders-0", seglog.Options{FS: h.disk.FS(), SegmentIndexBytes: 1000})
		require.NoError(t, err)
		defer l.Close()
		_, err = l.Append([]seglog.Record{{Value: []byte("a")}}, nil)
		require.NoError(t, err)
		_, got := firstPoll(t, c)
		require.Equal(t, "a", string(got[0].Records[0].Value))
	})
}

func TestCloseBetweenPulledRecordsIsAnError(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.writeN(orders, 0, 2)
		c := h.subscribed(AppOptions("g", h.store), "orders")
		next, stop := iter.Pull2(c.Records(ctx))
		_, err, _ := next()
		require.NoError(t, err)
		require.ErrorIs(t, c.Close(), ErrConcurrent)
		stop()
		require.NoError(t, c.Close())
	})
}
