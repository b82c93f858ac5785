package consumer

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

// The sleeps of these tests are in a bubble.

func (h *house) compacted(p tp) {
	require.NoError(h.t, h.dir.AlterTopic(p.Topic, map[string]string{"cleanup.policy": "compact"}))
}

func (h *house) remove(p tp, key string) {
	testkit.AppendEach(h.t, h.log(p), seglog.Record{Key: []byte(key)})
}

// compact keeps the tombstones, and expire removes them.
func (h *house) compact(p tp) { testkit.Compact(h.t, h.log(p), &seglog.CompactOptions{Active: true}) }

func (h *house) expire(p tp) {
	testkit.Compact(h.t, h.log(p), &seglog.CompactOptions{Active: true, DeleteRetention: -1})
}

// audience is a group that reads a compacted topic with the keys ann and bob.
type audience struct {
	*house
	own    *house // has the commits
	opts   Options
	c      *Consumer
	resets []string
	logged strings.Builder
}

// withAudience runs a test on the writer's Dir, and on a read-only one.
func withAudience(t *testing.T, test func(*testing.T, *audience)) {
	for _, readOnly := range []bool{false, true} {
		t.Run(fmt.Sprint("read-only ", readOnly), func(t *testing.T) {
			turned(t, func(t *testing.T, h *house) {
				a := &audience{house: h, own: h}
				if readOnly {
					a.own = newHouse(t)
				}
				h.compacted(orders)
				h.write(orders, "ann")
				h.write(orders, "bob")
				t.Cleanup(func() { require.NoError(t, a.c.Close()) })
				test(t, a)
			})
		})
	}
}

// start closes the consumer, if there is one, and begins another with the commits from the disk.
func (a *audience) start() {
	if a.c != nil {
		require.NoError(a.t, a.c.Close())
		a.own.reopen()
	}
	dir := a.dir
	if a.own != a.house {
		dir = testkit.OpenDir(a.t, "dir", seglog.DirOptions{FS: a.disk.FS(), ReadOnly: true})
	}
	o := a.own.grouped(a.opts)
	o.ManualCommit, o.Logger = true, slog.New(slog.NewTextHandler(&a.logged, nil))
	o.Events.Reset = func(_ tp, from, to int64, cause error) {
		if from >= 0 {
			a.resets = append(a.resets, fmt.Sprint(from, " to ", to, ": ", cause.(*PartitionError).Err))
		}
	}
	var err error
	a.c, err = New(dir, o)
	require.NoError(a.t, err)
	require.NoError(a.t, a.c.Assign(ctx, orders))
}

// next returns the keys of one Poll, after the time for a refresh.
func (a *audience) next() (keys []string, err error) {
	time.Sleep(time.Second)
	batches, err := tryPoll(a.c)
	for _, b := range batches {
		for _, r := range b.Records {
			keys = append(keys, string(r.Key))
		}
	}
	if err == context.DeadlineExceeded {
		err = nil
	}
	return keys, err
}

// reads requires the keys of one Poll, and commits them.
func (a *audience) reads(want ...string) {
	a.t.Helper()
	keys, err := a.next()
	require.NoError(a.t, err)
	require.Equal(a.t, want, keys)
	require.NoError(a.t, a.c.CommitSync(ctx, nil))
}

// missBob lets a tombstone at the log end expire.
func (a *audience) missBob() {
	a.remove(orders, "bob")
	a.write(orders, "cy")
	a.expire(orders)
}

func expiredAt(from, to int) []string {
	return []string{fmt.Sprint(from, " to ", to, ": ", seglog.ErrTombstoneExpired)}
}

func TestAGroupThatMissesATombstoneReadsAgain(t *testing.T) {
	for name, meanwhile := range map[string]func(*audience){
		"slow":    (*audience).missBob,
		"stopped": func(a *audience) { a.missBob(); a.start() },
		"paused": func(a *audience) {
			require.NoError(a.t, a.c.Pause(orders))
			a.missBob()
			a.reads()
			require.NoError(a.t, a.c.Resume(orders))
		},
		"paused, and it commits afterwards": func(a *audience) {
			require.NoError(a.t, a.c.Pause(orders))
			a.missBob()
			a.reads()
			a.start()
		},
		"it seeks to retry a record": func(a *audience) {
			a.missBob()
			require.NoError(a.t, a.c.Seek(orders, 2))
		},
	} {
		for _, reset := range []OffsetReset{Earliest, Latest} {
			t.Run(fmt.Sprint(name, ", ", reset), func(t *testing.T) {
				withAudience(t, func(t *testing.T, a *audience) {
					a.opts.OffsetReset = reset
					a.start()
					require.NoError(t, a.c.SeekToBeginning(orders))
					a.reads("ann", "bob")
					meanwhile(a)
					a.reads("ann", "cy")
					require.Contains(t, a.logged.String(), "a tombstone expired before a group had consumed it")
					require.Equal(t, "overtaken_group", a.c.dir.HealthWarnings()[0].Cause)
					a.start()
					a.reads()
					require.Equal(t, expiredAt(2, 0), a.resets)
				})
			})
		}
	}
}

