package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
)

// killedAfter returns a directory as a kill leaves it after a change of orders-0. That partition and orders-1 had 40
// records in one segment.
func killedAfter(t *testing.T, journal bool, change func(*seglog.Log)) string {
	d := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{Journal: journal, JournalBytes: 1 << 20, ManualMaintenance: true, Log: seglog.Options{SegmentIndexBytes: 1024}})
	testkit.AppendEach(t, testkit.Create(t, d, "orders", 1), testkit.Recent(40)...)
	l := testkit.Create(t, d, "orders", 0)
	testkit.AppendEach(t, l, testkit.Recent(40)...)
	change(l)
	killed := t.TempDir()
	require.NoError(t, os.CopyFS(killed, os.DirFS(d.Path())))
	return killed
}

func killedAfterDeleteBefore25(t *testing.T, journal bool) string {
	return killedAfter(t, journal, func(l *seglog.Log) { require.NoError(t, l.DeleteBefore(25)) })
}

func startsIn(t *testing.T, dir string) string {
	return string(testkit.ReadFile(t, filepath.Join(dir, layout.LogStartName)))
}

func setStarts(t *testing.T, dir, text string) {
	testkit.WriteFile(t, filepath.Join(dir, layout.LogStartName), []byte(text))
}

func TestReplayWritesTheLogStartsForKafka(t *testing.T) {
	for _, journal := range []bool{false, true} {
		dir := killedAfterDeleteBefore25(t, journal)
		setStarts(t, dir, "0\n0\n")
		require.Contains(t, succeeds(t, "replay", dir, "--dry-run"), "would write the start of 1 partition to Kafka's checkpoint")
		require.Contains(t, succeeds(t, "replay", dir, "--dry-run", "-o", "json"), `"log_starts":[{"partition":"orders-0","offset":25}]`)
		require.Equal(t, "0\n0\n", startsIn(t, dir))

		got := succeeds(t, "replay", dir)
		require.Contains(t, got, "wrote the start of 1 partition to Kafka's checkpoint")
		require.NotContains(t, got, "nothing to do")
		require.Equal(t, "0\n1\norders 0 25\n", startsIn(t, dir))

		require.Contains(t, succeeds(t, "replay", dir), "nothing to do")
		require.Equal(t, "0\n1\norders 0 25\n", startsIn(t, dir))
	}
}

func TestReplayCorrectsOnlyTheStartsThatKafkaWouldGetWrong(t *testing.T) {
	for name, c := range map[string]struct{ before, after string }{
		"no file":             {"", "0\n1\norders 0 25\n"},
		"too low":             {"0\n1\norders 0 7\n", "0\n1\norders 0 25\n"},
		"too high":            {"0\n2\norders 0 30\norders 1 9\n", "0\n1\norders 0 25\n"},
		"twice":               {"0\n2\norders 0 25\norders 0 7\n", "0\n1\norders 0 25\n"},
		"an absent partition": {"0\n1\nmoved 3 12\n", "0\n2\nmoved 3 12\norders 0 25\n"},
		"a tiered log":        {"0\n1\norders 1 0\n", "0\n2\norders 0 25\norders 1 0\n"},
		"damaged":             {"0\n2\norders 0 25\nrubbish\n", "0\n1\norders 0 25\n"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := killedAfterDeleteBefore25(t, false)
			if setStarts(t, dir, c.before); c.before == "" {
				require.NoError(t, os.Remove(filepath.Join(dir, layout.LogStartName)))
			}
			succeeds(t, "replay", dir)
			require.Equal(t, c.after, startsIn(t, dir))
		})
	}
}

// With the old line, Kafka would discard the records that were appended after the truncation.
func TestReplayLowersTheStartAfterAFullTruncation(t *testing.T) {
	dir := killedAfter(t, false, func(l *seglog.Log) {
		require.NoError(t, l.DeleteBefore(25))
		require.NoError(t, l.TruncateFullyAndStartAt(10))
		testkit.AppendEach(t, l, testkit.Recent(3)...)
	})
	setStarts(t, dir, "0\n1\norders 0 25\n")
	require.Contains(t, succeeds(t, "replay", dir, "-o", "json"), `"log_starts":[{"partition":"orders-0","offset":10}]`)
	require.Equal(t, "0\n0\n", startsIn(t, dir))
}

func TestReplayFindsAStartThatTheStateLacks(t *testing.T) {
	var older string
	dir := killedAfter(t, false, func(l *seglog.Log) {
		older = testkit.CopyDir(t, l.Dir(), t.TempDir())
		require.NoError(t, l.DeleteBefore(25))
	})
	states, err := filepath.Glob(filepath.Join(older, layout.SeglogStateName+"*"))
	require.NoError(t, err)
	require.NotEmpty(t, states)
	for _, path := range states {
		testkit.WriteFile(t, filepath.Join(dir, "orders-0", filepath.Base(path)), testkit.ReadFile(t, path))
	}
	succeeds(t, "replay", dir)
	require.Equal(t, "0\n1\norders 0 25\n", startsIn(t, dir))
}

func TestReplayKeepsAStartThatABrokerHasSet(t *testing.T) {
	dir := killedAfterDeleteBefore25(t, false)
	testkit.WriteFile(t, filepath.Join(dir, layout.MetaPropertiesName), []byte("version=0\nbroker.id=1\n"))
	require.NoError(t, os.Remove(filepath.Join(dir, "orders-1", layout.UntouchedName))) // as a broker does
	setStarts(t, dir, "0\n1\norders 1 9\n")
	succeeds(t, "replay", dir)
	require.Equal(t, "0\n2\norders 0 25\norders 1 9\n", startsIn(t, dir))
}

