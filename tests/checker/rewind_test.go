package checker

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// This file has the faults of an application that has neither a server nor a store.

const (
	auditor    = "auditor"
	ledgerPath = dataDir + "/" + ledger + "-0"
	asidePath  = "aside/" + ledger + "-0"
)

// audit reads the topic ledger in a group that knows no leader epochs.
func (m *machine) audit() {
	ctx, groups := m.t.Context(), m.node.Groups()
	for _, p := range []partition{{ledger, 0}, {ledger, 1}} {
		tp := offsetslog.TopicPartition{Topic: p.topic, Partition: p.n}
		fetched, err := groups.Fetch(ctx, offsetslog.FetchRequest{Group: auditor, Partitions: []offsetslog.TopicPartition{tp}})
		m.must(err)
		reads, err := m.readFrom(m.node.Dir(), p, fetched[0].Offset)
		m.must(err)
		if len(reads) > 0 {
			m.history.deliver(m.auditor, reads...)
			next := offsetslog.Commit{TopicPartition: tp, Offset: reads[len(reads)-1].offset + 1, LeaderEpoch: -1}
			m.must(groups.Commit(ctx, offsetslog.CommitRequest{Group: auditor, Offsets: []offsetslog.Commit{next}}))
		}
	}
}

// openTransaction lets the teller write n records to ledger-0, in a new session.
func (m *machine) openTransaction(n int) {
	var err error
	m.teller = nil
	m.tx, err = m.begin(&m.teller, teller)
	m.must(err)
	m.txRecord = m.history.begin()
	for range n {
		m.must(m.appendIn(m.tx, write{writer: teller, partition: partition{ledger, 0}, txn: m.txRecord}))
	}
}

func (m *machine) commitTransaction(n int) {
	m.openTransaction(n)
	m.must(m.commit(m.tx, m.txRecord))
	m.tx = nil
}

// loseTail gives ledger-0 a last segment with an abort marker and records that the readers have read.
// lose must remove that segment, whose base offset is at. New records then reuse its offsets.
func (m *machine) loseTail(lose func(log *seglog.Log, at int64)) {
	m.openTransaction(1)
	log, err := m.node.Dir().Partition(ledger, 0)
	m.must(err)
	m.must(errorOf(log.Roll()))
	at, began := log.Offsets().End, time.Now()
	require.Eventually(m.t, func() bool { // until the roll is recorded, a power loss could also remove the segment
		state, err := checkpoint.ReadState(m.disk, ledgerPath+"/seglog.state")
		return err == nil && state.RecoveryPoint >= at
	}, *patience, time.Millisecond)
	m.history.end(m.txRecord, failed)
	m.must(m.tx.Abort(m.t.Context()))
	m.commitTransaction(1)
	m.audit()
	m.follow()

	lose(log, at)
	m.history.allowLoss(began)
	m.commitTransaction(5)
	m.audit()
}

// whileKilled kills the idle process, calls change, and starts again.
func (m *machine) whileKilled(change func()) {
	m.disk = m.disk.Kill()
	_ = m.node.Close() // it has the old disk
	change()
	m.open()
}

func (m *machine) moveDirectory(from, to string) {
	m.must(vfs.RemoveTree(m.disk, to))
	m.must(vfs.MakeDirectory(m.disk, to))
	entries, err := m.disk.ReadDir(from)
	m.must(err)
	for _, e := range entries {
		m.copyFile(from+"/"+e.Name(), to+"/"+e.Name(), func([]byte) {})
	}
	m.must(vfs.RemoveTree(m.disk, from))
	m.disk.SyncAll()
}

func (m *machine) copyFile(from, to string, change func([]byte)) {
	data, err := vfs.ReadFile(m.disk, from, 1<<30)
	m.must(err)
	data = bytes.Clone(data)
	change(data)
	m.must(vfs.WriteFileAtomic(m.disk, to, data))
}

