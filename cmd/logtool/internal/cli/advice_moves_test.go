package cli

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// This file runs the advice of copy, handover, replay, a standby and health, as it is printed.

// quotedDir returns the path of an absent directory whose name needs quotes.
func quotedDir(t *testing.T) string {
	if runtime.GOOS == "windows" {
		t.Skip("the advice is quoted for a POSIX shell")
	}
	return filepath.Join(t.TempDir(), "it's my,data")
}

func movedToQuotedDir(t *testing.T, dir string) string {
	to := quotedDir(t)
	require.NoError(t, os.Rename(dir, to))
	return to
}

// fill replaces a placeholder in advised arguments.
func fill(args []string, placeholder, value string) []string {
	args[slices.Index(args, placeholder)] = value
	return args
}

func tryHandOver(t *testing.T, data string, flags ...string) result {
	return run(t, append([]string{"handover", data, "--listen", "127.0.0.1:9092", "--yes"}, flags...)...)
}

func TestTheAdviceOfCopyWorksAsPrinted(t *testing.T) {
	from, to := quotedDir(t), quotedDir(t)
	create := func(values string) {
		succeeds(t, "topics", "create", from, "t")
		appends(t, values, filepath.Join(from, "t-0"))
	}
	create("a")
	require.Contains(t, succeeds(t, advised(t, run(t, "copy", from, to, "--topic", "absent").stderr, `logtool ls ARG`)...), "t")
	url := urlOfStore(t, t.TempDir())
	succeeds(t, fill(fill(advised(t, run(t, "copy", from, url).stderr, `logtool backup DIR URL`), "DIR", from), "URL", url)...)

	succeeds(t, "copy", from, to)
	succeeds(t, "topics", "delete", from, "t", "--yes")
	create("b")
	remove := advised(t, run(t, "copy", from, to).stderr, `logtool topics delete ARG TOPIC`)
	succeeds(t, append(fill(remove, "TOPIC", "t"), "--yes")...) // a terminal would ask
	succeeds(t, "copy", from, to)
	require.Equal(t, "b\n", succeeds(t, "cat", filepath.Join(to, "t")))

	appends(t, "c\nd", filepath.Join(from, "t-0"))
	succeeds(t, "trim", filepath.Join(from, "t-0"), "--before", "2", "--yes")
	require.Contains(t, run(t, "copy", from, to).stderr, "--force TOPIC continues")
	run(t, "copy", from, to, "--force", "t")
	require.Equal(t, "b\nd\n", succeeds(t, "cat", filepath.Join(to, "t")))
}

func TestTheAdviceOfHandOverWorksAsPrinted(t *testing.T) {
	const alter = `logtool topics alter ARG ARG( --set ARG)+`
	for name, c := range map[string]struct {
		prepare         func(c adviceCase)
		warning, advice string
	}{
		"old records": {func(c adviceCase) {
			succeeds(c.T, "topics", "create", c.data, "old", "--set", "retention.ms=60000")
			appends(c.T, `{"value":"v","time":"2020-01-01T00:00:00Z"}`, filepath.Join(c.data, "old-0"), "--input", "json")
		}, "which Kafka deletes at once", alter},
		"records without a key": {func(c adviceCase) {
			appends(c.T, "no key", c.partition)
			succeeds(c.T, "topics", "alter", c.data, "t", "--set", "cleanup.policy=compact")
		}, "without a key", alter},
		"a cut log": {func(c adviceCase) {
			testkit.Edit(c.T, testkit.SegmentFile(c.partition, 1, ".log"), func(b []byte) []byte { return b[:len(b)-3] })
		}, "logtool repair", `logtool repair ARG --yes`},
	} {
		t.Run(name, func(t *testing.T) {
			quotedDir(t)
			dir := newAdviceCase(t)
			c.prepare(dir)
			got := tryHandOver(t, dir.data)
			require.Contains(t, got.stderr, c.warning)
			succeeds(t, advised(t, got.stderr, c.advice)...)
			got = tryHandOver(t, dir.data)
			require.Zero(t, got.status, got.stderr)
			require.NotContains(t, got.stderr, c.warning)
		})
	}
	t.Run("offloaded segments", func(t *testing.T) {
		d, restored := newTieredDir(t, ""), quotedDir(t)
		said := tryHandOver(t, d.data).stderr
		succeeds(t, advised(t, said, `logtool backup ARG ARG`)...)
		succeeds(t, fill(advised(t, said, `logtool restore ARG COPY`), "COPY", restored)...)
		got := tryHandOver(t, restored)
		require.Zero(t, got.status, got.stderr)
	})
}

