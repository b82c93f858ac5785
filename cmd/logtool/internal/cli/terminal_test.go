package cli

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

// onTerminal runs a command that must succeed, as on a terminal without colors.
func onTerminal(t *testing.T, args ...string) result {
	t.Helper()
	r := runIn(t, app.Env{StdoutTerminal: true}, append(args, "--color", "never")...)
	require.Zero(t, r.status, "%v: %s", args, r.stderr)
	return r
}

func widthOf(text string) (width int) {
	for line := range strings.SplitSeq(text, "\n") {
		width = max(width, len(line))
	}
	return width
}

func TestLsFitsATerminalAndLeavesPipesAlone(t *testing.T) {
	for _, tt := range []struct{ path, note string }{
		{kafkaRoot, ""},
		{kafkaRoot + "/none-0", ""},
		{kafkaRoot + "/compacted-0", "no room for TIMEINDEX"},
	} {
		shown, piped := onTerminal(t, "ls", tt.path), run(t, "ls", tt.path)
		require.LessOrEqual(t, widthOf(shown.stdout), 100, shown.stdout)
		require.Greater(t, widthOf(piped.stdout), 100, piped.stdout)
		require.Equal(t, strings.Count(piped.stdout, "\n"), strings.Count(shown.stdout, "\n"))
		require.Contains(t, shown.stderr, tt.note)
		require.Empty(t, piped.stderr)
		require.Equal(t, run(t, "ls", tt.path, "-o", "json"), onTerminal(t, "ls", tt.path, "-o", "json"))
	}
}

func TestLsShowsEmptyInternalPartitionsAsOneRow(t *testing.T) {
	data, long := t.TempDir(), strings.Repeat("long-name.", 4)+"events"
	dir, err := seglog.OpenDir(data, seglog.DirOptions{ManualMaintenance: true})
	require.NoError(t, err)
	require.NoError(t, dir.CreatePartitions("__consumer_offsets", []int32{0, 1, 2}, nil))
	require.NoError(t, dir.CreatePartitions("__transaction_state", []int32{0, 1}, nil))
	require.NoError(t, dir.CreatePartitions(long, []int32{0}, nil))
	used, err := dir.Partition("__consumer_offsets", 1)
	require.NoError(t, err)
	_, err = used.Append([]seglog.Record{{Key: []byte("k")}}, nil)
	require.NoError(t, err)
	require.NoError(t, dir.Close())

	shown := onTerminal(t, "ls", data).stdout
	require.Regexp(t, `^TOPIC .*\n__consumer_offsets +1 +0 +1 .*\n`+long+` +0 +0 +0 .*\n\(4 empty partitions of internal topics; --all lists each\)\n$`, shown)
	require.LessOrEqual(t, widthOf(shown), 100, shown)
	require.Equal(t, 5, strings.Count(onTerminal(t, "ls", data, "--all").stdout, "\n__"))
	require.Equal(t, 3, strings.Count(onTerminal(t, "ls", data, "--topic", "__consumer_offsets").stdout, "\n__"))
	require.Equal(t, 5, strings.Count(run(t, "ls", data).stdout, "\n__"))
}

// The page shows what a terminal shows. Only the times of the demo's commits differ from run to run.
func TestTheCommandsOfTheInspectPagePrintWhatItShows(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/start/inspect.md")
	require.NoError(t, err)
	t.Chdir(t.TempDir())
	require.Zero(t, run(t, "demo", "data").status)
	const marker = "<!-- output: logtool -->"
	blocks := regexp.MustCompile("```sh\nlogtool (.*)\n```\n"+marker+"\n```text\n((?s:.*?))```").FindAllStringSubmatch(string(page), -1)
	require.NotEmpty(t, blocks)
	require.Len(t, blocks, strings.Count(string(page), "```text"), "each output must follow its command and %s", marker)
	commitTime := regexp.MustCompile(`(?m)^((?:__consumer_offsets|billing|kitchen|website) .*)\d{4}-\d\d-\d\dT[\d:]{8}Z`)
	for _, block := range blocks {
		var args []string
		for _, word := range regexp.MustCompile(`'[^']*'|\S+`).FindAllString(block[1], -1) {
			args = append(args, strings.Trim(word, "'"))
		}
		r := onTerminal(t, args...)
		require.Equal(t, commitTime.ReplaceAllString(block[2], "$1"), commitTime.ReplaceAllString(r.stderr+r.stdout, "$1"), block[1])
	}
}
