package cli

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/server"
)

func TestReplayPutsBackWhatAPowerCutTook(t *testing.T) {
	want := func(status int, text string, args ...string) {
		t.Helper()
		got := run(t, args...)
		require.Equal(t, status, got.status, "%v", got)
		require.Contains(t, got.stdout+got.stderr, text)
	}
	live, cut := t.TempDir(), t.TempDir()
	d := testkit.OpenDir(t, live, seglog.DirOptions{Journal: true, ManualMaintenance: true, Log: seglog.Options{SegmentIndexBytes: 1024}})
	l := testkit.Create(t, d, "orders", 0)
	testkit.AppendEach(t, l, testkit.Recent(1)...)
	synced := testkit.Segments(t, l)[0].Size
	testkit.AppendEach(t, l, testkit.Recent(3)...)
	want(5, "locked", "replay", live)
	require.NotContains(t, run(t, "verify", live).stdout, "journal")

	entries, err := os.ReadDir(live)
	require.NoError(t, err)
	for _, e := range entries {
		if e.IsDir() {
			require.NoError(t, os.CopyFS(filepath.Join(cut, e.Name()), os.DirFS(filepath.Join(live, e.Name()))))
		}
	}
	orders := filepath.Join(cut, "orders-0")
	requireAKillNeedsNoReplay(t, cut)
	require.NoError(t, os.Truncate(testkit.SegmentFile(orders, 0, ".log"), synced))
	require.NoError(t, os.Remove(filepath.Join(orders, layout.DurableEndName))) // it was not synced either
	requireAHoleIsNamed(t, cut)
	want(0, "run logtool replay first", "verify", cut)
	for _, args := range [][]string{{"cat", orders}, {"dump", orders}, {"stat", orders}, {"ls", orders}, {"ls", cut}, {"dump", testkit.SegmentFile(orders, 0, ".log")},
		{"recover", orders, "--output-dir", filepath.Join(t.TempDir(), "new")}} {
		want(0, "the segment files are incomplete, the newest records are only in the journal: run logtool replay "+cut, args...)
	}
	want(0, `"offset":3`, "cat", orders, "-o", "json")
	want(0, `"base_offset":3`, "dump", orders, "-o", "json")
	want(0, `"offset":3`, "lookup", orders, "--offset", "3", "-o", "json")
	want(1, "logtool replay", "backup", cut, "file://"+filepath.ToSlash(t.TempDir()))
	alone := filepath.Join(t.TempDir(), "orders-0")
	require.NoError(t, os.CopyFS(alone, os.DirFS(orders)))
	want(0, "the newest records may be missing", "cat", alone)
	want(0, "a journal that is not here", "verify", alone)
	want(0, "logtool replay", "verify", orders)
	want(1, "not a log directory", "replay", orders)
	want(0, "would restore 3 appends", "replay", cut, "--dry-run")
	want(0, "would remove the journal", "replay", cut, "--dry-run")
	want(0, `"partition":"orders-0","appends":3`, "replay", cut, "-o", "json")
	want(0, "there is no journal", "replay", cut)
	require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, orders, seglog.Options{ReadOnly: true}), 0), 4)
}

// requireAKillNeedsNoReplay uses a directory whose segments have all that its journal has.
func requireAKillNeedsNoReplay(t *testing.T, dir string) {
	orders := filepath.Join(dir, "orders-0")
	for _, args := range [][]string{{"verify", dir}, {"verify", orders}, {"cat", orders}, {"ls", dir}, {"backup", dir, "file://" + filepath.ToSlash(t.TempDir())}} {
		got := run(t, args...)
		require.Zero(t, got.status, "%v", got)
		require.NotContains(t, got.stdout+got.stderr, "journal", args)
	}
}

// requireAHoleIsNamed damages the second of three entries in a copy of the journal.
func requireAHoleIsNamed(t *testing.T, sound string) {
	require.Empty(t, run(t, "replay", sound, "--dry-run").stderr)
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS(sound)))
	paths, err := filepath.Glob(filepath.Join(dir, "*", "*.journal"))
	require.NoError(t, err)
	b, err := os.ReadFile(paths[0])
	require.NoError(t, err)
	b[1+bytes.Index(b[1:], b[:4])]++ // its magic
	require.NoError(t, os.WriteFile(paths[0], b, 0o644))

	require.Contains(t, run(t, "replay", dir, "--dry-run").stderr, "orders-0 cannot keep 1 append:")
	require.Contains(t, run(t, "replay", dir).stderr, "orders-0 cannot keep 1 append:")
	require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, filepath.Join(dir, "orders-0"), seglog.Options{}), 0), 2)
	saved, err := filepath.Glob(filepath.Join(dir, "orders-0", "*.cut*"))
	require.NoError(t, err)
	require.Len(t, saved, 1)
}

