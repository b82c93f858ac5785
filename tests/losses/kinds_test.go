package losses_test

import (
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

// This file compares what one loss does to each kind of directory.

// outcome is what an operator sees after running verify, opening the partition, and running any repair
// that an error advises.
type outcome struct {
	PassesVerify, Opens bool
	Records             []string // the ids that are read in the end
}

func (w *world) outcome() outcome {
	w.t.Helper()
	o := outcome{PassesVerify: w.passesVerify()}
	err := w.open()
	o.Opens = err == nil
	if err != nil {
		require.Contains(w.t, filepath.ToSlash(err.Error()), repairCommand)
	}
	if err != nil || w.readServed().err != nil {
		require.NoError(w.t, w.repair())
		require.NoError(w.t, w.open(), "after the advised repair")
	}
	v := w.readServed()
	require.NoError(w.t, v.err)
	o.Records = slices.Sorted(maps.Keys(v.all))
	return o
}

// requireSameOutcome checks that every kind of directory has the same outcome as the first. A kind with
// a store may recover more records.
func requireSameOutcome(t *testing.T, run func(setup, *testing.T, func(*world)), lose func(*world)) {
	var want *outcome
	for _, s := range kinds {
		t.Run(s.kind(), func(t *testing.T) {
			run(s, t, func(w *world) {
				lose(w)
				switch got := w.outcome(); {
				case want == nil:
					want = &got
				case w.store == nil:
					require.Equal(w.t, *want, got)
				default:
					require.Equal(w.t, want.PassesVerify, got.PassesVerify, "verify")
					for _, r := range w.entries {
						if !r.compactable && !r.removed && slices.Contains(want.Records, r.id) {
							require.Contains(w.t, got.Records, r.id)
						}
					}
				}
			})
		})
	}
}

func TestLossHasTheSameOutcomeInEachKindOfDirectory(t *testing.T) {
	cases := 0
	for _, last := range []change{nothing, truncation, compacting, deletion} {
		for stop, killed := range []bool{false, true} {
			for _, l := range losses {
				cases++
				// A single Log has no file outside its directory that could show the loss of that directory.
				if l.applies != nil || l.touches == everything || !effort.Tries(cases) {
					continue
				}
				t.Run(string(last)+[]string{",closed,", ",killed,"}[stop]+l.name, func(t *testing.T) {
					t.Parallel()
					requireSameOutcome(t, func(s setup, t *testing.T, f func(*world)) {
						setup{s.owner, s.shipping, last, killed}.run(t, f)
					}, func(w *world) { w.lose(l.name) })
				})
			}
		}
	}
}

// putBackAfter runs f, and then restores the previous version of the segment at the given index. Both
// versions must have the same size.
func (w *world) putBackAfter(index int, f func()) {
	older := w.disk.Kill()
	name := logsOn(older)[index]
	w.session(f)
	require.Len(w.t, w.readFile(w.disk, name), len(w.readFile(older, name)))
	w.putBack(older, stem(name))
}

// replaceLastRecord truncates the last record, and writes another one of the same size.
func (w *world) replaceLastRecord() {
	last := w.end() - 1
	w.must(w.log.TruncateTo(last))
	w.remove(func(r *entry) bool { return r.offset == last })
	w.must(w.write(entry{key: "e"}, nil))
}

var olderVersions = map[string]func(*world){
	"before-a-compaction": func(w *world) { w.putBackAfter(0, w.updateAndCompact) },
	"before-a-compaction-by-0.5.0": func(w *world) {
		w.putBackAfter(0, w.updateAndCompact)
		w.asRelease5()
	},
	"before-a-truncation": func(w *world) {
		w.session(func() { w.update("c", "d") })
		w.putBackAfter(1, func() {
			w.replaceLastRecord()
			w.update()
		})
	},
	"active-before-a-truncation": func(w *world) {
		w.session(func() {
			w.must(w.write(entry{key: "c"}, nil))
			w.must(w.write(entry{key: "d"}, nil))
		})
		w.putBackAfter(1, w.replaceLastRecord)
	},
}

func TestAnOlderSegmentOfTheSameSizeIsNotServed(t *testing.T) {
	for name, putBack := range olderVersions {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			requireSameOutcome(t, setup.runCompacted, func(w *world) {
				putBack(w)
				require.False(w.t, w.passesVerify())
				if w.store == nil {
					w.requireRefused(seglog.ErrCorrupt)
					w.must(w.stop())
				}
			})
		})
	}
}

