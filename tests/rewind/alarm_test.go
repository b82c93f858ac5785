package rewind_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
)

// requireSound checks and repairs the stopped log debit, if it exists, and expects no sign of a loss.
func (w *world) requireSound() {
	offline, err := seglog.OfflinePartitions("data", w.disk)
	w.must(err)
	require.Empty(w, offline)
	missing, err := checkpoint.MissingPartitions(w.disk, "data")
	w.must(err)
	require.Empty(w, missing)
	if _, err := w.disk.Stat(debitPath); err != nil {
		return
	}
	report, err := seglog.Verify(w.Context(), debitPath, seglog.VerifyOptions{FS: w.disk})
	w.must(err)
	require.Zero(w, report.Damage, "%v", report.Problems)
	w.repair()
	tools["reindex"](w)
}

func TestAKillInsideADeliberateChangeIsNoLoss(t *testing.T) {
	changes := map[string]func(*world){
		"delete and create": func(w *world) {
			w.must(w.node.Dir().DeletePartition(debit.Topic, 0))
			_, err := w.node.Dir().CreatePartition(debit.Topic, 0, &seglog.CreateOptions{TopicID: [16]byte{1}})
			w.must(err)
		},
		"delete, ship and create": func(w *world) {
			w.must(w.node.Dir().DeletePartition(debit.Topic, 0))
			if w.kind == shipping {
				w.must(w.node.Dir().Ship(w.Context()))
			}
			_, err := w.node.Dir().CreatePartition(debit.Topic, 0, &seglog.CreateOptions{TopicID: [16]byte{1}})
			w.must(err)
		},
		"truncate": func(w *world) { w.must(w.log(debit).TruncateTo(2)) },
	}
	for _, start := range []int64{0, 4, 100} {
		changes[fmt.Sprint("start at ", start)] = func(w *world) { w.must(w.log(debit).TruncateFullyAndStartAt(start)) }
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			onKinds(t, []string{plain, shipping, brokers}, func(w *world) {
				w.transact("old", seglog.Abort)
				for range 2 {
					testkit.Roll(w, w.log(debit))
					w.add("old", 3)
				}
				w.commit("billing", 8)
				w.stop()
				w.start()
				w.add("new", 1)
				w.killAtEachStep(func() { change(w) }, func() {
					killed, store := w.disk, w.store
					for _, first := range []func(){func() {}, w.requireSound} {
						w.disk = killed.Kill()
						w.store = store.Clone()
						first()
						w.start()
						for _, leftover := range w.node.Dir().Leftovers() { // as maintenance does, before any checkpoint
							w.must(vfs.RemoveTree(w.disk, "data/"+leftover.Name))
						}
						w.must(w.node.Dir().Load(w.Context(), nil))
						synctest.Wait()
						require.Empty(w, w.problems())
						w.kill()
						w.requireSound()
						w.start()
						require.Empty(w, testkit.Stats(w.T, w.log(debit)).Recovery.Missing)
						require.Empty(w, w.problems())
						w.kill()
					}
				})
			})
		})
	}
}

func TestAnEmptiedPartitionIsNotTakenForAnInterruptedChange(t *testing.T) {
	withoutAStore(t, func(w *world) {
		w.add("old", 5)
		w.must(w.log(debit).TruncateTo(3))
		w.kill()
		w.must(w.disk.Remove(debitPath + "/" + layout.LogName(0)))
		for range 2 {
			_, err := seglog.Verify(w.Context(), debitPath, seglog.VerifyOptions{FS: w.disk})
			require.Error(w, err)
			w.repair()
			w.start()
			w.log(debit)
			require.Contains(w, w.problems(), "may have lost acknowledged records")
			w.kill()
			w.must(vfs.RemoveTree(w.disk, debitPath))
			w.must(vfs.MakeDirectory(w.disk, debitPath))
		}
	})
}

func TestGroupsLearnOfATruncationThroughTheTargetOfALink(t *testing.T) {
	for _, appended := range []int{0, 12} {
		w := &world{T: t}
		root, target := t.TempDir(), filepath.Join(t.TempDir(), "elsewhere")
		link := filepath.Join(root, "debit-0")
		start := func() {
			var err error
			w.node, err = embedded.Open(root)
			w.must(err)
		}
		start()
		w.add("old", 10)
		w.commit("billing", 10)
		w.must(w.node.Close())
		w.must(os.Rename(link, target))
		symlink(t, target, link)
		for _, end := range []int64{5, 6} {
			l := testkit.OpenLog(t, target, seglog.AppOptions())
			w.must(l.TruncateTo(end))
			testkit.AppendEach(t, l, make([]seglog.Record, appended)...)
			w.must(l.Close())
		}
		testkit.RequireSound(t, link)
		start()
		w.log(debit)
		w.must(w.node.Groups().Load(t.Context())) // or a request could meet a load in the background
		require.EqualValues(t, 5, w.offset("billing"))
		require.Empty(t, w.problems())
		w.must(w.node.Close())
		require.NoFileExists(t, filepath.Join(target, layout.RewoundName))
	}
}

func TestAKillDoesNotTurnATruncationElsewhereIntoALoss(t *testing.T) {
	onKinds(t, []string{plain, brokers}, func(w *world) {
		w.add("old", 10)
		w.commit("billing", 10)
		w.stop()
		w.elsewhere(func(l *seglog.Log) { w.must(l.TruncateTo(5)) })
		check := func() {
			w.start()
			w.log(debit)
			require.EqualValues(w, 5, w.offset("billing"))
			require.Empty(w, w.problems())
		}
		w.killAtEachStep(check, check)
	})
}

// elsewhere opens debit outside its log directory, twice, and puts it back.
func (w *world) elsewhere(first func(*seglog.Log)) {
	w.wasElsewhere = true
	w.move(debitPath, "away/log")
	l := testkit.OpenLog(w, "away/log", w.logOptions())
	first(l)
	w.must(l.Close())
	w.must(testkit.OpenLog(w, "away/log", w.logOptions()).Close())
	w.move("away/log", debitPath)
}
