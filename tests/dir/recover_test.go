package dir_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
)

// killDir simulates a process kill by copying a directory while it is open. It returns the copy's path.
func killDir(t testkit.TB, d *seglog.Dir) string {
	t.Helper()
	to, err := os.MkdirTemp("", "")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(to) })
	copyTree(t, d.Path(), to)
	return to
}

// OpenDir removes the clean shutdown marker, so any later crash makes the next load unclean.
// Covers conformance row 161.
func TestCleanShutdownMarkerIsValidForOneLoad(t *testing.T) {
	dir := brokerDir(t, "4.3.1")
	d := testkit.OpenDir(t, dir, testkit.Manual)
	require.True(t, d.Stats().Clean)
	killed := killDir(t, d)
	testkit.Edit(t, testkit.SegmentFile(filepath.Join(killed, "none-0"), 0, ".log"), func(b []byte) []byte { return append(b, "torn"...) })
	d = testkit.OpenDir(t, killed, testkit.Manual)
	require.False(t, d.Stats().Clean)
	l := testkit.Partition(t, d, "none", 0)
	require.Len(t, testkit.Stats(t, l).Recovery.Cut, 1)
	require.Equal(t, int64(60), l.Offsets().End)

	// Some logs were not recovered, so the next load is unclean too.
	require.NoError(t, d.Close())
	require.NoFileExists(t, filepath.Join(killed, ".kafka_cleanshutdown"))
	d = testkit.OpenDir(t, killed, testkit.Manual)
	require.False(t, d.Stats().Clean)
	require.NoError(t, d.Load(t.Context(), nil))
	require.NoError(t, d.Close())
	require.FileExists(t, filepath.Join(killed, ".kafka_cleanshutdown"))
}

// After a broker's clean shutdown, a log should match its checkpoint. If it does not, it is recovered.
// Covers conformance row 170.
func TestLogChangedAfterABrokersCleanShutdownIsRecovered(t *testing.T) {
	dir := brokerDir(t, "4.3.1")
	log := testkit.SegmentFile(filepath.Join(dir, "none-0"), 0, ".log")
	whole := testkit.ReadFile(t, log)
	testkit.WriteFile(t, log, whole[:len(whole)-1])
	d := testkit.OpenDir(t, dir, testkit.Manual)
	l := testkit.Partition(t, d, "none", 0)
	require.False(t, testkit.Stats(t, l).Recovery.Clean)
	require.Less(t, l.Offsets().End, int64(60))
	require.True(t, testkit.Stats(t, testkit.Partition(t, d, "lz4", 0)).Recovery.Clean)
}

func TestLogsAreRecoveredInTheBackgroundAfterACrash(t *testing.T) {
	dir := t.TempDir()
	d := testkit.OpenDir(t, dir, testkit.Manual)
	for i := range 20 {
		testkit.AppendEach(t, testkit.Create(t, d, "topic", int32(i)), testkit.Many(5, 1)...)
	}
	killed := killDir(t, d)
	for i := range 20 {
		testkit.Edit(t, testkit.SegmentFile(filepath.Join(killed, fmt.Sprint("topic-", i)), 0, ".log"), func(b []byte) []byte { return append(b, 0, 1, 2) })
	}
	synctest.Test(t, func(t *testing.T) {
		opts := testkit.Manual
		opts.ManualMaintenance = false
		d := testkit.OpenDir(t, killed, opts)
		first := testkit.Partition(t, d, "topic", 19) // does not wait for the other partitions
		require.Equal(t, int64(5), first.Offsets().End)
		synctest.Wait()
		require.Equal(t, 20, d.Stats().Open)
		require.NoError(t, d.Close())
	})
	require.FileExists(t, filepath.Join(killed, ".kafka_cleanshutdown"))
	for i := range 20 {
		testkit.RequireSound(t, filepath.Join(killed, fmt.Sprint("topic-", i)))
	}
}

