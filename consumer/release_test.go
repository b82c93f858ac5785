package consumer

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// The sleeps of these tests are in a bubble.

var out = tp{Topic: "out"}

// bound limits a topic to 8,000 bytes, which the groups hold.
func (h *house) bound(topic, groups string) {
	if groups != "" {
		require.NoError(h.t, h.dir.StoreTopicSettings(topic, map[string]string{"seglog.retention.groups": groups}))
	}
	o := h.dir.TopicOptions(topic)
	o.MaxBytes = 8000
	require.NoError(h.t, h.dir.SetTopicOptions(topic, o))
}

// fill appends until the log is full, in a transaction if there is a producer.
func (h *house) fill(p tp, producer *seglog.Producer) {
	for range 1000 {
		_, err := h.log(p).Append([]seglog.Record{{Value: []byte("x")}}, &seglog.AppendOptions{Producer: producer})
		if err != nil {
			require.ErrorIs(h.t, err, seglog.ErrFull)
			return
		}
		if producer != nil {
			producer.Sequence++
		}
	}
	h.t.Fatal("the log does not become full")
}

func TestEveryConsumerReleasesAnAbortedTransaction(t *testing.T) {
	polling := func(o Options) func(context.Context, plant) error {
		return func(ctx context.Context, p plant) error {
			o.OffsetReset, o.Isolation = Earliest, seglog.ReadCommitted
			c := p.subscribed(o, "orders")
			defer c.Close()
			for {
				batches, err := c.Poll(ctx)
				if err != nil {
					return err
				}
				if last := batches[0].Records[len(batches[0].Records)-1]; o.ManualCommit {
					if err := c.CommitSync(ctx, map[tp]OffsetAndMetadata{orders: {Offset: last.Offset + 1}}); err != nil {
						return err
					}
				}
			}
		}
	}
	for name, run := range map[string]func(context.Context, plant) error{
		"automatic commits": polling(Options{AutoCommitInterval: time.Hour / 2}),
		"manual commits":    polling(Options{ManualCommit: true}),
		"Queue": func(ctx context.Context, p plant) error {
			return Queue{Topic: "orders", Group: "g"}.Run(ctx, p.dir, p.store, func(context.Context, Job) error { return nil })
		},
		"ExactlyOnce": func(ctx context.Context, p plant) error {
			processor := Processor{ID: "p", Group: "g", Topics: []string{"orders"}}
			return ExactlyOnce(ctx, p.coordinator, processor, func(context.Context, []Record, *Output) error { return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPlant(t, func(t *testing.T, p plant) {
				p.bound("orders", "g")
				require.NoError(t, p.log(orders).DeleteBefore(6)) // so the first records are aborted, and the group has no commit
				ctx, stop := context.WithCancel(t.Context())
				done := make(chan error)
				go func() { done <- run(ctx, p) }()
				defer func() {
					stop()
					if err := <-done; err != nil {
						require.ErrorIs(t, err, context.Canceled)
					}
				}()
				for producer := int64(100); producer < 103; producer++ {
					p.fill(orders, &seglog.Producer{ID: producer, Transactional: true})
					p.end(orders, producer, seglog.Abort)
					time.Sleep(time.Second)
					require.Equal(t, p.log(orders).Offsets().End, p.committed(orders))
					if name != "automatic commits" { // a delivered record waits for their interval
						p.write(orders, "job")
					}
				}
				p.write(orders, "job")
			})
		})
	}
}

func TestOnlyWhatFollowsTheLastCommitIsReleased(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, "job")
		abort := seglog.Abort
		h.transaction(orders, 1, &abort, "aborted")
		c := h.assigned(h.grouped(Options{ManualCommit: true, OffsetReset: Earliest, Isolation: seglog.ReadCommitted}), orders)
		defer h.closeConsumer(c)
		idle := func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := c.Poll(ctx)
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		commit := func(offset int64) {
			require.NoError(t, c.CommitSync(t.Context(), map[tp]OffsetAndMetadata{orders: {offset, "note"}}))
		}
		require.Equal(t, []string{"job"}, poll(t, c))
		commit(1)
		idle()
		require.EqualValues(t, 1, h.committed(orders), "the group does not hold the topic")

		commit(0)
		h.bound("orders", "g")
		idle()
		require.EqualValues(t, 0, h.committed(orders), "the job is not committed")

		commit(1)
		h.transaction(orders, 2, nil, "aborted")
		h.transaction(orders, 3, nil, "open")
		h.end(orders, 2, seglog.Abort)
		idle()
		committed, err := c.Committed(t.Context(), orders)
		require.NoError(t, err)
		require.EqualValues(t, 4, committed[0].Offset)
		require.Equal(t, "note", committed[0].Metadata)
		h.end(orders, 3, seglog.Commit)
		require.Equal(t, []string{"open"}, poll(t, c))
	})
}

