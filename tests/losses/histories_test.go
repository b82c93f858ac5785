package losses_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

// This file tests histories that lose no data. Their records have fixed keys and equal sizes, so every
// compaction produces a segment of the same size.

// kinds has each kind of directory.
var kinds = []setup{
	{owner: aLog, shipping: noStore},
	{owner: anEmbedded, shipping: noStore},
	{owner: aServer, shipping: noStore},
	{owner: aBrokersDir, shipping: noStore},
	{owner: aLog, shipping: ships},
	{owner: anEmbedded, shipping: ships},
}

func (s setup) kind() string { return fmt.Sprintf("%s,%s", s.owner, s.shipping) }

const committedOffset = 2

// onEachKind calls f with a stopped partition of each kind. It has a compacted segment and an empty one, a
// committed and an aborted transaction, and a group's offset if the owner has groups.
func onEachKind(t *testing.T, f func(*world)) {
	for _, s := range kinds {
		t.Run(s.kind(), func(t *testing.T) { s.runCompacted(t, f) })
	}
}

// onSomeKinds is the same as onEachKind at the test level slow or higher. At lower levels it runs every
// third kind, selected by the case number i.
func onSomeKinds(t *testing.T, i int, f func(*world)) {
	for j, s := range kinds {
		if level.AtLeast(level.Slow) || (i+j)%3 == 0 {
			t.Run(s.kind(), func(t *testing.T) { s.runCompacted(t, f) })
		}
	}
}

func (s setup) runCompacted(t *testing.T, f func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		advanceClock(time.Microsecond) // only a cleaner may leave an mtime of whole milliseconds
		w := s.create(t)
		w.written = 1000
		w.padding = 5000 // all versions of the segment begin and end with the same kilobytes
		w.writePlain(1)
		for i, result := range []seglog.TransactionResult{seglog.Abort, seglog.Commit} {
			p := seglog.Producer{ID: 1, Sequence: int32(i), Transactional: true}
			w.must(w.write(entry{producer: p.ID, aborted: result == seglog.Abort}, &p))
			_, err := w.log.EndTransaction(p, result, nil)
			w.must(err)
		}
		if w.groups != nil {
			commit := offsetslog.Commit{TopicPartition: offsetslog.TopicPartition{Topic: topic}, Offset: committedOffset}
			w.must(w.groups.Commit(t.Context(), offsetslog.CommitRequest{Group: "g", Offsets: []offsetslog.Commit{commit}}))
		}
		for range 3 { // the first rounds also change the aborted transaction
			w.updateAndCompact()
		}
		w.must(w.stop())
		f(w)
	})
}

// session opens the partition, calls f, and stops.
func (w *world) session(f func()) {
	w.t.Helper()
	w.must(w.open())
	f()
	w.must(w.stop())
}

func (w *world) ship() {
	if w.store != nil {
		w.must(w.log.Ship(w.t.Context()))
	}
}

// update writes a record for each key, and rolls.
func (w *world) update(keys ...string) {
	for _, key := range keys {
		w.must(w.write(entry{key: key}, nil))
	}
	_, err := w.log.Roll()
	w.must(err)
}

func (w *world) updateAndCompact() {
	w.update("a", "b")
	w.allowCompaction()
	_, err := w.log.Compact(w.t.Context(), &seglog.CompactOptions{Full: true, MapBytes: 1 << 12})
	w.must(err)
}

// requireRecords requires that a view has every record that no compaction may remove, and nothing aborted.
func (w *world) requireRecords(v view) {
	w.t.Helper()
	require.NoError(w.t, v.err, w.step)
	w.checkNothingRemoved(v)
	v.from = 0
	for i := range w.entries {
		if r := &w.entries[i]; w.required(i, v) {
			require.True(w.t, v.has(r), "%s: %v is gone", w.step, r)
			require.Contains(w.t, v.committed, r.id, w.step)
		}
	}
}