// The valid lines of a corrupt checkpoint are used, the other offsets are treated as unknown, and the
// file is rewritten.
func TestCorruptCheckpointsArePartlyUsedAndRewritten(t *testing.T) {
	for name, content := range map[string]string{
		"empty": "", "text": "abc", "one bad line": "0\n3\nnone 0 60\nother 1 x\nthird 2 30\n", "zeros": "\x00\x00\x00\x00",
	} {
		t.Run(name, func(t *testing.T) {
			dir := brokerDir(t, "4.3.1")
			for _, file := range []string{"recovery-point", "log-start", "cleaner", "replication"} {
				testkit.WriteFile(t, filepath.Join(dir, file+"-offset-checkpoint"), []byte(content))
			}
			d := testkit.OpenDir(t, dir, testkit.Manual)
			require.Equal(t, name != "empty", len(d.Stats().Findings) > 0)
			require.NoError(t, d.Load(t.Context(), nil))
			require.Zero(t, d.Stats().SetAside)
			for _, p := range d.Partitions() {
				testkit.OffsetsFrom(t, testkit.Partition(t, d, p.Topic, 0), testkit.Partition(t, d, p.Topic, 0).Offsets().Start)
			}
			require.Equal(t, strings.HasPrefix(name, "one"), testkit.Stats(t, testkit.Partition(t, d, "none", 0)).Recovery.Clean)
			require.NoError(t, d.Close())
			after := rootFiles(t, dir)
			require.Contains(t, after["recovery-point-offset-checkpoint"], "none 0 60\n")
			require.NotContains(t, after["recovery-point-offset-checkpoint"], "third")
			require.True(t, strings.HasPrefix(after["recovery-point-offset-checkpoint"], "0\n27\n"))
			d = testkit.OpenDir(t, dir, testkit.Manual)
			require.Empty(t, d.Stats().Findings)
		})
	}
}

// A stale checkpoint line must not be applied to a new log with the same name.
func TestNewPartitionDoesNotInheritStaleCheckpoints(t *testing.T) {
	dir := t.TempDir()
	for _, file := range []string{"recovery-point", "log-start", "cleaner", "replication"} {
		testkit.WriteFile(t, filepath.Join(dir, file+"-offset-checkpoint"), []byte("0\n1\norders 0 500\n"))
	}
	d := testkit.OpenDir(t, dir, testkit.Manual)
	require.NoError(t, d.DeletePartition("orders", 0))
	l := testkit.Create(t, d, "orders", 0)
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	require.NoError(t, l.Sync())
	killed := killDir(t, d)
	for file, content := range rootFiles(t, killed) {
		require.NotContains(t, content, "orders 0 500", "%s, which a broker relies on", file)
	}
	d = testkit.OpenDir(t, killed, testkit.Manual)
	require.Len(t, testkit.ReadAll(t, testkit.Partition(t, d, "orders", 0), 0), 3)
}

// After a truncation lowers the log start offset, the old start offset must not hide new records.
func TestATruncationLowersTheCheckpointsFirst(t *testing.T) {
	d := testkit.OpenDir(t, t.TempDir(), testkit.Manual)
	l := testkit.Create(t, d, "orders", 0)
	testkit.AppendEach(t, l, testkit.Many(100, 1)...)
	require.NoError(t, l.DeleteBefore(60))
	testkit.Roll(t, l)
	testkit.WaitForRecoveryPoint(t, l, 100)
	require.NoError(t, d.Maintain(t.Context()))
	require.Contains(t, rootFiles(t, d.Path())["log-start-offset-checkpoint"], "orders 0 60\n")
	require.Contains(t, rootFiles(t, d.Path())["recovery-point-offset-checkpoint"], "orders 0 100\n")
	require.NoError(t, l.TruncateTo(30))
	testkit.AppendEach(t, l, testkit.Many(10, 1)...)
	require.NoError(t, l.Sync())
	killed := killDir(t, d)
	// A broker relies on the checkpoints, and would remove a log that ends below its start offset.
	require.NotContains(t, rootFiles(t, killed)["log-start-offset-checkpoint"], "orders 0 60\n")
	require.Regexp(t, `orders 0 ([12]?\d|30)\n`, rootFiles(t, killed)["recovery-point-offset-checkpoint"])
	d = testkit.OpenDir(t, killed, testkit.Manual)
	l = testkit.Partition(t, d, "orders", 0)
	require.Equal(t, int64(30), l.Offsets().Start)
	require.Equal(t, testkit.Span(30, 39), testkit.OffsetsOf(testkit.ReadAll(t, l, 30)))
}

