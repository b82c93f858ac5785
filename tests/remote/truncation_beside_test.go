package remote_test

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

// After a truncation, a shipment compares the segment with its copy. A second truncation comes before each read of
// that shipment in turn.
func TestATruncationDuringAShipmentIsNotReportedAsDamage(t *testing.T) {
	for nth, reached := int64(1), true; reached; nth++ {
		synctest.Test(t, func(t *testing.T) {
			var logged strings.Builder
			var l *seglog.Log
			var reads atomic.Int64 // that are left before the truncation
			w := started(t, func(o *seglog.DirOptions) {
				o.Logger = slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
				o.Remote.Interval = time.Hour
				o.FS = faultfs.New(o.FS).Do(faultfs.Op(faultfs.Read).Name("*.log"), func(faultfs.Call) error {
					if reads.Add(-1) == 0 {
						require.NoError(t, l.TruncateTo(1))
						testkit.AppendEach(t, l, testkit.One(1, strings.Repeat("c", 900)))
					}
					return nil
				})
			})
			l = w.log("plain", 0)
			testkit.AppendEach(t, l, testkit.Many(4, 1)...)
			w.ship()
			testkit.AppendEach(t, l, testkit.Many(2, 1)...)
			require.NoError(t, l.TruncateTo(5))
			reads.Store(nth)
			w.ship()
			reached = reads.Swap(0) <= 0
			require.True(t, reached || nth > 1)
			w.ship()
			require.Equal(t, w.view(), restored(t, w.store.Client(), time.Time{}))
			require.NoError(t, w.Close())
			require.Empty(t, logged.String(), "read %d", nth)
		})
	}
}