// requireNoAlarm requires that no tool and no open reports a loss, and that the partition has its records.
func (w *world) requireNoAlarm() {
	w.t.Helper()
	report := w.verify()
	require.Zero(w.t, report.Damage, "%s: %v", w.step, report.Problems)
	opts := seglog.RepairOptions{FS: w.disk.FS(), Jobs: 1}
	if w.store != nil {
		opts.Remote = w.client
	}
	plan, err := seglog.Repair(w.t.Context(), partition, opts)
	require.NoError(w.t, err, w.step)
	require.Zero(w.t, plan.Damage+len(plan.Gaps)+len(plan.Downloaded), "%s: %+v", w.step, plan)
	copied, err := seglog.Recover(w.t.Context(), partition, "copy", seglog.RecoverOptions{FS: w.disk.FS(), DryRun: true})
	require.NoError(w.t, err, w.step)
	require.False(w.t, copied.Stopped || len(copied.Replaced) > 0, "%s: %+v", w.step, copied)

	require.NoError(w.t, w.open(), w.step)
	stats, err := w.log.Stats()
	w.must(err)
	r := stats.Recovery
	require.False(w.t, len(r.Missing)+len(r.Damaged) > 0 || r.Rewound || r.Restarted, "%s: %+v", w.step, r)
	require.False(w.t, w.healthReportsLoss(), w.step)
	w.requireRecords(w.readServed())
	if w.store != nil {
		require.NoError(w.t, w.log.Ship(w.t.Context()), w.step)
		w.requireRecords(w.readStore())
	}
	if w.groups != nil {
		fetched, err := w.groups.Fetch(w.t.Context(), offsetslog.FetchRequest{Group: "g"})
		w.must(err)
		require.Len(w.t, fetched, 1, w.step)
		require.EqualValues(w.t, committedOffset, fetched[0].Offset, w.step)
	}
	require.NoError(w.t, w.stop(), w.step)
	require.Empty(w.t, w.files(".cut"), w.step)
}

// backupStore has a different URL from the store that the directory ships to.
type backupStore struct{ *simstore.Client }

func (backupStore) String() string { return "sim://backups" }

// backUpOnce adds a one-time backup of the stopped directory to a store. A single Log has no such call.
func (w *world) backUpOnce(store *simstore.Store) (seglog.BackupResult, error) {
	return seglog.BackupTo(w.t.Context(), root, backupStore{store.Client()}, seglog.BackupOptions{FS: w.disk.FS()})
}

func (w *world) readBackup(store *simstore.Store) view {
	other := *w
	other.store = store
	return other.readStore()
}

func (w *world) requireBackup(store *simstore.Store) {
	w.t.Helper()
	if w.owner == aLog {
		return
	}
	res, err := w.backUpOnce(store)
	require.NoError(w.t, err, w.step)
	require.Empty(w.t, slices.Concat(res.Absent, res.Incomplete), w.step)
	w.requireRecords(w.readBackup(store))
}

// addUpdates adds three segments. A compaction shortens the first, empties the second and keeps the
// third.
func (w *world) addUpdates() {
	w.session(func() {
		w.update("c", "a")
		w.update("a")
		w.update("a", "b")
	})
}