// A log whose segments are missing continues at its last known end offset.
func TestLogWithoutSegmentsContinuesAtItsKnownEndOffset(t *testing.T) {
	dir := brokerDir(t, "4.3.1")
	for _, topic := range []string{"none", "deleted"} {
		files, err := filepath.Glob(filepath.Join(dir, topic+"-0", "0*"))
		require.NoError(t, err)
		for _, f := range files {
			require.NoError(t, os.Remove(f))
		}
	}
	d := testkit.OpenDir(t, dir, testkit.Manual)
	for topic, end := range map[string]int64{"none": 60, "deleted": 120} {
		_, err := d.Partition(topic, 0)
		require.ErrorIs(t, err, seglog.ErrCorrupt)
		_, err = d.Repair(t.Context(), topic, 0, seglog.RepairOptions{Apply: true})
		require.NoError(t, err)
		require.Equal(t, end, testkit.Partition(t, d, topic, 0).Offsets().End, topic)
	}
}

// Only the marker's existence matters. Older brokers write it without an epoch.
// Covers conformance row 278.
func TestEmptyCleanShutdownMarkerIsAccepted(t *testing.T) {
	dir := brokerDir(t, "4.3.1")
	testkit.WriteFile(t, filepath.Join(dir, ".kafka_cleanshutdown"), nil)
	d := testkit.OpenDir(t, dir, testkit.Manual)
	require.True(t, d.Stats().Clean)
	require.NoError(t, d.Close())
	require.Equal(t, `{"version":0,"brokerEpoch":-1}`, rootFiles(t, dir)[".kafka_cleanshutdown"])
}

func TestPartitionReopensAClosedLog(t *testing.T) {
	d := testkit.OpenDir(t, t.TempDir(), testkit.Manual)
	l := testkit.Create(t, d, "orders", 0)
	testkit.AppendEach(t, l, testkit.Many(3, 1)...)
	testkit.CloseLog(t, l)
	require.Zero(t, d.Stats().Open)
	again := testkit.Partition(t, d, "orders", 0)
	require.NotSame(t, l, again)
	require.True(t, testkit.Stats(t, again).Recovery.Clean)
	require.Len(t, testkit.ReadAll(t, again, 0), 3)
}

// Of 300 logs, only the requested one opens a segment.
func TestPartitionsAreOpenedLazily(t *testing.T) {
	dir := t.TempDir()
	opts := testkit.Manual
	opts.MaxOpenSegments = 32
	d := testkit.OpenDir(t, dir, opts)
	for i := range 300 {
		testkit.Create(t, d, fmt.Sprint("topic", i%7), int32(i))
	}
	require.NoError(t, d.Close())
	before := rootFiles(t, dir)
	d = testkit.OpenDir(t, dir, opts)
	require.Len(t, d.Topics(), 7)
	require.Len(t, d.Partitions(), 300)
	require.Zero(t, d.Stats().OpenSegments)
	testkit.AppendEach(t, testkit.Partition(t, d, "topic3", 10), testkit.One(1, "value"))
	require.Equal(t, 1, d.Stats().OpenSegments)
	require.NoError(t, d.Close())
	after := rootFiles(t, dir)
	require.NotEqual(t, before["recovery-point-offset-checkpoint"], after["recovery-point-offset-checkpoint"])
	require.Equal(t, strings.Replace(before["recovery-point-offset-checkpoint"], "topic3 10 0\n", "topic3 10 1\n", 1), after["recovery-point-offset-checkpoint"])
	require.Contains(t, after, ".kafka_cleanshutdown")
}

