package rewind_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

// loss removes the records of debit from offset at, which is the base offset of its last segment.
type loss func(w *world, at int64)

// accidents are losses that corrupt or remove the files of a killed process.
var accidents = map[string]loss{
	"flipped byte": (*world).flip,
	"flipped byte, repair": func(w *world, at int64) {
		w.edit(at, func(data []byte) []byte {
			for i := 20; i < len(data); i += 20 {
				data[i] ^= 0x10
			}
			return data
		})
		w.repair()
	},
	"emptied segment, repair": func(w *world, at int64) {
		w.edit(at, func([]byte) []byte { return nil })
		w.repair()
	},
	"lost segment, repair": func(w *world, at int64) {
		w.must(w.disk.Remove(debitPath + "/" + layout.LogName(at)))
		w.repair()
	},
	"lost segment, repair elsewhere": func(w *world, at int64) {
		w.loseDurableEnd()
		w.must(w.disk.Remove(debitPath + "/" + layout.LogName(at)))
		w.move(debitPath, "away/debit-0")
		_, err := seglog.Repair(w.Context(), "away/debit-0", seglog.RepairOptions{Apply: true, FS: w.disk})
		w.must(err)
		w.move("away/debit-0", debitPath)
	},
	"flipped byte, recover": func(w *world, at int64) {
		w.flip(at)
		w.recover(false)
	},
	"lost segment, recover": func(w *world, at int64) {
		w.must(w.disk.Remove(debitPath + "/" + layout.LogName(at)))
		w.recover(true)
	},
	"flipped byte, opened elsewhere": func(w *world, at int64) {
		w.flip(at)
		w.elsewhere(func(*seglog.Log) {})
	},
	"flipped byte, opened alone": func(w *world, at int64) {
		w.flip(at)
		w.must(testkit.OpenLog(w, debitPath, w.logOptions()).Close())
	},
}

// truncations are deliberate losses. The node is running before and after each.
var truncations = map[string]loss{
	"TruncateTo": func(w *world, at int64) { w.must(w.log(debit).TruncateTo(at)) },
	"ForceTruncateTo, kill": func(w *world, at int64) {
		w.must(w.log(debit).ForceTruncateTo(at))
		w.kill()
		w.start()
	},
	"TruncateTo alone": func(w *world, at int64) {
		w.stop()
		l := testkit.OpenLog(w, debitPath, w.logOptions())
		w.must(l.TruncateTo(at))
		w.must(l.Close())
		w.start()
	},
	"TruncateTo elsewhere": func(w *world, at int64) {
		w.stop()
		w.elsewhere(func(l *seglog.Log) { w.must(l.TruncateTo(at)) })
		w.start()
	},
	"TruncateTo without coordinators": func(w *world, at int64) {
		w.stop()
		d, err := seglog.OpenDir("data", seglog.DirOptions{FS: w.disk, ManualMaintenance: true})
		w.must(err)
		w.must(testkit.Partition(w.T, d, "debit", 0).TruncateTo(at))
		w.must(d.Close())
		w.start()
	},
}

// onEachLoss runs a test for each loss and kind of directory. HealthProblems must report accidents, but
// not truncations.
func onEachLoss(t *testing.T, test func(w *world, lose func(at int64))) {
	run := func(name string, lose loss) {
		t.Run(name, func(t *testing.T) {
			onEachKind(t, func(w *world) { test(w, func(at int64) { lose(w, at) }) })
		})
	}
	for name, truncate := range truncations {
		run(name, func(w *world, at int64) {
			truncate(w, at)
			w.log(debit)
			require.Empty(w, w.problems())
		})
	}
	for name, accident := range accidents {
		run(name, func(w *world, at int64) {
			synctest.Wait()
			w.kill()
			accident(w, at)
			w.start()
			w.log(debit)
			require.Contains(w, w.problems(), "may have lost acknowledged records")
		})
	}
}

func TestNoGroupSkipsRecordsAfterALoss(t *testing.T) {
	onEachLoss(t, func(w *world, lose func(int64)) {
		w.add("old", 5)
		testkit.Roll(w, w.log(debit))
		w.add("cut", 5)
		require.Len(w, w.consume("billing"), 10)
		w.commit("client", 10)
		w.commit("behind", 3)
		w.setShareStart(10)
		epoch := w.log(debit).LeaderEpoch()

		lose(5)
		next := w.log(debit).Offsets().End
		require.LessOrEqual(w, next, int64(10))
		added := w.add("new", 12)
		require.Equal(w, added, w.consume("billing"))
		if next < 10 {
			require.Equal(w, []string{fmt.Sprint("10 to ", next)}, w.resets)
		} else { // a repair continues at the durable end
			require.Empty(w, w.resets)
		}
		require.Equal(w, next, w.offset("client"))
		require.Equal(w, next, w.shareStart())
		require.EqualValues(w, 3, w.offset("behind"))
		if (w.kind == brokers && !w.wasElsewhere) || w.kind == ownEpochs {
			require.Equal(w, epoch, w.log(debit).LeaderEpoch())
		} else { // for forwarders, and readers that store their own position
			require.Equal(w, seglog.EpochEnd{Epoch: epoch, EndOffset: next}, w.log(debit).EndOffsetForEpoch(epoch))
		}

		w.kill()
		w.start()
		require.Empty(w, w.consume("billing"), "the loss is applied only once")
		require.Empty(w, w.problems())
	})
}

