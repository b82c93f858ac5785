package cli

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

func TestCopySelectsRecordsWhoseTimesAreOutOfOrder(t *testing.T) {
	from, _ := twoSides(t)
	for _, hour := range []int{1, 5, 2, 9, 3, 0, 4, 8, 2} {
		at := time.Date(2026, 3, 1, hour, 0, 0, 0, time.UTC)
		_, err := from.log("orders", 0).Append([]seglog.Record{{Timestamp: at.UnixMilli(), Value: fmt.Append(nil, hour)}}, nil)
		require.NoError(t, err)
	}
	require.NoError(t, from.log("orders", 0).Sync())
	for _, source := range []string{from.path(), from.url} {
		dir, to := t.TempDir(), newSide(t)
		for _, target := range []string{dir, to.url} {
			for _, want := range []string{"copied 4 records", "copied 0 records"} {
				got := run(t, "copy", source, target, "--from", "@2026-03-01T02:00:00Z", "--to", "@2026-03-01T05:00:00Z")
				require.Zero(t, got.status, got.stderr)
				require.Contains(t, got.stdout, want)
				require.Empty(t, got.stderr)
			}
			require.Contains(t, stops(t, "has left out records of this range: the record at offset 1", source, target).stderr, "--force")
		}
		require.Equal(t, "2342", succeeds(t, "cat", filepath.Join(dir, "orders-0"), "-o", "raw"))
		require.Equal(t, "2 3 4 2", to.values())
		succeeds(t, "verify", dir)
	}
}
