package dir_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

// aged returns n records of the given age.
func aged(n int, ago time.Duration) []seglog.Record {
	return testkit.Many(n, time.Now().Add(-ago).UnixMilli())
}

func keyed(records []seglog.Record) []seglog.Record {
	for i := range records {
		records[i].Key = []byte("key")
	}
	return records
}

func deletedFiles(t testkit.TB, dir string) (n int) {
	t.Helper()
	matches, err := filepath.Glob(filepath.Join(dir, "*", "00*.deleted"))
	require.NoError(t, err)
	return len(matches)
}

// Expired segments are deleted after the initial delay and then at each interval. Their files are
// removed after FileDeleteDelay.
// Covers conformance rows 251, 252, 253 and 256.
func TestRetentionRunsInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		policies := map[string]seglog.CleanupPolicy{
			"delete": seglog.CleanupDelete, "compact": seglog.CleanupCompact, "both": seglog.CleanupCompactDelete}
		opts := seglog.DirOptions{ManualCleaning: true, Topics: map[string]seglog.Options{}}
		for topic, policy := range policies {
			opts.Topics[topic] = seglog.Options{RetentionTime: time.Hour, CleanupPolicy: policy, Sync: seglog.SyncNever}
		}
		d := testkit.OpenDir(t, dir, opts)
		for topic := range policies {
			l := testkit.Create(t, d, topic, 0)
			testkit.AppendEach(t, l, keyed(aged(3, time.Hour+time.Minute))...)
			_, err := l.Roll()
			require.NoError(t, err)
			testkit.AppendEach(t, l, keyed(aged(3, 59*time.Minute))...)
		}
		starts := func() (s [3]int64) {
			for i, topic := range []string{"delete", "compact", "both"} {
				s[i] = testkit.Partition(t, d, topic, 0).Offsets().Start
			}
			return s
		}
		testkit.Maintain(29 * time.Second)
		require.Equal(t, [3]int64{0, 0, 0}, starts())
		testkit.Maintain(time.Second)
		require.Equal(t, [3]int64{3, 0, 3}, starts())
		require.Equal(t, 6, deletedFiles(t, dir))
		testkit.Maintain(time.Minute - time.Second)
		require.Equal(t, 6, deletedFiles(t, dir))
		testkit.Maintain(time.Second)
		require.Zero(t, deletedFiles(t, dir))

		// The active segment is deleted too once all its records have expired. The end offset is
		// unchanged.
		testkit.Maintain(4 * time.Minute)
		require.Equal(t, [3]int64{6, 0, 6}, starts())
		require.Equal(t, int64(6), testkit.Partition(t, d, "delete", 0).Offsets().End)
		require.NoError(t, d.Close())
		require.FileExists(t, testkit.SegmentFile(filepath.Join(dir, "compact-0"), 0, ".log"))
	})
}

func TestPausedRetentionWaitsForEveryResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{Log: seglog.Options{RetentionTime: time.Hour}})
		first, second := d.PauseRetention(), d.PauseRetention()
		l := testkit.Create(t, d, "old", 0)
		testkit.AppendEach(t, l, aged(3, 2*time.Hour)...)
		first()
		first()
		testkit.Maintain(10 * time.Minute)
		require.Zero(t, l.Offsets().Start)
		second()
		testkit.Maintain(2 * time.Second)
		require.EqualValues(t, 3, l.Offsets().Start)
		require.NoError(t, d.Close())
	})
}

