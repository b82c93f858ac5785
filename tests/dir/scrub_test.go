package dir_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

func scrubOptions(manual bool) seglog.DirOptions {
	return seglog.DirOptions{ManualMaintenance: manual, Log: seglog.Options{Sync: seglog.SyncNever, RetentionTime: -1, IndexIntervalBytes: 100, SegmentIndexBytes: 4096}}
}

// scrubbedDir writes the partition orders-0, whose segments begin at 0, 10, 20 and 30. Each has ten
// batches of about 1 KiB. The last segment is active.
func scrubbedDir(t *testing.T) (path, partition string) {
	path = t.TempDir()
	d := testkit.OpenDir(t, path, scrubOptions(true))
	l := testkit.Create(t, d, "orders", 0)
	for i := range 40 {
		if i > 0 && i%10 == 0 {
			testkit.Roll(t, l)
		}
		_, err := l.Append([]seglog.Record{{Timestamp: int64(1000 + i), Key: fmt.Append(nil, i%3), Value: bytes.Repeat([]byte{'v'}, 1000)}}, nil)
		require.NoError(t, err)
	}
	require.NoError(t, d.Close())
	return path, l.Dir()
}

// overwrite changes a file in place, as a failing disk does.
func overwrite(t *testing.T, path string, at int64, b []byte) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(b, at)
	require.NoError(t, errors.Join(err, f.Close()))
}

func damagedBases(d *seglog.Dir) (bases []int64) {
	for _, damage := range d.Damage() {
		bases = append(bases, damage.BaseOffset)
	}
	return bases
}

func TestTheScrubFindsDamageThatARepairClears(t *testing.T) {
	effort.Slow(t)
	for _, c := range []struct {
		name, suffix string
		base         int64
		problem      string
		harm         func(t *testing.T, file string)
	}{
		{"a record", ".log", 10, "crc", func(t *testing.T, file string) { overwrite(t, file, 5000, []byte{'x'}) }},
		{"the active segment", ".log", 30, "crc", func(t *testing.T, file string) { overwrite(t, file, 5000, []byte{'x'}) }},
		{"zeros at the end", ".log", 10, "zero bytes", func(t *testing.T, file string) {
			size := testkit.FileSize(t, file)
			overwrite(t, file, size/10*9, make([]byte, size/10))
		}},
		{"the offset index", ".index", 20, "entry 2", func(t *testing.T, file string) { overwrite(t, file, 23, []byte{1}) }},
		{"the time index", ".timeindex", 20, "entry", func(t *testing.T, file string) { overwrite(t, file, 24+6, []byte{0}) }},
		{"a truncated file", ".log", 10, "10.", func(t *testing.T, file string) { require.NoError(t, os.Truncate(file, testkit.FileSize(t, file)/2)) }},
		{"a lost file", ".log", 10, "missing", func(t *testing.T, file string) { require.NoError(t, os.Remove(file)) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			path, partition := scrubbedDir(t)
			opts, reported := scrubOptions(true), 0
			opts.Events.Damaged = func(seglog.SegmentDamage) { reported++ }
			d := testkit.OpenDir(t, path, opts)
			_, err := testkit.Partition(t, d, "orders", 0).Get(20) // the first use of a segment would rebuild a malformed index
			require.NoError(t, err)
			c.harm(t, testkit.SegmentFile(partition, c.base, c.suffix))
			require.NoError(t, d.Scrub(t.Context()))
			require.NoError(t, d.Scrub(t.Context()))
			require.Equal(t, []int64{c.base}, damagedBases(d))
			require.Equal(t, 1, reported)
			require.Contains(t, d.Damage()[0].Problem, c.problem)
			require.Regexp(t, `^logtool repair .*orders-0'? --yes$`, d.Damage()[0].Command)
			require.NoError(t, d.Close())

			_, err = seglog.Repair(t.Context(), partition, seglog.RepairOptions{Apply: true})
			require.NoError(t, err)
			d = testkit.OpenDir(t, path, opts)
			require.Equal(t, []int64{c.base}, damagedBases(d), "the list survives a restart")
			require.NoError(t, d.Scrub(t.Context()))
			require.Empty(t, d.Damage())
		})
	}
}

