package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
)

func TestCompactKeepsRecordsWithoutKeys(t *testing.T) {
	for _, path := range []string{
		filepath.Join(t.TempDir(), "x-0"),
		filepath.Join(t.TempDir(), "plain"),
		filepath.Join(programsDirectory(t), "history-0"),
	} {
		require.Zero(t, runWithInput(t, "no key\nno key\n", "append", path, "--create").status)
		require.Zero(t, runWithInput(t, "k:old\nk:new\n", "append", path, "--key-delim", ":").status)
		succeeds(t, "compact", path, "--active", "--delete-retention", "0", "--force", "x,plain,history")
		require.Regexp(t, "^(v\n)*no key\nno key\nnew\n$", succeeds(t, "cat", path))
	}
}

func TestHandOverWarnsOfRecordsWithoutKeysInACompactedTopic(t *testing.T) {
	data := servedDirectory(t, nil)
	path := filepath.Join(data, "state-0")
	require.Zero(t, runWithInput(t, "k:v\nno key\nno key\n", "append", path, "--create", "--key-delim", ":").status)
	warnings := func() string {
		got := run(t, "handover", data, "--dry-run", "--listen", "127.0.0.1:9092", "--set", "offsets.topic.num.partitions=2")
		require.Zero(t, got.status, got.stderr)
		return got.stderr
	}
	require.NotContains(t, warnings(), "without a key")
	succeeds(t, "topics", "alter", data, "state", "--set", "cleanup.policy=compact")
	require.Contains(t, warnings(), "state-0 has 2 records without a key, from offset 1 on")
	succeeds(t, "topics", "alter", data, "state", "--set", "cleanup.policy=delete", "--set", "retention.ms=-1")
	require.NotContains(t, warnings(), "without a key")
}

func TestCommandsApplyThePolicyOfASingleLog(t *testing.T) {
	data := t.TempDir()
	write := func(topic string, opts seglog.Options) {
		log, err := seglog.Open(filepath.Join(data, topic+"-0"), opts)
		require.NoError(t, err)
		appendOldRecords(t, log)
		require.NoError(t, log.Close())
	}
	store, err := remote.NewDirectory(t.TempDir(), nil)
	require.NoError(t, err)
	write("state", seglog.Options{CleanupPolicy: seglog.CleanupCompact, Remote: seglog.RemoteOptions{Store: store}})
	write("lagging", seglog.Options{CleanupPolicy: seglog.CleanupCompactDelete, MinCompactionLag: 200 * 365 * 24 * time.Hour})
	write("history", seglog.Options{CleanupPolicy: seglog.CleanupCompact})
	write("history", seglog.AppOptions())
	state := filepath.Join(data, "state-0")
	_, err = seglog.RestoreFrom(t.Context(), store, filepath.Join(data, "restored-0"), seglog.RestoreFromOptions{})
	require.NoError(t, err)
	_, err = seglog.Recover(t.Context(), state, filepath.Join(data, "recovered-0"), seglog.RecoverOptions{})
	require.NoError(t, err)
	succeeds(t, "pack", state)
	succeeds(t, "reindex", state)

	got := run(t, "compact", filepath.Join(data, "*-0"))
	require.Zero(t, got.status, got.stderr)
	require.Contains(t, got.stderr, "skipped history:")
	for topic, want := range map[string]int{"state": 10, "restored": 10, "recovered": 10, "lagging": 100, "history": 201} {
		for _, mode := range []string{"--dry-run", "--yes"} {
			got := runWithInput(t, "no key\n", "append", filepath.Join(data, topic+"-0"), mode)
			require.Equal(t, topic == "history", got.status == 0, "%s: %s", topic, got.stderr)
		}
		require.Equal(t, want, countRecords(t, data, topic), topic)
	}
	res, err := seglog.Compact(t.Context(), filepath.Join(data, "lagging-0"), nil)
	require.NoError(t, err)
	require.Equal(t, seglog.LimitMinLag, res.Limit)
}

