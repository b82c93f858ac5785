package dir_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestAnOlderCopyIsRefusedAfterASingleLogHasAppended(t *testing.T) {
	t.Run("a partition of the directory", func(t *testing.T) { putBackOlderCopy(t, false) })
	t.Run("one that the single log creates", func(t *testing.T) { putBackOlderCopy(t, true) })
}

func putBackOlderCopy(t *testing.T, created bool) {
	root := t.TempDir()
	path := filepath.Join(root, "t-0")
	d := testkit.OpenDir(t, root, seglog.DirOptions{})
	if !created {
		testkit.Create(t, d, "t", 0)
	}
	require.NoError(t, d.Close())
	change := func(do func(*seglog.Log)) {
		l := testkit.OpenLog(t, path, seglog.Options{})
		do(l)
		require.NoError(t, l.Close())
	}
	appendTen := func(l *seglog.Log) { testkit.Plain(t, l, 10) }

	change(appendTen)
	change(appendTen)
	change(func(l *seglog.Log) { require.NoError(t, l.TruncateTo(10)) }) // is no loss
	older := testkit.CopyDir(t, path, filepath.Join(t.TempDir(), "t-0"))
	change(appendTen)
	require.NoError(t, os.RemoveAll(path))
	_, err := seglog.Open(path, seglog.Options{})
	require.ErrorIs(t, err, seglog.ErrCorrupt, "the partition is lost")
	testkit.CopyDir(t, older, path)

	_, err = seglog.Open(path, seglog.Options{})
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	report, err := seglog.Verify(t.Context(), path, seglog.VerifyOptions{})
	require.NoError(t, err)
	require.NotEmpty(t, report.Problems)

	_, err = seglog.Repair(t.Context(), path, seglog.RepairOptions{Apply: true})
	require.NoError(t, err)
	change(func(l *seglog.Log) { require.Equal(t, int64(20), l.Offsets().End, "no offset is used again") })
}