func TestTheAdviceToReplayWorksAsPrinted(t *testing.T) {
	for _, command := range []string{"cat", "verify"} {
		data := movedToQuotedDir(t, afterAPowerCut(t))
		got := run(t, command, data)
		require.Contains(t, succeeds(t, advised(t, got.stderr, `logtool replay ARG`)...), "restored 3 appends")
	}
	for _, says := range []func(data string) string{
		func(data string) string { return tryHandOver(t, data, "--dry-run").stderr },
		func(data string) string { return unquoted(serveOnce(t, data, "--listen", "127.0.0.1:0").stderr) },
	} {
		live, data := t.TempDir(), quotedDir(t)
		d := testkit.OpenDir(t, live, seglog.DirOptions{Journal: true, ManualMaintenance: true, JournalBytes: 1 << 20, Log: seglog.Options{SegmentIndexBytes: 1024}})
		for _, topic := range []string{"kept", "lost"} {
			testkit.AppendEach(t, testkit.Create(t, d, topic, 0), testkit.Recent(3)...)
		}
		require.NoError(t, os.CopyFS(data, os.DirFS(live)))
		require.NoError(t, os.RemoveAll(filepath.Join(data, "lost-0")))
		serveOnce(t, data, "--listen", "127.0.0.1:0")
		require.Contains(t, run(t, advised(t, says(data), `logtool replay ARG --yes`)...).stdout, "removed the journal")
		require.NotContains(t, says(data), "logtool replay")
	}
}

func TestTheAdviceForAStandbysCopyWorksAsPrinted(t *testing.T) {
	url, data := newStore(t, t.TempDir()), quotedDir(t)
	writer := startServing(t, standbyArgs(t.TempDir(), url)...)
	require.Zero(t, writer.produce("kept"))
	standby := launch(t, standbyArgs(data, url)...).prints("ready to take over")
	require.Equal(t, []int{0, 0}, []int{standby.stop(), writer.stop()})

	refused := startServing(t, data, "--remote", newStore(t, t.TempDir()), "--sync", "remote", "--standby")
	require.NotZero(t, refused.stop())
	promote := advised(t, refused.text(), `logtool promote ARG`)
	require.Equal(t, promote, advised(t, run(t, "topics", "create", data, "new").stderr, `logtool promote ARG`))
	succeeds(t, promote...)
	s := startServing(t, data)
	require.Zero(t, s.produce("new"))
	require.Equal(t, "kept\nnew\n", succeeds(t, "cat", "kafka://"+s.addr+"/t"))
}

func TestTheAdviceForATimestampInTheFutureWorksAsPrinted(t *testing.T) {
	for name, c := range map[string]struct {
		opts         seglog.Options
		advice, left string
	}{
		"retention": {seglog.Options{RetentionTime: time.Hour}, `logtool trim ARG --before ARG --yes`, "last\n"},
		"compaction": {
			seglog.Options{CleanupPolicy: seglog.CleanupCompact, MinCompactionLag: time.Millisecond},
			`logtool compact ARG --active --min-lag 0`, "last\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c.opts.TimestampAfterMax = -1
			opts := seglog.DirOptions{ManualMaintenance: true, Log: c.opts}
			d := testkit.OpenDir(t, quotedDir(t), opts)
			l, early := testkit.Create(t, d, "t", 0), testkit.KV("k", "early")
			early.Timestamp = time.Now().AddDate(1, 0, 0).UnixMilli()
			testkit.AppendEach(t, l, early, testkit.KV("k", "second"))
			testkit.Roll(t, l)
			testkit.WaitForRecoveryPoint(t, l, 2)
			testkit.Put(t, l, "k", "last")
			require.NoError(t, d.Maintain(t.Context()))
			warnings := d.HealthWarnings()
			require.Len(t, warnings, 1)
			require.NoError(t, d.Close())

			succeeds(t, advised(t, unquoted(warnings[0].Text), c.advice)...)
			require.Equal(t, c.left, succeeds(t, "cat", l.Dir()))
			d = testkit.OpenDir(t, d.Path(), opts)
			require.NoError(t, d.Maintain(t.Context()))
			require.Empty(t, d.HealthWarnings())
		})
	}
}
