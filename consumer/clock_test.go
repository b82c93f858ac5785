package consumer

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/logtest"
)

const year = 365 * 24 * time.Hour

// runAt opens the disk in a process whose clock is so far past the year 2000.
func runAt(t *testing.T, clock time.Duration, disk *logtest.Disk, do func(*house)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(clock) // sets the test's own clock
		h := &house{t: t, disk: disk}
		h.open()
		defer h.close()
		do(h)
	})
}

func TestARetryWaitsNoLongerThanItsDelayAfterTheClockSteppedBack(t *testing.T) {
	disk, q := logtest.NewDisk(logtest.DiskOptions{}), Queue{Topic: "orders", Group: "g", Delays: []time.Duration{time.Minute}}
	runAt(t, year, disk, func(h *house) {
		h.write(orders, "job")
		h.runQueue(q, time.Second, func(context.Context, Job) error { return errors.New("later") })
	})
	var waited []time.Duration
	runAt(t, 0, disk, func(h *house) {
		began := time.Now()
		h.runQueue(q, 2*time.Minute, func(context.Context, Job) error {
			waited = append(waited, time.Since(began).Truncate(time.Second))
			return nil
		})
	})
	require.Equal(t, []time.Duration{time.Minute}, waited)
}

func TestAnIDFromTheFutureEndsNoWindow(t *testing.T) {
	turned(t, func(t *testing.T, h *house) {
		opts := DedupOptions{ID: KeyID, Window: time.Hour}
		require.NoError(t, h.dedup(opts).Done(keyed("a"), 1))
		require.NoError(t, h.dir.AlterTopic(seen.Topic, map[string]string{"message.timestamp.after.max.ms": "9223372036854775807"}))
		_, err := h.log(seen).Append([]seglog.Record{dedupRecord([]byte{idKey, 'b'}, 1, time.Now().Add(year))}, nil)
		require.NoError(t, err)
		d := h.dedup(opts)
		require.Empty(t, d.Filter(keyed("a", "b")))
		time.Sleep(time.Hour + time.Second) // on the test's own clock
		require.Len(t, d.Filter(keyed("a", "b")), 2)
	})
}
