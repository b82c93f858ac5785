package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestCopySendsNoRecordBackToItsOrigin(t *testing.T) {
	for _, source := range []func(side) string{side.path, func(s side) string { return s.url }} {
		a, b := twoSides(t)
		c := newSide(t)
		a.add(0, 10)
		copies := func(args ...string) {
			got := run(t, append([]string{"copy"}, args...)...)
			require.Zero(t, got.status, got.stderr)
		}
		copies(source(a), b.url)
		copies(source(b), c.url)
		for _, from := range []side{b, c} {
			require.NotContains(t, stops(t, "loop", source(from), a.url).stderr, "--merge, to append")
			stops(t, "loop", source(from), a.url, "--merge", "--force", "orders")
		}
		require.Len(t, a.records(), 10)

		// The way back is open for what was written after the move.
		b.add(10, 12)
		copies(source(b), a.url, "--merge", "--from", "10")
		require.Len(t, a.records(), 12)
		stops(t, "loop", source(a), b.url)
		require.Len(t, b.records(), 12)
	}
}

func TestCopyAsksAClusterForItsHistory(t *testing.T) {
	for _, lost := range []bool{false, true} {
		from, to := twoSides(t, "cleanup.policy=compact")
		from.add(0, 1)
		from.add(1, 2)
		require.Zero(t, run(t, "copy", from.url, to.url).status)
		log := from.log("orders", 0)
		if lost {
			require.NoError(t, log.TruncateTo(1))
			from.add(2, 3)
			from.add(2, 3)
		} else {
			from.add(1, 2)
		}
		testkit.Roll(t, log)
		require.NoError(t, log.Sync())
		_, err := log.Compact(t.Context(), nil)
		require.NoError(t, err)
		_, err = log.Get(1)
		require.ErrorAs(t, err, new(*seglog.GapError))
		got := run(t, "copy", from.url, to.url)
		require.Equal(t, lost, strings.Contains(got.stderr, "has lost its tail"), got.stderr)
		require.Len(t, to.records(), map[bool]int{false: 3, true: 2}[lost])
	}
}
