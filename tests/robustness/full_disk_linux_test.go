package robustness_test

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// smallDisk mounts a file system of 3 MiB and returns its directory, or skips the
// test: only root may mount, and not in every container.
func smallDisk(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=3m"); err != nil {
		t.Skipf("a small file system cannot be mounted here (user %d): %v", os.Getuid(), err)
	}
	t.Cleanup(func() { require.NoError(t, unix.Unmount(dir, 0)) })
	return dir
}

// fill appends until an append fails and returns the error.
func fill(t *testing.T, l *seglog.Log) error {
	t.Helper()
	for range 10_000 {
		if _, err := l.Append([]seglog.Record{{Timestamp: 5, Value: testkit.Noise(3000)}}, nil); err != nil {
			return err
		}
	}
	require.Fail(t, "the disk does not fill up")
	return nil
}

// On a full tmpfs, appends return ErrNoSpace and leave no partial data. Reads and deletions still work, and
// appends succeed again once there is space.
func TestALogStaysUsableOnARealFullDisk(t *testing.T) {
	disk := smallDisk(t)
	dir := filepath.Join(disk, "orders-0")
	opts := seglog.Options{SegmentBytes: 300_000, SegmentIndexBytes: 10_000, RetentionBytes: 1_000_000}
	l := testkit.OpenLog(t, dir, opts)
	for round := range 4 {
		require.ErrorIs(t, fill(t, l), seglog.ErrNoSpace)
		before := l.Offsets().End
		var wg sync.WaitGroup
		var appended atomic.Int64
		for range 4 { // concurrent appends fail too, unless background work frees some space
			wg.Go(func() {
				if _, err := l.Append([]seglog.Record{{Value: testkit.Noise(200_000)}}, nil); err == nil {
					appended.Add(1)
				} else if !errors.Is(err, seglog.ErrNoSpace) {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		require.Less(t, appended.Load(), int64(4))
		at := l.Offsets()
		require.Equal(t, before+appended.Load(), at.End)
		require.Nil(t, testkit.Stats(t, l).Failed, "round %d: a rolled-back append must not fail the log", round)
		require.Equal(t, testkit.Span(at.Start, at.End-1), testkit.OffsetsOf(testkit.ReadAll(t, l, at.Start)))
		_, err := l.Get(at.End - 1)
		require.NoError(t, err)

		switch round {
		case 0:
			require.NoError(t, l.DeleteBefore(at.Start+(at.End-at.Start)/2))
		case 1:
			res, err := l.ApplyRetention(t.Context())
			require.NoError(t, err)
			require.Positive(t, res.Segments)
		case 2: // recovery after a kill
			dead := testkit.CopyDir(t, dir, filepath.Join(t.TempDir(), "orders-0"))
			again := testkit.OpenLog(t, dead, opts)
			require.Equal(t, at.Start, again.Offsets().Start)
			require.Equal(t, testkit.Span(at.Start, at.End-1), testkit.OffsetsOf(testkit.ReadAll(t, again, at.Start)))
			testkit.CloseLog(t, again)
			testkit.RequireSound(t, dead)
			require.NoError(t, l.DeleteBefore(at.End))
		case 3: // it can be closed, opened and read while it is full
			l = testkit.Reopen(t, l, opts)
			require.Equal(t, testkit.Span(at.Start, at.End-1), testkit.OffsetsOf(testkit.ReadAll(t, l, at.Start)))
			require.NoError(t, l.DeleteBefore(at.End-5))
		}
		res, err := l.Append([]seglog.Record{{Timestamp: 5, Value: testkit.Noise(3000)}}, nil)
		require.NoError(t, err, "round %d: there is room again", round)
		require.Equal(t, at.End, res.BaseOffset)
	}
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, dir)
}

// Another file fills the disk and is then removed.
func TestAppendsResumeWhenOtherFilesFreeDiskSpace(t *testing.T) {
	disk := smallDisk(t)
	// Three indexes at the default size limit would not fit, so they must grow on demand.
	l := testkit.OpenLog(t, filepath.Join(disk, "orders-0"), seglog.Options{IndexIntervalBytes: 1, SegmentBytes: 400_000})
	testkit.AppendEach(t, l, testkit.Many(10, 1)...)
	ballast := filepath.Join(disk, "ballast")
	for range 3 {
		at := l.Offsets()
		takeAllSpace(t, ballast)
		require.ErrorIs(t, fill(t, l), seglog.ErrNoSpace)
		require.NoError(t, os.Remove(ballast))
		require.GreaterOrEqual(t, l.Offsets().End, at.End)
		testkit.AppendEach(t, l, testkit.Many(10, 1)...)
		require.Equal(t, testkit.Span(0, l.Offsets().End-1), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	}
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, l.Dir())
}

// A short segment has no time index entry yet, and no preallocated space that Close could free to write one.
func TestAShortLogKeepsItsRecordsWhenClosedOnAFullDisk(t *testing.T) {
	disk := smallDisk(t)
	dir, ballast := filepath.Join(disk, "orders-0"), filepath.Join(disk, "ballast")
	l := testkit.OpenLog(t, dir, seglog.Options{})
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	takeAllSpace(t, ballast)
	require.ErrorIs(t, l.Close(), seglog.ErrNoSpace)

	l = testkit.OpenLog(t, dir, seglog.Options{})
	require.Equal(t, testkit.Span(0, 2), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	require.NoError(t, os.Remove(ballast))
	testkit.AppendEach(t, l, testkit.Many(1, 1)...)
	require.Equal(t, testkit.Span(0, 3), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, dir)
}

func takeAllSpace(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	require.NoError(t, err)
	for chunk := 64 << 10; chunk > 0; {
		if _, err := f.Write(make([]byte, chunk)); err != nil {
			require.ErrorIs(t, err, unix.ENOSPC)
			chunk /= 2
		}
	}
	require.NoError(t, f.Close())
}