// afterAPowerCut returns a directory whose partition orders-0 has four records. Only the journal has the
// last three.
func afterAPowerCut(t *testing.T) string {
	live, cut := t.TempDir(), t.TempDir()
	d := testkit.OpenDir(t, live, seglog.DirOptions{Journal: true, ManualMaintenance: true, JournalBytes: 1 << 20, Log: seglog.Options{SegmentIndexBytes: 1024}})
	l := testkit.Create(t, d, "orders", 0)
	testkit.AppendEach(t, l, testkit.Recent(1)...)
	synced := testkit.Segments(t, l)[0].Size
	testkit.AppendEach(t, l, testkit.Recent(3)...)
	for _, name := range []string{"orders-0", layout.JournalDirName} {
		require.NoError(t, os.CopyFS(filepath.Join(cut, name), os.DirFS(filepath.Join(live, name))))
	}
	require.NoError(t, os.Truncate(testkit.SegmentFile(filepath.Join(cut, "orders-0"), 0, ".log"), synced))
	require.NoError(t, os.Remove(filepath.Join(cut, "orders-0", layout.DurableEndName))) // it was not synced either
	return cut
}

// scriptPowerCut returns the command "powercut DIR", which copies the result of afterAPowerCut to DIR.
func scriptPowerCut(t *testing.T) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, _ bool, args []string) {
		ts.Check(os.CopyFS(ts.MkAbs(args[0]), os.DirFS(afterAPowerCut(t))))
	}
}

func TestCommandsWarnOnceOfAMissingJournal(t *testing.T) {
	gone := afterAPowerCut(t)
	require.NoError(t, os.RemoveAll(filepath.Join(gone, layout.JournalDirName)))
	other := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{})
	testkit.AppendEach(t, testkit.Create(t, other, "other", 0), testkit.Recent(1)...)
	require.NoError(t, other.Close())
	for _, command := range []string{
		"backup DIR URL", "recover LOG --output-dir NEW", "repair LOG", "repair DIR --yes", "reindex DIR", "replay DIR", "append LOG",
		"handover DIR --dry-run --listen localhost:9092",
		"copy DIR NEW", "copy OTHER DIR", "topics create DIR new", "report DIR --html NEW", "stat DIR", "cat DIR",
	} {
		t.Run(command, func(t *testing.T) {
			dir, fresh := t.TempDir(), filepath.Join(t.TempDir(), "new")
			require.NoError(t, os.CopyFS(dir, os.DirFS(gone)))
			paths := map[string]string{"DIR": dir, "LOG": filepath.Join(dir, "orders-0"), "NEW": fresh, "URL": "file://" + filepath.ToSlash(fresh), "OTHER": other.Path()}
			args := strings.Fields(command)
			for i, arg := range args {
				args[i] = cmp.Or(paths[arg], arg)
			}
			got := run(t, args...)
			require.Equal(t, 1, strings.Count(got.stderr, "the newest records may be missing"), "%v", got)
		})
	}
	orders := filepath.Join(gone, "orders-0")
	require.NoError(t, os.Remove(testkit.SegmentFile(orders, 0, ".index")))
	for _, path := range []string{gone, orders} {
		require.Regexp(t, `^try: first, if the journal .* put it back .*\ntry: logtool reindex `, run(t, "verify", path).stderr)
	}
	require.Contains(t, run(t, "verify", gone).stdout, "the newest records may be missing: the journal is not here")
}

func TestVerifySumsUpTheZerosThatAKillLeaves(t *testing.T) {
	live, killed := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{Log: seglog.Options{SegmentIndexBytes: 1024}}), t.TempDir()
	for n := range int32(3) {
		l := testkit.Create(t, live, "orders", n)
		testkit.AppendEach(t, l, testkit.Recent(1)...)
		dir := testkit.CopyDir(t, l.Dir(), filepath.Join(killed, filepath.Base(l.Dir())))
		require.NoError(t, os.Truncate(testkit.SegmentFile(dir, 0, ".log"), 4096))
	}
	got := run(t, "verify", killed).stdout
	require.Equal(t, 1, strings.Count(got, "zero bytes at"), got)
	require.Contains(t, got, "warning: zero bytes also end 2 other segments")
	require.Contains(t, got, "ok, 3 warnings")
	require.Equal(t, 3, strings.Count(run(t, "verify", killed, "-v").stdout, "zero bytes at"))
	require.Equal(t, 3, strings.Count(run(t, "verify", killed, "-o", "json").stdout, `"zero_tail"`))
}

// withoutPartition0 returns a directory of the server after a power cut, and the path outside it to which
// orders-0 was moved.
func withoutPartition0(t *testing.T) (dir, moved string) {
	dir, moved = t.TempDir(), filepath.Join(t.TempDir(), "orders-0")
	d := testkit.OpenDir(t, dir, seglog.DirOptions{})
	testkit.AppendEach(t, testkit.Create(t, d, "orders", 1), testkit.Recent(1)...)
	require.NoError(t, d.Close())
	require.NotContains(t, run(t, "verify", dir).stdout, "orders-0", "a Go program may use any numbers")

	d = testkit.OpenDir(t, dir, seglog.DirOptions{})
	s, err := server.New(d, server.Options{})
	require.NoError(t, err)
	require.NoError(t, errors.Join(s.Shutdown(t.Context()), d.Close()))
	require.NoError(t, os.CopyFS(dir, os.DirFS(afterAPowerCut(t))))
	require.NoError(t, os.Rename(filepath.Join(dir, "orders-0"), moved))
	return dir, moved
}

