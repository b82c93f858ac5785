package compaction_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

func TestATimestampThatBlocksCompactionIsReported(t *testing.T) {
	const year = 366 * 24 * time.Hour
	for name, c := range map[string]struct {
		lag, ahead       time.Duration
		sealed, reported bool
	}{
		"in a sealed segment":   {time.Minute, year, true, true},
		"in the active segment": {time.Minute, year, false, true},
		"without a lag":         {0, year, true, false},
		"of a fast clock":       {24 * time.Hour, 30 * time.Minute, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var logged bytes.Buffer
				d := testkit.OpenDir(t, "data", seglog.DirOptions{
					FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), ManualMaintenance: true, Logger: slog.New(slog.NewTextHandler(&logged, nil)),
					Log: seglog.Options{CleanupPolicy: seglog.CleanupCompact, MinCompactionLag: c.lag, TimestampAfterMax: -1},
				})
				l := testkit.Create(t, d, "users", 0)
				early := testkit.KV("b", "1")
				early.Timestamp = time.Now().Add(c.ahead).UnixMilli()
				testkit.AppendEach(t, l, testkit.KV("a", "1"), early, testkit.KV("a", "2"))
				if c.sealed {
					testkit.Roll(t, l)
				}
				for range 24 { // longer than health keeps a report that is not repeated
					testkit.Pass(time.Minute)
					require.NoError(t, d.Maintain(t.Context()))
				}
				require.Empty(t, d.HealthProblems())
				lines := strings.Count(logged.String(), "a timestamp in the future blocks compaction")
				if !c.reported {
					require.Empty(t, d.HealthWarnings())
					require.Zero(t, lines)
					return
				}
				require.Equal(t, 3, lines, "one in ten minutes")
				warnings := d.HealthWarnings()
				require.Len(t, warnings, 1)
				require.Equal(t, "future_time", warnings[0].Cause)
				require.Regexp(t, `users-0, from=1, offset=1, until=2001-01-01 00:01:00 `, warnings[0].Text)

				testkit.Compact(t, l, &seglog.CompactOptions{Active: true, MinLag: -1})
				require.NoError(t, d.Maintain(t.Context()))
				require.Empty(t, d.HealthWarnings())
			})
		})
	}
}

func TestAFirstRecordFromTheFuturePostponesNoCompaction(t *testing.T) {
	const limit = 10 * time.Minute
	for name, c := range map[string]struct {
		opts                  seglog.Options
		sealed, restart, soon bool
	}{
		"the maximum lag, and less than an hour ahead": {opts: seglog.Options{MaxCompactionLag: limit, MinCleanableDirtyRatio: 1}, soon: true},
		"the maximum lag":             {opts: seglog.Options{MaxCompactionLag: limit, MinCleanableDirtyRatio: 1}},
		"the maximum lag, sealed":     {opts: seglog.Options{MaxCompactionLag: limit, MinCleanableDirtyRatio: 1}, sealed: true},
		"the maximum lag, restarting": {opts: seglog.Options{MaxCompactionLag: limit, MinCleanableDirtyRatio: 1}, restart: true},
		"the segment's age":           {opts: seglog.Options{SegmentAge: limit}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				opts := seglog.DirOptions{FS: logtest.NewDisk(logtest.DiskOptions{}).FS(), ManualMaintenance: true, Log: c.opts}
				opts.Log.CleanupPolicy, opts.Log.TimestampAfterMax = seglog.CleanupCompact, -1
				d := testkit.OpenDir(t, "data", opts)
				l := testkit.Create(t, d, "users", 0)
				early := testkit.KV("b", "1")
				early.Timestamp = time.Now().AddDate(1, 0, 0).UnixMilli()
				if c.soon {
					early.Timestamp = time.Now().Add(50 * time.Minute).UnixMilli()
				}
				testkit.AppendEach(t, l, early, testkit.KV("a", "1"), testkit.KV("a", "2"))
				if c.sealed {
					testkit.Roll(t, l)
				}
				for minute := range 12 {
					testkit.Pass(time.Minute)
					if c.restart {
						require.NoError(t, d.Close())
						d = testkit.OpenDir(t, "data", opts)
						l = testkit.Partition(t, d, "users", 0)
					}
					require.NoError(t, d.Maintain(t.Context()))
					if minute < 9 && !c.restart {
						requireOffsets(t, l, 0, 1, 2)
					}
				}
				requireOffsets(t, l, 0, 2)
			})
		})
	}
}