// The clean shutdown marker is durably removed before any log is modified. After a crash at any point of
// a load, either all logs are unchanged or the next load runs recovery.
func TestCleanShutdownMarkerIsRemovedBeforeAnyLogChanges(t *testing.T) {
	const marker = "logs/.kafka_cleanshutdown"
	for _, alone := range []bool{false, true} {
		t.Run(fmt.Sprint("standalone log: ", alone), func(t *testing.T) {
			disk := logtest.NewDisk(logtest.DiskOptions{})
			opts := testkit.Manual
			opts.FS, opts.Log.SegmentIndexBytes = disk.FS(), 256
			d := testkit.OpenDir(t, "logs", opts)
			for _, topic := range []string{"a", "b"} {
				testkit.AppendEach(t, testkit.Create(t, d, topic, 0), testkit.Many(5, 1)...)
			}
			require.NoError(t, d.Close())
			disk.SyncAll()
			files := func(disk *logtest.Disk) map[string]string {
				all := map[string]string{}
				for _, dir := range []string{"logs/a-0", "logs/b-0"} {
					names, err := disk.ReadDir(dir)
					require.NoError(t, err)
					for _, name := range names {
						if name != ".lock" {
							data, err := disk.ReadFile(dir + "/" + name)
							require.NoError(t, err)
							all[dir+"/"+name] = string(data)
						}
					}
				}
				return all
			}
			closed := files(disk)
			marked, unmarked := 0, 0
			disk.OnCrash(max(1, *testkit.CrashStates/4), 1+level.Seed(), nil, func(c logtest.Crash) {
				if _, err := c.Disk.ReadFile(marker); err == nil {
					marked++
					require.Equal(t, closed, files(c.Disk), "%s", c)
					return
				}
				unmarked++
				log, err := c.Disk.ReadFile(testkit.SegmentFile("logs/a-0", 0, ".log"))
				require.NoError(t, err)
				require.NoError(t, c.Disk.WriteFile(testkit.SegmentFile("logs/a-0", 0, ".log"), append(log, "torn"...)))
				again := testkit.Manual
				again.FS = c.Disk.FS()
				d, err := seglog.OpenDir("logs", again)
				require.NoError(t, err, "%s", c)
				require.False(t, d.Stats().Clean)
				l := testkit.Partition(t, d, "a", 0)
				require.Len(t, testkit.Stats(t, l).Recovery.Cut, 1, "%s", c)
				require.Equal(t, testkit.Span(0, 4), testkit.OffsetsOf(testkit.ReadAll(t, l, 0))[:5])
				require.NoError(t, d.Close())
			})
			if alone {
				l, err := seglog.Open("logs/a-0", seglog.Options{FS: disk.FS(), Sync: seglog.SyncNever, SegmentIndexBytes: 256})
				require.NoError(t, err)
				testkit.AppendEach(t, l, testkit.Many(2, 10)...)
				disk.OnOp(nil)
				require.NoError(t, l.Close())
			} else {
				d := testkit.OpenDir(t, "logs", opts)
				testkit.AppendEach(t, testkit.Partition(t, d, "a", 0), testkit.Many(2, 10)...)
				testkit.Partition(t, d, "b", 0)
				disk.OnOp(nil)
				require.NoError(t, d.Close())
			}
			require.Positive(t, marked)
			require.Positive(t, unmarked)
		})
	}
}

// A segment that compaction has emptied ends below the next segment's base offset. Recovery must not
// mistake that gap for lost records, even if an outdated checkpoint makes it scan the segment.
func TestSegmentsEmptiedByCompactionAreNotTreatedAsLost(t *testing.T) {
	for _, row := range []struct {
		name       string
		checkpoint int64
		stale      bool // the state file predates a compaction by a broker
	}{
		{"checkpoint of an empty log", 0, false},
		{"checkpoint at the start of an emptied segment", 3, false},
		{"checkpoint inside an emptied segment", 4, false},
		{"checkpoint inside the next segment", 7, false},
		{"compacted by a broker", 12, true},
		{"compacted by a broker, outdated checkpoint", 0, true},
	} {
		t.Run(row.name, func(t *testing.T) {
			dir := t.TempDir()
			opts := compactedDir
			opts.Log.SegmentBytes = 250 // three records, so that no segments are merged
			d := testkit.OpenDir(t, dir, opts)
			l := testkit.Create(t, d, "topic", 0)
			for i := range 12 {
				testkit.Put(t, l, fmt.Sprint("k", i%3), fmt.Sprint("value ", i))
				if i%3 == 2 {
					testkit.Roll(t, l)
				}
			}
			require.NoError(t, l.Sync())
			testkit.Compact(t, l, nil)
			require.Equal(t, []int64{0, 3, 6, 9, 12}, testkit.Bases(t, l))
			dir = killDir(t, d)
			for _, name := range []string{"seglog.state", "seglog.state.copy"} {
				if row.stale {
					testkit.WriteFile(t, filepath.Join(dir, "topic-0", name), checkpoint.AppendState(nil, checkpoint.State{}))
				}
			}
			testkit.WriteFile(t, filepath.Join(dir, "recovery-point-offset-checkpoint"), fmt.Appendf(nil, "0\n1\ntopic 0 %d\n", row.checkpoint))
			simulateBrokerLoad(t, filepath.Join(dir, "topic-0")) // otherwise the checkpoint is ignored
			d = testkit.OpenDir(t, dir, opts)
			l = testkit.Partition(t, d, "topic", 0)
			require.Equal(t, []string{"9 k0=value 9", "10 k1=value 10", "11 k2=value 11"}, testkit.Contents(t, l))
			require.EqualValues(t, 12, l.Offsets().End)
			require.Empty(t, testkit.Stats(t, l).Recovery.SetAside)
		})
	}
}

