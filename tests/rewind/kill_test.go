package rewind_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

// killAtEachStep runs work, and then calls check on the state that a kill at each disk operation would
// leave.
func (w *world) killAtEachStep(work, check func()) {
	store := w.store
	stores := map[*crashfs.FS]*simstore.Store{} // a shipment may run meanwhile
	disks := killsDuring(w.disk, func(left *crashfs.FS) { stores[left] = store.Clone() }, work)
	w.kill()
	require.Greater(w, len(disks), 10)
	for left := range effort.Some(slices.Values(disks)) {
		w.disk = left
		w.store = stores[left]
		check()
		w.kill()
	}
}

func TestKillAtAnyStepResetsNoConsumer(t *testing.T) {
	for name, afterwards := range map[string]func(*world){
		"start": func(*world) {}, "repair": (*world).repair, "recover": func(w *world) { w.recover(false) },
	} {
		t.Run(name, func(t *testing.T) {
			onEachKind(t, func(w *world) {
				w.add("old", 3)
				w.consume("billing")
				w.setShareStart(3)
				s := w.session(true)
				w.transfer(s, "open")
				extra := txn.TopicPartition{Topic: "extra"}
				w.killAtEachStep(func() {
					w.add("new", 2)
					testkit.Roll(w, w.log(debit))
					w.log(extra)
					w.commit("client", 6)
					w.add("end", 1)
					w.must(w.node.Dir().DeletePartition(extra.Topic, 0))
					w.log(extra)
				}, func() {
					afterwards(w)
					w.start()
					w.log(extra)
					w.end(s, seglog.Commit)
					require.Equal(w, w.committed(w.log(debit))[3:], w.consume("billing"))
					require.EqualValues(w, 3, w.shareStart())
					require.Empty(w, w.resets)
					require.Empty(w, w.problems())
				})
			})
		})
	}
}

func TestKillDuringATruncationMakesNoConsumerSkipRecords(t *testing.T) {
	onEachKind(t, func(w *world) {
		s := w.session(true)
		w.transfer(s, "aborted")
		w.end(s, seglog.Abort)
		testkit.Roll(w, w.log(debit))
		w.add("cut", 5)
		w.commit("billing", 7)
		w.killAtEachStep(func() { w.must(w.log(debit).TruncateTo(1)) }, func() {
			w.start()
			added := w.add("new", 8)
			w.transact("next", seglog.Commit)
			require.Subset(w, w.consume("billing"), added)
			require.NotContains(w, w.committed(w.log(debit)), "aborted")
		})
	})
}

func TestAKillDuringARecoveryDoesNotHideTheLoss(t *testing.T) {
	withoutAStore(t, func(w *world) {
		w.add("cut", 5)
		w.commit("billing", 5)
		w.kill()
		w.flip(0)
		w.killAtEachStep(func() {
			w.start()
			w.log(debit)
			w.offset("billing")
		}, func() {
			w.start()
			require.Equal(w, w.add("new", 8), w.consume("billing"))
		})
	})
}

func TestCommitWithoutALeaderEpochIsNotTreatedAsATruncation(t *testing.T) {
	onEachKind(t, func(w *world) {
		w.add("old", 5)
		w.kill()
		w.start()
		added := w.add("new", 5)
		offsets := []offsetslog.Commit{{TopicPartition: debit, Offset: 8}}
		w.must(w.node.Groups().Commit(w.Context(), offsetslog.CommitRequest{Group: "billing", Offsets: offsets}))
		require.Equal(w, added[3:], w.consume("billing"))
		require.Empty(w, w.resets)
	})
}

func TestAResumedProducerMayBeTheFirstToCommitOffsets(t *testing.T) {
	disk := crashfs.New(crashfs.Options{})
	for start := range 2 {
		node, err := embedded.Open("data", func(o *embedded.Options) { o.Dir.FS = disk })
		require.NoError(t, err)
		producer, err := node.Transactions().Init(t.Context(), "teller", 0)
		require.NoError(t, err)
		if start > 0 { // the group's partition of __consumer_offsets does not exist yet
			tx, err := producer.Begin(t.Context())
			require.NoError(t, err)
			require.NoError(t, tx.SendOffsets(t.Context(), "billing", nil, offsetslog.Commit{TopicPartition: debit, Offset: 3}))
			require.NoError(t, tx.Commit(t.Context()))
			fetched, err := node.Groups().Fetch(t.Context(), offsetslog.FetchRequest{Group: "billing"})
			require.NoError(t, err)
			require.Len(t, fetched, 1)
		}
		require.NoError(t, node.Close())
	}
}

// The coordinator fences all producers when a directory stops waiting for its store. Its markers open the
// partitions, and so it may be the first to find a loss.
func TestOpenSucceedsIfFencingTheProducersFindsALoss(t *testing.T) {
	onKinds(t, []string{plain}, func(w *world) {
		w.transfer(w.session(true), "open")
		testkit.Roll(w, w.log(debit))
		w.add("cut", 2)
		w.stop()
		w.must(rewound.InLog{FS: w.disk, Path: debitPath}.RecordLoss(3)) // as a repair in another place leaves it
		w.must(vfs.MakeEmpty(w.disk, "data/"+layout.SyncedName))
		w.start()
		w.transact("next", seglog.Commit)
		require.Equal(w, []string{"next"}, w.committed(w.log(credit)))
		require.NotContains(w, w.committed(w.log(debit)), "open")
	})
}