var histories = map[string]func(*world){
	"restart":    func(*world) {},
	"compaction": func(w *world) { w.session(w.updateAndCompact) },
	"truncation": func(w *world) {
		w.session(func() {
			end := w.end()
			w.update("c", "d")
			w.must(w.log.TruncateTo(end + 1))
			w.remove(func(r *entry) bool { return r.offset > end })
			w.update("e")
		})
	},

	"kafka-loads":       func(w *world) { w.removeFiles(w.files(".deleted")...) },
	"kafka-updates-key": func(w *world) { w.kafkaWrites("a") },
	"kafka-adds-key":    func(w *world) { w.kafkaWrites("a", "c") },
	"kafka-only-compacts": func(w *world) {
		w.addUpdates()
		w.kafkaWrites()
	},

	"kafka-drops-a-segment": func(w *world) { // the segment before it is rewritten with the same bytes
		w.session(func() {
			w.update("c")
			w.update("c")
		})
		logs := logsOn(w.disk)
		w.removeFiles(w.files(".deleted")...)
		w.must(w.disk.WriteFile(logs[3], w.nextBatch("d")))
		w.kafkaRolls()
		w.removeSegment(logs[1])
		w.allowCompaction()
	},

	"release-0.4.0": func(w *world) { w.asRelease4(w.updateAndCompact) },
	"release-0.5.0": func(w *world) {
		w.session(w.updateAndCompact)
		w.asRelease5()
	},
	"release-0.5.0-then-kafka": func(w *world) {
		w.asRelease5()
		w.kafkaWrites("a")
	},

	"cleaner-merges": func(w *world) {
		w.addUpdates()
		w.must(w.clean(1<<20, w.swap))
	},
	"cleaner-keeps-segments-apart": func(w *world) {
		w.addUpdates()
		w.must(w.clean(1, w.swap))
	},
	"cleaner-after-0.4.0": func(w *world) {
		w.asRelease4(func() {
			w.update("c", "a")
			w.update("a")
		})
		w.must(w.clean(1, w.swap))
	},
	"cleaner-after-a-kill": func(w *world) {
		w.addUpdates()
		w.must(w.open())
		w.update("d", "a")
		w.update("a")
		w.kill()
		w.must(w.clean(1, w.swap))
	},
	"cleaner-twice": func(w *world) {
		w.addUpdates()
		w.must(w.clean(1, w.swap))
		w.must(w.clean(1<<20, w.swap))
	},
	"cleaner-swaps-afterwards": func(w *world) {
		w.addUpdates()
		var groups []compaction.Group
		w.must(w.clean(1, func(g compaction.Group) error {
			groups = append(groups, g)
			return nil
		}))
		for _, g := range groups {
			w.must(w.swap(g))
		}
	},
	"cleaner-stops-after-one-swap": func(w *world) {
		w.addUpdates()
		stop := errors.New("stop")
		require.ErrorIs(w.t, w.clean(1, func(g compaction.Group) error {
			if g.Sources[0].Base() > 0 {
				return stop
			}
			return w.swap(g)
		}), stop)
	},
	"packer-splits": func(w *world) {
		first := w.end()
		w.session(func() {
			var records []seglog.Record
			for i, id := range []string{"one", "two"} {
				records = append(records, seglog.Record{Key: []byte(id), Value: []byte(id), Headers: []seglog.Header{{Key: id}}})
				w.entries = append(w.entries, entry{id: id, key: id, offset: first + int64(i)})
			}
			_, err := w.log.Append(records, nil)
			w.must(err)
			w.update()
		})
		w.withRound(1<<20, func(r compaction.Round) {
			packer := compaction.Packer{Round: r}
			g, err := packer.Split(w.t.Context(), 1, first+1)
			w.must(err)
			w.must(w.swap(g))
		})
	},
	"package-segment-appends": func(w *world) {
		w.session(func() { w.writePlain(1) })
		w.appendSegment("a")
	},

	"files-copied": func(w *world) {
		for _, name := range w.files("") {
			w.must(w.disk.WriteFile(name, w.readFile(w.disk, name)))
		}
	},
	"segment-put-back": func(w *world) {
		w.addUpdates()
		before := w.disk.Kill()
		moved := logsOn(before)[1]
		w.removeSegment(moved)
		require.Equal(w.t, w.store != nil, w.open() == nil)
		w.must(w.stop())
		w.putBack(before, stem(moved))
	},
	"indexes-deleted": func(w *world) { w.removeFiles(slices.Concat(w.files(".index"), w.files(".timeindex"))...) },
	"reindex": func(w *world) {
		_, err := seglog.Reindex(w.t.Context(), partition, seglog.ReindexOptions{FS: w.disk.FS()})
		w.must(err)
	},
	"repair": func(w *world) { w.must(w.repair()) },
	"recover-and-move-into-place": func(w *world) {
		const copied = "new/" + topic + "-0"
		_, err := seglog.Recover(w.t.Context(), partition, copied, seglog.RecoverOptions{FS: w.disk.FS()})
		w.must(err)
		before := w.disk.Kill()
		w.removePartition()
		w.must(w.disk.FS().Rename(copied, partition))
		w.putBack(before, layout.RemoteStateName) // the claim of a single Log
		w.must(w.repair())
	},
}

func TestHistoryWithoutALossReportsNoLoss(t *testing.T) {
	for i, name := range slices.Sorted(maps.Keys(histories)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onSomeKinds(t, i, func(w *world) {
				backups := simstore.New()
				w.requireBackup(backups)
				histories[name](w)
				w.step = "after the history"
				w.requireBackup(backups.Clone())
				w.requireNoAlarm()
				w.step = "after a restart"
				w.requireBackup(backups)
				w.requireNoAlarm()
				w.step = "after the next compaction"
				w.session(w.updateAndCompact)
				w.requireNoAlarm()
			})
		})
	}
}

