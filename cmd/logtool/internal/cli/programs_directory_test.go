package cli

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

// eventsAndClicks has the topic events, with a key index and no retention, and the topic clicks, which keeps an hour.
func eventsAndClicks(t *testing.T) string {
	events, clicks := seglog.AppOptions(), seglog.AppOptions()
	events.KeyIndex, clicks.RetentionTime = true, time.Hour
	d := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{Log: events, Topics: map[string]seglog.Options{"clicks": clicks}})
	testkit.Create(t, d, "clicks", 0)
	l := testkit.Create(t, d, "events", 0)
	records := make([]seglog.Record, 20_000)
	for i := range records {
		records[i] = seglog.Record{Key: fmt.Append(nil, i), Value: []byte("v")}
	}
	_, err := l.Append(records, nil)
	require.NoError(t, err)
	testkit.Roll(t, l)
	_, err = l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte("7")}, DryRun: true}) // it waits for the index
	require.NoError(t, err)
	require.NoError(t, d.Close())
	return d.Path()
}

func TestTopKnowsTheDirectoryOfAProgram(t *testing.T) {
	data := eventsAndClicks(t)
	indexes, err := filepath.Glob(filepath.Join(data, "events-0", "*.keyindex"))
	require.NoError(t, err)
	require.NotEmpty(t, indexes)
	size := fmt.Sprint(testkit.FileSize(t, testkit.SegmentFile(filepath.Join(data, "events-0"), 0, ".log")))

	out := succeeds(t, "top", data, "--bytes")
	require.Regexp(t, `(?m)^trim --free can free at most `+size+`\b.*\ntrim takes `+size+`\b.* only if --topic selects it,`, out)
	require.NotContains(t, out, "leftovers")
	require.NotContains(t, succeeds(t, "top", data, "--topic", "events"), "only if")
	require.Contains(t, succeeds(t, "trim", data, "--topic", "events", "--free", size, "--dry-run"), "would")

	testkit.WriteFile(t, filepath.Join(data, "events-0", "old.keyindex"), make([]byte, 10))
	require.Contains(t, succeeds(t, "top", data, "-o", "json"), `"leftovers":10,`)
}

func TestDescribeShowsTheRetentionOfAProgram(t *testing.T) {
	data := eventsAndClicks(t)
	for topic, ms := range map[string]string{"events": "-1", "clicks": "3600000"} {
		out := succeeds(t, "topics", "describe", data, topic)
		require.Regexp(t, `\ncleanup.policy +delete \(inherited\)\nretention.bytes +-1 \(inherited\)\nretention.ms +`+ms+` \(inherited\)\n$`, out)
		require.Contains(t, succeeds(t, "topics", "describe", data, topic, "-o", "json"),
			`"retention":{"cleanup.policy":"delete","retention.bytes":"-1","retention.ms":"`+ms+`"}`)
	}
}