// losses remove the last records of a partition.
func (m *machine) losses() []step {
	flip := func(path string) { m.copyFile(path, path, func(data []byte) { data[65] ^= 1 }) }
	repair := func() {
		m.must(errorOf(seglog.Repair(m.t.Context(), ledgerPath, seglog.RepairOptions{Apply: true, FS: m.disk})))
	}
	accident := func(name string, change func(segment string)) step {
		return step{name, func() {
			m.loseTail(func(_ *seglog.Log, at int64) {
				m.whileKilled(func() { change(ledgerPath + "/" + layout.LogName(at)) })
			})
		}}
	}
	return []step{
		{"truncation", func() {
			m.loseTail(func(log *seglog.Log, at int64) {
				m.must(log.TruncateTo(at))
				m.checkPosition(partition{ledger, 0}, log)
			})
		}},
		accident("damage below the durable end, repair", func(segment string) {
			data, err := vfs.ReadFile(m.disk, segment, 1<<30)
			m.must(err)
			_, err = journal.Replay(m.disk, dataDir, false) // a later replay would repair the damage
			m.must(err)
			m.must(vfs.WriteFileAtomic(m.disk, segment, data[:m.random.IntN(record.HeaderSize)]))
			if log, err := seglog.Open(ledgerPath, seglog.Options{FS: m.disk.Kill()}); !errors.Is(err, seglog.ErrCorrupt) {
				m.found.add(wrongBehavior, "a log that has lost synced records opens: %v", err)
				m.must(err)
				m.must(log.Close())
			}
			repair()
		}),
		{"flipped byte", func() {
			m.loseTail(func(_ *seglog.Log, at int64) {
				m.whileKilled(func() {
					m.must(checkpoint.RemoveDurableEnd(m.disk, ledgerPath)) // as a power loss may
					flip(ledgerPath + "/" + layout.LogName(at))
					// The recovery point advances in the background. Recovery does not truncate damage below it.
					state, err := (&checkpoint.StateFiles{FS: m.disk, Dir: ledgerPath}).Read()
					m.must(err)
					if state.RecoveryPoint > at {
						repair()
					}
				})
			})
		}},
		accident("lost segment, repair", func(segment string) {
			m.must(m.disk.Remove(segment))
			repair()
		}),
		accident("flipped byte, recover", func(segment string) {
			flip(segment)
			m.must(errorOf(seglog.Recover(m.t.Context(), ledgerPath, asidePath, seglog.RecoverOptions{FS: m.disk})))
			m.moveDirectory(asidePath, ledgerPath)
			repair()
		}),
		{"close, cut tail, verify, repair", func() {
			m.loseTail(func(_ *seglog.Log, at int64) {
				m.must(m.node.Close())
				path := ledgerPath + "/" + layout.LogName(at)
				data, err := vfs.ReadFile(m.disk, path, 1<<30)
				m.must(err)
				m.must(vfs.WriteFileAtomic(m.disk, path, data[:len(data)-1-m.random.IntN(15)]))
				report, err := seglog.Verify(m.t.Context(), ledgerPath, seglog.VerifyOptions{FS: m.disk})
				m.must(err)
				if report.Damage == 0 {
					m.found.add(wrongBehavior, "verify accepts the cut tail of a closed log")
				}
				repair()
				m.open()
			})
		}},
		{"a start without a partition", func() {
			m.openTransaction(1)
			m.history.end(m.txRecord, failed)
			m.whileKilled(func() {
				m.moveDirectory(ledgerPath, asidePath)
				m.openNode() // aborts the transaction
				_ = m.node.Close()
				m.moveDirectory(asidePath, ledgerPath)
			})
			m.commitTransaction(1)
			log, err := m.node.Dir().Partition(ledger, 0)
			m.must(err)
			stats, err := log.Stats()
			m.must(err)
			if stats.Recovery.JournalMissing || stats.Recovery.Rewound {
				m.found.add(wrongBehavior, "a partition that was put back reports a loss: %+v", stats.Recovery)
			}
		}},
	}
}

func TestTheLibraryWithoutAStoreNoticesEachLoss(t *testing.T) {
	for i, loss := range new(machine).losses() {
		t.Run(loss.name, func(t *testing.T) {
			m := newMachine(t, *firstSeed, true).run(0, func(m *machine) {
				m.work(func() {})
				m.losses()[i].run()
			})
			require.Empty(t, m.found.String())
		})
	}
}

func TestTheLibraryKeepsEveryRecordWithoutAStore(t *testing.T) {
	effort.Slow(t)
	const steps = 20
	for seed := range uint64(effort.Size(1, effort.Long(10, 2000/steps))) {
		t.Run(fmt.Sprint("seed=", *firstSeed+seed), func(t *testing.T) {
			t.Parallel()
			m := newMachine(t, *firstSeed+seed, true).run(steps, func(*machine) {})
			require.Empty(t, m.found.String(), "after %q", m.steps)
		})
	}
}
