//go:build unix

package recovery_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

// These tests need an OS that can rename a directory with open files in it.
func TestAMovedLogDoesNotWriteToANewLogAtItsOldPath(t *testing.T) {
	place := t.TempDir()
	opts := testkit.Quick
	opts.CleanupPolicy = seglog.CleanupCompactDelete
	l := testkit.OpenLog(t, filepath.Join(place, "log"), opts)
	for i := range int64(12) {
		testkit.AppendEach(t, l, seglog.Record{Timestamp: 1 + i, Key: []byte{byte(i)}, Value: []byte("value")})
		if i%4 == 3 {
			_, err := l.Roll() // an automatic roll could precreate a segment after the move
			require.NoError(t, err)
		}
	}
	require.NoError(t, l.Sync(), "no roll may still need an fsync after the move")
	require.NoError(t, os.Rename(filepath.Join(place, "log"), filepath.Join(place, "old")))
	fresh := testkit.OpenLog(t, filepath.Join(place, "log"), opts)
	for i := range int64(12) {
		testkit.AppendEach(t, fresh, seglog.Record{Timestamp: 100 + i, Key: []byte{byte(i)}, Value: []byte("value")})
	}
	testkit.CloseLog(t, fresh)
	before := testkit.Traces(t, fresh.Dir())

	_, err := l.Append([]seglog.Record{{Timestamp: 200, Key: []byte("k"), Value: []byte("v")}}, nil)
	require.NoError(t, err, "an append to an open file must still succeed")
	_, err = l.Roll()
	require.ErrorIs(t, err, seglog.ErrMoved)
	require.ErrorIs(t, l.DeleteBefore(4), seglog.ErrMoved)
	_, err = l.ApplyRetention(t.Context())
	require.ErrorIs(t, err, seglog.ErrMoved)
	_, err = l.Compact(t.Context(), nil)
	require.ErrorIs(t, err, seglog.ErrMoved)
	require.ErrorIs(t, l.Close(), seglog.ErrMoved)

	testkit.RequireUntouched(t, fresh.Dir(), before)
	require.Len(t, valuesOf(t, fresh.Dir()), 12)
	moved := testkit.OpenLog(t, filepath.Join(place, "old"), opts)
	require.Len(t, testkit.ReadAll(t, moved, 0), 13, "the moved log must have every acknowledged record")
}

// The log is moved while it is removing segments.
func TestAMovedLogRemovesNoFilesAtItsOldPath(t *testing.T) {
	place := t.TempDir()
	at := filepath.Join(place, "log")
	// Block the removal at the last file of the first segment.
	g := testkit.NewGate(vfs.OS, logtest.Remove, "*000.txnindex")
	defer g.Open()
	l := testkit.OpenLog(t, at, seglog.Options{})
	testkit.FiveSegments(t, l)
	l = testkit.Reopen(t, l, seglog.Options{FS: g})
	require.NoError(t, l.DeleteBefore(30))
	<-g.Reached
	require.NoError(t, os.Rename(at, filepath.Join(place, "old")))
	fresh := testkit.OpenLog(t, at, testkit.Quick)
	testkit.FiveSegments(t, fresh)
	testkit.CloseLog(t, fresh)
	before := testkit.Traces(t, at)
	g.Open()

	require.ErrorIs(t, l.DeleteBefore(0), seglog.ErrMoved)
	require.ErrorIs(t, l.Close(), seglog.ErrMoved)
	testkit.RequireUntouched(t, at, before)
	moved := testkit.OpenLog(t, filepath.Join(place, "old"), testkit.Quick)
	require.NoError(t, moved.Sync())
	require.Equal(t, seglog.Offsets{Start: 30, Durable: 50, End: 50}, moved.Offsets())
	testkit.DeleteBefore(t, moved, 30)
	require.Equal(t, []int64{30, 40}, testkit.Bases(t, moved))
	require.Equal(t, testkit.Span(30, 49), testkit.OffsetsOf(testkit.ReadAll(t, moved, 30)))
}

// The directories of two open partitions of one Dir are swapped.
func TestSwappedPartitionsDoNotWriteIntoEachOther(t *testing.T) {
	d := testkit.OpenDir(t, t.TempDir(), testkit.Manual)
	at := func(name string) string { return filepath.Join(d.Path(), name) }
	var logs []*seglog.Log
	for i, topic := range []string{"a", "b"} {
		l := testkit.Create(t, d, topic, 0)
		testkit.AppendEach(t, l, testkit.Many(3+i, 1)...)
		require.NoError(t, l.Sync())
		logs = append(logs, l)
	}
	for _, move := range [][2]string{{"a-0", "elsewhere"}, {"b-0", "a-0"}, {"elsewhere", "b-0"}} {
		require.NoError(t, os.Rename(at(move[0]), at(move[1])))
	}
	before := [][]string{testkit.Names(t, at("a-0")), testkit.Names(t, at("b-0"))}
	for _, l := range logs {
		_, err := l.Roll()
		require.ErrorIs(t, err, seglog.ErrMoved)
		require.ErrorIs(t, l.DeleteBefore(1), seglog.ErrMoved)
	}
	require.ErrorIs(t, d.Close(), seglog.ErrMoved)
	require.Equal(t, before, [][]string{testkit.Names(t, at("a-0")), testkit.Names(t, at("b-0"))})
	require.NoFileExists(t, at(".kafka_cleanshutdown"))
	for _, move := range [][2]string{{"a-0", "elsewhere"}, {"b-0", "a-0"}, {"elsewhere", "b-0"}} {
		require.NoError(t, os.Rename(at(move[0]), at(move[1])))
	}
	d = testkit.OpenDir(t, d.Path(), testkit.Manual)
	require.Equal(t, int64(3), testkit.Partition(t, d, "a", 0).Offsets().End)
	require.Equal(t, int64(4), testkit.Partition(t, d, "b", 0).Offsets().End)
}

func TestCheckFilesFindsAMovedDirectory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d := testkit.OpenDir(t, path, testkit.Manual)
	require.NoError(t, os.Rename(path, path+".old"))
	require.ErrorIs(t, d.CheckFiles(), seglog.ErrMoved)
	require.NoError(t, os.Rename(path+".old", path))
	require.NoError(t, d.CheckFiles())
}