// Retention also applies to a log that the application never opened.
func TestRetentionAppliesToUnopenedLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		d := testkit.OpenDir(t, dir, testkit.Manual)
		for topic, age := range map[string]time.Duration{"old": 2 * time.Hour, "kept": 2 * time.Hour, "young": time.Minute, "small": 0, "large": 0} {
			l := testkit.Create(t, d, topic, 0)
			testkit.AppendEach(t, l, aged(3, age)...)
			_, err := l.Roll()
			require.NoError(t, err)
			testkit.AppendEach(t, l, aged(3, age)...)
		}
		testkit.Create(t, d, "empty", 0)
		require.NoError(t, d.Close())
		opts := seglog.DirOptions{Log: seglog.Options{RetentionTime: time.Hour}, Topics: map[string]seglog.Options{
			"kept": {RetentionTime: -1}, "small": {RetentionBytes: 10_000}, "large": {RetentionBytes: 10}}}
		d = testkit.OpenDir(t, dir, opts)
		require.Zero(t, d.Stats().Open)
		testkit.Maintain(2 * time.Minute)
		require.Equal(t, 6, d.Stats().Open)
		require.Equal(t, int64(6), testkit.Partition(t, d, "old", 0).Offsets().Start)
		require.Equal(t, int64(3), testkit.Partition(t, d, "large", 0).Offsets().Start)
		for _, topic := range []string{"kept", "young", "small", "empty"} {
			require.Equal(t, int64(0), testkit.Partition(t, d, topic, 0).Offsets().Start)
		}
		require.NoError(t, d.Close())

		// Records that expire later are deleted too.
		d = testkit.OpenDir(t, dir, opts)
		testkit.Maintain(2 * time.Hour)
		require.Equal(t, int64(6), testkit.Partition(t, d, "young", 0).Offsets().Start)
	})
}

// With RetentionCapsTime, future timestamps do not prevent the deletion of an unopened log's records.
func TestRetentionOfAnUnopenedLogCanUseFileTimes(t *testing.T) {
	dir := t.TempDir()
	for _, caps := range []bool{false, true} {
		o := testkit.Manual
		o.Log.RetentionTime, o.Log.RetentionCapsTime, o.Log.TimestampAfterMax = time.Hour, caps, -1
		d := testkit.OpenDir(t, dir, o)
		if !caps {
			l := testkit.Create(t, d, "a", 0)
			testkit.AppendEach(t, l, aged(3, -1000*time.Hour)...)
			testkit.Roll(t, l)
			testkit.AppendEach(t, l, aged(3, -1000*time.Hour)...)
			require.NoError(t, d.Close())
			testkit.Age(t, filepath.Join(dir, "a-0"), 2*time.Hour)
			d = testkit.OpenDir(t, dir, o)
		}
		require.NoError(t, d.Maintain(t.Context()))
		want := map[bool]int64{false: 0, true: 6}[caps]
		require.Equal(t, want, testkit.Partition(t, d, "a", 0).Offsets().Start)
		require.NoError(t, d.Close())
		testkit.Age(t, filepath.Join(dir, "a-0"), 2*time.Hour)
	}
}

func TestFileRemovalRespectsItsRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		opts := seglog.DirOptions{RemovalBytesPerSecond: 1000, Log: testkit.Quick}
		opts.Log.FileDeleteDelay = 10 * time.Second
		d := testkit.OpenDir(t, dir, opts)
		l := testkit.Create(t, d, "topic", 0)
		for range 4 {
			_, err := l.AppendReplicated(testkit.BatchOfSize(t, 5000, l.Offsets().End, time.Now().UnixMilli()), nil)
			require.NoError(t, err)
			_, err = l.Roll()
			require.NoError(t, err)
		}
		require.NoError(t, l.Sync())
		logs := func() int {
			matches, err := filepath.Glob(filepath.Join(dir, "*-delete", "*.log"))
			require.NoError(t, err)
			return len(matches)
		}
		require.NoError(t, d.DeletePartition("topic", 0))
		require.Equal(t, 5, logs())
		testkit.Maintain(10 * time.Second)
		require.Equal(t, 4, logs())
		for left := 3; left > 0; left-- {
			testkit.Maintain(2500 * time.Millisecond)
			require.Equal(t, left+1, logs())
			testkit.Maintain(2550 * time.Millisecond) // index files count toward the limit too
			require.Equal(t, left, logs())
		}
		testkit.Maintain(15 * time.Second)
		require.Empty(t, d.Leftovers())
		require.Zero(t, d.Stats().ToRemove)
	})
}

func TestCheckpointsAreWrittenAtTheirIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		d := testkit.OpenDir(t, dir, seglog.DirOptions{Log: testkit.Quick})
		l := testkit.Create(t, d, "topic", 0)
		testkit.AppendEach(t, l, aged(5, 0)...)
		require.NoError(t, l.DeleteBefore(2))
		read := func(name string) string {
			return string(testkit.ReadFile(t, filepath.Join(dir, name+"-offset-checkpoint")))
		}
		require.Empty(t, read("replication"))
		testkit.Maintain(5 * time.Second)
		require.Equal(t, "0\n1\ntopic 0 5\n", read("replication"))
		require.Empty(t, read("recovery-point"))
		require.Empty(t, read("log-start"))
		testkit.Maintain(55 * time.Second)
		require.Equal(t, "0\n1\ntopic 0 0\n", read("recovery-point"))
		require.Equal(t, "0\n1\ntopic 0 2\n", read("log-start"))
		require.NoFileExists(t, filepath.Join(dir, ".kafka_cleanshutdown"))
	})
}

func TestLogsAreFlushedAtTheirIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := seglog.DirOptions{Topics: map[string]seglog.Options{
			"slow": {Sync: seglog.SyncNever, FlushInterval: time.Second},
			"fast": {Sync: seglog.SyncNever, FlushInterval: 100 * time.Millisecond},
			"none": {Sync: seglog.SyncNever}}}
		d := testkit.OpenDir(t, t.TempDir(), opts)
		unsynced := func() (topics []string) {
			for _, topic := range []string{"slow", "fast", "none"} {
				if at := testkit.Partition(t, d, topic, 0).Offsets(); at.Durable < at.End {
					topics = append(topics, topic)
				}
			}
			return topics
		}
		for topic := range opts.Topics {
			testkit.Create(t, d, topic, 0)
		}
		testkit.Maintain(1150 * time.Millisecond) // just after a periodic flush
		for topic := range opts.Topics {
			testkit.AppendEach(t, testkit.Partition(t, d, topic, 0), aged(1, 0)...)
		}
		require.Equal(t, []string{"slow", "fast", "none"}, unsynced())
		testkit.Maintain(100 * time.Millisecond)
		require.Equal(t, []string{"slow", "none"}, unsynced())
		testkit.Maintain(time.Second)
		require.Equal(t, []string{"none"}, unsynced())
		testkit.Maintain(time.Hour)
		require.Equal(t, []string{"none"}, unsynced())
	})
}

// A failed removal is reported and retried later.
func TestFailedRemovalIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		var reported []string
		opts := seglog.DirOptions{FS: disk.FS(), Log: testkit.Quick, Events: seglog.DirEvents{
			MaintenanceFailed: func(cause error) { reported = append(reported, cause.Error()) }}}
		opts.Log.FileDeleteDelay = -1
		d := testkit.OpenDir(t, "logs", opts)
		testkit.Create(t, d, "a", 0)
		testkit.Create(t, d, "b", 0)
		disk.Fail(logtest.Calls{Kind: logtest.Remove, Name: "*.index"}, syscall.EIO)
		require.NoError(t, d.DeletePartition("a", 0))
		testkit.Maintain(time.Second)
		require.NotEmpty(t, reported)
		require.Less(t, len(reported), 4, "the removal is not retried in a busy loop")
		require.Contains(t, reported[0], "removal: ")
		require.Len(t, d.Leftovers(), 1)
		disk.Heal()
		testkit.Maintain(5 * time.Minute)
		require.Empty(t, d.Leftovers())
		require.Zero(t, d.Stats().ToRemove)
		require.NoError(t, d.Close())
	})
}

