package rewind_test

import (
	"bytes"
	"log"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
)

// markerInOwnSegment writes a transaction at offset 0 with its marker in segment 1, and then commits another.
func (w *world) markerInOwnSegment(result seglog.TransactionResult) (producer int64) {
	s := w.session(false)
	w.transfer(s, "first")
	testkit.Roll(w, w.log(debit))
	s = w.end(s, result)
	testkit.Roll(w, w.log(debit))
	w.transfer(s, "next")
	return w.end(s, seglog.Commit).ProducerID
}

func (w *world) remove(names ...string) {
	for _, name := range names {
		w.must(w.disk.Remove(debitPath + "/" + name))
	}
}

// repairAlone repairs or recovers debit outside the log directory, so the transaction log is not
// available.
func (w *world) repairAlone(byCopy bool) []seglog.LostOutcome {
	const away = "away/debit-0"
	w.move(debitPath, away)
	if byCopy {
		r, err := seglog.Recover(w.Context(), away, "new/debit-0", seglog.RecoverOptions{FS: w.disk, SkipBadBatches: true})
		w.must(err)
		w.move("new/debit-0", debitPath)
		return r.LostOutcomes
	}
	r, err := seglog.Repair(w.Context(), away, seglog.RepairOptions{FS: w.disk, Apply: true})
	w.must(err)
	w.move(away, debitPath)
	return r.LostOutcomes
}

func TestATransactionWithAnUnknownOutcomeIsAborted(t *testing.T) {
	for _, byCopy := range []bool{false, true} {
		for _, lose := range []loss{(*world).flip, func(w *world, at int64) { w.remove(layout.LogName(at)) }} {
			withoutAStore(t, func(w *world) {
				producer := w.markerInOwnSegment(seglog.Abort)
				w.stop()
				lose(w, 1)
				w.remove(layout.TxnIndexName(1))
				want := seglog.LostOutcome{ProducerID: producer, Offsets: seglog.OffsetRange{Next: 1}, Aborted: true}
				require.Equal(w, []seglog.LostOutcome{want}, w.repairAlone(byCopy))
				w.start()
				require.Equal(w, []string{"next"}, w.committed(w.log(debit)))
			})
		}
	}
}

func TestStoreRestoresAnOutcomeThatARepairCouldNotDetermine(t *testing.T) {
	onKinds(t, []string{shipping}, func(w *world) {
		w.markerInOwnSegment(seglog.Commit)
		w.stop()
		w.remove(layout.LogName(1))
		w.move("data/__transaction_state-0", "away/state")
		w.repair()
		w.move("away/state", "data/__transaction_state-0")
		w.start()
		require.Equal(w, []string{"first", "next"}, w.committed(w.log(debit)))
	})
}

func TestARepairAbortsOnlyTheTransactionThatHasLostItsMarker(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		onKinds(t, []string{plain}, func(w *world) {
			spanning := &testkit.Producer{T: w.T, Log: w.log(debit), ID: 1, Txn: true}
			aborting := &testkit.Producer{T: w.T, Log: w.log(debit), ID: 2, Txn: true}
			spanning.Send(3)
			aborting.Send(1)
			testkit.Roll(w, w.log(debit))
			aborting.End(seglog.Abort)
			if snapshot {
				testkit.Roll(w, w.log(debit))
			}
			spanning.End(seglog.Commit)
			aborting.Send(1)
			aborting.End(seglog.Commit)
			want := w.committed(w.log(debit))
			w.stop()
			w.flip(4)
			w.remove(layout.TxnIndexName(4))
			w.repair()
			w.start()
			require.Equal(w, want, w.committed(w.log(debit)))
		})
	}
}

func TestALossIsLoggedByDefault(t *testing.T) {
	var text bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&text)
	onKinds(t, []string{plain}, func(w *world) {
		w.transact("first", seglog.Commit)
		synctest.Wait()
		w.kill()
		require.Empty(w, text.String())
		w.flip(0)
		w.start()
		w.log(debit)
		synctest.Wait() // the coordinator acts in the background
	})
	require.Contains(t, text.String(), "WARN a partition may have lost acknowledged records")
	require.Contains(t, text.String(), "WARN committed transactions have lost records")
	require.NotContains(t, text.String(), "INFO")
}

func TestARepairReportsALostEnd(t *testing.T) {
	withoutAStore(t, func(w *world) {
		w.add("old", 2)
		testkit.Roll(w, w.log(debit))
		w.add("lost", 2)
		synctest.Wait()
		w.kill()
		w.remove(layout.LogName(2))
		endLost := func(apply bool) bool {
			r, err := seglog.Repair(w.Context(), debitPath, seglog.RepairOptions{FS: w.disk, Apply: apply})
			w.must(err)
			return r.EndLost
		}
		require.True(w, endLost(false))
		require.True(w, endLost(true))
		require.False(w, endLost(false))

		_, err := w.disk.Stat(debitPath + "/" + layout.RewoundName)
		w.must(err)
		_, err = seglog.Verify(w.Context(), debitPath, seglog.VerifyOptions{FS: w.disk, OnProblem: func(p seglog.Problem) {
			if p.Kind == "foreign_name" {
				w.Error(p)
			}
		}})
		w.must(err)
	})
}

