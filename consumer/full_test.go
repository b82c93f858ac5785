package consumer

import (
	"context"
	"io"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/logtest"
)

// The sleeps of these tests are in a bubble.

func TestAQueueOnAFullDiskEndsWithItsContext(t *testing.T) {
	for name, fill := range map[string]func(*logtest.Disk){
		"no capacity":  func(d *logtest.Disk) { d.SetCapacity(1) },
		"writes fail":  func(d *logtest.Disk) { d.Fail(logtest.Calls{Kind: logtest.Write}, syscall.ENOSPC) },
		"no new files": func(d *logtest.Disk) { d.Fail(logtest.Calls{Kind: logtest.Create}, syscall.ENOSPC) },
	} {
		t.Run(name, func(t *testing.T) {
			turned(t, func(t *testing.T, h *house) {
				h.write(orders, "job")
				defer h.disk.Heal()
				defer h.disk.SetCapacity(1 << 40)
				began := time.Now()
				limited, cancel := context.WithTimeout(ctx, 2*time.Second)
				defer cancel()
				err := Queue{Topic: "orders", Group: "b"}.Run(limited, h.dir, h.store, func(context.Context, Job) error {
					fill(h.disk)
					return nil
				})
				require.ErrorIs(t, err, seglog.ErrNoSpace)
				require.Less(t, time.Since(began), 3*time.Second)
			})
		})
	}
}

func TestExactlyOnceNamesTheRemedyIfOnePollExceedsMaxBytes(t *testing.T) {
	for batchBytes, want := range map[int]error{4000: seglog.ErrFull, 100_000: seglog.ErrMessageTooLarge} {
		inPlant(t, func(t *testing.T, p plant) {
			p.bound("out", "next")
			require.NoError(t, p.dir.AlterTopic("out", map[string]string{"max.message.bytes": strconv.Itoa(batchBytes)}))
			err := <-p.copyOrders(t.Context(), 2000, new(int), io.Discard)
			require.ErrorIs(t, err, want)
			require.Regexp(t, `the output of one poll has 12\d{3} bytes for out-0, and its Options.MaxBytes is 8000; lower .*MaxPollRecords`, err.Error())
			require.NotContains(t, err.Error(), "makes room")
		})
	}
}
