package losses_test

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
)

const repairCommand = "logtool repair " + partition + " --yes"

var (
	dirs      = []owner{aDir, aFormattedDir}
	allOwners = []owner{aLog, aDir, aFormattedDir}
)

// forEach runs a test for each owner, on a partition that was closed cleanly with everything shipped.
func forEach(t *testing.T, owners []owner, s shipping, test func(*world)) {
	for _, o := range owners {
		t.Run(string(o), func(t *testing.T) { setup{owner: o, shipping: s, change: nothing}.run(t, test) })
	}
}

// requireWhole requires that the partition has every record, and that the store has them after a shipment.
func (w *world) requireWhole() {
	w.t.Helper()
	w.step = "with the store"
	require.NoError(w.t, w.open())
	require.NoError(w.t, w.probe())
	lacking, err := w.lacksStored()
	require.NoError(w.t, err)
	require.Nil(w.t, lacking, "the partition lacks a record")
	require.NoError(w.t, w.openAndCheck())
}

// requireRefused requires that the partition is not served, with an error that names its repair.
func (w *world) requireRefused(want error) {
	w.t.Helper()
	err := w.openAndCheck()
	require.Nil(w.t, w.log, "the partition is served")
	require.ErrorIs(w.t, err, want)
	require.Contains(w.t, filepath.ToSlash(err.Error()), repairCommand)
	if w.owner != aLog {
		all := w.dir.Partitions() // the internal topics come first
		require.Equal(w.t, seglog.PartitionSetAside, all[len(all)-1].State)
	}
}

func (w *world) verify() seglog.VerifyReport {
	report, err := seglog.Verify(w.t.Context(), partition, seglog.VerifyOptions{FS: w.disk.FS()})
	require.NoError(w.t, err)
	return report
}

// offsetsOf returns the offsets of a sealed segment, by its position among the local ones.
func (w *world) offsetsOf(segment int) []seglog.OffsetRange {
	logs := w.files(".log")
	return []seglog.OffsetRange{{First: w.baseOf(logs[segment]), Next: w.baseOf(logs[segment+1])}}
}

func TestAFetchThatUndoesACompactionKeepsAbortedRecordsHidden(t *testing.T) {
	for _, state := range []string{"state", "older-state"} {
		t.Run(state, func(t *testing.T) {
			setup{owner: aDir, shipping: ships, change: compacting}.run(t, func(w *world) {
				w.lose(state, "older-manifest")
				_ = w.openAndCheck() // the partition may go offline; every record that is read is checked
			})
		})
	}
}

func TestLostSegmentIsFetchedEvenIfTheDeletedFilesAreGone(t *testing.T) {
	for _, lost := range []string{"first-segment", "middle-segment", "last-segment"} {
		t.Run(lost, func(t *testing.T) {
			forEach(t, allOwners, ships, func(w *world) {
				w.lose("deleted-files", lost)
				w.requireWhole()
			})
		})
	}
}

func TestStoreRestoresRecordsAfterALocalRepairWithoutCutFiles(t *testing.T) {
	forEach(t, allOwners, ships, func(w *world) {
		w.lose("middle-damaged")
		require.NoError(w.t, w.repairWithoutStore())
		require.NotEmpty(w.t, w.files(".cut"))
		w.removeFiles(w.files(".cut")...)
		w.requireWhole()
	})
}

func TestStoreRestoresRecordsAfterEachOfTwoLocalRepairs(t *testing.T) {
	forEach(t, allOwners, ships, func(w *world) {
		for _, w.step = range []string{"the first repair", "the second repair"} { // nothing is appended between them
			w.lose("middle-damaged")
			require.NoError(w.t, w.repairWithoutStore())
			require.NoError(w.t, w.open())
			require.NoError(w.t, w.log.Ship(w.t.Context()))
			w.checkStore()
			require.NoError(w.t, w.stop())
		}
		w.requireWhole()
	})
}

func TestALogWithoutItsFirstSegmentIsOfflineUntilARepair(t *testing.T) {
	forEach(t, allOwners, noStore, func(w *world) {
		lost := w.offsetsOf(0)
		w.lose("first-segment")
		require.ErrorContains(w.t, w.open(), lost[0].String())
		require.NoError(w.t, w.repair())
		_ = w.stop()
		require.NoError(w.t, w.open())
		require.NoError(w.t, w.probe())
	})
}

func TestVerifyReportsALostFirstSegment(t *testing.T) {
	forEach(t, allOwners, noStore, func(w *world) {
		w.lose("first-segment")
		require.Positive(w.t, w.verify().Damage)
	})
}