func TestATransactionKeepsItsOutcomeAfterALoss(t *testing.T) {
	for result, want := range map[seglog.TransactionResult][]string{seglog.Abort: {"next"}, seglog.Commit: {"first", "next"}} {
		for _, v2 := range []bool{false, true} {
			t.Run(fmt.Sprint(result, ",v2=", v2), func(t *testing.T) {
				onEachLoss(t, func(w *world, lose func(int64)) {
					s := w.session(v2)
					w.transfer(s, "first")
					testkit.Roll(w, w.log(debit))
					s = w.end(s, result)
					w.transfer(s, "open")

					lose(1)
					_, err := w.node.Transactions().Hooks().End(w.Context(), s, seglog.Commit)
					require.Error(w, err, "the open transaction has lost a record")
					w.transact("next", seglog.Commit)
					require.Equal(w, want, w.committed(w.log(debit)))
					require.Equal(w, want, w.committed(w.log(credit)))
				})
			})
		}
	}
}

// An emptied segment looks like one that a power loss has left, so the log cannot report a loss.
func TestTransactionKeepsItsOutcomeIfItsMarkersSegmentIsEmptied(t *testing.T) {
	for result, want := range map[seglog.TransactionResult][]string{seglog.Abort: {"next"}, seglog.Commit: {"first", "next"}} {
		onEachKind(t, func(w *world) {
			s := w.session(true)
			w.transfer(s, "first")
			testkit.Roll(w, w.log(debit))
			w.end(s, result)
			w.kill()
			w.loseDurableEnd()
			w.edit(1, func([]byte) []byte { return nil })
			w.start()
			w.transact("aborted", seglog.Commit+seglog.Abort-result)
			w.transact("next", seglog.Commit)
			require.Equal(w, w.committed(w.log(credit)), w.committed(w.log(debit)))
			require.Subset(w, w.committed(w.log(debit)), want)
		})
	}
}

func TestRecoverKeepsTheOutcomeOfAMarkerThatItSkips(t *testing.T) {
	withoutAStore(t, func(w *world) {
		s := w.session(false)
		w.transfer(s, "first")
		testkit.Roll(w, w.log(debit))
		w.end(s, seglog.Commit)
		w.transfer(s, "aborted")
		w.end(s, seglog.Abort)
		w.stop()
		w.flip(1)
		w.recover(true)
		w.start()
		require.Equal(w, []string{"first"}, w.committed(w.log(debit)))
	})
}

func TestRunningConsumerDetectsATruncation(t *testing.T) {
	for name, truncate := range map[string]func(*seglog.Log, int64) error{
		"TruncateTo": (*seglog.Log).TruncateTo, "TruncateFullyAndStartAt": (*seglog.Log).TruncateFullyAndStartAt,
	} {
		t.Run(name, func(t *testing.T) {
			onEachKind(t, func(w *world) {
				w.add("old", 10)
				member := w.subscribe("member")
				assigned := w.newConsumer("assigned")
				w.must(assigned.Assign(w.Context(), debit))
				closing := w.subscribe("closing")
				for _, c := range []*consumer.Consumer{member, assigned, closing} {
					require.Len(w, w.drain(c), 10)
				}
				w.must(member.CommitSync(w.Context(), nil))

				w.must(truncate(w.log(debit), 5))
				added := w.add("new", 12)
				_, mayCommit := member.Member()
				require.False(w, mayCommit)
				w.must(closing.Close()) // commits a position from before the truncation
				require.Equal(w, added, w.drain(member))
				require.Equal(w, added, w.drain(assigned))
				require.Equal(w, added, w.consume("closing"))
				require.Equal(w, []string{"10 to 5", "10 to 5", "10 to 5"}, w.resets)
				w.must(member.CommitSync(w.Context(), nil))
				require.EqualValues(w, 17, w.offset("member"))
			})
		})
	}
}

func TestAConsumerWithoutAResetPolicyStopsAtATruncation(t *testing.T) {
	onEachKind(t, func(w *world) {
		w.add("old", 10)
		w.consume("billing")
		w.must(w.log(debit).TruncateTo(5))
		added := w.add("new", 12)
		w.stop()
		w.start()
		c := w.subscribe("billing", func(o *consumer.Options) { o.OffsetReset = consumer.None })
		_, err := c.Poll(w.Context())
		require.ErrorIs(w, err, seglog.ErrTruncated)
		w.must(c.Seek(debit, 5))
		require.Equal(w, added, w.drain(c))
	})
}

