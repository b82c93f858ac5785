package tiered_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

func TestARecordFromTheFutureDoesNotStopOffloading(t *testing.T) {
	const day = 24 * time.Hour
	opts := tieredOptions(simstore.New().Client(), 1<<20)
	opts.LocalRetentionBytes, opts.LocalRetentionTime, opts.RetentionTime, opts.TimestampAfterMax = 0, time.Hour, 2*time.Hour, 400*day
	path := filepath.Join(t.TempDir(), "orders-0")
	l := testkit.OpenLog(t, path, opts)
	for _, ahead := range []time.Duration{365 * day, -day, 365 * day, 0} {
		testkit.Roll(t, l)
		_, err := l.Append([]seglog.Record{{Value: []byte("v"), Timestamp: time.Now().Add(ahead).UnixMilli()}}, nil)
		require.NoError(t, err)
	}
	require.NoError(t, l.Sync())
	require.NoError(t, os.Chtimes(testkit.SegmentFile(path, 0, ".log"), time.Time{}, time.Now().Add(-day)))
	require.NoError(t, l.Offload(t.Context()))
	require.EqualValues(t, 2, l.Tiers().LocalStart, "the third file is new")

	_, err := l.ApplyRetention(t.Context())
	require.NoError(t, err)
	require.Zero(t, l.Offsets().Start, "deletion still uses the timestamp")
}