// If a directory has the clean shutdown marker and a log has no producer snapshot, a broker assumes that
// the log has no producers. It would then accept duplicate batches and expose records of open
// transactions.
func TestADirIsNotMarkedCleanIfABrokerWouldForgetProducers(t *testing.T) {
	closed := func(t *testing.T, disk *logtest.Disk, use func(l *seglog.Log)) (clean bool) {
		o := testkit.Manual
		o.FS = disk.FS()
		d := testkit.OpenDir(t, "logs", o)
		l, err := d.CreatePartition("a", 0, nil)
		require.NoError(t, err)
		(&testkit.Producer{T: t, Log: l, ID: 7, Txn: true}).Send(3)
		use(l)
		require.NoError(t, d.Close())
		_, err = disk.FS().Stat("logs/.kafka_cleanshutdown")
		list, lerr := producerstate.List(disk.FS(), "logs/a-0")
		require.NoError(t, lerr)
		if err == nil {
			require.NotEmpty(t, list)
		}
		return err == nil
	}
	t.Run("a full disk", func(t *testing.T) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		require.False(t, closed(t, disk, func(*seglog.Log) {
			disk.Fail(logtest.Calls{Kind: logtest.Write, Name: "00*.snapshot*", Nth: 1}, syscall.ENOSPC)
		}))
		o := testkit.Manual
		o.FS = disk.FS()
		d := testkit.OpenDir(t, "logs", o)
		require.Equal(t, int64(0), testkit.Stable(t, testkit.Partition(t, d, "a", 0)))
		require.NoError(t, d.Close())
		_, err := disk.FS().Stat("logs/.kafka_cleanshutdown")
		require.NoError(t, err)
	})
	t.Run("an older snapshot exists", func(t *testing.T) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		require.True(t, closed(t, disk, func(l *seglog.Log) {
			testkit.Roll(t, l)
			testkit.Eventually(t, func() bool {
				_, err := disk.FS().Stat("logs/a-0/00000000000000000003.snapshot")
				return err == nil
			})
			testkit.Plain(t, l, 1)
			disk.Fail(logtest.Calls{Kind: logtest.Write, Name: "00*.snapshot*", Nth: 1}, syscall.ENOSPC)
		}))
	})
	t.Run("all records deleted", func(t *testing.T) {
		require.True(t, closed(t, logtest.NewDisk(logtest.DiskOptions{}), func(l *seglog.Log) {
			require.NoError(t, l.DeleteBefore(3))
		}))
	})
}

// A replica reads its high watermark from the checkpoint, as a broker does.
func TestReplicaLoadsItsHighWatermarkFromTheCheckpoint(t *testing.T) {
	o := testkit.Manual
	o.Log.Replicated = true
	dir := t.TempDir()
	d := testkit.OpenDir(t, dir, o)
	l := testkit.Create(t, d, "a", 0)
	testkit.Plain(t, l, 5)
	_, err := l.SetHighWatermark(3)
	require.NoError(t, err)
	require.NoError(t, d.Close())
	d = testkit.OpenDir(t, dir, o)
	require.Equal(t, int64(3), testkit.Partition(t, d, "a", 0).HighWatermark())
	require.NoError(t, d.Close())
	testkit.WriteFile(t, filepath.Join(dir, "replication-offset-checkpoint"), []byte("0\n1\na 0 900\n"))
	d = testkit.OpenDir(t, dir, o)
	require.Equal(t, int64(5), testkit.Partition(t, d, "a", 0).HighWatermark(), "capped at the log end")
	require.NoError(t, d.Close())
	testkit.WriteFile(t, filepath.Join(dir, "replication-offset-checkpoint"), []byte("0\n2\na 0 1\na 0 4\n"))
	d = testkit.OpenDir(t, dir, o)
	require.Equal(t, int64(4), testkit.Partition(t, d, "a", 0).HighWatermark(), "the last line wins")
}