func TestExactlyOnceCommitsNoPositionFromBeforeATruncation(t *testing.T) {
	onEachKind(t, func(w *world) {
		old := w.add("old", 10)
		var added, seen []string
		ctx, cancel := context.WithTimeout(w.Context(), 5*time.Second)
		defer cancel()
		var round []string
		processor := consumer.Processor{ID: "copier", Group: "copier", Topics: []string{"debit"}, Done: func(err error) {
			if err == nil {
				seen = append(seen, round...)
			}
		}}
		_ = consumer.ExactlyOnce(ctx, w.node.Transactions(), processor, func(_ context.Context, in []consumer.Record, _ *consumer.Output) error {
			round = nil
			for _, r := range in {
				round = append(round, string(r.Value))
			}
			if added == nil {
				w.must(w.log(debit).TruncateTo(5))
				added = w.add("new", 12)
			}
			return nil
		})
		require.Equal(w, append(old[:5], added...), seen)
	})
}

func TestTruncationResetsOnlyAffectedClients(t *testing.T) {
	onEachKind(t, func(w *world) {
		join := func(topic string) offsetslog.Member {
			subscription := offsetslog.Subscription{Topics: []string{topic}}.AppendTo(nil)
			joined, err := w.node.Groups().JoinGroup(w.Context(), offsetslog.JoinRequest{
				Group: topic, SessionTimeout: time.Minute, RebalanceTimeout: time.Minute,
				Protocols: []offsetslog.Protocol{{Name: "range", Metadata: subscription}},
			})
			w.must(err)
			_, err = w.node.Groups().SyncGroup(w.Context(), offsetslog.SyncRequest{Group: topic, Member: joined.Member})
			w.must(err)
			return joined.Member
		}
		reader := join("debit")
		other := join("credit")
		s := w.session(true)
		w.transfer(s, "open")
		w.add("cut", 3)

		w.must(w.log(debit).TruncateTo(1))
		require.ErrorIs(w, w.node.Groups().Heartbeat(w.Context(), "debit", reader), offsetslog.ErrUnknownMember)
		w.must(w.node.Groups().Heartbeat(w.Context(), "credit", other))
		w.end(s, seglog.Commit)
		require.Equal(w, []string{"open"}, w.committed(w.log(debit)))
	})
}

func TestAFullTruncationAbortsTheTransactionsThatLoseRecords(t *testing.T) {
	onEachKind(t, func(w *world) {
		s := w.session(true)
		w.transfer(s, "open")
		w.must(w.log(debit).TruncateFullyAndStartAt(100))
		_, err := w.node.Transactions().Hooks().End(w.Context(), s, seglog.Commit)
		require.Error(w, err)
		require.Empty(w, w.committed(w.log(credit)))
	})
}

func TestAnOfflineAbortAfterARepairKeepsEarlierOutcomes(t *testing.T) {
	withoutAStore(t, func(w *world) {
		s := w.session(true)
		w.transfer(s, "first")
		testkit.Roll(w, w.log(debit))
		w.transfer(w.end(s, seglog.Commit), "open")
		synctest.Wait()
		w.kill()
		accidents["lost segment, repair"](w, 1)
		d, err := seglog.OpenDir("data", seglog.DirOptions{FS: w.disk, ManualMaintenance: true})
		w.must(err)
		defer d.Close()
		w.must(txn.AbortStored(w.Context(), d, "teller"))
		require.Equal(w, []string{"first"}, w.committed(testkit.Partition(w.T, d, "debit", 0)))
		require.Equal(w, []string{"first"}, w.committed(testkit.Partition(w.T, d, "credit", 0)))
	})
}

func TestPendingRewindKeepsOffsetsCommittedLaterOnABroker(t *testing.T) {
	onKinds(t, []string{brokers}, func(w *world) {
		w.add("old", 10)
		w.commit("idle", 10)
		w.commit("busy", 10)
		w.setShareStart(10)
		w.stop()
		l := testkit.OpenLog(w, debitPath, w.logOptions())
		w.must(l.TruncateTo(5))
		w.must(l.Close())

		w.must(w.disk.Rename("data/"+layout.RewoundName, "data/hidden")) // a broker ignores the file
		time.Sleep(time.Hour)                                            // on the fake clock, so that the next step has a later time
		w.start()
		w.add("new", 12)
		w.commit("busy", 17)
		w.setShareStart(17)
		w.stop()
		w.must(w.disk.Rename("data/hidden", "data/"+layout.RewoundName))
		time.Sleep(time.Hour) // on the fake clock, so that the next step has a later time

		w.start()
		require.EqualValues(w, 5, w.offset("idle"))
		require.EqualValues(w, 17, w.offset("busy"))
		require.EqualValues(w, 17, w.shareStart())
	})
}