func TestWithoutAResetPolicyAMissedTombstoneIsAnErrorUntilASeek(t *testing.T) {
	withAudience(t, func(t *testing.T, a *audience) {
		a.opts.OffsetReset = None
		a.start()
		require.NoError(t, a.c.Seek(orders, 0))
		a.reads("ann", "bob")
		a.missBob()
		for range 2 {
			_, err := a.next()
			require.ErrorIs(t, err, seglog.ErrTombstoneExpired)
			require.NoError(t, a.c.CommitSync(ctx, nil))
			a.start()
		}
		_, err := a.next()
		require.ErrorIs(t, err, seglog.ErrTombstoneExpired)
		require.NoError(t, a.c.Seek(orders, 2))
		a.reads("cy")
	})
}

func TestAGroupThatMissesNoTombstoneIsNotReset(t *testing.T) {
	for name, test := range map[string]func(*audience){
		"it has kept up": func(a *audience) {
			a.start()
			a.reads("ann", "bob")
			a.remove(orders, "bob")
			a.reads("bob")
			a.expire(orders)
			a.reads()
			a.start()
			a.reads()
		},
		"it seeks back over a tombstone that it has read": func(a *audience) {
			a.remove(orders, "bob")
			a.start()
			a.reads("ann", "bob", "bob")
			a.write(orders, "cy")
			a.expire(orders)
			a.reads("cy")
			require.NoError(a.t, a.c.Seek(orders, 1))
			a.reads("cy")
		},
		"it began after the value was removed": func(a *audience) {
			a.write(orders, "cy", "di")
			a.remove(orders, "bob")
			a.compact(orders)
			a.opts.MaxPollRecords = 1
			a.start()
			a.reads("ann")
			a.expire(orders)
			a.reads("cy")
			a.start()
			a.reads("di")
		},
		"it has committed the log start, and read nothing": func(a *audience) {
			testkit.DeleteBefore(a.t, a.log(orders), 1)
			a.start()
			require.NoError(a.t, a.c.Pause(orders))
			a.reads()
			a.missBob()
			a.start()
			a.reads("cy")
		},
		"an operator or a Kafka client has set its offset": func(a *audience) {
			a.start()
			a.reads("ann", "bob")
			a.missBob()
			require.NoError(a.t, a.own.store.Commit(ctx, offsetslog.CommitRequest{
				Group: "g", Offsets: []offsetslog.Commit{{TopicPartition: orders, Offset: 1, LeaderEpoch: -1}},
			}))
			a.start()
			a.reads("cy")
		},
		"a record that it has read is erased": func(a *audience) {
			a.start()
			a.reads("ann", "bob")
			a.compact(orders)
			a.erase(orders, "ann")
			a.write(orders, "cy")
			a.start()
			a.reads("cy")
			a.erase(orders, "bob")
			a.reads()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAudience(t, func(t *testing.T, a *audience) {
				test(a)
				require.Empty(t, a.resets)
				require.Empty(t, a.c.dir.HealthWarnings())
			})
		})
	}
}

func TestATombstoneAtAReusedOffsetIsNeeded(t *testing.T) {
	for _, stopped := range []bool{false, true} {
		withAudience(t, func(t *testing.T, a *audience) {
			a.write(orders, "x")
			a.write(orders, "y", "z")
			a.compact(orders)
			a.opts.MaxPollRecords = 2
			a.start()
			a.reads("ann", "bob")
			require.NoError(t, a.log(orders).TruncateTo(2))
			a.missBob()
			if stopped {
				a.start()
			}
			a.reads("ann", "cy")
			require.Equal(t, expiredAt(2, 0), a.resets)
		})
	}
}

// The gap of a marker makes the consumer read the writer's state, which is newer than its segments.
func TestAReadOnlyConsumerRefreshesWhenItLearnsOfAnExpiredTombstone(t *testing.T) {
	withAudience(t, func(t *testing.T, a *audience) {
		commit := seglog.Commit
		a.transaction(orders, 1, &commit, "di")
		a.opts.MaxPollRecords, a.opts.RefreshInterval = 2, time.Hour
		a.start()
		a.reads("ann", "bob")
		a.missBob()
		a.reads("ann", "di")
		a.reads("cy")
		require.Equal(t, expiredAt(2, 0), a.resets)
	})
}