func TestTheServerKeepsTheCompactionOfAProgramsTopics(t *testing.T) {
	compactedByDefault := func(policy seglog.CleanupPolicy) string {
		d, err := seglog.OpenDir(t.TempDir(), seglog.DirOptions{Log: seglog.Options{CleanupPolicy: policy}, Topics: map[string]seglog.Options{"history": {}}})
		require.NoError(t, err)
		for _, topic := range []string{"history", "state", "altered"} {
			_, err := d.EnsurePartition(topic, 0)
			require.NoError(t, err)
		}
		require.NoError(t, d.Close())
		return d.Path()
	}
	for _, data := range []string{programsDirectory(t), compactedByDefault(seglog.CleanupCompact), compactedByDefault(seglog.CleanupCompactDelete)} {
		requireKeys := func(prefix, suffix string) {
			for topic, status := range map[string]int{"history": 0, "state": 1, "altered": 1} {
				got := runWithInput(t, "no key\n", "append", prefix+topic+suffix)
				require.Equal(t, status, got.status, "%s: %s", prefix+topic, got.stderr)
			}
		}
		for _, flags := range [][]string{nil, {"--set", "log.retention.hours=1000"}, nil} {
			succeeds(t, "topics", "alter", data, "altered", "--set", "segment.bytes=2000000")
			s := startServing(t, append([]string{data}, flags...)...)
			requireKeys("kafka://"+s.addr+"/", "/0")
			require.Zero(t, s.stop())
			requireKeys(data+string(os.PathSeparator), "-0")
		}
		succeeds(t, "topics", "alter", data, "state", "--set", "cleanup.policy=delete")
		require.Zero(t, runWithInput(t, "no key\n", "append", filepath.Join(data, "state-0")).status)
	}
}

func writeSegmentFile(t *testing.T, dir string, base int64) {
	f, err := segment.CreateFile(dir, base, nil)
	require.NoError(t, err)
	r := seglog.Record{Key: []byte("k"), Value: []byte("v")}
	_, err = f.Append(r, r, r, r)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

func TestSegmentFilesAreWrittenAgainAfterCompact(t *testing.T) {
	dir := t.TempDir()
	for _, base := range []int64{0, 4} {
		writeSegmentFile(t, dir, base)
		succeeds(t, "compact", dir, "--active", "--force", filepath.Base(dir))
		require.Equal(t, 1, strings.Count(succeeds(t, "cat", dir), "\n"))
	}
	writeSegmentFile(t, dir, 8)
	succeeds(t, "compact", dir, "--force", filepath.Base(dir))
	writeSegmentFile(t, dir, 12)
	require.NoError(t, os.Truncate(filepath.Join(dir, "00000000000000000012.log"), 70))
	require.Equal(t, 3, run(t, "compact", dir, "--active", "--force", filepath.Base(dir)).status)
}

func TestCatReportsOverlappingSegments(t *testing.T) {
	dir := t.TempDir()
	writeSegmentFile(t, dir, 1)
	writeSegmentFile(t, dir, 0)
	got := run(t, "cat", dir)
	require.Equal(t, 3, got.status)
	require.Contains(t, got.stderr, "segments overlap")
}

func TestCompactFindsTheCompactedSingleLogsOfAParent(t *testing.T) {
	data := t.TempDir()
	logs := map[string]seglog.Options{
		"state":   {CleanupPolicy: seglog.CleanupCompact},
		"lagging": {CleanupPolicy: seglog.CleanupCompact, MinCompactionLag: 200 * 365 * 24 * time.Hour},
		"history": seglog.AppOptions(),
	}
	for topic, opts := range logs {
		log, err := seglog.Open(filepath.Join(data, topic+"-0"), opts)
		require.NoError(t, err)
		appendOldRecords(t, log)
		require.NoError(t, log.Close())
	}
	for _, flags := range [][]string{{"--topic", "*", "--dry-run"}, {"--topic", "*"}, {"--topic", "lagging"}} {
		got := run(t, append([]string{"compact", data}, flags...)...)
		require.Zero(t, got.status, got.stderr)
		require.Equal(t, flags[1] == "*", strings.Contains(got.stderr, "skipped history:"), got.stderr)
	}
	for topic, want := range map[string]int{"state": 10, "lagging": 100, "history": 100} {
		require.Equal(t, want, countRecords(t, data, topic), topic)
	}
	entries, err := os.ReadDir(data)
	require.NoError(t, err)
	require.Len(t, entries, len(logs), "the parent must not become a log directory")
}

func TestAServerThatOmitsItsDefaultOfCompactionStillRequiresKeys(t *testing.T) {
	data := t.TempDir()
	for _, flags := range [][]string{{"--set", "log.cleanup.policy=compact"}, nil, {"--set", "log.retention.hours=1000"}} {
		s := startServing(t, append([]string{data}, flags...)...)
		if len(flags) > 0 && strings.Contains(flags[1], "policy") {
			succeeds(t, "topics", "create", "kafka://"+s.addr, "state")
		}
		require.Equal(t, 1, runWithInput(t, "no key\n", "append", "kafka://"+s.addr+"/state/0").status, flags)
		require.Zero(t, s.stop())
		require.Equal(t, 1, runWithInput(t, "no key\n", "append", filepath.Join(data, "state-0")).status, flags)
	}
}