// killAtEachStep runs f, which must not change the records of the model. It then checks the disk and the store
// that a kill before each operation would have left.
func (w *world) killAtEachStep(f func(), check func(*world)) {
	var killed []world
	state := *w
	w.disk.OnOp(func(op logtest.Op) {
		k := world{t: state.t, setup: state.setup, disk: state.disk.Kill(), step: fmt.Sprint("a kill before ", op)}
		if state.store != nil {
			k.store = state.store.Clone()
		}
		killed = append(killed, k)
	})
	f()
	w.disk.OnOp(nil)
	require.NotEmpty(w.t, killed)
	for i := range killed {
		if k := &killed[i]; effort.Tries(i) {
			k.model = w.model
			k.entries = slices.Clone(w.entries)
			k.connect()
			w.t.Cleanup(k.kill)
			check(k)
		}
	}
}

func TestKillAtAnyStepReportsNoLoss(t *testing.T) {
	check := func(k *world) {
		k.requireNoAlarm()
		k.requireNoAlarm() // with what the first open has recorded
	}
	t.Run("roll-compact-close", func(t *testing.T) {
		onEachKind(t, func(w *world) {
			w.must(w.open())
			w.update("deleted") // this segment becomes a gap
			w.must(w.write(entry{key: "deleted", tombstone: true}, nil))
			w.update()
			apart := seglog.CompactOptions{Full: true, MapBytes: 1 << 12, SegmentBytes: 700, DeleteRetention: time.Millisecond}
			w.ship()
			_, err := w.log.Compact(w.t.Context(), &apart)
			w.must(err)
			advanceClock(time.Second)
			w.ship() // or the tombstone would not expire
			w.update("a", "b")
			w.must(w.write(entry{key: "a"}, nil))
			w.allowCompaction()
			size := len(w.readFile(w.disk, logsOn(w.disk)[0]))
			w.killAtEachStep(func() {
				w.update()
				_, err := w.log.Compact(w.t.Context(), &seglog.CompactOptions{Full: true, MapBytes: 1 << 12})
				w.must(errors.Join(err, w.stop()))
			}, check)
			require.Equal(w.t, size, len(w.readFile(w.disk, logsOn(w.disk)[0])), "the swap must not change the segment's size")
		})
	})
	for i, name := range []string{"kafka-updates-key", "release-0.4.0", "release-0.5.0", "cleaner-keeps-segments-apart"} {
		t.Run("open-after-"+name, func(t *testing.T) {
			onSomeKinds(t, i, func(w *world) {
				histories[name](w)
				w.killAtEachStep(func() { w.session(func() {}) }, check)
			})
		})
	}
}

// A partition that only Kafka has written has no manifest, and there may be no other sign that it was
// compacted.
func TestOffsetGapsInACopiedKafkaPartitionAreNotReportedAsLost(t *testing.T) {
	const copied = root + "/copied-0"
	onEachKind(t, func(w *world) {
		w.must(w.disk.FS().MkdirAll(copied, 0o755))
		var offsets []int64
		for range 3 { // the first segment begins above 0, and each lacks its last offset
			offsets = append(offsets, w.end())
			name := copied + "/" + layout.LogName(w.end())
			w.must(w.disk.WriteFile(name, w.nextBatch(fmt.Sprint(w.end()))))
			w.nextBatch("superseded")
		}
		if w.owner == aBrokersDir {
			w.removeTree(root + "/" + layout.CleanerOffsetName)
			w.must(w.disk.WriteFile(root+"/"+layout.RecoveryPointName, fmt.Appendf(nil, "0\n1\ncopied 0 %d\n", w.end()-1)))
		}
		w.session(func() {}) // a Dir writes its checkpoints without opening the copy
		for range 2 {
			report, err := seglog.Verify(w.t.Context(), copied, seglog.VerifyOptions{FS: w.disk.FS()})
			require.NoError(w.t, err)
			require.Zero(w.t, report.Damage, "%v", report.Problems)
			w.session(func() {
				var l *seglog.Log
				if w.owner == aLog {
					l, err = seglog.Open(copied, seglog.Options{FS: w.disk.FS(), SegmentIndexBytes: 256})
				} else {
					l, err = w.dir.Partition("copied", 0)
				}
				require.NoError(w.t, err)
				defer l.Close()
				stats, err := l.Stats()
				require.NoError(w.t, err)
				require.Empty(w.t, stats.Recovery.Missing)
				require.Equal(w.t, offsets, slices.Sorted(maps.Values(w.read(l, offsets[0]).all)))
			})
		}
	})
}