func TestTheScrubSkipsAPartitionThatHasLostASegment(t *testing.T) {
	path, partition := scrubbedDir(t)
	for _, suffix := range []string{".log", ".index", ".timeindex"} {
		require.NoError(t, os.Remove(testkit.SegmentFile(partition, 10, suffix)))
	}
	d := testkit.OpenDir(t, path, scrubOptions(true))
	require.NoError(t, d.Scrub(t.Context()))
	_, err := d.Partition("orders", 0)
	require.ErrorContains(t, err, "offsets 10 to 19 are missing")
}

func TestDamageIsListedUntilItIsRepairedOrGone(t *testing.T) {
	effort.Slow(t)
	meet := map[string]func(*testing.T, *seglog.Dir, *seglog.Log){
		"read": func(t *testing.T, _ *seglog.Dir, l *seglog.Log) {
			_, err := l.Get(14)
			require.ErrorIs(t, err, seglog.ErrCorrupt)
		},
		"cleaner": func(t *testing.T, d *seglog.Dir, _ *seglog.Log) {
			o := d.TopicOptions("orders")
			o.CleanupPolicy, o.FS = seglog.CleanupCompact, nil
			require.NoError(t, d.SetTopicOptions("orders", o))
			require.NoError(t, d.Clean(t.Context()))
		},
		"scrub": func(*testing.T, *seglog.Dir, *seglog.Log) { testkit.Maintain(11 * time.Minute) },
	}
	for _, c := range []struct {
		finder, end string
		do          func(d *seglog.Dir, l *seglog.Log, restore func()) error
	}{
		{"read", "reopened", func(_ *seglog.Dir, l *seglog.Log, restore func()) error { restore(); return l.Close() }},
		{"cleaner", "deleted", func(d *seglog.Dir, _ *seglog.Log, _ func()) error { return d.DeletePartition("orders", 0) }},
		{"scrub", "removed", func(_ *seglog.Dir, l *seglog.Log, _ func()) error { return l.DeleteBefore(20) }},
		{"read", "truncated", func(_ *seglog.Dir, l *seglog.Log, _ func()) error { return l.TruncateTo(10) }},
	} {
		t.Run(c.finder+" "+c.end, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path, partition := scrubbedDir(t)
				file := testkit.SegmentFile(partition, 10, ".log")
				overwrite(t, file, 5000, []byte{'x'})
				var text bytes.Buffer
				opts := scrubOptions(false)
				opts.Logger = slog.New(slog.NewTextHandler(&text, nil))
				d := testkit.OpenDir(t, path, opts)
				meet[c.finder](t, d, testkit.Partition(t, d, "orders", 0))
				require.Equal(t, []int64{10}, damagedBases(d))
				testkit.Maintain(time.Second)
				require.NoError(t, d.Close())

				d = testkit.OpenDir(t, path, opts)
				testkit.Maintain(time.Second)
				require.Equal(t, []int64{10}, damagedBases(d), "a restart repairs nothing")
				require.NoError(t, c.do(d, testkit.Partition(t, d, "orders", 0), func() { overwrite(t, file, 5000, []byte{'v'}) }))
				testkit.Maintain(time.Second)
				require.Empty(t, d.Damage())
				require.NoError(t, d.Close())
				require.Equal(t, 2, strings.Count(text.String(), `repair="logtool repair `), "once for each start:\n%s", &text)
				require.Contains(t, text.String(), "was repaired or removed")
				require.NotContains(t, string(testkit.ReadFile(t, filepath.Join(path, "seglog.scrub"))), "damage")
			})
		})
	}
}

func TestScrubRunsWeeklyIsThrottledAndResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, _ := scrubbedDir(t)
		opts := scrubOptions(false)
		opts.ScrubBytesPerSecond = 1000
		opts.HighWatermarkCheckpointInterval = time.Hour
		d := testkit.OpenDir(t, path, opts)
		testkit.Maintain(10*time.Minute + 170*time.Second) // a segment takes 77 s: 11 KB, and four opens that count 16 KiB each
		first := d.ScrubStats()
		require.True(t, first.Running)
		require.InDelta(t, 22_000, first.Bytes, 1500)
		require.NoError(t, d.Close())

		d = testkit.OpenDir(t, path, opts)
		testkit.Maintain(20 * time.Minute)
		second := d.ScrubStats()
		require.False(t, second.Running)
		require.Equal(t, first.Began, second.Began)
		require.InDelta(t, 22_000, second.Bytes, 1500, "only the other two segments")
		require.NoError(t, d.Close())

		// The next round is due a week after the first began, however often the process starts.
		testkit.Maintain(time.Until(first.Began.Add(7*24*time.Hour - time.Hour)))
		d = testkit.OpenDir(t, path, opts)
		testkit.Maintain(59 * time.Minute)
		require.Zero(t, d.ScrubStats().Bytes)
		testkit.Maintain(10 * time.Minute)
		require.InDelta(t, 44_000, d.ScrubStats().Bytes, 3000)
		require.NoError(t, d.Close())
	})
}