// copyOrders runs a processor that copies each order with so many more bytes, and counts the runs of its function.
func (p plant) copyOrders(ctx context.Context, padding int, runs *int, logged io.Writer) <-chan error {
	done := make(chan error, 1)
	processor := Processor{ID: "p", Group: "g", Topics: []string{"orders"}, Consumer: Options{Logger: slog.New(slog.NewTextHandler(logged, nil))}}
	go func() {
		done <- ExactlyOnce(ctx, p.coordinator, processor, func(_ context.Context, in []Record, o *Output) error {
			*runs++
			for _, r := range in {
				o.Append("out", 0, seglog.Record{Key: make([]byte, padding), Value: r.Value})
			}
			return nil
		})
	}()
	return done
}

func TestExactlyOnceWaitsForRoomInItsOutput(t *testing.T) {
	for _, groups := range []string{"", "next"} {
		inPlant(t, func(t *testing.T, p plant) {
			p.bound("out", groups)
			hold, err := p.log(out).Hold("reader", 0, 0)
			require.NoError(t, err)
			if groups != "" {
				hold.Release()
			}
			p.fill(out, nil)
			end, runs := p.log(out).Offsets().End, 0
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var logged strings.Builder
			done := p.copyOrders(ctx, 10, &runs, &logged)
			time.Sleep(10 * time.Minute)
			require.Empty(t, done)

			hold.Advance(end)
			next := p.assigned(Options{Group: "next", Coordinator: p.store}, out)
			require.NoError(t, next.CommitSync(ctx, map[tp]OffsetAndMetadata{out: {Offset: end}}))
			p.closeConsumer(next)
			time.Sleep(time.Second)
			stop()
			require.ErrorIs(t, <-done, context.Canceled)
			require.Equal(t, 1, runs)
			require.Equal(t, 1, strings.Count(logged.String(), "waits for room"))
			require.Regexp(t, "advance the hold|makes room when it commits", logged.String())
			require.NotContains(t, logged.String(), "deadline")
			require.EqualValues(t, 6, p.committed(orders))
			reader := p.assigned(Options{Isolation: seglog.ReadCommitted}, out)
			defer p.closeConsumer(reader)
			require.NoError(t, reader.Seek(out, end))
			require.Equal(t, sixOrders, poll(t, reader))
		})
	}
}

func TestExactlyOnceFailsIfNobodyCanMakeRoom(t *testing.T) {
	for name, c := range map[string]struct {
		groups, policy string
		padding        int
	}{
		"no hold":                      {"", "delete", 10},
		"its own group":                {"g,next", "delete", 10},
		"nothing is deleted":           {"next", "compact", 10},
		"more output than the maximum": {"next", "delete", 2000},
	} {
		t.Run(name, func(t *testing.T) {
			inPlant(t, func(t *testing.T, p plant) {
				p.bound("out", c.groups)
				p.fill(out, nil)
				require.NoError(t, p.dir.AlterTopic("out", map[string]string{"cleanup.policy": c.policy, "max.message.bytes": "4000"}))
				ctx, stop := context.WithTimeout(t.Context(), time.Minute)
				defer stop()
				require.ErrorIs(t, <-p.copyOrders(ctx, c.padding, new(int), io.Discard), seglog.ErrFull)
				require.EqualValues(t, -1, p.committed(orders))
			})
		})
	}
}

