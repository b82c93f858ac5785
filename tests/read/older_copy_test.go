package read_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestRefreshDetectsAnOlderCopyThatHasGrownInTheSameEpoch(t *testing.T) {
	dir, older := t.TempDir(), t.TempDir()
	write := func(values ...string) {
		l := testkit.OpenLog(t, dir, seglog.Options{ManualEpochs: true})
		for _, value := range values {
			testkit.AppendEach(t, l, testkit.One(1, value))
		}
		require.NoError(t, l.Close())
		at := time.Now().Truncate(time.Second).Add(time.Microsecond) // a coarse clock could make it look compacted
		require.NoError(t, os.Chtimes(testkit.SegmentFile(dir, 0, ".log"), at, at))
	}
	write("kept")
	require.NoError(t, os.CopyFS(older, os.DirFS(dir)))
	reader := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true})
	revision := reader.Revision(1)
	write("lost")
	require.NoError(t, reader.Refresh())
	check, err := reader.CheckPosition(2, revision)
	require.NoError(t, err)
	require.Equal(t, seglog.GoOn, check.Advice)

	testkit.CopyDir(t, older, dir)
	write("a", "b")
	require.NoError(t, reader.Refresh())
	check, err = reader.CheckPosition(2, check.Revision)
	require.NoError(t, err)
	require.ErrorIs(t, check.Cause, seglog.ErrTruncated)
	require.Zero(t, check.Unread)
}
