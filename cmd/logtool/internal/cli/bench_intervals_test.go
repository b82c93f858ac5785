package cli

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheLastLinesOfAComparisonApplyItsAdvice(t *testing.T) {
	for _, serving := range []bool{false, true} {
		data := filepath.Join(t.TempDir(), "data")
		partition := filepath.Join(data, "orders-0")
		require.Zero(t, run(t, "topics", "create", data, "orders").status)
		for range 20 {
			appendLines(t, partition, strings.Repeat("v", 200))
		}
		if serving && runtime.GOOS != "windows" { // there, logtool cannot change a served directory
			startConsole(t, "serve", data)
		}
		got := run(t, "bench", partition, "--index-interval", "100,400", "--only", "get-sparse", "--time", "1ms", "--sample", "100")
		advice := regexp.MustCompile(`to (\d+), and rebuild the indexes:\n  logtool (topics alter .*)\n  logtool (reindex .*)\n$`).FindStringSubmatch(got.stdout)
		require.NotNil(t, advice, got.stdout+got.stderr)
		for _, command := range advice[2:] {
			applied := run(t, strings.Fields(command)...)
			require.Zero(t, applied.status, applied.stderr)
		}
		require.Regexp(t, `index.interval.bytes\W+`+advice[1], run(t, "topics", "describe", data, "orders").stdout)
		var segment struct {
			Entries int `json:"index_entries"`
		}
		require.NoError(t, json.Unmarshal([]byte(run(t, "ls", partition, "-o", "json").stdout), &segment))
		require.Equal(t, map[string]int{"100": 19, "400": 9}[advice[1]], segment.Entries)
	}
}