func TestLogWithAGapIsOfflineUntilARepairAcceptsIt(t *testing.T) {
	forEach(t, allOwners, noStore, func(w *world) {
		lost := w.offsetsOf(2)
		w.lose("middle-segment")
		for range 2 {
			w.requireRefused(seglog.ErrCorrupt)
			require.NoError(w.t, w.stop())
		}
		report, err := seglog.Repair(w.t.Context(), partition, seglog.RepairOptions{Apply: true, FS: w.disk.FS()})
		require.NoError(w.t, err)
		require.Equal(w.t, lost, report.Gaps)
		w.noteRepair(report, nil)
		w.checkWorks()
	})
}

func TestLogWithAGapIsOfflineUntilTheStoreIsAvailable(t *testing.T) {
	forEach(t, allOwners, ships, func(w *world) {
		w.lose("middle-segment")
		w.setAway(true)
		w.requireRefused(seglog.ErrRemoteUnavailable)
		w.setAway(false)
		advanceClock(2 * time.Minute)
		w.requireWhole()
	})
}

func TestReadOnlyOpenReportsAGapAndReadsPastIt(t *testing.T) {
	forEach(t, allOwners, noStore, func(w *world) {
		lost := w.offsetsOf(2)
		w.lose("middle-segment")
		l, err := seglog.Open(partition, seglog.Options{FS: w.disk.FS(), ReadOnly: true})
		require.NoError(w.t, err)
		defer l.Close()
		stats, err := l.Stats()
		require.NoError(w.t, err)
		require.Equal(w.t, lost, stats.Recovery.Missing)
		require.True(w.t, w.read(l, lost[0].Next).has(&w.entries[len(w.entries)-1]))
		require.Positive(w.t, w.verify().Damage)
	})
}

func TestAnIntactPartitionOpensDuringAnOutage(t *testing.T) {
	forEach(t, allOwners, ships, func(w *world) {
		w.setAway(true)
		require.NoError(w.t, w.openAndCheck())
		w.writePlain(1)
		w.setAway(false)
		w.requireWhole()
	})
}

// divergeDuringAnOutage serves an older copy of the partition, whose new records get offsets that the store has.
func (w *world) divergeDuringAnOutage(records int) {
	w.lose("older-partition")
	// Empty the checkpoint, or it would keep the partition offline from the start. After a kill, a real
	// checkpoint can be as old as the copy.
	require.NoError(w.t, w.disk.WriteFile(root+"/recovery-point-offset-checkpoint", []byte("0\n0\n")))
	w.setAway(true)
	require.NoError(w.t, w.open(), "nothing shows yet that the copy is older")
	w.writePlain(records)
}

func TestAnOlderCopyGoesOfflineWhenTheStoreAnswers(t *testing.T) {
	forEach(t, dirs, ships, func(w *world) {
		w.divergeDuringAnOutage(3)
		w.setAway(false)
		advanceClock(2 * time.Minute)
		require.Error(w.t, w.open(), "the partition is served")
		require.True(w.t, w.reportedOffline())
		w.checkStore()

		report, err := w.dir.Repair(w.t.Context(), topic, 0, seglog.RepairOptions{Apply: true})
		require.NoError(w.t, err)
		w.noteRepair(report, nil)
		require.False(w.t, slices.ContainsFunc(w.entries[w.beforeLoss:], func(r entry) bool { return !r.accepted }),
			"the report lacks the conflicting records: %+v", report)
		require.NotEmpty(w.t, w.files(".cut"))
		w.requireWhole()
	})
}

func TestAnOlderCopyNeverReplacesTheNewerRecordsInTheStore(t *testing.T) {
	for name, next := range map[string]func(*world){
		"restart": func(w *world) { _ = w.stop() }, // it cannot ship
		"kill":    (*world).kill,
		"compaction": func(w *world) {
			_, err := w.log.Roll()
			require.NoError(w.t, err)
			require.NoError(w.t, w.compact())
			_ = w.stop() // it cannot ship
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEach(t, dirs, ships, func(w *world) {
				w.divergeDuringAnOutage(20) // more than the copy lacks
				next(w)
				w.setAway(false)
				w.step = "with the store"
				require.Error(w.t, w.probe(), "the partition is served")
				require.NoError(w.t, w.repair())
				w.requireWhole()
			})
		})
	}
}

func TestABackupOfADamagedDirectoryKeepsTheGoodCopy(t *testing.T) {
	for _, lost := range []string{"first-segment", "middle-segment", "middle-damaged", "last-cut-at-batch", "older-partition"} {
		t.Run(lost, func(t *testing.T) {
			forEach(t, dirs, ships, func(w *world) {
				w.lose(lost)
				w.step = "backup"
				err := w.backUp()
				w.checkStore()
				require.Error(w.t, err)
			})
		})
	}
}

