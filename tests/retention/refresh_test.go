package retention_test

import (
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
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
	next, stop := iter.Pull2(l.Records(t.Context(), l.Offsets().Start, &seglog.IterOptions{Follow: true}))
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

// markAppended gives the first segment a time with microseconds. A coarse clock could make it look compacted.
func markAppended(t *testing.T, l *seglog.Log) {
	at := time.Now().Truncate(time.Second).Add(time.Microsecond)
	require.NoError(t, os.Chtimes(testkit.SegmentFile(l.Dir(), 0, ".log"), at, at))
}

func requireTruncatedTo(t *testing.T, want int64, err error) {
	t.Helper()
	var truncated *seglog.TruncationError
	require.ErrorAs(t, err, &truncated)
	require.Equal(t, want, truncated.TruncatedTo)
}

func TestAReaderDetectsAnOverwrittenTruncationInOneEpoch(t *testing.T) {
	for _, c := range []struct {
		during  bool  // the reader opens the log during the truncation
		batches int   // appended after it
		end     int64 // a second truncation, unless this is the log end
	}{{false, 3, 22}, {true, 3, 22}, {true, 1, 12}, {true, 3, 12}, {true, 3, 9}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			var l, reader *seglog.Log
			var below func() error
			open := func() {
				markAppended(t, l)
				reader = testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
				below = follow(t, reader, 7)
			}
			truncating := false
			fsys := &observedFS{vfs.OS, func(name string) {
				if name == layout.TailName && truncating && reader == nil {
					open()
					assert.EqualValues(t, 7, reader.Offsets().End, "the truncation is committed")
				}
			}}
			l = testkit.OpenLog(t, t.TempDir(), seglog.Options{FS: fsys, ManualEpochs: true, AheadBytes: -1})
			appendFives(t, l, 3)
			markAppended(t, l)
			earlier := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
			above := follow(t, earlier, 15)
			if !c.during {
				open()
			}
			truncating = true
			require.NoError(t, l.TruncateTo(7))
			appendFives(t, l, c.batches)
			require.NoError(t, l.TruncateTo(c.end))
			markAppended(t, l)
			require.NoError(t, errors.Join(earlier.Refresh(), reader.Refresh()))
			requireTruncatedTo(t, 7, above())
			require.NoError(t, below())

			again := follow(t, reader, int(c.end))
			appendFives(t, l, 1)
			require.NoError(t, reader.Refresh())
			require.NoError(t, again(), "a truncation is reported once")
		})
	}
}

func TestATruncationDuringARefreshIsNotTakenForAnEarlierOne(t *testing.T) {
	for step := 1; ; step++ {
		l := testkit.OpenLog(t, t.TempDir(), seglog.Options{ManualEpochs: true, AheadBytes: -1})
		appendFives(t, l, 2)
		require.NoError(t, l.TruncateTo(5))
		appendFives(t, l, 2)
		markAppended(t, l)
		left := 0
		fsys := &observedFS{vfs.OS, func(string) {
			left--
			if left == 0 {
				require.NoError(t, l.TruncateTo(10))
				appendFives(t, l, 2)
				markAppended(t, l)
			}
		}}
		reader := testkit.OpenLog(t, l.Dir(), seglog.Options{FS: fsys, ReadOnly: true})
		next := follow(t, reader, 15)
		left = step
		require.NoError(t, reader.Refresh())
		if left > 0 {
			left = 0
			require.Greater(t, step, 1)
			return
		}
		requireTruncatedTo(t, 10, next())
	}
}

func TestAReaderCanResumeAfterAFullTruncation(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{ManualEpochs: true})
	require.NoError(t, l.TruncateFullyAndStartAt(100))
	appendFives(t, l, 1)
	reader := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
	next := follow(t, reader, 5)
	require.NoError(t, l.TruncateFullyAndStartAt(50))
	require.NoError(t, reader.Refresh())
	requireTruncatedTo(t, 50, next())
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

func TestTheFormatOfARevision(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{LeaderEpoch: 3, AheadBytes: -1})
	first := seglog.Record{Timestamp: 5, Key: []byte("k"), Value: []byte("v"), Headers: []seglog.Header{{Key: "h", Value: []byte("x")}}}
	_, err := l.Append([]seglog.Record{first, {Timestamp: 6}}, nil)
	require.NoError(t, err)
	markAppended(t, l)
	reader := testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true})
	require.Regexp(t, `^r1[\w-]+$`, reader.Revision(1))
	for sum, want := range map[int64]seglog.Advice{2937759542: seglog.GoOn, 2937759543: seglog.ReadAgain} { // as 0.10.1 wrote it
		check, err := reader.CheckPosition(1, fmt.Sprintf("0 0 0 %[1]d 3 %[1]d 0 1 1 1 0 0 0", sum))
		require.NoError(t, err)
		require.Equal(t, want, check.Advice)
	}
}