func TestOlderSegmentIsSetAsideAndReplacedFromTheStore(t *testing.T) {
	for name, putBack := range olderVersions {
		for how, fetch := range map[string]func(*world) error{
			"open":         func(*world) error { return nil },
			"repair":       (*world).repair,
			"repair-alone": (*world).repairWithoutStore,
		} {
			t.Run(name+","+how, func(t *testing.T) {
				setup{owner: aDir, shipping: ships}.runCompacted(t, func(w *world) {
					putBack(w)
					before := w.disk.Kill()
					check := func(w *world) {
						w.session(func() { w.requireRecords(w.readServed()) })
						w.checkBytesKept(before)
						require.True(w.t, w.passesVerify(), w.step)
					}
					w.killAtEachStep(func() {
						require.NoError(w.t, fetch(w))
						w.session(func() {})
					}, check)
					check(w)
				})
			})
		}
	}
}

func TestTheCleanerDoesNotHideALostSegment(t *testing.T) {
	kinds[0].runCompacted(t, func(w *world) {
		w.addUpdates()
		w.removeSegment(logsOn(w.disk)[1])
		require.ErrorIs(w.t, w.clean(1<<20, w.swap), seglog.ErrCorrupt)
		require.Empty(w.t, w.files(".cleaned"))
		w.requireRefused(seglog.ErrCorrupt)
	})
}

// afterABackup calls f on each kind of Dir without a store, after a first backup. A record was then
// appended to another partition, and f must back it up.
func afterABackup(t *testing.T, f func(*world, *simstore.Store)) {
	for _, o := range []owner{aDir, anEmbedded, aServer, aBrokersDir} {
		t.Run(string(o), func(t *testing.T) {
			setup{owner: o, shipping: noStore}.runCompacted(t, func(w *world) {
				backups := simstore.New()
				w.addUpdates()
				w.requireBackup(backups)
				w.session(func() {
					other, err := w.dir.EnsurePartition("other", 0)
					w.must(err)
					_, err = other.Append([]seglog.Record{{Key: []byte("key")}}, nil)
					w.must(err)
				})
				f(w, backups)
				point, err := seglog.RestoreFrom(w.t.Context(), backups.Client(), "", seglog.RestoreFromOptions{DryRun: true})
				require.NoError(w.t, err)
				require.EqualValues(w.t, 1, point.Logs["other-0"].End)
			})
		})
	}
}

func TestABackupKeepsLostFirstSegmentsAndAddsNewRecords(t *testing.T) {
	afterABackup(t, func(w *world, backups *simstore.Store) {
		w.session(func() { w.update("d") })
		for range 2 {
			w.removeSegment(logsOn(w.disk)[0])
			res, err := w.backUpOnce(backups)
			require.NoError(w.t, err)
			require.Equal(w.t, []string{topic + "-0"}, res.Incomplete)
			w.requireRecords(w.readBackup(backups))
		}
		w.must(w.repair())
		start := w.baseOf(logsOn(w.disk)[0])
		w.remove(func(r *entry) bool { return r.offset < start })
		w.requireBackup(backups)
	})
}

func TestBackupAcceptsARecreatedPartition(t *testing.T) {
	for name, remove := range map[string]func(*world){
		"removed": func(w *world) {
			w.removePartition()
			w.must(w.repair())
		},
		"deleted": func(w *world) { w.session(func() { w.must(w.dir.DeletePartition(topic, 0)) }) },
	} {
		t.Run(name, func(t *testing.T) {
			afterABackup(t, func(w *world, backups *simstore.Store) {
				remove(w)
				w.remove(func(*entry) bool { return true })
				w.session(func() { w.writePlain(2) })
				w.requireBackup(backups)
			})
		})
	}
}

