package dir_test

import (
	"bytes"
	"path"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
)

const deletedValue = "a value that is deleted"

// filesWithDeletedValue searches all files below dir.
func filesWithDeletedValue(disk *logtest.Disk, dir string) (found []string) {
	names, _ := disk.ReadDir(dir)
	for _, name := range names {
		name = path.Join(dir, name)
		found = append(found, filesWithDeletedValue(disk, name)...)
		if content, _ := disk.ReadFile(name); bytes.Contains(content, []byte(deletedValue)) {
			found = append(found, name)
		}
	}
	return found
}

// journalDeletedValue creates the compacted topic "doomed", whose offsets 1 and 2 have deletedValue in the journal.
func journalDeletedValue(t *testing.T, disk *logtest.Disk, d *seglog.Dir, beforeAppends func()) *seglog.Log {
	l, err := d.CreatePartition("doomed", 0, nil)
	require.NoError(t, err)
	beforeAppends()
	for _, value := range []string{"first", deletedValue, deletedValue, "last"} {
		_, err := l.Append([]seglog.Record{{Key: []byte("key"), Value: []byte(value)}}, nil)
		require.NoError(t, err)
	}
	require.Contains(t, filesWithDeletedValue(disk, "logs"), journalFile(t, disk))
	return l
}

func withDoomedTopic(opts *seglog.DirOptions) {
	opts.ManualMaintenance, opts.Log.FileDeleteDelay = false, -1
	doomed := opts.Log
	doomed.CleanupPolicy = seglog.CleanupCompactDelete
	opts.Topics = map[string]seglog.Options{"doomed": doomed}
}

func TestDeletedRecordsLeaveTheJournalWithinAMinute(t *testing.T) {
	deletions := map[string]func(*testing.T, *logtest.Disk, *seglog.Dir, *seglog.Log){
		"compaction": func(t *testing.T, _ *logtest.Disk, _ *seglog.Dir, l *seglog.Log) {
			_, err := l.Roll()
			require.NoError(t, err)
			_, err = l.Compact(t.Context(), nil)
			require.NoError(t, err)
		},
		"retention": func(t *testing.T, _ *logtest.Disk, _ *seglog.Dir, l *seglog.Log) {
			_, err := l.Roll()
			require.NoError(t, err)
			require.NoError(t, l.DeleteBefore(4))
			_, err = l.ApplyRetention(t.Context())
			require.NoError(t, err)
		},
		"truncation": func(t *testing.T, _ *logtest.Disk, _ *seglog.Dir, l *seglog.Log) {
			require.NoError(t, l.TruncateTo(1))
		},
		"deleted topic": func(t *testing.T, _ *logtest.Disk, d *seglog.Dir, _ *seglog.Log) {
			require.NoError(t, d.DeletePartition("doomed", 0))
		},
		"deleted topic that has failed": func(t *testing.T, disk *logtest.Disk, d *seglog.Dir, l *seglog.Log) {
			disk.Fail(logtest.Calls{Kind: logtest.Sync, Name: "*.log"}, syscall.EIO)
			_, err := l.Append([]seglog.Record{{Key: []byte("large"), Value: make([]byte, 200<<10)}}, nil)
			require.ErrorIs(t, err, seglog.ErrFailed)
			disk.Heal()
			time.Sleep(2 * time.Minute) // on the bubble's clock
			require.Contains(t, filesWithDeletedValue(disk, "logs"), journalFile(t, disk), "the log needs the journal")
			require.NoError(t, d.DeletePartition("doomed", 0))
		},
	}
	for name, remove := range deletions {
		for load, appends := range map[string]int{"idle": 0, "slow appends": 1, "appends that overwrite the journal": 40} {
			t.Run(name+"/"+load, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk, d := logtest.NewDisk(logtest.DiskOptions{}), newJournalDriver(t)
					opts := journalOptions(disk)
					opts.JournalBytes = 16 << 10
					withDoomedTopic(&opts)
					d.dir = testkit.OpenDir(t, "logs", opts)
					d.create("a")
					d.append("a", 3)
					remove(t, disk, d.dir, journalDeletedValue(t, disk, d.dir, func() {}))
					for range 60 {
						d.append("a", appends)
						time.Sleep(time.Second) // on the bubble's clock
					}
					synctest.Wait()
					require.Empty(t, filesWithDeletedValue(disk, "logs"))

					d.append("a", 1)
					require.Equal(t, []string{".journal"}, syncsDuring(disk, func() { d.append("a", 1) })[:1], "the journal is in use again")
					require.Empty(t, d.errs)
					after := testkit.OpenDir(t, "logs", journalOptions(powerCut(disk)))
					require.Equal(t, 5+60*appends, countRecords(t, after, "a"))
				})
			})
		}
	}
}

func TestDeletedRecordsLeaveAJournalThatStaysEngaged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, o := newOnDemand(t, withDoomedTopic)
		journalDeletedValue(t, disk, o.dir, o.engage)
		require.NoError(t, o.dir.DeletePartition("doomed", 0))
		for range 121 {
			o.withBlockedSyncs(2, func() { o.append("a", 10) })
			time.Sleep(time.Second / 2) // on the bubble's clock
			synctest.Wait()
		}
		require.Empty(t, filesWithDeletedValue(disk, "logs"))
		o.append("a", 2)
		require.Empty(t, o.errs)
		require.Positive(t, requireReplayed(t, powerCut(disk), o.claims.copy(), "engaged"))
	})
}

// Emptying delays appends, so a journal that is overwritten soon enough is left alone.
func TestABusyJournalOverwritesDeletedRecordsAtTheEndOfAHalf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := logtest.NewDisk(logtest.DiskOptions{})
		opts := journalOptions(disk)
		opts.JournalBytes = 4 << 10
		withDoomedTopic(&opts)
		d := testkit.OpenDir(t, "logs", opts)
		l, err := d.CreatePartition("a", 0, nil)
		require.NoError(t, err)
		fill := func(n int) { // a half takes one such entry
			for range n {
				_, err := l.Append([]seglog.Record{{Value: make([]byte, 1200)}}, nil)
				require.NoError(t, err)
				synctest.Wait()
			}
		}
		fill(2)
		journalDeletedValue(t, disk, d, func() {})
		before := journalFile(t, disk)
		require.NoError(t, d.DeletePartition("doomed", 0))
		for range 12 {
			fill(1)
			time.Sleep(5 * time.Second) // on the bubble's clock
		}
		synctest.Wait()
		require.Empty(t, filesWithDeletedValue(disk, "logs"))
		require.Equal(t, before, journalFile(t, disk))
	})
}

func TestAnErasureFailsBeforeAnyChangeWhileAnEarlierJournalStays(t *testing.T) {
	disk, _ := journaled(t, "a", "b")
	cut := powerCut(disk)
	second := &seglog.EraseOptions{Offsets: []seglog.OffsetRange{{First: 1, Next: 2}}}
	l := testkit.OpenLog(t, "logs/a-0", seglog.Options{FS: cut.FS(), SegmentIndexBytes: 1024})
	_, err := l.Erase(t.Context(), second)
	require.ErrorContains(t, err, "logtool replay", "b needs the journal")
	require.Len(t, testkit.ReadAll(t, l, 0), 4)
	require.NoError(t, l.Close())

	d := testkit.OpenDir(t, "logs", journalOptions(cut))
	_, err = testkit.Partition(t, d, "a", 0).Erase(t.Context(), second)
	require.NoError(t, err)
	require.Equal(t, []int{3, 4}, []int{countRecords(t, d, "a"), countRecords(t, d, "b")})
}
