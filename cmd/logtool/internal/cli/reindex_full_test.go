package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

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

func TestReindexRefusesALogThatItsBrokerCouldNotRecover(t *testing.T) {
	data := t.TempDir()
	require.NoError(t, brokerdir.Unpack(brokerdir.Clean, data))
	require.NoError(t, brokerdir.Apply(data, brokerdir.SetTopic("events", "index.interval.bytes", "1"), brokerdir.SetTopic("events", "segment.index.bytes", "48")))
	l := testkit.OpenLog(t, filepath.Join(data, "events-0"), testkit.Quick)
	testkit.AppendEach(t, l, testkit.Recent(20)...)
	testkit.CloseLog(t, l)
	got := run(t, "reindex", filepath.Join(data, "events-0"), "--yes")
	require.Equal(t, 1, got.status, got.stderr)
	require.Contains(t, got.stderr, "the broker would not start afterwards")
}
