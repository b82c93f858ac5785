package cli

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
)

func TestReindexAndBenchKeepToTheIndexSizeOfTheTopic(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	partition := filepath.Join(data, "orders-0")
	require.Zero(t, run(t, "topics", "create", data, "orders").status)
	for range 20 {
		appendLines(t, partition, strings.Repeat("v", 200))
	}
	require.Zero(t, run(t, "topics", "alter", data, "orders", "--set", "segment.index.bytes=120").status)
	got := run(t, "reindex", partition, "--index-interval", "100")
	require.Zero(t, got.status, got.stderr)
	require.Contains(t, got.stderr, "so the interval is widened to")
	require.LessOrEqual(t, testkit.FileSize(t, testkit.SegmentFile(partition, 0, ".timeindex")), int64(120))

	got = run(t, "bench", partition, "--index-interval", "100,400", "--only", "get-sparse", "--time", "1ms", "--sample", "100")
	require.Contains(t, got.stdout, "No advice: compare larger intervals.")
}

func TestChangesAreRefusedIfTheBrokerCouldNotRecoverAnyPartition(t *testing.T) {
	data := t.TempDir()
	require.NoError(t, brokerdir.Unpack(brokerdir.Clean, data))
	marker := filepath.Join(data, layout.CleanShutdownName)
	clean := testkit.ReadFile(t, marker)
	l := testkit.OpenLog(t, filepath.Join(data, "events-0"), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Recent(20)...)
	testkit.CloseLog(t, l)
	require.NoError(t, brokerdir.Apply(data, brokerdir.SetTopic("events", "index.interval.bytes", "1"), brokerdir.SetTopic("events", "segment.index.bytes", "48")))

	got := run(t, "verify", data)
	require.Equal(t, 3, got.status, got.stdout)
	require.Contains(t, got.stdout, "the broker will not start")
	require.Contains(t, got.stdout, "do not fit into the segment.index.bytes of 48")

	testkit.WriteFile(t, marker, clean)
	got = run(t, "verify", data)
	require.Zero(t, got.status, got.stdout)
	require.Contains(t, got.stdout, "could not recover it after a crash")
	for _, partition := range []string{"events-0", "payments-0"} {
		for _, command := range [][]string{
			{"reindex"}, {"repair"}, {"append"}, {"pack"}, {"compact"}, {"trim", "--before", "1"},
		} {
			got := run(t, append(command, filepath.Join(data, partition), "--yes")...)
			require.Equal(t, 1, got.status, "%v: %s", command, got.stderr)
			require.Regexp(t, `the broker would not start afterwards: it would have to recover \d+\.log of events-0`, got.stderr)
			require.FileExists(t, marker)
		}
	}
	got = run(t, "trim", data, "--free", "1", "--dry-run")
	require.Zero(t, got.status, got.stderr)
	require.Contains(t, got.stderr, "a real run would be refused")

	least := regexp.MustCompile(`index.interval.bytes to (\d+) or more`).FindStringSubmatch(got.stderr)[1]
	require.NoError(t, brokerdir.Apply(data, brokerdir.SetTopic("events", "index.interval.bytes", least)))
	succeeds(t, "reindex", data)
}

func TestAHandedOverDirectoryIsCheckedForIndexOverflows(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	partition := filepath.Join(data, "orders-0")
	succeeds(t, "topics", "create", data, "orders")
	for range 20 {
		appendLines(t, partition, strings.Repeat("v", 200))
	}
	succeeds(t, "topics", "alter", data, "orders", "--set", "segment.index.bytes=48", "--set", "index.interval.bytes=1")

	got := run(t, "handover", data, "--listen", "127.0.0.1:9092", "--yes")
	require.Zero(t, got.status, got.stderr)
	require.Contains(t, got.stderr, "after a crash, Kafka could not recover orders-0")
	require.Contains(t, run(t, "verify", data).stdout, "could not recover it after a crash")
	got = run(t, "reindex", partition, "--yes")
	require.Equal(t, 1, got.status, got.stderr)
	require.Contains(t, got.stderr, "the broker would not start afterwards")
}
