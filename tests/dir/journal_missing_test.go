package dir_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
)

// withoutB returns a disk after a power cut, on which the partition b-0 was then moved to "out". Of the
// five records in each of a-0 and b-0, only the journal has the last three.
func withoutB(t *testing.T) *logtest.Disk {
	disk, d := logtest.NewDisk(logtest.DiskOptions{}), newJournalDriver(t)
	for _, records := range []int{1, 4} { // the close between the rounds writes the checkpoints
		if d.dir != nil {
			require.NoError(t, d.dir.Close())
		}
		d.dir = testkit.OpenDir(t, "logs", journalOptions(disk))
		for _, topic := range []string{"a", "b"} {
			if records == 1 {
				d.create(topic)
			}
			d.append(topic, records)
		}
	}
	require.Empty(t, d.errs)
	cut := powerCut(disk)
	require.NoError(t, cut.FS().Rename("logs/b-0", "out"))
	require.NoError(t, cut.FS().SyncDir("logs"))
	require.NoError(t, cut.FS().SyncDir("."))
	return cut
}

func requireBRecoversAllRecords(t *testing.T, disk *logtest.Disk) {
	require.NoError(t, disk.FS().Rename("out", "logs/b-0"))
	dir := testkit.OpenDir(t, "logs", journalOptions(disk))
	require.Equal(t, 5, countRecords(t, dir, "b"))
	require.False(t, journal.Exists(disk.FS(), "logs"))
	require.NoError(t, dir.Close())
}

func TestTheJournalIsKeptForAMissingPartition(t *testing.T) {
	disk := withoutB(t)
	for round := range 3 {
		var logged bytes.Buffer
		opts := journalOptions(disk)
		opts.Logger = slog.New(slog.NewTextHandler(&logged, nil))
		dir := testkit.OpenDir(t, "logs", opts)
		require.Regexp(t, `level=WARN msg="the journal is kept .* topic=b partition=0`, logged.String())
		require.Equal(t, 5+3*round, countRecords(t, dir, "a"))
		testkit.AppendEach(t, testkit.Partition(t, dir, "a", 0), testkit.Recent(3)...)
		if round > 0 {
			disk = powerCut(disk)
		} else {
			require.NoError(t, dir.Close()) // b-0 is listed as lost
		}
	}
	_, err := journal.Replay(disk.FS(), "logs", false)
	require.NoError(t, err)
	journalFile(t, disk) // the journals of the later crashes are not kept
	requireBRecoversAllRecords(t, disk)
}

func TestAKeptJournalSurvivesAPowerCutAtEveryOperation(t *testing.T) {
	effort.Slow(t)
	disk := withoutB(t)
	var cuts []*logtest.Disk
	disk.OnOp(func(logtest.Op) { cuts = append(cuts, powerCut(disk)) })
	require.NoError(t, testkit.OpenDir(t, "logs", journalOptions(disk)).Close())
	disk.OnOp(nil)
	require.NotEmpty(t, cuts)
	for _, cut := range cuts {
		require.NoError(t, testkit.OpenDir(t, "logs", journalOptions(cut)).Close())
		requireBRecoversAllRecords(t, cut)
	}
}

func TestADirWarnsIfOnlyTheDirectoryOfTheJournalIsLeft(t *testing.T) {
	disk, _ := journaled(t, "a")
	cut := powerCut(disk)
	require.NoError(t, vfs.RemoveTree(cut.FS(), journalDir))
	require.NoError(t, cut.FS().MkdirAll(journalDir, 0o755))
	for _, readOnly := range []bool{true, false} {
		var logged bytes.Buffer
		opts := journalOptions(cut)
		opts.ReadOnly, opts.Logger = readOnly, slog.New(slog.NewTextHandler(&logged, nil))
		dir := testkit.OpenDir(t, "logs", opts)
		require.True(t, testkit.Stats(t, testkit.Partition(t, dir, "a", 0)).Recovery.JournalMissing)
		require.Equal(t, 1, strings.Count(logged.String(), "the newest records may be missing"), logged.String())
		require.NoError(t, dir.Close())
	}
}