// A file that appears in a deleted partition's directory during its removal is removed too.
func TestADeletedPartitionIsListedAgainUntilItIsEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts := seglog.DirOptions{FS: disk.FS(), Log: testkit.Quick}
		opts.Log.FileDeleteDelay = -1
		d := testkit.OpenDir(t, "logs", opts)
		testkit.Create(t, d, "a", 0)
		disk.Fail(logtest.Calls{Kind: logtest.Remove, Name: "*.index"}, syscall.EIO)
		require.NoError(t, d.DeletePartition("a", 0))
		testkit.Maintain(time.Second)
		name := d.Leftovers()[0].Name
		require.NoError(t, disk.WriteFile("logs/"+name+"/late", nil))
		disk.Heal()
		testkit.Maintain(10 * time.Minute)
		require.Empty(t, d.Leftovers())
		require.NoError(t, d.Close())
	})
}

// If a partition cannot be opened, for example with EMFILE, maintenance retries it later, even if the
// application never requests it.
func TestAPartitionThatCouldNotBeOpenedIsMaintainedLater(t *testing.T) {
	expires := seglog.DirOptions{Log: seglog.Options{RetentionTime: time.Hour, Sync: seglog.SyncNever}}
	for name, opts := range map[string]seglog.DirOptions{"retention": expires, "compaction": autoCompactedDir()} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := logtest.NewDisk(logtest.DiskOptions{})
				opts.FS = disk.FS()
				manual := opts
				manual.ManualMaintenance = true // otherwise Close would run the maintenance
				d := testkit.OpenDir(t, "logs", manual)
				l := testkit.Create(t, d, "topic", 0)
				for range 5 {
					testkit.AppendEach(t, l, keyed(aged(3, 2*time.Hour))...)
					testkit.Roll(t, l)
				}
				require.NoError(t, d.Close())
				before := segmentsIn(t, disk, "logs/topic-0")
				disk.Fail(logtest.Calls{Kind: logtest.OpenFile, Name: "logs/topic-0/*.log"}, syscall.EMFILE)
				d = testkit.OpenDir(t, "logs", opts)
				testkit.Maintain(time.Minute)
				require.Equal(t, 1, d.Stats().SetAside)
				require.Equal(t, before, segmentsIn(t, disk, "logs/topic-0"))
				disk.Heal()
				testkit.Maintain(10 * time.Minute)
				require.Zero(t, d.Stats().SetAside)
				require.Less(t, segmentsIn(t, disk, "logs/topic-0"), before)
				require.NoError(t, d.Close())
			})
		})
	}
}

// With ManualMaintenance, nothing runs until Maintain is called.
func TestMaintainRunsAllDueTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		opts := seglog.DirOptions{ManualMaintenance: true, RemovalBytesPerSecond: 100,
			Log: seglog.Options{Sync: seglog.SyncNever, RetentionTime: time.Hour, FileDeleteDelay: time.Second, FlushInterval: time.Second}}
		d := testkit.OpenDir(t, dir, opts)
		l := testkit.Create(t, d, "topic", 0)
		testkit.AppendEach(t, l, aged(5, 2*time.Hour)...)
		testkit.Maintain(time.Hour)
		require.Equal(t, int64(0), l.Offsets().Start)
		require.Empty(t, testkit.ReadFile(t, filepath.Join(dir, "replication-offset-checkpoint")))
		require.NoError(t, d.Maintain(t.Context()))
		require.Equal(t, seglog.Offsets{Start: 5, Durable: 5, End: 5}, l.Offsets())
		require.Equal(t, 3, deletedFiles(t, dir))
		require.Contains(t, string(testkit.ReadFile(t, filepath.Join(dir, "replication-offset-checkpoint"))), "topic 0 5")
		testkit.Maintain(time.Second)
		began := time.Now()
		require.NoError(t, d.Maintain(t.Context()))
		require.Zero(t, deletedFiles(t, dir))
		require.Greater(t, time.Since(began), time.Second, "removal is rate-limited")
	})
}

