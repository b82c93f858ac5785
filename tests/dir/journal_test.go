package dir_test

import (
	"bytes"
	"errors"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

const journalDir = "logs/" + layout.JournalDirName

func journalOptions(disk *logtest.Disk) seglog.DirOptions {
	return seglog.DirOptions{FS: disk.FS(), Journal: true, ManualMaintenance: true,
		Log: seglog.Options{SegmentIndexBytes: 1024, RetentionTime: -1, FileDeleteDelay: -1}}
}

// journaled gives each topic four records. Only the journal has the last three on disk.
func journaled(t *testing.T, topics ...string) (*logtest.Disk, *dirDriver) {
	disk, d := logtest.NewDisk(logtest.DiskOptions{}), newJournalDriver(t)
	d.dir = testkit.OpenDir(t, "logs", journalOptions(disk))
	for _, topic := range topics {
		d.create(topic)
		d.append(topic, 4)
	}
	require.Empty(t, d.errs)
	return disk, d
}

// powerCut returns the disk without anything that was not synced.
func powerCut(disk *logtest.Disk) (cut *logtest.Disk) {
	for cut = range disk.States(1, 0) {
	}
	return cut
}

func journalFile(t *testing.T, disk *logtest.Disk) string {
	names, err := disk.ReadDir(journalDir)
	require.NoError(t, err)
	names = slices.DeleteFunc(names, func(name string) bool { return path.Ext(name) != ".journal" })
	require.Len(t, names, 1)
	return path.Join(journalDir, names[0])
}

// syncsDuring returns the extensions of the files that work syncs.
func syncsDuring(disk *logtest.Disk, work func()) (synced []string) {
	disk.OnOp(func(op logtest.Op) {
		if op.Kind == logtest.Sync {
			synced = append(synced, filepath.Ext(op.Name))
		}
	})
	defer disk.OnOp(nil)
	work()
	return synced
}

func countRecords(t *testing.T, d *seglog.Dir, topic string) int {
	return len(testkit.ReadAll(t, testkit.Partition(t, d, topic, 0), 0))
}

func TestPartitionsShareOneSync(t *testing.T) {
	topics := strings.Fields("a b c d e")
	disk, d := journaled(t, topics...)
	require.Equal(t, []string{".journal"}, syncsDuring(disk, func() {
		var tickets []seglog.Ticket
		for _, topic := range topics {
			ticket, err := d.log(topic).AppendAsync(testkit.Many(1, 1000))
			require.NoError(t, err)
			require.EqualValues(t, 4, d.log(topic).Offsets().Durable)
			tickets = append(tickets, ticket)
		}
		for _, ticket := range tickets {
			require.NoError(t, ticket.Durable(t.Context()))
		}
	}))
	opts := journalOptions(powerCut(disk))
	opts.Journal = false
	after := testkit.OpenDir(t, "logs", opts)
	for _, topic := range topics {
		require.Equal(t, 5, countRecords(t, after, topic))
	}
	require.False(t, journal.Exists(opts.FS, "logs"))
}

func TestALargeBatchIsWrittenOnce(t *testing.T) {
	disk, d := journaled(t, "a")
	require.Equal(t, []string{".log", ".journal"}, syncsDuring(disk, func() {
		_, err := d.log("a").AppendAsync([]seglog.Record{{Timestamp: 1000, Value: make([]byte, 200<<10)}})
		require.NoError(t, err)
		d.append("a", 2) // the first is durable only once the large batch is
	}))
}

func TestCloseRemovesAllJournalFiles(t *testing.T) {
	disk, d := journaled(t, "a")
	require.NoError(t, d.dir.Close())
	cut := powerCut(disk)
	require.False(t, journal.Exists(cut.FS(), "logs"))
	names, err := cut.ReadDir("logs/a-0")
	require.NoError(t, err)
	for _, name := range names {
		require.False(t, journal.IsTag(name), name)
	}
	requireDirSurvived(t, cut, d.claims.copy(), "closed")
}

func TestALogOpenedAloneGetsItsRecordsFromTheJournal(t *testing.T) {
	disk, _ := journaled(t, "a", "b")
	cut := powerCut(disk)
	l := testkit.OpenLog(t, "logs/a-0", seglog.Options{FS: cut.FS(), SegmentIndexBytes: 1024})
	require.Len(t, testkit.ReadAll(t, l, 0), 4)
	require.NoError(t, l.TruncateTo(2))
	require.NoError(t, l.Close())
	after := testkit.OpenDir(t, "logs", journalOptions(cut))
	require.Equal(t, 2, countRecords(t, after, "a"), "no second replay undoes the truncation")
	require.Equal(t, 4, countRecords(t, after, "b"))
}

func TestAReplayLeavesACompactedSegmentAlone(t *testing.T) {
	disk, d := journaled(t)
	require.NoError(t, d.dir.AlterTopic("a", map[string]string{"cleanup.policy": "compact"}))
	l := testkit.Create(t, d.dir, "a", 0)
	for _, value := range strings.Fields("1 22 333 4444") {
		testkit.Put(t, l, "key", value)
	}
	testkit.Roll(t, l)
	testkit.Compact(t, l, nil)
	after := testkit.OpenDir(t, "logs", journalOptions(powerCut(disk)))
	require.Equal(t, []int64{3}, testkit.OffsetsOf(testkit.ReadAll(t, testkit.Partition(t, after, "a", 0), 0)))
}

func TestJournalKeepsRecordsLostByAFailedFsync(t *testing.T) {
	disk, d := logtest.NewDisk(logtest.DiskOptions{}), newJournalDriver(t)
	opts := journalOptions(disk)
	opts.JournalBytes = 1 << 10
	d.dir = testkit.OpenDir(t, "logs", opts)
	d.create("a")
	d.create("b")
	d.append("a", 4)
	disk.FailAndForget(logtest.Calls{Kind: logtest.Sync, Name: "logs/a-0/*.log", Nth: 1}, syscall.EIO)
	d.append("b", 6)
	testkit.Eventually(t, func() bool { return disk.Failed() == 1 })
	d.append("b", 30) // enough to wrap around the journal twice
	require.Empty(t, d.errs)
	require.ErrorIs(t, d.log("a").Close(), seglog.ErrFailed)
	requireReplayed(t, powerCut(disk), d.claims.copy(), "while the log is failed")

	require.Equal(t, 4, countRecords(t, d.dir, "a"))
	require.NoError(t, d.dir.Close())
	require.False(t, journal.Exists(disk.FS(), "logs"))
	requireDirSurvived(t, powerCut(disk), d.claims.copy(), "after it was opened again")
}

func TestAppendsContinueWhenTheJournalFails(t *testing.T) {
	disk, d := logtest.NewDisk(logtest.DiskOptions{}), newJournalDriver(t)
	opts, reported := journalOptions(disk), make(chan error, 10)
	opts.Events.MaintenanceFailed = func(err error) { reported <- err }
	d.dir = testkit.OpenDir(t, "logs", opts)
	d.create("a")
	disk.FailAndForget(logtest.Calls{Kind: logtest.Sync, Name: "*.journal", Nth: 2}, syscall.EIO)
	for range 5 {
		d.append("a", 1)
		requireReplayed(t, powerCut(disk), d.claims.copy(), "with a failed journal")
	}
	require.Empty(t, d.errs)
	require.ErrorIs(t, <-reported, syscall.EIO)
	require.Empty(t, reported)
}

func TestFailedReplayOfOnePartitionDoesNotAffectOthers(t *testing.T) {
	disk, _ := journaled(t, "a", "b")
	cut := powerCut(disk)
	cut.Fail(logtest.Calls{Kind: logtest.Write, Name: "logs/a-0/*.log"}, syscall.EIO)
	d := testkit.OpenDir(t, "logs", journalOptions(cut))
	_, err := d.Partition("a", 0)
	require.ErrorContains(t, err, "replay the journal")
	testkit.AppendEach(t, testkit.Partition(t, d, "b", 0), testkit.Many(3, 1000)...)
	require.NoError(t, d.Close())
	cut.Heal()
	d = testkit.OpenDir(t, "logs", journalOptions(cut))
	require.Equal(t, []int{4, 7}, []int{countRecords(t, d, "a"), countRecords(t, d, "b")})
}

func TestCorruptJournalEntryAffectsOnlyOnePartition(t *testing.T) {
	disk, _ := journaled(t, "a", "b")
	cut := powerCut(disk)
	content, err := cut.ReadFile(journalFile(t, cut))
	require.NoError(t, err)
	require.NoError(t, cut.WriteFile(journalFile(t, cut), bytes.ReplaceAll(content, []byte("a 3"), []byte("a ?"))))
	d := testkit.OpenDir(t, "logs", journalOptions(cut))
	require.Equal(t, []int{2, 4}, []int{countRecords(t, d, "a"), countRecords(t, d, "b")})
}

func TestReplaySkipsALogThatABrokerHasLoaded(t *testing.T) {
	disk, _ := journaled(t, "a")
	cut := powerCut(disk)
	require.NoError(t, cut.FS().Remove("logs/a-0/"+layout.UntouchedName))
	d := testkit.OpenDir(t, "logs", journalOptions(cut))
	require.Equal(t, 1, countRecords(t, d, "a"))
	require.ErrorContains(t, errors.Join(d.Stats().Findings...), "has lost 3 appends")
}

func TestAJournalOfANewerVersionIsRefused(t *testing.T) {
	disk, _ := journaled(t, "a")
	cut := powerCut(disk)
	require.NoError(t, cut.FS().Rename(journalFile(t, cut), journalDir+"/v2-0.journal"))
	_, err := seglog.OpenDir("logs", journalOptions(cut))
	require.ErrorContains(t, err, "a newer seglog")
	require.Equal(t, journalDir+"/v2-0.journal", journalFile(t, cut))
}

func TestSegmentIsFsyncedAfterAWriteIsRolledBack(t *testing.T) {
	disk, d := journaled(t, "a")
	disk.FailAfter(logtest.Calls{Kind: logtest.Write, Name: "*.log", Nth: 1}, 30, syscall.EIO)
	d.append("a", 1)
	require.ErrorIs(t, errors.Join(d.errs...), syscall.EIO)
	require.Equal(t, []string{".log", ".journal"}, syncsDuring(disk, func() { d.append("a", 2) }))
}
