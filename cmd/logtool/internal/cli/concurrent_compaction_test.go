package cli

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/faultfs"
)

// The writer replaces every segment, and merges some, just before one file system call of the command.
func TestCommandsMissNothingBesideACompaction(t *testing.T) {
	effort.Slow(t)
	number := func(t *testing.T, v any) int64 {
		n, err := v.(json.Number).Int64()
		require.NoError(t, err)
		return n
	}
	spans := func(kind, next string, more int64) func(*testing.T, string, []int64) {
		return func(t *testing.T, out string, kept []int64) {
			var found []int64
			for _, o := range objects(t, out) {
				if o["type"] == kind {
					found = append(found, testkit.Span(number(t, o["base_offset"]), number(t, o[next])+more)...)
				}
			}
			require.NoError(t, testkit.Complete(found, kept))
		}
	}
	lines := func(prefix string) func(*testing.T, string, []int64) {
		return func(t *testing.T, out string, kept []int64) {
			var found []int64
			for line := range strings.Lines(out) {
				if rest, ok := strings.CutPrefix(line, prefix); ok {
					offset, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
					require.NoError(t, err)
					found = append(found, offset)
				}
			}
			require.NoError(t, testkit.Complete(found, kept))
		}
	}
	counts := func(t *testing.T, out string, kept []int64) {
		require.GreaterOrEqual(t, number(t, objects(t, out)[0]["records"]), int64(len(kept)))
	}
	for command, check := range map[string]func(t *testing.T, out string, kept []int64){
		"dump -o json":              spans("batch", "last_offset", 0),
		"dump --kafka":              lines("baseOffset: "),
		"ls -o json":                spans("segment", "next_offset", -1),
		"stat -o json":              counts,
		"cat --format at.%o.%p.\\n": lines("at "),
	} {
		t.Run(command, func(t *testing.T) {
			for n, reached := 1, true; reached; n += effort.Size(23, 2) {
				dir := filepath.Join(t.TempDir(), "orders-0")
				c := testkit.NewChurn(t, testkit.OpenLog(t, dir, testkit.ChurnOptions()), 8)
				kept, fsys := c.Kept(), faultfs.New(vfs.OS)
				reached = false
				fsys.Do(faultfs.Op().Nth(n), func(faultfs.Call) error {
					reached = true
					for range 5 {
						require.NoError(t, c.Round())
					}
					return nil
				})
				args := strings.Fields(command)
				args[len(args)-1] = strings.ReplaceAll(args[len(args)-1], ".", " ")
				r := runIn(t, app.Env{FS: fsys}, append(args, dir)...)
				require.Zero(t, r.status, fmt.Sprint("call ", n, ": ", r.stderr))
				check(t, r.stdout, kept)
				testkit.CloseLog(t, c.Log)
			}
		})
	}
}

func TestCommandsReportALostSegmentBesideAWriter(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "orders-0")
	l, err := seglog.Open(dir, seglog.Options{})
	require.NoError(t, err)
	defer l.Close() // fails, because its segment is gone
	testkit.Plain(t, l, 10)
	testkit.Roll(t, l)
	testkit.Plain(t, l, 10)
	testkit.WaitForRecoveryPoint(t, l, 10)
	require.NoError(t, vfs.OS.Remove(testkit.SegmentFile(dir, 10, ".log"))) // after os.Remove, Windows may still list an open file
	for _, command := range []string{"cat", "ls", "stat", "dump", "verify"} {
		require.Equal(t, app.StatusDamage, run(t, command, dir).status, command)
	}
}
