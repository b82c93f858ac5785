package cli

import (
	"bytes"
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/servelog"
	"github.com/seglog/seglog/internal/base/version"
	"github.com/seglog/seglog/internal/testkit"
)

// loggingServer is logtool serve in this process, with its standard error.
type loggingServer struct {
	stop func() (status int)
	mu   sync.Mutex
	text bytes.Buffer
}

func (s *loggingServer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(b)
}

func (s *loggingServer) log() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

func (s *loggingServer) await(t *testing.T, text string) {
	t.Helper()
	testkit.Eventually(t, func() bool { return strings.Contains(s.log(), text) })
}

func startLoggingServer(ctx context.Context, t *testing.T, args ...string) *loggingServer {
	ctx, cancel := context.WithCancel(ctx)
	s, env, status := &loggingServer{}, app.System(), make(chan int)
	env.Stdout, env.Stderr = new(bytes.Buffer), s
	go func() { status <- Run(ctx, env, append([]string{"serve", "--listen", "127.0.0.1:0"}, args...)) }()
	s.stop = sync.OnceValue(func() int { cancel(); return <-status })
	t.Cleanup(func() { s.stop() })
	s.await(t, "msg=started")
	return s
}

func TestServeLogsEachStartAndStop(t *testing.T) {
	data := t.TempDir()
	for _, partitions := range []string{"0", "1"} {
		require.Regexp(t, `(?s)^time=\S+ level=INFO msg=started version=`+version.Number+` dir=\S+ clean=true partitions=`+partitions+
			` .*\ntime=\S+ level=INFO msg=stopping reason=.*\ntime=\S+ level=INFO msg=stopped clean=true `, serveOnce(t, data, "--listen", "127.0.0.1:0").stderr)
	}

	dir := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{Log: seglog.Options{AheadBytes: -1}})
	for n := range int32(4) {
		testkit.Put(t, testkit.Create(t, dir, "orders", n), "key", "value")
	}
	crashed := testkit.CopyDir(t, dir.Path(), t.TempDir())
	for _, name := range []string{"orders-0", "orders-1", "orders-3"} {
		testkit.CopyDir(t, filepath.Join(dir.Path(), name), filepath.Join(crashed, name))
	}
	testkit.Edit(t, testkit.SegmentFile(filepath.Join(crashed, "orders-0"), 0, ".log"), func(b []byte) []byte { return append(b, b[:30]...) })
	s := startLoggingServer(t.Context(), t, crashed)
	s.await(t, "recovered after")
	require.Zero(t, s.stop())
	require.Regexp(t, `(?s)lacks the directories.* topic=orders partitions=\[2\].* clean=false partitions=3 .*`+
		`unclean stop" partitions=3 scanned_segments=3 cut_partitions=1 cut_bytes=30 damaged_partitions=0 failed_partitions=0 `, s.log())
}

func TestAStartAfterAnOfflineCommandLogsNoRecovery(t *testing.T) {
	dir := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{})
	testkit.Put(t, testkit.Create(t, dir, "orders", 0), "key", "value")
	require.NoError(t, dir.Close())
	output(t, "reindex", filepath.Join(dir.Path(), "orders-0"))

	dir = testkit.OpenDir(t, dir.Path(), seglog.DirOptions{})
	var logged bytes.Buffer
	servelog.LogStart(slog.New(slog.NewTextHandler(&logged, nil)), dir, time.Now(), dir.Partitions())()
	require.Contains(t, logged.String(), "msg=started")
	require.NotContains(t, logged.String(), "unclean")
}

func TestServeLogsWhatTheJournalRestored(t *testing.T) {
	dir := afterAPowerCut(t)
	require.Contains(t, serveOnce(t, dir, "--listen", "127.0.0.1:0").stderr, `level=INFO msg="restored records from the journal" partitions=1 appends=3`)
	require.NotContains(t, serveOnce(t, dir, "--listen", "127.0.0.1:0").stderr, "restored records")
}
