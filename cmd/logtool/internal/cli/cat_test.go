package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// follower runs cat --follow and hands out its lines.
type follower struct {
	t      *testing.T
	output io.Reader
	lines  *bufio.Scanner
	cancel context.CancelCauseFunc
	status chan int
	stderr *strings.Builder
}

func follow(t *testing.T, args ...string) *follower {
	ctx, cancel := context.WithCancelCause(t.Context())
	out, in := io.Pipe()
	f := &follower{t: t, output: out, lines: bufio.NewScanner(out), cancel: cancel, status: make(chan int, 1), stderr: &strings.Builder{}}
	env := app.System()
	env.Stdout, env.Stderr, env.Getenv = in, f.stderr, func(string) string { return "" }
	go func() {
		f.status <- Run(ctx, env, append([]string{"cat", "--follow"}, args...))
		in.Close()
	}()
	return f
}

// next waits for the next line.
func (f *follower) next() string {
	f.t.Helper()
	require.True(f.t, f.lines.Scan(), "%v %s", f.lines.Err(), f.stderr)
	return f.lines.Text()
}

func appendValue(t *testing.T, log *seglog.Log, value string) {
	t.Helper()
	_, err := log.Append([]seglog.Record{{Value: []byte(value)}}, nil)
	require.NoError(t, err)
}

func TestCatFollowsAnotherWriterAcrossSegments(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	log, err := seglog.Open(dir, seglog.Options{Sync: seglog.SyncNever, SegmentBytes: 500, IndexIntervalBytes: 1})
	require.NoError(t, err)
	defer log.Close()
	appendValue(t, log, "first")
	f := follow(t, dir, "--format", `%o %p %v\n`)
	require.Equal(t, "0 0 first", f.next())
	for round := range 3 {
		for n := range 10 {
			appendValue(t, log, fmt.Sprint("value", 10*round+n+1))
		}
		for n := range 10 {
			line := f.next()
			require.True(t, strings.HasPrefix(line, fmt.Sprintf("%d ", 10*round+n+1)), line)
			require.True(t, strings.HasSuffix(line, fmt.Sprint(" value", 10*round+n+1)), line)
		}
	}
	segments, err := log.Segments()
	require.NoError(t, err)
	require.Greater(t, len(segments), 2)

	f.cancel(errors.New("enough"))
	require.Equal(t, app.StatusFailed, <-f.status)
}

func TestCatFollowEndsAtItsBounds(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	log, err := seglog.Open(dir, seglog.Options{Sync: seglog.SyncNever})
	require.NoError(t, err)
	defer log.Close()
	appendValue(t, log, "first")
	for _, bound := range [][]string{{"-n", "2"}, {"--to", "2"}} {
		f := follow(t, append([]string{dir, "--from", "0"}, bound...)...)
		require.Equal(t, "first", f.next())
		if log.Offsets().End == 1 {
			appendValue(t, log, "second")
		}
		require.Equal(t, "second", f.next())
		require.Equal(t, app.StatusOK, <-f.status)
	}
}

func TestCatFollowReportsDeletedRecords(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	log, err := seglog.Open(dir, seglog.Options{Sync: seglog.SyncNever})
	require.NoError(t, err)
	defer log.Close()
	for range 5 {
		appendValue(t, log, "value")
	}
	f := follow(t, dir)
	for range 5 {
		f.next()
	}
	require.NoError(t, log.TruncateTo(2))
	require.Equal(t, app.StatusFailed, <-f.status)
	require.Contains(t, f.stderr.String(), "the log was truncated to offset 2")
}

func TestCatFollowReportsAnOverwrittenTruncation(t *testing.T) {
	log, err := seglog.Open(filepath.Join(t.TempDir(), "orders-0"), seglog.Options{Sync: seglog.SyncNever, ManualEpochs: true})
	require.NoError(t, err)
	defer log.Close()
	appendValue(t, log, "kept")
	appendValue(t, log, "old")
	f := follow(t, log.Dir(), "--to", "3")
	require.Equal(t, "kept", f.next())
	require.Equal(t, "old", f.next())
	require.NoError(t, log.TruncateTo(1))
	appendValue(t, log, "new")
	appendValue(t, log, "newer")
	require.Equal(t, app.StatusFailed, <-f.status)
	require.Contains(t, f.stderr.String(), "the log was truncated to offset 1")
}

func TestCatFollowsALogWhoseManifestIsRebuilt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "orders-0")
	require.Zero(t, runWithInput(t, "first\n", "append", path, "--create").status)
	f := follow(t, path, "--to", "2")
	require.Equal(t, "first", f.next())
	require.NoError(t, os.Remove(filepath.Join(path, "seglog.manifest")))
	appendLines(t, path, "second")
	require.Equal(t, "second", f.next())
	require.Zero(t, <-f.status)
}
