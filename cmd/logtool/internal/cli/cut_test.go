package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
)

// The second of three segments loses everything from one byte of the batch at offset 15 on: the file ends there, or has
// only zeros.
func TestNoCommandPassesTheLostEndOfASealedSegment(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "orders-0")
	l := testkit.OpenLog(t, dir, seglog.Options{Sync: seglog.SyncNever, RetentionTime: -1})
	for offset := range int64(30) {
		if offset == 10 || offset == 20 {
			testkit.Roll(t, l)
		}
		testkit.AppendEach(t, l, seglog.Record{Timestamp: 1000 * (offset + 1), Key: fmt.Append(nil, offset), Value: []byte("value")})
	}
	testkit.CloseLog(t, l)
	path := testkit.SegmentFile(dir, 10, ".log")
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	size := len(whole) / 10

	for into := range size - 1 { // the last byte is zero
		if sampled := into < 2 || into == 8; !sampled && effort.Size(true, false) {
			continue
		}
		cut := slices.Clone(whole[:5*size+into])
		for loss, damaged := range map[string][]byte{"cut": cut, "zeroed": append(cut, make([]byte, len(whole)-len(cut))...)} {
			require.NoError(t, os.WriteFile(path, damaged, 0o644))
			for _, args := range [][]string{
				{"cat", dir},
				{"cat", path},
				{"cat", dir, "--reverse"},
				{"cat", dir, "--committed"},
				{"cat", dir, "--from", "17"},
				{"cat", dir, "--from", "-20"},
				{"cat", dir, "--from", "@1970-01-01T00:00:18Z"},
				{"cat", dir, "--key", "17", "--last"},
				{"lookup", dir, "17"},
				{"dump", dir},
				{"verify", dir},
				{"repair", dir},
				{"erase", dir, "--key", "17", "--dry-run"},
			} {
				if args[0] == "dump" && len(damaged) == 5*size {
					continue // it shows the batches that are stored, and all of those are whole
				}
				r := run(t, args...)
				assert.Equal(t, 3, r.status, "%s at byte %d: %v: %s", loss, into, args, r.stderr)
			}
			assert.NotRegexp(t, `"readable_records": ?25`, run(t, "stat", dir, "-o", "json").stdout, "%s at byte %d", loss, into)
		}
	}
}