func TestAnInterruptedRepairDoesNotCommitAnAbortedTransaction(t *testing.T) {
	for name, lose := range map[string]loss{
		"flipped byte": (*world).flip,
		"lost segment": func(w *world, at int64) { w.remove(layout.LogName(at), layout.TxnIndexName(at)) },
	} {
		t.Run(name, func(t *testing.T) {
			withoutAStore(t, func(w *world) {
				w.markerInOwnSegment(seglog.Abort)
				w.stop()
				lose(w, 1)
				w.killAtEachStep(w.repair, func() {
					w.repair()
					w.start()
					require.Equal(w, []string{"next"}, w.committed(w.log(debit)))
				})
			})
		})
	}
}

func TestAReadOnlyLogRefusesATransactionWhoseMarkerMayBeInALostSegment(t *testing.T) {
	onEachKind(t, func(w *world) {
		w.transact("earlier", seglog.Commit)
		w.markerInOwnSegment(seglog.Abort) // its record has offset 2
		w.stop()
		options := w.logOptions()
		options.ReadOnly = true
		refreshed := testkit.OpenLog(w, debitPath, options)
		testkit.Stable(w.T, refreshed)
		w.remove(layout.LogName(3), layout.TxnIndexName(3))
		w.must(refreshed.Refresh())

		for _, l := range []*seglog.Log{refreshed, testkit.OpenLog(w, debitPath, options)} {
			read := func(from int64, isolation seglog.Isolation) (values []string, _ error) {
				for r, err := range l.Records(w.Context(), from, &seglog.IterOptions{Isolation: isolation}) {
					if err != nil {
						return values, err
					}
					values = append(values, string(r.Value))
				}
				return values, nil
			}
			values, err := read(0, seglog.ReadCommitted)
			require.Equal(w, []string{"earlier"}, values)
			require.ErrorIs(w, err, seglog.ErrCorrupt)
			_, err = l.Read(2, 1<<20, &seglog.ReadOptions{Isolation: seglog.ReadCommitted})
			require.ErrorIs(w, err, seglog.ErrCorrupt)

			values, err = read(4, seglog.ReadCommitted)
			w.must(err)
			require.Equal(w, []string{"next"}, values)
			values, err = read(0, seglog.ReadUncommitted)
			require.ErrorIs(w, err, seglog.ErrCorrupt)
			require.Equal(w, []string{"earlier", "first"}, values)
		}
	})
}

func TestReadCommittedFailsAtARecordWithAnUnknownOutcome(t *testing.T) {
	for _, position := range []int{8, 16, 43, 65} { // the length, the magic, the producer id, the record
		onKinds(t, []string{plain}, func(w *world) {
			w.markerInOwnSegment(seglog.Abort)
			w.stop()
			w.edit(1, func(data []byte) []byte {
				data[position] ^= 0x80
				return data
			})
			w.remove(layout.TxnIndexName(1))
			w.start()
			for _, skip := range []bool{false, true} {
				opts := &seglog.IterOptions{Isolation: seglog.ReadCommitted, SkipDamaged: skip}
				failures := 0
				for _, err := range w.log(debit).Records(w.Context(), 0, opts) {
					require.ErrorIs(w, err, seglog.ErrCorrupt)
					require.Zero(w, failures)
					failures++
				}
				require.Equal(w, 1, failures)
			}
			w.stop()
			w.repair()
			w.start()
			require.Equal(w, []string{"next"}, w.committed(w.log(debit)))
		})
	}
}

func TestARebuiltMarkerDoesNotHideALostEnd(t *testing.T) {
	for _, byCopy := range []bool{false, true} {
		onKinds(t, []string{plain, served, ownEpochs}, func(w *world) {
			s := w.session(false)
			w.transfer(s, "aborted")
			testkit.Roll(w, w.log(debit))
			w.end(s, seglog.Abort)
			w.stop() // the files record the end after the marker
			w.start()
			w.add("lost", 1)
			w.commit("client", 3)
			synctest.Wait()
			w.kill()
			w.loseDurableEnd()
			w.edit(1, func([]byte) []byte { return nil })
			if byCopy {
				r, err := seglog.Recover(w.Context(), debitPath, "new/debit-0", seglog.RecoverOptions{FS: w.disk})
				w.must(err)
				require.True(w, r.EndLost)
				w.move("new/debit-0", debitPath)
			} else {
				r, err := seglog.Repair(w.Context(), debitPath, seglog.RepairOptions{FS: w.disk, Apply: true})
				w.must(err)
				require.Equal(w, []int64{1}, r.Aborts)
				require.True(w, r.EndLost)
			}
			w.start()
			added := w.add("new", 3)
			require.Equal(w, int64(2), w.offset("client"))
			require.Equal(w, added, w.committed(w.log(debit)))
		})
	}
}

func TestAMarkerFromTheTransactionLogIsReportedAsRebuilt(t *testing.T) {
	onKinds(t, []string{plain}, func(w *world) {
		w.markerInOwnSegment(seglog.Commit)
		w.stop()
		w.remove(layout.LogName(1))
		opts := seglog.RecoverOptions{FS: w.disk, SkipBadBatches: true}
		copied, err := seglog.Recover(w.Context(), debitPath, "new/debit-0", opts)
		w.must(err)
		require.Equal(w, []seglog.OffsetRange{{First: 0, Next: 1}, {First: 2, Next: 4}}, copied.Kept)
		require.False(w, copied.EndLost)
		repaired, err := seglog.Repair(w.Context(), debitPath, seglog.RepairOptions{FS: w.disk})
		w.must(err)
		require.Equal(w, []int64{1}, repaired.Decided)
	})
}