// Logs are still flushed while Maintain waits on the removal rate limit.
func TestMaintainDoesNotBlockFlushes(t *testing.T) {
	opts := seglog.DirOptions{RemovalBytesPerSecond: 1, Log: seglog.Options{Sync: seglog.SyncNever, FlushInterval: 5 * time.Millisecond, FileDeleteDelay: -1}}
	d := testkit.OpenDir(t, t.TempDir(), opts)
	l := testkit.Create(t, d, "kept", 0)
	testkit.AppendEach(t, testkit.Create(t, d, "deleted", 0), testkit.Many(10, 1)...)
	require.NoError(t, d.DeletePartition("deleted", 0))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- d.Maintain(ctx) }()
	for range 20 {
		testkit.AppendEach(t, l, testkit.Many(1, 1)...)
		testkit.Eventually(t, func() bool { at := l.Offsets(); return at.Durable == at.End })
	}
	require.Empty(t, ended, "Maintain is still waiting on the rate limit")
	cancel()
	require.ErrorIs(t, <-ended, context.Canceled)
}

func TestDirClosesDuringAThrottledRemoval(t *testing.T) {
	testkit.RequireNoLeak(t)
	dir := t.TempDir()
	opts := seglog.DirOptions{RemovalBytesPerSecond: 1, Log: testkit.Quick}
	opts.Log.FileDeleteDelay = -1
	d := testkit.OpenDir(t, dir, opts)
	for _, topic := range []string{"a", "b"} {
		testkit.AppendEach(t, testkit.Create(t, d, topic, 0), testkit.Many(100, 1)...)
	}
	require.NoError(t, d.DeletePartition("a", 0))
	require.NoError(t, d.Close())
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	left := 0
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), "-delete") {
			left++
		}
	}
	require.Equal(t, 1, left, "Close does not wait for the removal")
}

// A failure in one log does not stop the maintenance of the others.
func TestMaintenanceContinuesAfterOneLogFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		var reported []string
		d := testkit.OpenDir(t, "logs", seglog.DirOptions{FS: disk.FS(),
			Log:    seglog.Options{RetentionTime: time.Hour, Sync: seglog.SyncNever},
			Events: seglog.DirEvents{MaintenanceFailed: func(cause error) { reported = append(reported, cause.Error()) }}})
		for _, topic := range []string{"a", "b", "c"} {
			l := testkit.Create(t, d, topic, 0)
			testkit.AppendEach(t, l, aged(3, 2*time.Hour)...)
			_, err := l.Roll()
			require.NoError(t, err)
			testkit.AppendEach(t, l, aged(3, 0)...)
		}
		disk.Fail(logtest.Calls{Kind: logtest.Rename, Name: "logs/b-0/00000000000000000000.log"}, syscall.EIO)
		testkit.Maintain(time.Minute)
		require.Len(t, reported, 1)
		require.Contains(t, reported[0], "partition b-0")
		require.Equal(t, int64(3), testkit.Partition(t, d, "a", 0).Offsets().Start)
		require.Equal(t, int64(3), testkit.Partition(t, d, "c", 0).Offsets().Start)
		disk.Heal()
		require.NoError(t, d.Close())
	})
}

// A log whose disk has failed is not marked as cleanly closed, and neither is the directory.
func TestADirWithAFailedLogIsNotMarkedClean(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	opts := testkit.Manual
	opts.FS = disk.FS()
	d := testkit.OpenDir(t, "logs", opts)
	for _, topic := range []string{"a", "b"} {
		testkit.AppendEach(t, testkit.Create(t, d, topic, 0), testkit.Many(3, 1)...)
	}
	disk.Fail(logtest.Calls{Kind: logtest.Sync, Name: "logs/a-0/*.log"}, syscall.EIO)
	require.ErrorIs(t, testkit.Partition(t, d, "a", 0).Sync(), seglog.ErrFailed)
	testkit.AppendEach(t, testkit.Partition(t, d, "b", 0), testkit.One(1, "goes on"))
	disk.Heal()
	d.Close()
	_, err := disk.ReadFile("logs/.kafka_cleanshutdown")
	require.ErrorIs(t, err, os.ErrNotExist)
	d = testkit.OpenDir(t, "logs", opts)
	require.False(t, d.Stats().Clean)
	require.False(t, testkit.Stats(t, testkit.Partition(t, d, "a", 0)).Recovery.Clean)
	require.True(t, testkit.Stats(t, testkit.Partition(t, d, "b", 0)).Recovery.Clean)
}

