package read_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// The indexes are emptied too, so they do not show the loss. The log was opened while the files were intact.
func TestAReadOnlyLogReportsRecordsLostFromASealedSegment(t *testing.T) {
	shorten := func(batches int64) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			path := testkit.SegmentFile(dir, 10, ".log")
			require.NoError(t, os.Truncate(path, testkit.FileSize(t, path)/10*batches))
			require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 10, ".index"), 0))
			require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 10, ".timeindex"), 0))
		}
	}
	for _, loss := range []struct {
		name  string
		first int64
		do    func(t *testing.T, dir string)
	}{
		{"its end", 14, shorten(4)},
		{"all batches", 10, shorten(0)},
		{"its files", 10, func(t *testing.T, dir string) {
			for _, suffix := range []string{".log", ".index", ".timeindex"} {
				require.NoError(t, os.Remove(testkit.SegmentFile(dir, 10, suffix)))
			}
		}},
	} {
		for _, before := range []string{"unread", "read", "read and closed"} {
			for _, refreshes := range []int{0, 2} {
				if loss.name == "its files" && before == "read" && (refreshes == 0 || runtime.GOOS == "windows") {
					continue // the open file still has the records, and Windows may list it until it is closed
				}
				t.Run(fmt.Sprint(loss.name, "/", before, "/", refreshes, " refreshes"), func(t *testing.T) {
					l := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, IndexIntervalBytes: 1})
					for range 6 {
						for range 10 {
							testkit.AppendEach(t, l, testkit.One(1+l.Offsets().End, "value"))
						}
						testkit.Roll(t, l)
					}
					testkit.CloseLog(t, l)
					opts := seglog.Options{ReadOnly: true}
					if before == "read and closed" {
						opts.MaxOpenSegments = 1
					}
					ro := testkit.OpenLog(t, l.Dir(), opts)
					if before != "unread" {
						require.Len(t, testkit.ReadAll(t, ro, 0), 60)
					}
					loss.do(t, l.Dir())
					for range refreshes {
						require.NoError(t, ro.Refresh())
					}
					for range 2 {
						found, damage := testkit.OffsetsFrom(t, ro, 0)
						require.Equal(t, testkit.Spans(testkit.Span(0, loss.first-1), testkit.Span(20, 59)), found)
						require.Len(t, damage, 1)
						require.Equal(t, [2]int64{loss.first, 19}, [2]int64{damage[0].FirstOffset, damage[0].LastOffset})
						_, err := ro.Get(17)
						require.ErrorIs(t, err, seglog.ErrCorrupt)
						_, err = ro.Read(17, 1000, nil)
						require.ErrorIs(t, err, seglog.ErrCorrupt)
						_, _, err = ro.OffsetForTime(18) // the timestamp of offset 17
						require.ErrorIs(t, err, seglog.ErrCorrupt)
					}
				})
			}
		}
	}
}

func TestAShortenedSegmentIsReportedUnderItsOwnName(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Quick)
	testkit.AppendEach(t, l, testkit.Many(2, 1)...)
	size, err := l.Size()
	require.NoError(t, err)
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	testkit.Roll(t, l)
	testkit.AppendEach(t, l, testkit.Many(1, 1)...)
	testkit.CloseLog(t, l)
	require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 0, ".log"), size))

	_, err = seglog.Open(dir, testkit.Quick)
	var damage *seglog.CorruptionError
	require.ErrorAs(t, err, &damage)
	require.Equal(t, "00000000000000000000.log", damage.File)
	require.ErrorContains(t, err, "it has lost its end: offsets 2 to 4 are missing")
	report, err := seglog.Verify(t.Context(), dir, seglog.VerifyOptions{})
	require.NoError(t, err)
	require.Contains(t, fmt.Sprint(report.Problems), "00000000000000000000.log: offsets 2 to 4 are missing before the next segment: this segment has lost its end")

	require.NoError(t, os.Remove(filepath.Join(dir, "seglog.manifest")))
	_, err = seglog.Open(dir, testkit.Quick)
	require.ErrorIs(t, err, seglog.ErrCorrupt)
	require.NotContains(t, err.Error(), "00000000000000000002.log")
}

func TestAReadOnlyLogDoesNotDropSyncedRecordsThatAreCutFromItsEnd(t *testing.T) {
	for _, into := range []int64{0, 10} { // bytes that are left of the last batch
		w := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
		testkit.AppendEach(t, w, seglog.Record{Timestamp: 1000, Key: []byte("k"), Value: []byte("old")})
		first := testkit.Segments(t, w)[0].Size
		testkit.AppendEach(t, w, seglog.Record{Timestamp: 2000, Key: []byte("k"), Value: []byte("new")})
		testkit.CloseLog(t, w)
		l := testkit.OpenLog(t, w.Dir(), seglog.Options{ReadOnly: true})
		require.NoError(t, os.Truncate(testkit.SegmentFile(w.Dir(), 0, ".log"), first+into))

		_, _, err := l.LatestByKey(t.Context(), []byte("k"))
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		_, _, err = l.OffsetForTime(2000)
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		_, err = l.Get(1)
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		for _, err = range l.Records(t.Context(), 0, nil) {
		}
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		require.EqualValues(t, 2, l.Offsets().End)

		require.NoError(t, l.Refresh())
		require.Equal(t, []seglog.OffsetRange{{First: 1, Next: 2}}, testkit.Stats(t, l).Recovery.Missing)
	}
}
