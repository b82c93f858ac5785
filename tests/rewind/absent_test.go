package rewind_test

import (
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/txn"
)

const awayPath = "away/debit-0"

func TestATransactionWaitsForAnAbsentPartition(t *testing.T) {
	for _, v2 := range []bool{false, true} {
		onEachKind(t, func(w *world) {
			s := w.session(v2)
			w.transfer(s, "first")
			w.stop()
			w.move(debitPath, awayPath)
			w.start()
			_, err := w.node.Transactions().Hooks().End(w.Context(), s, seglog.Commit)
			require.ErrorIs(w, err, txn.ErrNotAvailable)
			require.ErrorContains(w, err, "put it back")
			w.end(s, seglog.Abort)
			require.Empty(w, w.committed(w.log(credit)))
			w.kill()

			w.move(awayPath, debitPath)
			w.start()
			require.Empty(w, w.committed(w.log(debit)))
			w.transact("next", seglog.Commit)
			require.Equal(w, []string{"next"}, w.committed(w.log(debit)))
			require.Empty(w, w.problems())
		})
	}
}

func TestAnAbsentPartitionIsReportedUntilItIsDeleted(t *testing.T) {
	onEachKind(t, func(w *world) {
		w.add("old", 5)
		w.consume("billing")
		w.stop()
		w.move(debitPath, awayPath)
		for range 2 {
			w.start()
			require.Contains(w, w.problems(), "the directory of a partition is missing")
			_ = w.shares.Close()
			_ = w.node.Close() // a shipment names the partition
		}
		w.start()
		w.must(w.node.Dir().DeletePartition("debit", 0))
		require.NotContains(w, w.problems(), "the directory of a partition is missing")
		require.Equal(w, w.add("new", 8), w.consume("billing"))
	})
}

func TestRecreatedPartitionIsRewound(t *testing.T) {
	for name, between := range map[string]func(*world){
		"at once": func(*world) {},
		"after a restart": func(w *world) {
			w.start()
			w.stop()
		},
		"with mkdir": func(w *world) { w.must(vfs.MakeDirectory(w.disk, debitPath)) },
	} {
		for how, end := range map[string]func(*world){"stop": (*world).stop, "kill": (*world).kill} {
			t.Run(name+","+how, func(t *testing.T) {
				withoutAStore(t, func(w *world) {
					w.add("old", 5)
					w.consume("billing")
					w.setShareStart(5)
					s := w.session(true)
					w.transfer(s, "open")
					end(w)
					w.move(debitPath, awayPath)
					between(w)
					w.repair()
					w.start()
					first := w.log(debit).Offsets().End
					require.Equal(w, w.add("new", 8), w.consume("billing"))
					require.LessOrEqual(w, w.shareStart(), first)
					_, err := w.node.Transactions().Hooks().End(w.Context(), s, seglog.Commit)
					require.Error(w, err)
					require.Empty(w, w.committed(w.log(credit)))
					require.Contains(w, w.problems(), "may have lost acknowledged records")
				})
			})
		}
	}
}

// This is the history of TestRecreatedPartitionIsRewound. Only the shipped records make a difference.
func TestAStoreGivesBackARemovedPartition(t *testing.T) {
	for _, shipped := range []int{0, 3} {
		onKinds(t, []string{shipping}, func(w *world) {
			kept := w.add("shipped", shipped)
			w.must(w.node.Dir().Ship(w.Context()))
			w.client.Kill()
			w.add("old", 5)
			w.consume("billing")
			w.setShareStart(5)
			s := w.session(true)
			w.transfer(s, "open")
			w.kill()
			w.move(debitPath, awayPath)

			w.start()
			_, err := w.node.Dir().EnsurePartition("debit", 0)
			require.ErrorContains(w, err, "fetch its copy with logtool repair")
			w.kill()
			_, err = seglog.Repair(w.Context(), debitPath, seglog.RepairOptions{FS: w.disk, Remote: w.store.Client(), Apply: true})
			w.must(err)

			w.start()
			first := w.log(debit).Offsets().End
			added := w.add("new", 8)
			require.Equal(w, added, w.consume("billing"))
			require.Equal(w, append(kept, added...), w.committed(w.log(debit)))
			require.LessOrEqual(w, w.shareStart(), first)
			_, err = w.node.Transactions().Hooks().End(w.Context(), s, seglog.Commit)
			require.Error(w, err)
			require.Empty(w, w.committed(w.log(credit)))
			require.Contains(w, w.problems(), "may have lost acknowledged records")
		})
	}
}

func TestOriginalDirectoryCanReplaceARecreatedPartition(t *testing.T) {
	withoutAStore(t, func(w *world) {
		old := w.add("old", 10)
		w.transfer(w.session(true), "aborted")
		w.stop()
		w.move(debitPath, awayPath)
		w.start()
		w.stop()
		w.repair()
		w.start()
		require.Equal(w, w.add("new", 3), w.consume("billing"))
		w.stop()
		w.start()
		require.Empty(w, w.consume("billing"))
		w.stop()

		w.move(awayPath, debitPath)
		w.start()
		w.transact("next", seglog.Commit)
		require.Equal(w, append(old, "next"), w.consume("billing"))
		w.stop()
		w.start()
		require.Empty(w, w.consume("billing"))
	})
}

func TestRepairSaysWhyAOneTimeBackupCannotReplaceAnAbsentPartition(t *testing.T) {
	onKinds(t, []string{plain}, func(w *world) {
		w.add("old", 2)
		_, err := w.node.Dir().BackupTo(w.Context(), w.client, seglog.BackupOptions{})
		w.must(err)
		w.stop()
		w.move(debitPath, "away/debit-0")
		_, err = seglog.Repair(w.Context(), debitPath, seglog.RepairOptions{FS: w.disk, Remote: w.client, Apply: true})
		require.ErrorIs(w, err, fs.ErrNotExist)
		require.ErrorContains(w, err, "one-time backup needs a restore")
	})
}

func TestDeletingATopicRemovesTheOffsetsOfItsAbsentPartitions(t *testing.T) {
	withoutAStore(t, func(w *world) {
		w.log(txn.TopicPartition{Topic: "debit", Partition: 1})
		w.add("old", 5)
		w.commit("client", 5)
		w.stop()
		w.move(debitPath, awayPath)
		w.start()
		w.must(w.node.Dir().DeletePartition("debit", 1))
		w.add("new", 8)
		require.EqualValues(w, -1, w.offset("client"))
	})
}

func TestShareGroupRestartsAtZeroInARecreatedPartition(t *testing.T) {
	onEachKind(t, func(w *world) {
		w.add("old", 5)
		w.setShareStart(5)
		w.must(w.shares.Close())
		w.must(w.node.Dir().DeletePartition("debit", 0))
		w.add("new", 8)
		w.stop()
		w.start()
		require.Zero(w, w.shareStart())
	})
}
