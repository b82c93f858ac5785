package recovery_test

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

// A full truncation removes all segments before it creates the new one. Here the creation fails, which leaves
// the log without segments.
func TestAReadOnlyLogIsEmptyAtTheNewStartDuringAFullTruncation(t *testing.T) {
	disk := faultfs.New(vfs.OS)
	opts := testkit.Quick
	opts.FS = disk
	l := testkit.OpenLog(t, t.TempDir(), opts)
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	open := func() *seglog.Log { return testkit.OpenLog(t, l.Dir(), seglog.Options{ReadOnly: true}) }
	before := open()

	disk.Fail(faultfs.Op(faultfs.Create).Name("00000000000000000070.log"), syscall.EIO)
	require.ErrorIs(t, l.TruncateFullyAndStartAt(70), seglog.ErrFailed)
	require.NoFileExists(t, testkit.SegmentFile(l.Dir(), 0, ".log"))
	require.NoError(t, before.Refresh())
	for name, ro := range map[string]*seglog.Log{"opened before": before, "opened during": open()} {
		require.Equal(t, seglog.Offsets{Start: 70, Durable: 70, End: 70}, ro.Offsets(), name)
		require.Empty(t, testkit.ReadAll(t, ro, 70), name)
		_, err := ro.Get(70)
		require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange, name)
		_, err = ro.Get(2)
		require.ErrorIs(t, err, seglog.ErrOffsetOutOfRange, name)
		got, err := ro.Read(70, 1000, &seglog.ReadOptions{Isolation: seglog.ReadCommitted})
		require.NoError(t, err, name)
		require.Empty(t, got.Batches, name)
		_, found, err := ro.OffsetForTime(0)
		require.NoError(t, err, name)
		require.False(t, found, name)
		_, _, err = ro.LatestByKey(t.Context(), []byte("key"))
		require.NoError(t, err, name)
		producers, err := ro.Producers()
		require.NoError(t, err, name)
		require.Empty(t, producers, name)
		size, err := ro.Size()
		require.NoError(t, err, name)
		require.Zero(t, size, name)
		_, err = ro.Stats()
		require.NoError(t, err, name)
		_, err = ro.Segments()
		require.NoError(t, err, name)
	}

	require.ErrorIs(t, l.Close(), seglog.ErrFailed)
	disk.Clear()
	l = testkit.OpenLog(t, l.Dir(), opts)
	testkit.AppendEach(t, l, testkit.Many(2, 1)...)
	require.NoError(t, before.Refresh())
	require.Equal(t, testkit.Span(70, 71), testkit.OffsetsOf(testkit.ReadAll(t, before, 70)))
}

// Without segments, only the state file identifies a directory as a log.
func TestADirectoryWithoutSegmentsAndStateIsNotALog(t *testing.T) {
	dir := t.TempDir()
	testkit.WriteFile(t, testkit.SegmentFile(dir, 0, ".index"), nil)
	_, err := seglog.Open(dir, seglog.Options{ReadOnly: true})
	require.ErrorIs(t, err, seglog.ErrNotALog)
}
