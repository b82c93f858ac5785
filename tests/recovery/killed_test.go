package recovery_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
)

// A kill may interrupt an append, or happen between a roll and its flush. The next Open recovers from both,
// so Verify reports warnings and no damage.
func TestVerifyOnlyWarnsAboutIncompleteWritesAfterAKill(t *testing.T) {
	stuck := make(chan struct{})
	l := testkit.OpenLog(t, t.TempDir(), testkit.StuckFlush(stuck))
	defer close(stuck)
	testkit.RollOften(t, l, 0, 1) // starts a flush that blocks
	large := func(timestamp int64) seglog.Record {
		return seglog.Record{Timestamp: timestamp, Value: bytes.Repeat([]byte("x"), 10_000)}
	}
	testkit.AppendEach(t, l, large(10), large(20), large(30))
	_, err := l.Roll()
	require.NoError(t, err)
	testkit.AppendEach(t, l, large(40))

	const sealed, last = "00000000000000000001.timeindex", "00000000000000000004.log"
	const length, entry = 8, 12
	for name, row := range map[string]struct {
		file string
		left func(content []byte) []byte
		kind string
		end  int64
	}{
		"an append without its length": {last, func(b []byte) []byte {
			clear(b[length : length+4])
			return append(b, make([]byte, 5000)...)
		}, "torn_tail", 4},
		"an append without its last page": {last, func(b []byte) []byte {
			clear(b[8192:])
			return append(b, make([]byte, 5000)...)
		}, "torn_tail", 4},
		"a sealed segment with preallocated space": {"00000000000000000001.log", func(b []byte) []byte {
			return append(b, make([]byte, 5000)...)
		}, "zero_tail", 5},
		"a time index without its closing entry": {sealed, func(b []byte) []byte {
			end := len(bytes.TrimRight(b, "\x00"))
			clear(b[(end-1)/entry*entry : end])
			return b
		}, "timeindex_largest", 5},
	} {
		t.Run(name, func(t *testing.T) {
			dir := testkit.Crash(t, l)
			require.NoError(t, os.Remove(filepath.Join(dir, layout.DurableEndName))) // the flush may have synced the last batch
			file := filepath.Join(dir, row.file)
			content, err := os.ReadFile(file)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(file, row.left(content), 0o644))

			report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{})
			require.NoError(t, err)
			require.Zero(t, report.Damage, "%v", report.Problems)
			require.True(t, slices.ContainsFunc(report.Problems, func(p seglog.Problem) bool { return p.Kind == row.kind }), "%v", report.Problems)
			require.Equal(t, row.end, report.ReadableBelow)

			again := testkit.OpenLog(t, dir, testkit.Quick)
			require.Equal(t, row.end, again.Offsets().End)
			testkit.CloseLog(t, again)
			testkit.RequireSound(t, dir)
		})
	}
}

// A batch that is followed by others was written completely, so a zeroed page in it is not a torn write.
func TestVerifyReportsAZeroedPageBeforeOtherBatchesAsDamage(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Quick)
	testkit.AppendEach(t, l, seglog.Record{Value: bytes.Repeat([]byte("x"), 10_000)})
	end := testkit.Stats(t, l).Size
	testkit.AppendEach(t, l, seglog.Record{Value: []byte("y")})
	dir := testkit.Crash(t, l)
	file := filepath.Join(dir, "00000000000000000000.log")
	content, err := os.ReadFile(file)
	require.NoError(t, err)
	clear(content[8192:end])
	require.NoError(t, os.WriteFile(file, content, 0o644))

	report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{})
	require.NoError(t, err)
	require.NotZero(t, report.Damage, "%v", report.Problems)
	require.EqualValues(t, 0, report.ReadableBelow)
}
