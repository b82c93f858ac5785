package consumer

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/offsetslog"
)

func (h *house) reset() error {
	_, err := h.store.Reset(ctx, offsetslog.ResetRequest{Group: "g", To: offsetslog.ToEarliest(), Execute: true})
	return err
}

// commitZero commits as a program does, or with a version as a Kafka client does.
func (h *house) commitZero(p tp, version int16) error {
	return h.store.Commit(ctx, offsetslog.CommitRequest{Group: "g", Version: version, Offsets: []offsetslog.Commit{{TopicPartition: p}}})
}

func TestTheOffsetsOfARunningReaderAreNotChanged(t *testing.T) {
	for name, read := range map[string]func(context.Context, *house, func()){
		"Queue": func(ctx context.Context, h *house, got func()) {
			_ = Queue{Topic: "orders", Group: "g"}.Run(ctx, h.dir, h.store, func(context.Context, Job) error { got(); return nil })
		},
		"Assign": func(ctx context.Context, h *house, got func()) {
			c := h.assigned(h.grouped(Options{}), orders)
			defer c.Close()
			for _, err := range c.Records(ctx) {
				if err != nil {
					return
				}
				got()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			turned(t, func(t *testing.T, h *house) {
				h.writeN(orders, 0, 3)
				h.topic("other", 1)
				for range 2 {
					running, stop := context.WithCancel(ctx)
					defer stop()
					records, ended := 0, make(chan struct{})
					go func() {
						defer close(ended)
						read(running, h, func() { records++ })
					}()
					time.Sleep(time.Minute)
					require.ErrorIs(t, h.reset(), offsetslog.ErrAssigned)
					require.ErrorIs(t, h.store.DeleteGroup(ctx, "g"), offsetslog.ErrNonEmptyGroup)
					require.ErrorIs(t, h.store.DeleteOffsets(ctx, "g", []tp{orders}), offsetslog.ErrNonEmptyGroup)
					require.ErrorIs(t, h.commitZero(orders, 9), offsetslog.ErrUnknownMember)
					if name == "Queue" {
						require.ErrorContains(t, h.commitZero(orders, 0), "only the running queue of orders commits")
					}
					require.EqualValues(t, 3, h.committed(orders))
					d, err := h.store.DescribeGroup(ctx, "g")
					require.NoError(t, err)
					require.Equal(t, offsetslog.Stable, d.State)
					require.Contains(t, d.Members[0].Partitions, orders)

					require.NoError(t, h.commitZero(of("other", 0), 9), "the reader does not have this partition")
					require.NoError(t, h.store.DeleteOffsets(ctx, "g", []tp{of("other", 0)}))
					stop()
					<-ended
					require.Equal(t, 3, records)
					require.NoError(t, h.reset())
				}
			})
		})
	}
}

// The group is empty once the processor has taken too long, so the reset is allowed, and must take effect.
func TestAResetDuringSlowWorkTakesEffect(t *testing.T) {
	inPlant(t, func(t *testing.T, p plant) {
		var early, late error
		err := <-p.start("one", func(*Output) error {
			early = p.reset()
			time.Sleep(30 * time.Second)
			late = p.reset()
			return nil
		})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, early, offsetslog.ErrNonEmptyGroup)
		require.NoError(t, late)
		require.Equal(t, append([]string{"0", "1"}, sixOrders...), p.output())
	})
}
