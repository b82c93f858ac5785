package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

const twoOClock, fiveOClock = "@2026-09-01T02:00:00Z", "@2026-09-01T05:00:00Z"

func atHour(hour int) seglog.Record {
	return seglog.Record{Timestamp: time.Date(2026, 9, 1, hour, 0, 0, 0, time.UTC).UnixMilli(), Key: fmt.Append(nil, "h", hour), Value: []byte("v")}
}

// writeHours returns a log directory whose topic hours has been filled by write.
func writeHours(t *testing.T, write func(*seglog.Log)) (data, partition string) {
	data = t.TempDir()
	succeeds(t, "topics", "create", data, "hours", "--set", "retention.ms=-1")
	dir, err := seglog.OpenDir(data, seglog.DirOptions{ManualMaintenance: true, Log: seglog.Options{Sync: seglog.SyncNever}})
	require.NoError(t, err)
	log, err := dir.Partition("hours", 0)
	require.NoError(t, err)
	write(log)
	require.NoError(t, dir.Close())
	return data, filepath.Join(data, "hours-0")
}

func mustAppend(t *testing.T, log *seglog.Log, opts *seglog.AppendOptions, records ...seglog.Record) {
	t.Helper()
	_, err := log.Append(records, opts)
	require.NoError(t, err)
}

// hoursIn returns the keys of atHour in a text.
func hoursIn(text string) string {
	return strings.Join(regexp.MustCompile(`\bh\d\b`).FindAllString(text, -1), " ")
}

func inRange(args ...string) []string { return append(args, "--from", twoOClock, "--to", fiveOClock) }

func TestEveryCommandSelectsExactlyARangeByTime(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(t *testing.T, log *seglog.Log, i int, r seglog.Record){
		"plain": func(t *testing.T, log *seglog.Log, _ int, r seglog.Record) { mustAppend(t, log, nil, r) },
		"in transactions": func(t *testing.T, log *seglog.Log, i int, r seglog.Record) { // the markers have today's time
			p := seglog.Producer{ID: int64(i), Transactional: true}
			mustAppend(t, log, &seglog.AppendOptions{Producer: &p}, r)
			_, err := log.EndTransaction(p, seglog.Commit, nil)
			require.NoError(t, err)
		},
		"without largest times": func(t *testing.T, log *seglog.Log, _ int, r seglog.Record) {
			scratch := testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever})
			for range log.Offsets().End + 1 {
				mustAppend(t, scratch, nil, r)
			}
			for b, err := range scratch.Batches(t.Context(), log.Offsets().End, nil) {
				require.NoError(t, err)
				b, _ = record.Parse(append([]byte(nil), b.Bytes()...))
				require.NoError(t, b.SetMaxTimestamp(record.CreateTime, record.NoTimestamp))
				_, err = log.AppendReplicated(b.Bytes(), nil)
				require.NoError(t, err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			data, log := writeHours(t, func(log *seglog.Log) {
				for i, hour := range []int{1, 5, 2, 9, 3, 0, 4, 8, 2} {
					if write(t, log, i, atHour(hour)); i%4 == 3 {
						testkit.Roll(t, log)
					}
				}
			})
			const want = "h2 h3 h4 h2"
			require.Equal(t, want, hoursIn(succeeds(t, inRange("dump", log, "--records")...)))
			require.Equal(t, 4, strings.Count(succeeds(t, inRange("dump", log, "--no-header")...), " ok "))
			files, err := filepath.Glob(filepath.Join(log, "*.log"))
			require.NoError(t, err)
			require.Equal(t, want, hoursIn(succeeds(t, inRange(append([]string{"dump", "--records"}, files...)...)...)))
			recovered := filepath.Join(t.TempDir(), "hours-0")
			succeeds(t, inRange("recover", log, "--output-dir", recovered)...)
			succeeds(t, "verify", recovered)
			require.Equal(t, want, hoursIn(succeeds(t, "cat", recovered, "--format", "%k ")))
			require.Equal(t, want, hoursIn(succeeds(t, "cat", recovered, "--format", "%k ", "--uncommitted")))

			consoles := []*browser{startConsole(t, "console", data)}
			server := startConsole(t, "serve", data)
			paths := []string{log, server.broker() + "/hours"}
			if name != "without largest times" { // a broker's look-up relies on them
				consoles = append(consoles, server, startConsole(t, "console", server.broker()))
			}
			for _, path := range paths {
				cat := func(args ...string) string {
					return hoursIn(succeeds(t, append([]string{"cat", path, "--format", "%k "}, args...)...))
				}
				require.Equal(t, want, cat(inRange()...), path)
				require.Equal(t, want, cat(inRange("--follow")...), path)
				require.Equal(t, "h2 h4 h3 h2", cat(inRange("-r")...), path)
				require.Equal(t, "h4", cat("--last", "--from", "@2026-09-01T03:00:00Z", "--to", fiveOClock), path)
				require.Equal(t, "h5 h9 h8", cat("--from", fiveOClock), path)
				require.Equal(t, "h1 h0", cat("--to", twoOClock), path)
				require.Equal(t, 2, run(t, "cat", path, "--from", fiveOClock, "--to", twoOClock).status)
			}
			for _, b := range consoles {
				require.Equal(t, want, hoursIn(b.export("hours", "go", twoOClock, "until", fiveOClock)))
				require.Equal(t, "h9 h3 h0 h4 h8 h2", hoursIn(b.list("/topics/hours?go=@2026-09-01T06:00:00Z")))
			}
		})
	}
}

