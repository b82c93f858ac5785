package read_test

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

const nothingReplaced int64 = math.MaxInt64

// appendKeys appends a batch with a record for each letter, which is its key.
func appendKeys(t *testing.T, l *seglog.Log, batches ...string) {
	for _, keys := range batches {
		var records []seglog.Record
		for _, key := range keys {
			records = append(records, seglog.Record{Timestamp: 1, Key: []byte{byte(key)}, Value: []byte(strings.Repeat("v", 50))})
		}
		_, err := l.Append(records, nil)
		require.NoError(t, err)
	}
}

func replacedSince(t *testing.T, dir string, fsys seglog.FS, revision string) int64 {
	offset, recreated := testkit.OpenLog(t, dir, seglog.Options{FS: fsys, ReadOnly: true}).ReplacedSince(revision)
	require.False(t, recreated)
	return offset
}

// setModTime gives the first segment a time that is so far after a whole second.
func setModTime(t *testing.T, dir string, after time.Duration) {
	at := time.Now().Truncate(time.Second).Add(after)
	require.NoError(t, os.Chtimes(testkit.SegmentFile(dir, 0, ".log"), at, at))
}

func TestCompactionAndPackingReplaceNoRecord(t *testing.T) {
	for name, rewrite := range map[string]func(*seglog.Log) error{
		"compacted": func(l *seglog.Log) error { _, err := l.Compact(t.Context(), nil); return err },
		"packed":    func(l *seglog.Log) error { _, err := l.Pack(t.Context(), nil); return err },
	} {
		t.Run(name, func(t *testing.T) {
			l := testkit.OpenLog(t, t.TempDir(), seglog.Options{CleanupPolicy: seglog.CleanupCompact, ManualEpochs: true})
			appendKeys(t, l, "abc", "def")
			setModTime(t, l.Dir(), time.Microsecond)
			reader := testkit.OpenBeside(t, l, seglog.Options{})
			revision := reader.Revision(6)
			ofVersion7 := strings.Join(strings.Fields(revisionOf090(t, l, 3, 6))[:5], " ")
			appendKeys(t, l, "dgh", "ijk")
			testkit.Roll(t, l)
			require.NoError(t, rewrite(l))

			setModTime(t, l.Dir(), time.Microsecond) // as in a copy
			require.Equal(t, nothingReplaced, replacedSince(t, l.Dir(), nil, revision))
			require.Equal(t, nothingReplaced, replacedSince(t, l.Dir(), nil, ofVersion7))

			require.NoError(t, reader.Refresh())
			require.Equal(t, seglog.GoOn, checkPosition(t, reader, 6, revision).Advice)

			require.NoError(t, l.TruncateTo(10))
			require.EqualValues(t, 10, replacedSince(t, l.Dir(), nil, revision))
			require.EqualValues(t, 10, replacedSince(t, l.Dir(), nil, ofVersion7))
			require.NoError(t, reader.Refresh())
			// Compaction may have removed a record in favor of one that the truncation has removed.
			require.Equal(t, name == "packed", checkPosition(t, reader, 6, revision).Advice == seglog.GoOn)
		})
	}
}

func TestAnOlderCopyIsDetectedWhateverItsModificationTime(t *testing.T) {
	for _, batch := range []string{"xc", "bx"} {
		dir, older := t.TempDir(), t.TempDir()
		write := func(dir, batch string) {
			l := testkit.OpenLog(t, dir, seglog.Options{ManualEpochs: true})
			appendKeys(t, l, batch)
			require.NoError(t, l.Close())
			setModTime(t, dir, 0)
		}
		write(dir, "a")
		testkit.CopyDir(t, dir, older)
		write(dir, "bc")
		revision := testkit.OpenLog(t, dir, seglog.Options{ReadOnly: true}).Revision(3)
		write(older, batch)
		require.Zero(t, replacedSince(t, older, nil, revision), batch)
	}
}

func TestTruncationsAboveAReaderNeverSendItBack(t *testing.T) {
	fsys := logtest.NewDisk(logtest.DiskOptions{}).FS()
	opts := seglog.Options{FS: fsys, ManualEpochs: true, SegmentIndexBytes: 4096}
	l := testkit.OpenLog(t, "log", opts)
	truncate := func() {
		appendKeys(t, l, "ab")
		require.NoError(t, l.TruncateTo(l.Offsets().End-1))
	}
	truncate()
	reader := testkit.OpenBeside(t, l, seglog.Options{FS: fsys})
	revisions := map[int64]string{}
	for range 400 { // the manifest is replaced meanwhile
		require.NoError(t, reader.Refresh())
		end := l.Offsets().End
		revisions[end] = reader.Revision(end)
		truncate()
	}
	require.NoError(t, reader.Refresh())
	for position, revision := range revisions {
		offset, _ := reader.ReplacedSince(revision)
		require.Equal(t, position+1, offset)
		check, err := l.CheckPosition(position, revision)
		require.NoError(t, err)
		require.Equal(t, seglog.GoOn, check.Advice)
	}

	require.NoError(t, l.TruncateTo(300))
	appendKeys(t, l, strings.Repeat("a", 200)) // the same records again
	require.EqualValues(t, 300, replacedSince(t, "log", fsys, revisions[350]))

	require.NoError(t, l.Close())
	require.NoError(t, fsys.Remove(filepath.Join("log", layout.ManifestName)))
	require.NoError(t, testkit.OpenLog(t, "log", opts).Close())
	require.GreaterOrEqual(t, replacedSince(t, "log", fsys, revisions[100]), int64(100), "the offsets are lost with the manifest")
}

func TestATruncationInAGapReplacesNoRecordBelowIt(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := seglog.Options{FS: disk.FS(), CleanupPolicy: seglog.CleanupCompact, ManualEpochs: true, SegmentIndexBytes: 4096}
	l := testkit.OpenLog(t, "log", opts)
	appendKeys(t, l, "a", "b", "b", "b", "b", "c")
	revision := testkit.OpenBeside(t, l, seglog.Options{FS: disk.FS()}).Revision(2)
	testkit.Roll(t, l)
	_, err := l.Compact(t.Context(), nil)
	require.NoError(t, err)

	var crashes []logtest.Crash
	disk.OnCrash(3, 1, nil, func(c logtest.Crash) { crashes = append(crashes, c) })
	require.NoError(t, l.TruncateTo(4))
	disk.OnOp(nil)
	require.EqualValues(t, 4, replacedSince(t, "log", disk.FS(), revision))

	for _, c := range crashes { // the log may end where the gap begins, and use its offsets again
		opts.FS = c.Disk.FS()
		end := testkit.OpenLog(t, "log", opts).Offsets().End
		if end < 4 {
			require.Equal(t, end, replacedSince(t, "log", opts.FS, revision), fmt.Sprint(c))
		}
	}
}
