package rewind_test

import (
	"context"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

// waysToCommit are those by which a program commits for the group "g" without its consumer.
var waysToCommit = map[string]func(*world, offsetslog.Commit){
	"Store.Commit": func(w *world, c offsetslog.Commit) {
		w.must(w.node.Groups().Commit(w.Context(), offsetslog.CommitRequest{Group: "g", Offsets: []offsetslog.Commit{c}}))
	},
	"SendOffsets": func(w *world, c offsetslog.Commit) {
		tx := w.beginWith(w.producer("committer"))
		w.must(tx.SendOffsets(w.Context(), "g", nil, c))
		w.must(tx.Commit(w.Context()))
	},
}

func (w *world) producer(id string) *txn.Producer {
	p, err := w.node.Transactions().Init(w.Context(), id, 0)
	w.must(err)
	return p
}

func (w *world) beginWith(p *txn.Producer) *txn.Tx {
	tx, err := p.Begin(w.Context())
	w.must(err)
	return tx
}

func (w *world) manualConsumer() *consumer.Consumer {
	c := w.newConsumer("g", func(o *consumer.Options) { o.ManualCommit = true })
	w.must(c.Assign(w.Context(), debit))
	return c
}

func TestALateCommitOfEpochZeroSkipsNothing(t *testing.T) {
	for way, commit := range waysToCommit {
		for name, after := range map[string]func(*world){
			"at once":             func(*world) {},
			"the program's epoch": func(w *world) { w.must(w.log(debit).SetLeaderEpoch(3)) },
			"after a kill":        func(w *world) { w.kill(); w.start() },
		} {
			t.Run(way+"/"+name, func(t *testing.T) {
				onKinds(t, []string{plain, served}, func(w *world) {
					w.add("old", 10)
					w.must(w.log(debit).TruncateTo(5))
					after(w)
					want := w.add("new", 12)
					commit(w, offsetslog.Commit{TopicPartition: debit, Offset: 10, LeaderEpoch: 0})
					require.Equal(w, want, w.consume("g"))
				})
			})
		}
	}
}

func TestAProgramThatLeavesTheEpochUnsetRepeatsNothing(t *testing.T) {
	for way, commit := range waysToCommit {
		t.Run(way+"/after a kill", func(t *testing.T) {
			onEachKind(t, func(w *world) {
				w.add("old", 5)
				w.kill()
				w.start()
				added := w.add("new", 12)
				commit(w, offsetslog.Commit{TopicPartition: debit, Offset: 10})
				require.Equal(w, added[5:], w.consume("g"))
			})
		})
		t.Run(way+"/after it has read past a truncation", func(t *testing.T) {
			onEachKind(t, func(w *world) {
				w.add("old", 10)
				w.must(w.log(debit).TruncateTo(5))
				w.add("new", 2)
				c := w.manualConsumer()
				require.Len(w, w.drain(c), 7)
				w.must(c.Close())
				commit(w, offsetslog.Commit{TopicPartition: debit, Offset: 7})
				require.Equal(w, w.add("later", 1), w.consume("g"))
			})
		})
	}
}

func TestAnOffsetThatAConsumerReachedBeforeATruncationIsLowered(t *testing.T) {
	run := func(way string, commit func(*world, *consumer.Consumer)) {
		t.Run(way, func(t *testing.T) {
			onEachKind(t, func(w *world) {
				w.add("old", 10)
				c := w.manualConsumer()
				require.Len(w, w.drain(c), 10)
				w.must(w.log(debit).TruncateTo(5))
				require.Empty(w, w.drain(c))
				w.add("new", 12)
				commit(w, c)
				require.EqualValues(w, 5, w.offset("g"))

				require.Len(w, w.drain(c), 12)
				commit(w, c)
				require.EqualValues(w, 10, w.offset("g"), "it has now read the new records")
			})
		})
	}
	run("CommitSync", func(w *world, c *consumer.Consumer) {
		w.must(c.CommitSync(w.Context(), map[txn.TopicPartition]consumer.OffsetAndMetadata{debit: {Offset: 10}}))
	})
	for way, commit := range waysToCommit {
		run(way, func(w *world, _ *consumer.Consumer) {
			commit(w, offsetslog.Commit{TopicPartition: debit, Offset: 10, LeaderEpoch: -1})
		})
	}
}

func TestCommitsInsideARecordsLoopHaveTheirEpoch(t *testing.T) {
	onKinds(t, []string{ownEpochs}, func(w *world) {
		w.add("a", 2)
		w.must(w.log(debit).SetLeaderEpoch(9))
		w.add("b", 2)
		c := w.manualConsumer()
		var epochs []int32
		commit := func(offsets map[txn.TopicPartition]consumer.OffsetAndMetadata) {
			w.must(c.CommitSync(w.Context(), offsets))
			stored, err := c.Committed(w.Context(), debit)
			w.must(err)
			epochs = append(epochs, stored[0].LeaderEpoch)
		}
		for r, err := range c.Records(context.Background()) {
			w.must(err)
			commit(nil)
			commit(map[txn.TopicPartition]consumer.OffsetAndMetadata{debit: {Offset: r.Offset + 1}})
			if r.Offset == 3 {
				break
			}
		}
		require.Equal(w, []int32{-1, 7, 7, 7, 7, 9, 9, 9}, epochs)
	})
}

func TestACommitShowsThatAnOlderCopyWasPutBack(t *testing.T) {
	for name, stop := range map[string]func(*world){"closed copy": (*world).stop, "open copy": (*world).kill} {
		t.Run(name, func(t *testing.T) {
			withoutAStore(t, func(w *world) {
				w.add("old", 5)
				stop(w)
				w.must(vfs.MakeDirectory(w.disk, "copy"))
				entries, err := w.disk.ReadDir(debitPath)
				w.must(err)
				for _, e := range entries {
					data, err := vfs.ReadFile(w.disk, debitPath+"/"+e.Name(), 1<<30)
					w.must(err)
					w.must(vfs.WriteFileAtomic(w.disk, "copy/"+e.Name(), data))
				}
				w.start()
				w.add("lost", 5)
				w.commit("g", 10)
				used := w.log(debit).LeaderEpoch()
				w.kill()
				w.move("copy", debitPath)

				w.start()
				want := w.add("new", 12)
				require.Contains(w, w.problems(), "may have lost acknowledged records")
				if w.kind == plain || w.kind == served {
					require.Greater(w, w.log(debit).LeaderEpoch(), used)
				}
				w.kill()
				w.start()
				require.Equal(w, want, w.consume("g"))
			})
		})
	}
}

func TestAnOffsetThatWasSetPastTheEndIsNoEvidenceOfALoss(t *testing.T) {
	onEachKind(t, func(w *world) {
		w.add("old", 5)
		w.commit("g", 10)
		w.commit("at the end", 5)
		w.kill()
		w.start()
		w.log(debit)
		require.EqualValues(w, 10, w.offset("g"))
		require.NotContains(w, w.problems(), "lost")
	})
}

func TestAGroupReadsItsBacklogAfterARestartOnAFullDisk(t *testing.T) {
	for name, stop := range map[string]func(*world){"close": func(w *world) { _ = w.node.Close() }, "kill": func(*world) {}} {
		t.Run(name, func(t *testing.T) {
			onKinds(t, []string{plain}, func(w *world) {
				w.add("read", 1)
				w.consume("g")
				want := w.add("backlog", 10)
				testkit.Roll(w, w.log(debit))
				w.disk.SetCapacity(1)
				stop(w)
				w.kill()
				w.disk.SetCapacity(1)
				w.start()
				c := w.subscribe("g")
				require.Equal(w, want, w.drain(c))

				w.disk.SetCapacity(1 << 30)
				w.must(c.Close())
				w.kill()
				w.start()
				require.Empty(w, w.consume("g"))
			})
		})
	}
}

func TestADirClosesWithoutRoomForAnIndexEntry(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	for range 2 {
		dir, err := seglog.OpenDir("data", seglog.DirOptions{FS: disk.FS()})
		require.NoError(t, err)
		require.False(t, dir.Stats().Clean)
		l, err := dir.EnsurePartition("short", 0)
		require.NoError(t, err)
		testkit.Put(t, l, "k", "v")
		disk.Fail(logtest.Calls{Kind: logtest.Preallocate, Name: "*.timeindex"}, syscall.ENOSPC)
		require.NoError(t, dir.Close())
		disk.Heal()
	}
	require.Len(t, testkit.ReadAll(t, testkit.OpenLog(t, "data/short-0", seglog.Options{FS: disk.FS()}), 0), 2)
}