func TestAConsumerLogsEachResetAndMakesNoneForTruncationsAboveIt(t *testing.T) {
	h := newHouse(t)
	h.writeN(orders, 0, 3)
	var logged strings.Builder
	c := h.assigned(Options{OffsetReset: Earliest, Logger: slog.New(slog.NewTextHandler(&logged, nil))}, orders)
	defer h.closeConsumer(c)
	require.Len(t, poll(t, c), 3)
	require.NoError(t, h.log(orders).TruncateTo(2))
	h.write(orders, "new")
	require.Equal(t, []string{"new"}, poll(t, c))
	require.Contains(t, logged.String(), "topic=orders partition=0 from=3 to=2")

	for end := int64(4); end < 1100; end++ {
		h.dir.Hooks().Rewinds("orders", 0).Note(end)
	}
	h.write(orders, "last")
	require.Equal(t, []string{"last"}, poll(t, c))
	require.Equal(t, 1, strings.Count(logged.String(), "has reset its position"))
}

func TestARepeatedCommitDoesNotUndoARelease(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, "job")
		h.bound("orders", "g")
		c := h.assigned(h.grouped(Options{ManualCommit: true, OffsetReset: Earliest, Isolation: seglog.ReadCommitted}), orders)
		defer h.closeConsumer(c)
		commit := func(offset int64) int64 {
			require.NoError(t, c.CommitSync(t.Context(), map[tp]OffsetAndMetadata{orders: {Offset: offset}}))
			return h.committed(orders)
		}
		require.Equal(t, []string{"job"}, poll(t, c))
		commit(1)
		var end int64
		for producer := range int64(3) {
			h.fill(orders, &seglog.Producer{ID: producer, Transactional: true})
			h.end(orders, producer, seglog.Abort)
			end = h.log(orders).Offsets().End
			for range 10 {
				require.Empty(t, poll(t, c))
			}
			require.Equal(t, end, commit(1))

			require.NoError(t, c.Assign(t.Context())) // as in a rebalance
			require.NoError(t, c.Assign(t.Context(), orders))
			require.Equal(t, end, commit(1))
		}
		h.write(orders, "next")
		require.Equal(t, []string{"next"}, poll(t, c))
		require.Equal(t, end, commit(1), "the next job is not finished")
		require.Zero(t, commit(0), "a commit below a delivered record is no repetition")
	})
}

// Tx.SendOffsets commits without the consumer, as this test does.
func TestAReleaseIsRepeatedAfterACommitThatBypassesTheConsumer(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, "job")
		h.bound("orders", "g")
		abort := seglog.Abort
		h.transaction(orders, 1, &abort, "aborted")
		c := h.assigned(h.grouped(Options{ManualCommit: true, OffsetReset: Earliest, Isolation: seglog.ReadCommitted}), orders)
		defer h.closeConsumer(c)
		commitAndWait := func(offset int64) int64 {
			commit := offsetslog.Commit{TopicPartition: orders}
			commit.Offset = offset
			require.NoError(t, h.store.Commit(t.Context(), offsetslog.CommitRequest{Group: "g", Offsets: []offsetslog.Commit{commit}}))
			idle, cancel := context.WithTimeout(t.Context(), 6*time.Second)
			defer cancel()
			_, err := c.Poll(idle)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			return h.committed(orders)
		}
		require.Equal(t, []string{"job"}, poll(t, c))
		require.EqualValues(t, 3, commitAndWait(1))
		require.EqualValues(t, 3, commitAndWait(1))
		require.Zero(t, commitAndWait(0), "a commit below a delivered record is no repetition")
	})
}

