package retention_test

import (
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

// observedFS calls a function before each Stat and Rename.
type observedFS struct {
	vfs.FS
	before func(name string)
}

func (o *observedFS) Stat(name string) (fs.FileInfo, error) {
	o.before(filepath.Base(name))
	return o.FS.Stat(name)
}

func (o *observedFS) Rename(from, to string) error {
	o.before(filepath.Base(to))
	return o.FS.Rename(from, to)
}

// follow reads the first n records, and returns a function that reads the next one.
func follow(t *testing.T, l *seglog.Log, n int) func() error {
	next, stop := iter.Pull2(l.Records(t.Context(), 0, &seglog.IterOptions{Follow: true}))
	t.Cleanup(stop)
	read := func() error {
		_, err, ok := next()
		require.True(t, ok)
		return err
	}
	for range n {
		require.NoError(t, read())
	}
	return read
}

func TestAReaderDetectsAnOverwrittenTruncationInOneEpoch(t *testing.T) {
	for _, during := range []bool{false, true} {
		t.Run(fmt.Sprint("opened during the truncation: ", during), func(t *testing.T) {
			var l, reader *seglog.Log
			var above, below func() error
			markAppended := func() { // a coarse clock could make the file look compacted
				at := time.Now().Truncate(time.Second).Add(time.Microsecond)
				require.NoError(t, os.Chtimes(testkit.SegmentFile(l.Dir(), 0, ".log"), at, at))
			}
			open := func() {
				markAppended()
				reader = testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
				above = follow(t, reader, 15)
				below = follow(t, reader, 7)
			}
			truncating := false
			fsys := &observedFS{vfs.OS, func(name string) {
				if name == layout.TailName && truncating && reader == nil {
					open()
				}
			}}
			l = testkit.OpenLog(t, t.TempDir(), seglog.Options{FS: fsys, ManualEpochs: true, AheadBytes: -1})
			appendFives(t, l, 3)
			if !during {
				open()
			}
			truncating = true
			require.NoError(t, l.TruncateTo(7))
			appendFives(t, l, 3)
			markAppended()
			require.NoError(t, reader.Refresh())
			require.ErrorIs(t, above(), seglog.ErrTruncated)
			require.NoError(t, below())

			again := follow(t, reader, 22)
			appendFives(t, l, 1)
			require.NoError(t, reader.Refresh())
			require.NoError(t, again(), "a truncation is reported once")
		})
	}
}

func TestAReaderSeesABatchWhoseSplitEndsDuringItsOpen(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{AheadBytes: -1})
	appendFives(t, l, 2)
	require.NoError(t, l.TruncateTo(8))
	dir := testkit.CopyDir(t, l.Dir(), t.TempDir())
	path := testkit.SegmentFile(dir, 0, ".log")
	whole := testkit.ReadFile(t, path)
	testkit.WriteFile(t, path, whole[:len(whole)-20])
	checks := 0
	fsys := &observedFS{vfs.OS, func(name string) {
		if name != layout.TailName {
			return
		}
		checks++
		if checks == 2 { // the reader has found the torn batch, and looks for the record of a split
			testkit.WriteFile(t, path, whole)
		}
	}}
	require.Len(t, storedIn(t, testkit.OpenLog(t, dir, seglog.Options{FS: fsys, ReadOnly: true})), 8)
}
