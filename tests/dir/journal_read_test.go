package dir_test

import (
	"bytes"
	"log/slog"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/remote"
)

func TestAReaderFindsTheJournalsRecordsAndFollowsTheNextWriter(t *testing.T) {
	disk, _ := journaled(t, "a", "b")
	cut := powerCut(disk)
	before := cut.Ops()
	reader := testkit.OpenLog(t, "logs/a-0", seglog.Options{FS: cut.FS(), ReadOnly: true})
	require.Len(t, testkit.ReadAll(t, reader, 0), 4)
	require.Equal(t, before, cut.Ops(), "a reader changes nothing")

	writer := testkit.Partition(t, testkit.OpenDir(t, "logs", journalOptions(cut)), "a", 0)
	require.NoError(t, writer.TruncateTo(2))
	require.NoError(t, reader.Refresh())
	testkit.AppendEach(t, writer, testkit.Many(3, 5000)...)
	require.NoError(t, reader.Refresh())
	require.Equal(t, testkit.ReadAll(t, writer, 0), testkit.ReadAll(t, reader, 0), "the journal's old records hide the new ones")
}

func TestReaderDoesNotReadTheJournalOfARunningWriter(t *testing.T) {
	disk, _ := journaled(t, "a")
	disk.Fail(logtest.Calls{Kind: logtest.Read, Name: "*.journal"}, vfs.ErrTooLarge)
	require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, "logs/a-0", seglog.Options{FS: disk.FS(), ReadOnly: true}), 0), 4)

	cut := powerCut(disk)
	cut.Fail(logtest.Calls{Kind: logtest.Read, Name: "*.journal"}, vfs.ErrTooLarge)
	_, err := seglog.Open("logs/a-0", seglog.Options{FS: cut.FS(), ReadOnly: true})
	require.ErrorContains(t, err, "journal", "after a crash an unreadable journal is an error")
}

func TestRecoverAndRepairDryRunSeeJournaledRecords(t *testing.T) {
	effort.Slow(t)
	disk, _ := journaled(t, "a")
	cut := powerCut(disk)
	_, err := seglog.Recover(t.Context(), "logs/a-0", "copy", seglog.RecoverOptions{FS: cut.FS()})
	require.NoError(t, err)
	require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, "copy", seglog.Options{FS: cut.FS(), ReadOnly: true}), 0), 4)
	preview, err := seglog.Repair(t.Context(), "logs/a-0", seglog.RepairOptions{FS: cut.FS()})
	require.NoError(t, err)
	require.EqualValues(t, 4, preview.End)
}

func TestLogReportsAMissingJournal(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		disk, _ := journaled(t, "a")
		cut := powerCut(disk)
		if deleted {
			require.NoError(t, vfs.RemoveTree(cut.FS(), journalDir))
		}
		for _, readOnly := range []bool{true, false} {
			stats, err := testkit.OpenLog(t, "logs/a-0", seglog.Options{FS: cut.FS(), ReadOnly: readOnly, SegmentIndexBytes: 1024}).Stats()
			require.NoError(t, err)
			require.Equal(t, deleted, stats.Recovery.JournalMissing)
		}
	}
}

func TestEveryReaderReportsAMissingJournal(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		disk, _ := journaled(t, "a")
		crashed := func() vfs.FS { // with replayed records, unless the journal is deleted
			fsys := powerCut(disk).FS()
			if deleted {
				require.NoError(t, vfs.RemoveTree(fsys, journalDir))
			} else {
				require.NoError(t, testkit.OpenLog(t, "logs/a-0", seglog.Options{FS: fsys, SegmentIndexBytes: 1024}).Close())
			}
			return fsys
		}
		var logged bytes.Buffer
		d := testkit.OpenDir(t, "logs", seglog.DirOptions{FS: crashed(), ReadOnly: true, Logger: slog.New(slog.NewTextHandler(&logged, nil))})
		require.NoError(t, testkit.Partition(t, d, "a", 0).Refresh())
		warnings := regexp.MustCompile(`level=WARN .*a-0.* journal_missing=true`).FindAllString(logged.String(), -1)

		store, err := remote.NewDirectory(t.TempDir(), nil)
		require.NoError(t, err)
		backedUp, err := seglog.BackupTo(t.Context(), "logs", store, seglog.BackupOptions{FS: crashed()})
		require.NoError(t, err)
		if deleted {
			require.Len(t, warnings, 1)
			require.Equal(t, []string{"a-0"}, backedUp.JournalMissing)
		} else {
			require.Empty(t, warnings)
			require.Empty(t, backedUp.JournalMissing)
		}
		for _, dryRun := range []bool{true, false} {
			recovered, err := seglog.Recover(t.Context(), "logs/a-0", "copy", seglog.RecoverOptions{FS: crashed(), DryRun: dryRun})
			require.NoError(t, err)
			require.Equal(t, deleted, recovered.JournalMissing)
			repaired, err := seglog.Repair(t.Context(), "logs/a-0", seglog.RepairOptions{FS: crashed(), Apply: !dryRun})
			require.NoError(t, err)
			require.Equal(t, deleted, repaired.JournalMissing)
			reindexed, err := seglog.Reindex(t.Context(), "logs/a-0", seglog.ReindexOptions{FS: crashed(), DryRun: dryRun})
			require.NoError(t, err)
			require.Equal(t, deleted, reindexed.JournalMissing)
		}
	}
}

func TestReaderReportsCleanOnlyForAClosedLog(t *testing.T) {
	disk, d := journaled(t, "a")
	clean := func(disk *logtest.Disk) bool {
		alone := testkit.Stats(t, testkit.OpenLog(t, "logs/a-0", seglog.Options{FS: disk.FS(), ReadOnly: true})).Recovery.Clean
		dir := testkit.OpenDir(t, "logs", seglog.DirOptions{FS: disk.FS(), ReadOnly: true})
		require.Equal(t, alone, testkit.Stats(t, testkit.Partition(t, dir, "a", 0)).Recovery.Clean)
		return alone
	}
	require.False(t, clean(powerCut(disk)))
	require.False(t, clean(disk), "it is open")
	require.NoError(t, d.dir.Close())
	require.True(t, clean(disk))
}