func TestBatchesThatArePartlyInARangeByTime(t *testing.T) {
	t.Parallel()
	_, log := writeHours(t, func(log *seglog.Log) {
		mustAppend(t, log, nil, atHour(1), atHour(2))
		mustAppend(t, log, nil, atHour(0), atHour(9)) // around the range
		for id, hour := range []int{7, 3} {
			mustAppend(t, log, &seglog.AppendOptions{Producer: &seglog.Producer{ID: int64(id), Transactional: true}}, atHour(hour))
		}
		mustAppend(t, log, nil, atHour(4))
		testkit.Roll(t, log)
		for id := range int64(2) {
			_, err := log.AbortTransaction(id, nil)
			require.NoError(t, err)
		}
	})
	require.Equal(t, "h2 h3 h4", hoursIn(succeeds(t, inRange("dump", log, "--records")...)))
	recovered := filepath.Join(t.TempDir(), "hours-0")
	succeeds(t, inRange("recover", log, "--output-dir", recovered)...)
	require.Equal(t, "h1 h2 h4 ", succeeds(t, "cat", recovered, "--format", "%k "))
	require.Equal(t, "h1 h2 [aborted] h3 h4 ", succeeds(t, "cat", recovered, "--format", "%a%k ", "--uncommitted"))
	appendLines(t, recovered, "more")
	succeeds(t, "verify", recovered)
}

func TestDamageThatMayHideARangeByTimeIsReported(t *testing.T) {
	t.Parallel()
	_, log := writeHours(t, func(log *seglog.Log) {
		for _, hour := range []int{3, 9, 4} {
			mustAppend(t, log, nil, atHour(hour))
		}
	})
	file := testkit.SegmentFile(log, 0, ".log")
	damaged := testkit.ReadFile(t, file)
	damaged[record.HeaderSize+2] ^= 1
	require.NoError(t, os.WriteFile(file, damaged, 0o644))
	recovered := filepath.Join(t.TempDir(), "hours-0")
	for _, args := range [][]string{{"cat", log}, {"dump", log}, {"recover", log, "--output-dir", recovered}} {
		got := run(t, inRange(args...)...)
		require.Equal(t, 3, got.status, "%v: %v", args, got)
	}
	require.Equal(t, "h4 ", succeeds(t, "cat", recovered, "--format", "%k "))
}

func TestATimeMeansItsMillisecond(t *testing.T) {
	t.Parallel()
	data, log := writeHours(t, func(log *seglog.Log) {
		for _, hour := range []int{1, 2, 5} {
			mustAppend(t, log, nil, atHour(hour))
			testkit.Roll(t, log)
		}
	})
	const from, to = "@2026-09-01T02:00:00.0009Z", "@2026-09-01T05:00:00.0009Z"
	clock := time.Date(2026, 10, 1, 0, 0, 0, 500_000, time.UTC)
	slow := app.Env{Now: func() time.Time {
		clock = clock.Add(time.Second)
		return clock
	}}
	trimmed := runIn(t, slow, "trim", log, "--older-than", from, "--yes")
	require.Zero(t, trimmed.status, trimmed.stderr)
	require.Equal(t, "h2 h5 ", succeeds(t, "cat", log, "--format", "%k "))
	require.Equal(t, "h2", hoursIn(succeeds(t, "dump", log, "--records", "--from", from, "--to", to)))

	server := startConsole(t, "serve", data)
	require.Equal(t, "h2", hoursIn(server.export("hours", "go", from, "until", to)))
	for _, where := range []string{data, server.broker()} {
		require.Equal(t, "h2 ", succeeds(t, "cat", where, "--format", "%k ", "--from", from, "--to", to))
		require.Equal(t, "h5 ", succeeds(t, "cat", where, "--format", "%k ", "--from", to))
		require.Contains(t, succeeds(t, "offsets", "reset", where, "--group", "g", "--topic", "hours", "--to-datetime", from, "-o", "json"), `"offset":1,`)
	}
}