func TestABackupLeavesOutOnlyTheDamagedPartition(t *testing.T) {
	for name, lose := range map[string]func(*world){
		"middle-segment": func(w *world) { w.lose("middle-segment") },
		"older-segment": func(w *world) {
			w.session(w.updateAndCompact)
			w.putBackAfter(0, w.updateAndCompact)
		},
		"first-segment-after-a-compaction": func(w *world) {
			w.session(w.updateAndCompact)
			w.removeSegment(logsOn(w.disk)[0])
		},
	} {
		t.Run(name, func(t *testing.T) {
			afterABackup(t, func(w *world, backups *simstore.Store) {
				stored := w.readBackup(backups)
				lose(w)
				_, err := w.backUpOnce(backups)
				require.ErrorIs(w.t, err, seglog.ErrCorrupt)
				require.ErrorContains(w.t, err, topic+"-0 is not backed up")
				require.Equal(w.t, stored, w.readBackup(backups))

				w.must(w.repair())
				_, err = w.backUpOnce(backups.Clone())
				require.NoError(w.t, err, "after the advised repair")
			})
		})
	}
}

func TestReadersAndRepairsReportAnOlderSegment(t *testing.T) {
	kinds[0].runCompacted(t, func(w *world) {
		first := w.end()
		olderVersions["before-a-truncation"](w)
		l, err := seglog.Open(partition, seglog.Options{FS: w.disk.FS(), ReadOnly: true})
		require.NoError(w.t, err)
		stats, err := l.Stats()
		require.NoError(w.t, errors.Join(err, l.Close()))
		require.ErrorContains(w.t, errors.Join(stats.Recovery.Damaged...), "another version")

		report, err := seglog.Repair(w.t.Context(), partition, seglog.RepairOptions{FS: w.disk.FS()})
		require.NoError(w.t, err)
		require.Equal(w.t, []seglog.OffsetRange{{First: first, Next: first + 2}}, report.Replaced)
		copied, err := seglog.Recover(w.t.Context(), partition, "copy", seglog.RecoverOptions{FS: w.disk.FS()})
		require.NoError(w.t, err)
		require.Equal(w.t, report.Replaced, copied.Replaced)
	})
}

// This test uses the real disk, which may give all its files the same ctime. The simulated disk has
// exact ctimes.
func TestAnOlderSegmentWithTheSameModificationTimeIsRefused(t *testing.T) {
	dir := t.TempDir()
	name := testkit.SegmentFile(dir, 0, ".log")
	l := testkit.OpenLog(t, dir, seglog.Options{CleanupPolicy: seglog.CleanupCompact})
	var versions [][]byte
	for _, value := range []string{"old", "new"} {
		testkit.Put(t, l, "key", value)
		testkit.Roll(t, l)
		_, err := l.Compact(t.Context(), &seglog.CompactOptions{Full: true, MapBytes: 1 << 12})
		require.NoError(t, err)
		versions = append(versions, testkit.ReadFile(t, name))
	}
	testkit.CloseLog(t, l)
	info, err := os.Stat(name)
	require.NoError(t, err)
	require.Len(t, versions[0], len(versions[1]))
	testkit.WriteFile(t, name, versions[0])
	require.NoError(t, os.Chtimes(name, info.ModTime(), info.ModTime()))
	_, err = seglog.Open(dir, seglog.Options{})
	require.ErrorIs(t, err, seglog.ErrCorrupt)
}

func TestOnlyTheFirstOpenOfACopyReadsItsSealedSegments(t *testing.T) {
	kinds[0].runCompacted(t, func(w *world) {
		w.session(func() {
			for range 20 {
				w.update("a")
			}
		})
		histories["files-copied"](w)
		w.session(func() {})
		w.disk.Fail(logtest.Calls{Kind: logtest.OpenFile, Name: stem(logsOn(w.disk)[5]) + "log"}, io.ErrNoProgress)
		require.NoError(w.t, w.openPartition())
		require.Zero(w.t, w.disk.Failed())
	})
}
