package read_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

// The writer truncates the log just before one read of Refresh. Before the next call it makes the file as long as it was,
// so that the file's size does not explain the short read.
func TestRefreshSucceedsWhenATruncationEmptiesAnyOfItsReads(t *testing.T) {
	for _, rolled := range []bool{false, true} {
		for n, reached := 1, true; reached; n++ {
			dir := t.TempDir()
			writer := testkit.OpenLog(t, dir, seglog.Options{Sync: seglog.SyncNever})
			fill := func() {
				for writer.Offsets().End < 10 {
					testkit.AppendEach(t, writer, testkit.One(1, strings.Repeat("x", 2000)))
				}
				if rolled {
					testkit.Roll(t, writer)
				}
			}
			fill()
			disk := faultfs.New(vfs.OS)
			reader := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true, FS: disk})

			truncatedAt := 0
			disk.Do(faultfs.Op(faultfs.Read).Name("*.log").Nth(n), func(c faultfs.Call) error {
				truncatedAt = c.N
				return writer.TruncateTo(1)
			})
			disk.Do(faultfs.Op(), func(c faultfs.Call) error {
				if truncatedAt > 0 && c.N == truncatedAt+1 {
					fill()
				}
				return nil
			})
			what := fmt.Sprintf("read %d, rolled %t", n, rolled)
			require.NoError(t, reader.Refresh(), what)
			reached = truncatedAt > 0
			require.True(t, reached || n > 1, "Refresh reads the log file")

			disk.Clear()
			require.NoError(t, reader.Refresh(), what)
			require.Equal(t, writer.Offsets().End, reader.Offsets().End, what)
			require.NoError(t, reader.Close())
			require.NoError(t, writer.Close())
		}
	}
}