func TestCommandsWarnOfAMissingPartition(t *testing.T) {
	dir, _ := withoutPartition0(t)
	got := run(t, "verify", dir)
	require.Equal(t, 3, got.status, "%v", got)
	require.Contains(t, got.stdout, "records may be missing: there is no directory of orders-0\n")
	for _, args := range [][]string{
		{"cat", dir}, {"cat", filepath.Join(dir, "orders")}, {"ls", dir}, {"copy", dir, t.TempDir()}, {"replay", dir, "--dry-run"},
		{"backup", dir, "file://" + filepath.ToSlash(t.TempDir())},
	} {
		got := run(t, args...)
		require.Equal(t, 3, got.status, "%v", got)
		require.Equal(t, 1, strings.Count(got.stderr, "lacks partitions of its topics: orders-0"), "%v: %v", args, got)
	}
	require.Regexp(t, `run logtool repair \S+orders-0`, run(t, "repair", dir).stderr)
}

func TestCommandsWarnOfAMissingPartitionBesideAWriter(t *testing.T) {
	dir := t.TempDir()
	store, err := remote.NewDirectory(t.TempDir(), nil)
	require.NoError(t, err)
	opts := seglog.DirOptions{Remote: seglog.RemoteOptions{Store: store}}
	d := testkit.OpenDir(t, dir, opts)
	for n := range int32(2) {
		testkit.AppendEach(t, testkit.Create(t, d, "orders", n), testkit.Recent(1)...)
	}
	require.NoError(t, d.Close())
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "orders-1")))
	testkit.OpenDir(t, dir, opts)
	require.Contains(t, run(t, "verify", dir).stdout, "records are missing or damaged in orders-1\n")
	require.Contains(t, run(t, "copy", dir, t.TempDir()).stderr, "lacks partitions of its topics: orders-1")
}

func TestReplayKeepsTheJournalForAMissingPartition(t *testing.T) {
	dir, moved := withoutPartition0(t)
	got := run(t, "replay", dir)
	require.Equal(t, 3, got.status, "%v", got)
	require.Contains(t, got.stderr, "orders-0; a replay discards")
	require.NoError(t, os.Rename(moved, filepath.Join(dir, "orders-0")))
	require.Contains(t, run(t, "replay", dir).stdout, "restored 3 appends")

	dir, _ = withoutPartition0(t)
	got = run(t, "replay", dir, "--yes")
	require.Contains(t, got.stdout, "removed the journal")
	require.Contains(t, got.stderr, "orders-0; a replay discards")
}

func TestWritersKeepTheJournalForAMissingLastPartition(t *testing.T) {
	dir, moved := afterAPowerCut(t), filepath.Join(t.TempDir(), "orders-0")
	require.NoError(t, os.WriteFile(filepath.Join(dir, layout.RecoveryPointName), []byte("0\n1\norders 0 1\n"), 0o644))
	require.NoError(t, os.Rename(filepath.Join(dir, "orders-0"), moved))
	for _, topic := range []string{"a", "b"} { // the first writer drops orders-0 from the checkpoint
		got := run(t, "verify", dir, "-o", "json")
		require.Contains(t, got.stdout, `"records_may_be_missing":true`)
		require.Contains(t, run(t, "verify", dir).stderr, "try: put the partition back")
		require.Equal(t, 3, run(t, "replay", dir).status)
		require.Contains(t, run(t, "handover", dir, "--dry-run", "--listen", "localhost:9092").stderr, "the journal is kept for the missing partition orders-0")
		got = run(t, "topics", "create", dir, topic)
		require.Zero(t, got.status, "%v", got)
	}
	discarded := t.TempDir()
	require.NoError(t, os.CopyFS(discarded, os.DirFS(dir)))
	require.Contains(t, run(t, "replay", discarded, "--yes").stdout, "removed the journal")
	require.NoDirExists(t, filepath.Join(discarded, layout.JournalDirName))

	require.NoError(t, os.Rename(moved, filepath.Join(dir, "orders-0")))
	require.Contains(t, run(t, "replay", dir).stdout, "restored 3 appends")
	require.NoDirExists(t, filepath.Join(dir, layout.JournalDirName))
	require.NotContains(t, run(t, "verify", dir, "-o", "json").stdout, "records_may_be_missing")
}

func TestAnEmptyJournalDirectoryCountsAsAMissingJournal(t *testing.T) {
	dir := afterAPowerCut(t)
	require.NoError(t, os.RemoveAll(filepath.Join(dir, layout.JournalDirName)))
	require.NoError(t, os.Mkdir(filepath.Join(dir, layout.JournalDirName), 0o755))
	require.Contains(t, run(t, "verify", dir, "-o", "json").stdout, `"records_may_be_missing":true`)
	for _, command := range []string{"verify", "ls", "replay", "cat"} {
		got := run(t, command, dir)
		require.Contains(t, got.stdout+got.stderr, "the newest records may be missing", command)
	}
}