// A Poll that waits learns of commits by an event, which it also needs if the group did not hold the topic at the time.
func TestAWaitingPollRepeatsItsRelease(t *testing.T) {
	for name, undo := range map[string]func(*testing.T, *house, []offsetslog.Commit){
		"after a slow transaction": func(t *testing.T, h *house, offsets []offsetslog.Commit) {
			producer := offsetslog.Producer{ID: 7}
			require.NoError(t, h.store.Hooks().CommitTransactional(t.Context(), offsetslog.TransactionalCommitRequest{Group: "g", Producer: producer, Offsets: offsets}))
			time.Sleep(time.Minute)
			require.NoError(t, h.store.Hooks().EndTransactionIn(t.Context(), offsetslog.PartitionFor("g", h.store.Partitions()), producer, seglog.Commit, 0))
		},
		"after a commit without the hold": func(t *testing.T, h *house, offsets []offsetslog.Commit) {
			require.NoError(t, h.dir.UpdateTopicSettings("orders", nil, "seglog.retention.groups"))
			require.NoError(t, h.store.Commit(t.Context(), offsetslog.CommitRequest{Group: "g", Offsets: offsets}))
			time.Sleep(time.Minute)
			require.EqualValues(t, 1, h.committed(orders))
			h.bound("orders", "g")
		},
	} {
		t.Run(name, func(t *testing.T) {
			turned(t, func(t *testing.T, h *house) {
				h.write(orders, "job")
				h.bound("orders", "g")
				abort := seglog.Abort
				h.transaction(orders, 1, &abort, "aborted")
				c := h.assigned(h.grouped(Options{ManualCommit: true, OffsetReset: Earliest, Isolation: seglog.ReadCommitted}), orders)
				defer h.closeConsumer(c)
				require.Equal(t, []string{"job"}, poll(t, c))
				offsets := []offsetslog.Commit{{TopicPartition: orders, Offset: 1}}
				require.NoError(t, h.store.Commit(t.Context(), offsetslog.CommitRequest{Group: "g", Offsets: offsets}))
				go c.Poll(t.Context())
				time.Sleep(time.Minute)
				require.EqualValues(t, 3, h.committed(orders))
				undo(t, h, offsets)
				time.Sleep(time.Second)
				require.EqualValues(t, 3, h.committed(orders))
			})
		})
	}
}

func TestACommitIsNotRaisedOverRecordsThatReplaceAbortedOnes(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, "job")
		h.bound("orders", "g")
		abort := seglog.Abort
		h.transaction(orders, 1, &abort, "aborted")
		c := h.assigned(h.grouped(Options{ManualCommit: true, OffsetReset: Earliest, Isolation: seglog.ReadCommitted}), orders)
		defer h.closeConsumer(c)
		last := map[tp]OffsetAndMetadata{orders: {Offset: 1}}
		require.Equal(t, []string{"job"}, poll(t, c))
		require.NoError(t, c.CommitSync(t.Context(), last))
		require.Empty(t, poll(t, c))
		require.EqualValues(t, 3, h.committed(orders))

		require.NoError(t, h.log(orders).TruncateTo(1))
		h.write(orders, "a", "b", "c")
		require.Equal(t, []string{"a", "b", "c"}, poll(t, c))
		require.NoError(t, c.CommitSync(t.Context(), last))
		require.EqualValues(t, 1, h.committed(orders))
	})
}

func TestANewConsumerMayRepeatTheCommitOfItsPredecessor(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, "job")
		h.bound("orders", "g")
		var end int64
		for producer := range int64(3) {
			// With a multiple of poll's timeout, each attempt to release would begin just as its context ends.
			c := h.assigned(h.grouped(Options{ManualCommit: true, RetryBackoff: 70 * time.Millisecond}), orders)
			commit := func(offset int64) int64 {
				require.NoError(t, c.CommitSync(t.Context(), map[tp]OffsetAndMetadata{orders: {Offset: offset}}))
				for range 10 {
					require.Empty(t, poll(t, c))
				}
				return h.committed(orders)
			}
			poll(t, c)
			require.Equal(t, max(end, 1), commit(1))
			h.fill(orders, &seglog.Producer{ID: producer, Transactional: true})
			h.end(orders, producer, seglog.Abort)
			end = h.log(orders).Offsets().End
			require.Equal(t, end, commit(1))
			h.closeConsumer(c)
		}
	})
}

func TestANewConsumerMayCommitBeforeARecord(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		h.write(orders, "job")
		h.bound("orders", "g")
		abort := seglog.Abort
		h.transaction(orders, 1, &abort, "aborted")
		first := h.assigned(h.grouped(Options{ManualCommit: true}), orders)
		require.Equal(t, []string{"job"}, poll(t, first))
		finish(t, first)
		c := h.assigned(h.grouped(Options{ManualCommit: true}), orders)
		defer h.closeConsumer(c)
		require.Empty(t, poll(t, c))
		require.NoError(t, c.CommitSync(t.Context(), map[tp]OffsetAndMetadata{orders: {Offset: 0}}))
		for range 10 {
			require.Empty(t, poll(t, c))
		}
		require.Zero(t, h.committed(orders))
	})
}
