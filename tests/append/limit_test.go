//go:build linux

package append_test

import (
	"os"
	"os/exec"
	"os/signal"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// On a real file system, RLIMIT_FSIZE causes a partial write, as a full disk does. The limit applies to the
// whole process, so a child process sets it.
func TestPartialAppendIsRolledBack(t *testing.T) {
	child := exec.Command(os.Args[0], "-test.run=^TestChildAppendsUnderFileSizeLimit$", "-test.count=1", "-test.v")
	child.Env = append(os.Environ(), "SEGLOG_TEST_LIMIT="+t.TempDir())
	out, err := child.CombinedOutput()
	require.NoError(t, err, string(out))
	require.Contains(t, string(out), "--- PASS: TestChildAppendsUnderFileSizeLimit")
}

func TestChildAppendsUnderFileSizeLimit(t *testing.T) {
	dir := os.Getenv("SEGLOG_TEST_LIMIT")
	if dir == "" {
		return
	}
	signal.Ignore(unix.SIGXFSZ)
	const limit = 100_000
	setLimit := func(size uint64) {
		var old unix.Rlimit
		require.NoError(t, unix.Getrlimit(unix.RLIMIT_FSIZE, &old))
		require.NoError(t, unix.Setrlimit(unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: size, Max: old.Max}))
	}
	l := testkit.OpenLog(t, dir, seglog.Options{})
	path := testkit.SegmentFile(dir, 0, ".log")
	record := seglog.Record{Timestamp: 5, Value: testkit.Noise(1000)}
	setLimit(limit)
	var failure error
	for failure == nil {
		_, failure = l.Append([]seglog.Record{record}, nil)
	}
	require.ErrorIs(t, failure, unix.EFBIG)
	at := l.Offsets()
	size := testkit.FileSize(t, path)
	require.Less(t, size, int64(limit), "the partial write is truncated")
	require.Equal(t, size, batchesEnd(t, dir))

	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			if _, err := l.Append([]seglog.Record{record}, nil); err == nil {
				t.Error("appended beyond the limit")
			}
		})
	}
	wg.Wait()
	require.Equal(t, at, l.Offsets())
	require.Equal(t, size, testkit.FileSize(t, path))
	require.Equal(t, testkit.Span(0, at.End-1), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	require.Nil(t, testkit.Stats(t, l).Failed, "a successful rollback does not fail the log")

	setLimit(unix.RLIM_INFINITY)
	for range 5 {
		res, err := l.Append([]seglog.Record{record}, nil)
		require.NoError(t, err)
		require.Equal(t, l.Offsets().End-1, res.LastOffset)
	}
	l = testkit.Reopen(t, l, testkit.Quick)
	require.Equal(t, testkit.Span(0, at.End+4), testkit.OffsetsOf(testkit.ReadAll(t, l, 0)))
	testkit.CloseLog(t, l)
	testkit.RequireSound(t, dir)
}

func batchesEnd(t *testing.T, dir string) (end int64) {
	for _, b := range testkit.BatchesOf(t, dir, 0) {
		end = b.Position + int64(b.Size())
	}
	return end
}