func TestATornTailIsFetchedWithRemoteSync(t *testing.T) {
	for _, o := range allOwners {
		t.Run(string(o), func(t *testing.T) {
			setup{owner: o, shipping: syncs, change: nothing, killed: true}.run(t, func(w *world) {
				w.lose("last-cut-in-batch")
				w.requireWhole()
			})
		})
	}
}

func TestOneRepairResolvesAConflictThatOnlyTheStoreReveals(t *testing.T) {
	for _, c := range []scenario{
		{setup: setup{aDir, tiers, appends, true}, losses: []string{"older-partition"}},
		{setup: setup{aLog, ships, deletion, true}, losses: []string{"last-cut-at-batch", "manifest"}},
		{setup: setup{aLog, ships, truncation, true}, losses: []string{"state", "manifest"}},
		{setup: setup{aDir, syncs, compacting, false}, losses: []string{"state", "older-manifest"}},
		{setup: setup{aDir, ships, truncation, true}, losses: []string{"last-cut-at-batch", "state"}},
	} {
		t.Run(c.setup.String(), func(t *testing.T) {
			c.setup.run(t, func(w *world) {
				w.lose(c.losses...)
				require.NoError(w.t, w.repair())
				w.checkWorks()
			})
		})
	}
}

// These are the steps of docs/operate/absent-partition.md#replace-a-topic-with-your-directories.
func TestOperatorCanKeepAnOlderCopyInsteadOfTheStoredOne(t *testing.T) {
	forEach(t, dirs, ships, func(w *world) {
		w.lose("older-partition")
		w.must(w.disk.FS().Rename(partition, "kept"))
		w.must(w.openDir())
		w.must(w.dir.DeletePartition(topic, 0))
		w.must(w.stop())
		w.removeFiles(root + "/seglog.partitions")
		w.must(w.disk.FS().Rename("kept", partition))

		require.NoError(w.t, w.open())
		w.ship()
		require.NotEmpty(w.t, w.readServed().all)
		require.Less(w.t, w.log.Offsets().End, w.end())
		require.Equal(w.t, w.readServed().all, w.readStore().all)
	})
}

func TestALossStaysAcceptedWhenTheStoreHasAPartOfIt(t *testing.T) {
	setup{owner: aDir, shipping: tiers, change: appends}.run(t, func(w *world) {
		w.lose("older-partition")
		require.NoError(w.t, w.repairWithoutStore())
		w.requireWhole()
	})
}

func TestARepairOfALogWithoutStateAndSnapshotsKeepsItsProducers(t *testing.T) {
	setup{owner: aDir, shipping: ships, change: nothing, killed: true}.run(t, func(w *world) {
		w.lose("snapshots", "state")
		require.NoError(w.t, w.repair())
		w.requireWhole()
	})
}

func TestAClosedLogWithoutStateAndSnapshotsRecognizesARetry(t *testing.T) {
	forEach(t, allOwners, noStore, func(w *world) {
		send := func() seglog.AppendResult {
			require.NoError(w.t, w.open())
			result, err := w.log.Append([]seglog.Record{{Key: []byte("k")}}, &seglog.AppendOptions{Producer: &seglog.Producer{ID: 9}})
			require.NoError(w.t, err)
			require.NoError(w.t, w.stop())
			return result
		}
		require.False(w.t, send().Duplicate)
		w.lose("snapshots", "state")
		require.True(w.t, send().Duplicate)
		w.lose("snapshots")
		w.removeFiles(w.files("seglog.")...)
		require.True(w.t, send().Duplicate)
	})
}

func TestARepairOfALogWithoutStateAndSnapshotsKeepsItsOffloadedProducers(t *testing.T) {
	setup{owner: aDir, shipping: tiers, change: nothing}.run(t, func(w *world) {
		require.NoError(w.t, w.open())
		afterProducers := w.log.Offsets().End
		for range 40 {
			w.beginSegment()
		}
		require.NoError(w.t, w.log.Offload(w.t.Context()))
		require.GreaterOrEqual(w.t, w.log.Tiers().LocalStart, afterProducers)
		require.NoError(w.t, w.stop())
		w.lose("snapshots", "state")
		require.NoError(w.t, w.disk.WriteFile(w.files(".timeindex")[0], []byte("damaged")))
		require.NoError(w.t, w.repairWithoutStore())
		require.NoError(w.t, w.open())
		producers, err := w.log.Producers()
		require.NoError(w.t, err)
		require.Len(w.t, producers, 2)
	})
}