// Files still awaiting removal at Close are removed after the next OpenDir, even if the application
// never requests their log.
func TestPendingFileRemovalsCompleteAfterReopen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		opts := seglog.DirOptions{Log: seglog.Options{RetentionTime: time.Hour}}
		d := testkit.OpenDir(t, dir, opts)
		l := testkit.Create(t, d, "topic", 0)
		testkit.AppendEach(t, l, aged(3, 2*time.Hour)...)
		_, err := l.Roll()
		require.NoError(t, err)
		testkit.AppendEach(t, l, aged(3, 0)...)
		testkit.Maintain(45 * time.Second)
		require.Equal(t, 3, deletedFiles(t, dir))
		require.NoError(t, d.Close())
		require.Equal(t, 3, deletedFiles(t, dir))
		testkit.OpenDir(t, dir, opts)
		testkit.Maintain(45 * time.Second)
		require.Zero(t, deletedFiles(t, dir))
	})
}

// When retention deletes a segment, with or without FileDeleteDelay, its reader either finishes it or
// gets an OffsetError. Close waits neither for the reader nor for the file removal.
func TestReaderOfADeletedSegmentDoesNotBlockClose(t *testing.T) {
	for _, delay := range []time.Duration{time.Minute, -1} {
		t.Run(delay.String(), func(t *testing.T) {
			testkit.RequireNoLeak(t)
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				opts := seglog.DirOptions{Log: seglog.Options{Sync: seglog.SyncNever, RetentionTime: time.Hour, FileDeleteDelay: delay}}
				d := testkit.OpenDir(t, dir, opts)
				l := testkit.Create(t, d, "topic", 0)
				testkit.AppendEach(t, l, aged(300, 2*time.Hour)...)
				testkit.Roll(t, l)
				testkit.AppendEach(t, l, aged(3, 0)...)
				next := int64(0)
				for r, err := range l.Records(t.Context(), 0, &seglog.IterOptions{Follow: true}) {
					if err != nil {
						var out *seglog.OffsetError
						if !errors.Is(err, seglog.ErrClosed) {
							require.ErrorAs(t, err, &out)
							require.Equal(t, seglog.OffsetError{Offset: next, Start: 300, End: 303}, *out)
						}
						break
					}
					require.Equal(t, next, r.Offset)
					switch next++; next {
					case 3:
						gone, err := l.ApplyRetention(t.Context())
						require.NoError(t, err)
						require.Equal(t, 1, gone.Segments)
						if delay > 0 {
							require.Equal(t, 3, deletedFiles(t, dir))
						}
					case 303:
						require.NoError(t, d.Close())
					}
				}
				require.GreaterOrEqual(t, next, int64(3))
				began := time.Now()
				require.NoError(t, d.Close())
				require.Less(t, time.Since(began), time.Second, "Close must not wait on a timer")

				d = testkit.OpenDir(t, dir, opts)
				require.Equal(t, testkit.Span(300, 302), testkit.OffsetsOf(testkit.ReadAll(t, testkit.Partition(t, d, "topic", 0), 300)))
				testkit.Maintain(2 * time.Minute)
				require.Zero(t, deletedFiles(t, dir))
				require.NoError(t, d.Close())
			})
		})
	}
}

// segmentsIn counts the .log files in dir, not including those that are marked for deletion.
func segmentsIn(t *testing.T, disk *logtest.Disk, dir string) (n int) {
	t.Helper()
	names, err := disk.ReadDir(dir)
	require.NoError(t, err)
	for _, name := range names {
		if strings.HasSuffix(name, ".log") {
			n++
		}
	}
	return n
}
