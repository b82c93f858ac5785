package rewind_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/txn"
)

func TestATruncationKeepsTheOutcomesThatItCuts(t *testing.T) {
	for name, truncate := range map[string]func(*world){
		"while the coordinator runs": func(w *world) {
			w.must(w.log(debit).TruncateTo(1))
			w.must(w.log(debit).TruncateTo(1))
		},
		"twice in a stopped directory": func(w *world) {
			w.stop()
			l := testkit.OpenLog(w, debitPath, w.logOptions())
			w.must(l.TruncateTo(3))
			w.must(l.TruncateTo(1))
			w.must(l.Close())
			w.start()
		},
	} {
		for first, later := range map[seglog.TransactionResult]seglog.TransactionResult{seglog.Commit: seglog.Abort, seglog.Abort: seglog.Commit} {
			t.Run(name+"/"+first.String(), func(t *testing.T) {
				onEachKind(t, func(w *world) {
					w.transact("first", first)
					w.transact("later", later)
					state := w.log(txn.TopicPartition{Topic: txn.Topic})
					testkit.Roll(w, state)
					_, err := state.Compact(w.Context(), nil)
					w.must(err)
					require.Len(w, w.committed(state), 1)

					truncate(w)
					w.transact("next", seglog.Commit)
					want := []string{"first", "next"}
					if first == seglog.Abort {
						want = want[1:]
					}
					require.Equal(w, want, w.committed(w.log(debit)))
					require.NotContains(w, w.problems(), "outcome is lost")
				})
			})
		}
	}
}

func TestATruncationAbortsOnlyTheTransactionsOfItsPartition(t *testing.T) {
	onEachKind(t, func(w *world) {
		write := func(p *txn.Producer, topic, value string) *txn.Tx {
			tx := w.beginWith(p)
			_, err := tx.Append(w.Context(), topic, 0, seglog.Record{Value: []byte(value)})
			w.must(err)
			return tx
		}
		idle := w.session(false)
		writer := w.producer("writer")
		cut := write(writer, debit.Topic, "cut")
		other := write(w.producer("other"), credit.Topic, "other")
		w.must(w.log(debit).TruncateTo(0))

		w.must(other.Commit(w.Context()))
		require.ErrorAs(w, cut.Commit(w.Context()), new(*txn.AbortError))
		w.must(cut.Abort(w.Context()))
		w.must(write(writer, debit.Topic, "again").Commit(w.Context()))
		w.transfer(idle, "idle")
		w.end(idle, seglog.Commit)
		require.Equal(w, []string{"again", "idle"}, w.committed(w.log(debit)))
		require.Equal(w, []string{"other", "idle"}, w.committed(w.log(credit)))
	})
}

func TestExactlyOnceContinuesBesideTruncationsOfAnotherTopic(t *testing.T) {
	onKinds(t, []string{plain}, func(w *world) {
		want := w.add("in", 100)
		scratch := w.log(txn.TopicPartition{Topic: "scratch"})
		ctx, cancel := context.WithTimeout(w.Context(), time.Hour)
		defer cancel()
		working := make(chan bool)
		ended := make(chan error, 1)
		go func() {
			defer close(working)
			processor := consumer.Processor{ID: "copier", Group: "g", Topics: []string{debit.Topic}, Consumer: consumer.Options{MaxPollRecords: 1}}
			next := int64(0)
			ended <- consumer.ExactlyOnce(ctx, w.node.Transactions(), processor, func(_ context.Context, in []consumer.Record, out *consumer.Output) error {
				if in[0].Offset == next { // one truncation races with the first try of each record
					next++
					working <- true
				}
				out.Append(credit.Topic, 0, seglog.Record{Value: in[0].Value})
				return nil
			})
		}()
		writer := w.producer("writer")
		for more := true; more; {
			tx := w.beginWith(writer)
			_, err := tx.Append(w.Context(), "scratch", 0, seglog.Record{})
			w.must(err)
			w.must(tx.Commit(w.Context()))
			more = <-working
			w.must(scratch.TruncateTo(0))
		}
		require.ErrorIs(w, <-ended, context.DeadlineExceeded)
		require.Equal(w, want, w.committed(w.log(credit)))
	})
}
