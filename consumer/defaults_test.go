package consumer

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

func TestZeroOptionsDifferFromThePresetOnlyInDelays(t *testing.T) {
	h := newHouse(t)
	zero, preset := h.grouped(Options{}), AppOptions("g", h.store)
	preset.TopicRefresh, preset.HeartbeatInterval = 0, 0
	require.Equal(t, zero, preset)
}

func TestAConsumerReadsAnAddedPartitionFromItsStart(t *testing.T) {
	for reset, first := range map[OffsetReset][]string{0: {"old"}, Latest: nil} {
		turned(t, func(t *testing.T, h *house) {
			h.write(orders, "old")
			c := h.subscribed(Options{OffsetReset: reset}, "orders", "later")
			defer h.closeConsumer(c)
			require.Equal(t, first, poll(t, c))
			h.write(of("orders", 1), "added")
			h.write(of("later", 0), "new topic")
			require.NoError(t, c.Subscribe("orders", "later"))
			require.ElementsMatch(t, []string{"added", "new topic"}, poll(t, c))
		})
	}
}

func TestOneDeletedRecordIsReportedAndSkipsNoOther(t *testing.T) {
	for _, reset := range []OffsetReset{0, Latest} {
		h := newHouse(t)
		h.writeN(orders, 0, 4)
		var logged strings.Builder
		c := h.assigned(h.grouped(Options{OffsetReset: reset, Logger: slog.New(slog.NewTextHandler(&logged, nil))}), orders)
		require.NoError(t, c.Seek(orders, 1))
		require.NoError(t, h.log(orders).DeleteBefore(2))
		require.Equal(t, []string{"2", "3"}, values(mustPoll(t, c)))
		h.closeConsumer(c)
		require.Contains(t, logged.String(), "first_offset=1 last_offset=1")
		require.Equal(t, "overtaken_group", h.dir.HealthWarnings()[0].Cause)
	}
}

// Each consumer has confirmed five records, and is at work on ten more when it ends.
func TestOnlyConfirmedRecordsAreCommitted(t *testing.T) {
	commitAt := func(offset int64) func(*Consumer) error {
		return func(c *Consumer) error { return c.CommitSync(ctx, map[tp]OffsetAndMetadata{orders: {Offset: offset}}) }
	}
	for name, tt := range map[string]struct {
		do   func(*Consumer) error
		want int64
	}{
		"nothing":           {func(*Consumer) error { return nil }, 5},
		"a long pause":      {func(*Consumer) error { sleep(time.Minute); return nil }, 5},
		"Unsubscribe":       {func(c *Consumer) error { return c.Unsubscribe(ctx) }, 5},
		"a commit of three": {commitAt(8), 8},
		"a commit of all":   {func(c *Consumer) error { return c.CommitSync(ctx, nil) }, 15},
		"CommitAsync":       {func(c *Consumer) error { return c.CommitAsync(nil, nil) }, 15},
		"Seek":              {func(c *Consumer) error { return c.Seek(orders, 7) }, 7},
		"Poll":              {func(c *Consumer) error { poll(t, c); return nil }, 15},
	} {
		for _, committer := range []string{"Assign", "Subscribe", "Listener"} {
			t.Run(name+", "+committer, func(t *testing.T) {
				turned(t, func(t *testing.T, h *house) {
					h.writeN(orders, 0, 5)
					var c *Consumer
					switch committer {
					case "Assign":
						c = h.assigned(h.grouped(Options{}), orders)
					case "Subscribe":
						c = h.subscribed(Options{}, "orders")
					case "Listener":
						revoked := func([]tp) { require.NoError(t, c.CommitSync(ctx, nil)) }
						c = h.subscribed(Options{ManualCommit: true, Listener: Listener{Revoked: revoked}}, "orders")
					}
					require.Len(t, values(mustPoll(t, c)), 5)
					h.writeN(orders, 5, 15)
					require.Len(t, values(mustPoll(t, c)), 10)
					require.NoError(t, tt.do(c))
					require.NoError(t, c.Close())
					require.Equal(t, tt.want, h.committed(orders))
				})
			})
		}
	}
}

func TestAPartitionThatAssignDropsKeepsItsUnconfirmedRecords(t *testing.T) {
	h := newHouse(t)
	h.writeN(orders, 0, 10)
	c := h.assigned(h.grouped(Options{MaxPollRecords: 4}), orders)
	defer h.closeConsumer(c)
	mustPoll(t, c)
	mustPoll(t, c)
	require.NoError(t, c.Assign(ctx))
	require.EqualValues(t, 4, h.committed(orders))
}

func TestAPanicCommitsNoUnfinishedRecord(t *testing.T) {
	work := func(r seglog.Record) {
		if r.Offset == 2 {
			sleep(time.Minute) // an automatic commit becomes due
			panic("the third record")
		}
	}
	for want, loop := range map[int64]func(*Consumer){
		0: func(c *Consumer) {
			for _, r := range mustPoll(t, c)[0].Records {
				work(r)
			}
		},
		2: func(c *Consumer) {
			for r := range c.Records(ctx) {
				work(r.Record)
			}
		},
	} {
		turned(t, func(t *testing.T, h *house) {
			h.writeN(orders, 0, 10)
			require.PanicsWithValue(t, "the third record", func() {
				c := h.subscribed(Options{}, "orders")
				defer h.closeConsumer(c)
				loop(c)
			})
			synctest.Wait()
			require.Equal(t, want, h.committed(orders))
		})
	}
}

func TestDedupRequiresItsID(t *testing.T) {
	h := newHouse(t)
	h.write(orders, "a")
	epoch := h.log(orders).LeaderEpoch()
	_, err := OpenDedup(h.log(orders), DedupOptions{})
	var option *seglog.OptionError
	require.ErrorAs(t, err, &option)
	require.Equal(t, "ID", option.Field)
	require.Equal(t, epoch, h.log(orders).LeaderEpoch(), "it has fenced nobody")
}