func TestOffsetsForATransactionHaveTheirRevision(t *testing.T) {
	inPlant(t, func(t *testing.T, p plant) {
		p.compacted(orders)
		c := p.assigned(p.grouped(Options{ManualCommit: true}), orders)
		require.Equal(t, sixOrders, poll(t, c))
		p.remove(orders, "1")
		p.expire(orders)
		offsets, err := c.Offsets()
		require.NoError(t, err)
		producer, err := p.coordinator.Init(ctx, "id", 0)
		require.NoError(t, err)
		tx, err := producer.Begin(ctx)
		require.NoError(t, err)
		require.NoError(t, tx.SendOffsets(ctx, "g", nil, offsets...))
		require.NoError(t, tx.Commit(ctx))
		p.closeConsumer(c)

		c = p.assigned(p.grouped(Options{ManualCommit: true, Logger: slog.New(slog.DiscardHandler)}), orders)
		defer p.closeConsumer(c)
		require.Equal(t, []string{"0", "2", "3", "4", "5"}, poll(t, c))
		require.NoError(t, p.log(orders).TruncateTo(3))
		_, err = c.Offsets()
		require.ErrorIs(t, err, ErrStale)
	})
}

func TestAQueueAndExactlyOnceReportAMissedTombstoneAndRepeatNothing(t *testing.T) {
	for name, run := range map[string]func(context.Context, plant, Events, func(seglog.Record)) error{
		"Queue": func(ctx context.Context, p plant, events Events, work func(seglog.Record)) error {
			return Queue{Topic: "orders", Group: "g", Events: events}.Run(ctx, p.dir, p.store, func(_ context.Context, job Job) error {
				work(job.Record)
				return nil
			})
		},
		"ExactlyOnce": func(ctx context.Context, p plant, events Events, work func(seglog.Record)) error {
			processor := Processor{ID: "id", Group: "g", Topics: []string{"orders"}, Consumer: Options{Events: events}}
			return ExactlyOnce(ctx, p.coordinator, processor, func(_ context.Context, in []Record, _ *Output) error {
				for _, r := range in {
					work(r.Record)
				}
				return nil
			})
		},
	} {
		for _, later := range [][]string{nil, {"6"}} {
			t.Run(fmt.Sprint(name, later), func(t *testing.T) {
				inPlant(t, func(t *testing.T, p plant) {
					p.compacted(orders)
					var done, resets []string
					events := Events{Reset: func(_ tp, from, to int64, cause error) {
						if from >= 0 {
							resets = append(resets, fmt.Sprint(from, " to ", to, ": ", cause.(*PartitionError).Err))
						}
					}}
					runAMinute := func() {
						limited, cancel := context.WithTimeout(ctx, time.Minute)
						defer cancel()
						if err := run(limited, p, events, func(r seglog.Record) { done = append(done, string(r.Key)) }); err != nil {
							require.ErrorIs(t, err, context.DeadlineExceeded)
						}
					}
					runAMinute()
					p.remove(orders, "1")
					for _, key := range later {
						p.write(orders, key)
					}
					p.expire(orders)
					runAMinute()
					runAMinute()
					require.Equal(t, append(sixOrders[:6:6], later...), done)
					require.Equal(t, expiredAt(6, 6), resets)
					require.Equal(t, "overtaken_group", p.dir.HealthWarnings()[0].Cause)
				})
			})
		}
	}
}

func TestACommitWithARevisionStillShowsThatTheLogHadReachedIt(t *testing.T) {
	h := &house{t: t, disk: logtest.NewDisk(logtest.DiskOptions{})}
	h.open()
	defer h.close()
	h.write(orders, "ann", "bob")
	c := h.assigned(h.grouped(Options{}), orders)
	mustPoll(t, c)
	finish(t, c)
	var headers []string
	for r, err := range h.log(of(offsetslog.Topic, offsetslog.PartitionFor("g", 2))).Records(ctx, 0, nil) {
		require.NoError(t, err)
		headers = nil
		for _, header := range r.Headers {
			headers = append(headers, header.Key+"="+string(header.Value))
		}
	}
	require.Equal(t, []string{"seglog.seen.v1=", "seglog.revision.v1=0 0"}, headers)
}

func TestATruncationInTheCompactedPartIsNoExpiredTombstone(t *testing.T) {
	withAudience(t, func(t *testing.T, a *audience) {
		a.start()
		a.reads("ann", "bob")
		for _, key := range []string{"ann", "cy", "ann"} {
			a.write(orders, key)
		}
		a.compact(orders)
		require.NoError(t, a.log(orders).TruncateTo(4)) // the group has an older value of ann than the one at offset 2
		a.start()
		a.reads("bob", "cy")
		require.Equal(t, []string{"2 to 0: " + fault.ErrCompactedAndCut.Error()}, a.resets)
		require.NotContains(t, a.logged.String(), "tombstone")
	})
}

func TestATruncationAfterACompactionThatRemovedNothingRaisesNoAlarm(t *testing.T) {
	withAudience(t, func(t *testing.T, a *audience) {
		a.start()
		a.reads("ann", "bob")
		a.write(orders, "cy")
		a.write(orders, "dan")
		a.compact(orders)
		require.NoError(t, a.log(orders).TruncateTo(3))
		a.start()
		a.reads("cy")
		require.Empty(t, a.resets)
	})
}