func TestReplayWritesTheOtherStartsIfAPartitionIsLostOrUnreadable(t *testing.T) {
	for want, harm := range map[string]func(partition string) error{
		"lacks partitions of its topics: orders-1": os.RemoveAll,
		"the start of orders-1 is unknown": func(partition string) error {
			manifest := filepath.Join(partition, layout.ManifestName)
			require.NoError(t, os.Remove(manifest))
			return os.Mkdir(manifest, 0o755)
		},
	} {
		dir := killedAfterDeleteBefore25(t, false)
		setStarts(t, dir, "0\n1\norders 1 9\n")
		require.NoError(t, harm(filepath.Join(dir, "orders-1")))
		got := run(t, "replay", dir)
		require.Equal(t, 3, got.status, "%v", got)
		require.Contains(t, got.stderr, want)
		require.Equal(t, "0\n2\norders 0 25\norders 1 9\n", startsIn(t, dir))
	}
}

func TestReplayLeavesTheCheckpointOfARunningWriterAlone(t *testing.T) {
	killedAfter(t, false, func(l *seglog.Log) {
		require.NoError(t, l.DeleteBefore(25))
		dir := filepath.Dir(l.Dir())
		before := startsIn(t, dir)
		require.Equal(t, 5, run(t, "replay", dir).status)
		require.Equal(t, before, startsIn(t, dir))
	})
}

func TestReplayWritesTheStartsOfSingleLogs(t *testing.T) {
	dir := t.TempDir()
	l := testkit.OpenLog(t, filepath.Join(dir, "orders-0"), seglog.Options{})
	testkit.AppendEach(t, l, testkit.Recent(40)...)
	require.NoError(t, l.DeleteBefore(25))
	require.NoError(t, l.Close())
	succeeds(t, "replay", dir)
	require.Equal(t, "0\n1\norders 0 25\n", startsIn(t, dir))

	l = testkit.OpenLog(t, l.Dir(), seglog.Options{})
	require.NoError(t, l.TruncateFullyAndStartAt(10))
	require.NoError(t, l.Close())
	require.EqualValues(t, 10, testkit.OpenLog(t, l.Dir(), seglog.Options{}).Offsets().Start)
}

func TestAHandoverAfterAKillWritesTheLogStarts(t *testing.T) {
	dir := killedAfterDeleteBefore25(t, false)
	succeeds(t, "handover", dir, "--yes", "--listen", "localhost:9092")
	require.Equal(t, "0\n1\norders 0 25\n", startsIn(t, dir))
}

func TestReplayWritesTheLocalStartOfATieredLogWithoutItsStore(t *testing.T) {
	dir := t.TempDir()
	d := testkit.OpenDir(t, dir, seglog.DirOptions{ManualMaintenance: true, Remote: seglog.RemoteOptions{Store: storeAt(t, t.TempDir())},
		Log: seglog.Options{Tiered: true, RetentionTime: seglog.KeepForever, LocalRetentionTime: time.Hour}})
	l := testkit.Create(t, d, "orders", 0)
	testkit.AppendEach(t, l, seglog.Record{Timestamp: 1000}, seglog.Record{Timestamp: 1000})
	testkit.Roll(t, l)
	testkit.AppendEach(t, l, testkit.Recent(5)...)
	require.NoError(t, l.Offload(t.Context()))
	require.EqualValues(t, 2, l.Tiers().LocalStart)
	startsAfterDeleting := func(before int64) string {
		require.NoError(t, l.DeleteBefore(before))
		killed := t.TempDir()
		require.NoError(t, os.CopyFS(killed, os.DirFS(dir)))
		setStarts(t, killed, "0\n0\n")
		succeeds(t, "replay", killed)
		return startsIn(t, killed)
	}
	require.Equal(t, "0\n0\n", startsAfterDeleting(1))
	require.Equal(t, "0\n1\norders 0 4\n", startsAfterDeleting(4))
}

// A broker knows nothing of the manifest, and would serve the records that the truncation has removed.
func TestReplayCompletesAnInterruptedTruncation(t *testing.T) {
	dir := t.TempDir()
	truncated := killedAfter(t, false, func(l *seglog.Log) {
		require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Dir(l.Dir()))))
		require.NoError(t, l.TruncateTo(25))
	})
	manifest, segment := filepath.Join("orders-0", layout.ManifestName), filepath.Join("orders-0", layout.LogName(0))
	committed, _, _ := bytes.Cut(testkit.ReadFile(t, filepath.Join(truncated, manifest)), []byte("completed"))
	testkit.WriteFile(t, filepath.Join(dir, manifest), committed)
	before, want := testkit.ReadFile(t, filepath.Join(dir, segment)), testkit.ReadFile(t, filepath.Join(truncated, segment))
	require.Greater(t, len(before), len(want))

	succeeds(t, "replay", dir, "--dry-run")
	require.Equal(t, before, testkit.ReadFile(t, filepath.Join(dir, segment)))
	require.NotContains(t, succeeds(t, "replay", dir), "nothing to do")
	require.Equal(t, want, testkit.ReadFile(t, filepath.Join(dir, segment)))
	require.Contains(t, succeeds(t, "replay", dir), "nothing to do")
}