func TestScrubRestartsIfItsStateFileIsUnreadable(t *testing.T) {
	path, _ := scrubbedDir(t)
	for content, cause := range map[string]string{
		"": "unexpected end", `{"version":2,"next":7}`: "has version 2", `{"version":1,"next":{"topic":"orders","offset":-1}}`: "want 0 or more",
	} {
		testkit.WriteFile(t, filepath.Join(path, "seglog.scrub"), []byte(content))
		var text bytes.Buffer
		opts := scrubOptions(true)
		opts.Logger = slog.New(slog.NewTextHandler(&text, nil))
		d := testkit.OpenDir(t, path, opts)
		require.NoError(t, d.Scrub(t.Context()))
		require.Greater(t, d.ScrubStats().Bytes, int64(40_000))
		require.NoError(t, d.Close())
		require.Contains(t, text.String(), cause)
	}
}

func TestScrubCausesNoBackupUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, _ := scrubbedDir(t)
		opts := scrubOptions(false)
		opts.Remote.Store, opts.ScrubInterval = simstore.New().Client(), time.Minute
		d := testkit.OpenDir(t, path, opts)
		testkit.Maintain(50 * time.Second)
		before := d.RemoteStats().UploadedBytes
		require.Positive(t, before)
		testkit.Maintain(3 * time.Minute)
		require.Greater(t, d.ScrubStats().Bytes, int64(120_000))
		require.Equal(t, before, d.RemoteStats().UploadedBytes)
		require.NoError(t, d.Close())
	})
}

func TestTheScrubRaisesNoFalseAlarm(t *testing.T) {
	effort.Slow(t)
	opts := scrubOptions(true)
	opts.Remote = seglog.RemoteOptions{Store: simstore.New().Client(), Interval: time.Hour}
	opts.Log.SegmentBytes, opts.ScrubBytesPerSecond = 2000, 1<<50
	tiered := opts.Log
	tiered.Tiered, tiered.LocalRetentionBytes = true, 5000
	opts.Topics = map[string]seglog.Options{"compacted": testkit.ChurnOptions(), "tiered": tiered}
	opts.Events.Damaged = func(d seglog.SegmentDamage) { t.Errorf("false alarm: %+v", d) }
	d := testkit.OpenDir(t, t.TempDir(), opts)
	write := func(l *seglog.Log) (err error) {
		for i := 0; i < 30 && err == nil; i++ {
			_, err = l.Append([]seglog.Record{{Value: make([]byte, 50+i*7)}}, nil)
		}
		return err
	}
	churn := testkit.NewChurn(t, testkit.Create(t, d, "compacted", 0), 5)
	churn.Pack = true
	trimmed, truncated, offloaded := testkit.Create(t, d, "trimmed", 0), testkit.Create(t, d, "truncated", 0), testkit.Create(t, d, "tiered", 0)
	var writers sync.WaitGroup
	for _, step := range []func() error{
		churn.Round,
		func() error {
			err := trimmed.DeleteBefore(max(0, trimmed.Offsets().End-12))
			return errors.Join(err, write(trimmed))
		},
		func() error {
			err := truncated.TruncateTo(max(0, truncated.Offsets().End-28))
			return errors.Join(err, write(truncated))
		},
		func() error {
			err := offloaded.Offload(t.Context())
			return errors.Join(err, write(offloaded))
		},
		func() error {
			l, err := d.CreatePartition("brief", 0, nil)
			if err != nil {
				return err
			}
			return errors.Join(write(l), d.DeletePartition("brief", 0))
		},
	} {
		writers.Go(func() {
			for range 25 {
				if err := step(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	writing, done := context.WithCancel(t.Context())
	go func() { writers.Wait(); done() }()
	defer writers.Wait()
	for writing.Err() == nil {
		require.NoError(t, d.Scrub(t.Context()))
	}
	require.Positive(t, offloaded.Tiers().OffloadedBytes)
	require.Positive(t, d.ScrubStats().Bytes)
}
