package txn

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

type fate int

const (
	absent fate = iota
	undecided
	present
)

// ledger holds what the program was told about each transaction. A transaction writes its
// name to every output, and commits an offset for the group of that name.
type ledger struct {
	mu    sync.Mutex
	fates map[string]fate
}

func (l *ledger) set(name string, f fate) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fates[name] = f
}

func (l *ledger) now() map[string]fate {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.fates)
}

// run keeps three transactions in flight. They commit, abort, are fenced and run out of
// epochs. It goes on whatever fails.
func (l *ledger) run(n *node, p [3]*Producer) {
	open := map[string]*Tx{}
	begin := func(p *Producer, name string) {
		l.set(name, absent)
		if tx, err := p.Begin(ctx); err == nil {
			for _, tp := range outputs {
				tx.Append(ctx, tp.Topic, tp.Partition, rec(name))
			}
			tx.SendOffsets(ctx, name, nil, at(7))
			open[name] = tx
		}
	}
	abort := func(name string) {
		if tx := open[name]; tx != nil {
			tx.Abort(ctx)
		}
	}
	commit := func(name string) {
		if tx := open[name]; tx != nil {
			l.set(name, undecided)
			if err := tx.Commit(ctx); err == nil {
				l.set(name, present)
			} else if errors.As(err, new(*AbortError)) {
				l.set(name, absent)
			}
			abort(name)
		}
	}
	begin(p[0], "first")
	begin(p[1], "aborted")
	begin(p[2], "fenced")
	commit("first")
	begin(p[0], "after commit")
	abort("aborted")
	begin(p[1], "last epoch")
	n.Init(ctx, "p2", 0)
	commit("last epoch")
	abort("after commit")
}

func threeProducers(n *node) (p [3]*Producer) {
	for i := range p {
		p[i] = n.producer(fmt.Sprint("p", i))
	}
	n.setEpoch("p1", lastEpoch-2)
	p[1] = n.producer("p1")
	return p
}

// requireWhole opens what a crash left, and checks each transaction.
func requireWhole(t *testing.T, disk *logtest.Disk, fates map[string]fate, what any) {
	testkit.RequireVerifyAgreesInDir(t, disk, "data", fmt.Sprint(what))
	n := openNode(t, disk, manual)
	defer n.shut()
	for name, f := range fates {
		offset := n.offset(name)
		require.NoError(t, offset.Err, "%s: %v", name, what)
		there := offset.Offset == 7
		require.True(t, f == undecided || there == (f == present), "%s is there: %t: %v", name, there, what)
		for _, tp := range outputs {
			require.Equal(t, there, slices.Contains(n.read(tp), name), "%s in %s: %v", name, tp, what)
		}
	}
	open, err := FindOpen(ctx, n.dir)
	require.NoError(t, err)
	require.Empty(t, open, "%v", what)
	require.NoError(t, n.begin(n.producer("p1"), "next", outputs...).Commit(ctx), "%v", what)
	for _, tp := range outputs {
		require.Contains(t, n.read(tp), "next", "a stable offset is stuck: %v", what)
	}
}

func withJournal(o *seglog.DirOptions) { o.Journal = true }

func TestATransactionSyncsOnlyTheJournal(t *testing.T) {
	n := newNode(t, manual, withJournal)
	p := n.producer("p")
	commit := func() {
		tx := n.begin(p, "x", outputs...)
		require.NoError(t, tx.SendOffsets(ctx, "x", nil, at(7)))
		require.NoError(t, tx.Commit(ctx))
	}
	commit()
	synced := map[string]bool{}
	n.disk.OnOp(func(op logtest.Op) {
		if op.Kind == logtest.Sync {
			synced[filepath.Ext(op.Name)] = true
		}
	})
	commit()
	n.disk.OnOp(nil)
	require.Equal(t, map[string]bool{".journal": true}, synced)
}

func TestTransactionsAreWholeAfterEveryCrash(t *testing.T) {
	requireWholeAfterEveryCrash(t, newNode(t, manual), 3)
	requireWholeAfterEveryCrash(t, newNode(t, manual, withJournal), 1)
	requireWholeAfterEveryCrash(t, withSyncedOffsets(newNode(t, manual)), 1)
}

// withSyncedOffsets gives a node a store that waits for the disk, as the default one does.
func withSyncedOffsets(n *node) *node {
	require.NoError(n.t, errors.Join(n.Close(), n.store.Close()))
	store, err := offsetslog.Open(n.dir, offsetslog.Options{Partitions: 1, RetentionCheckInterval: -1})
	require.NoError(n.t, err)
	n.Coordinator, err = Open(n.dir, store, manual)
	require.NoError(n.t, err)
	return n
}

func TestRecordsAreSyncedBesideTheOffsets(t *testing.T) {
	n := withSyncedOffsets(newNode(t, manual))
	p := n.producer("p")
	tx := n.begin(p, "first", a0)
	require.NoError(t, tx.SendOffsets(ctx, "g", nil, at(7)))
	require.EqualValues(t, 1, n.log(a0).Offsets().Durable)
	require.NoError(t, tx.Commit(ctx))

	tx = n.begin(p, "lost", a0)
	n.disk.FailAndForget(logtest.Calls{Kind: logtest.Sync, Name: "data/a-0/*.log", Nth: 1}, syscall.EIO)
	require.NoError(t, tx.SendOffsets(ctx, "g", nil, at(8)))
	require.Equal(t, 1, n.disk.Failed())
	err := tx.Commit(ctx)
	require.ErrorIs(t, err, ErrNotDurable)
	require.ErrorIs(t, err, syscall.EIO)
	n.kill()
	require.Equal(t, []string{"first"}, n.read(a0))
	require.EqualValues(t, 7, n.offset("g").Offset)
}

func requireWholeAfterEveryCrash(t *testing.T, n *node, states int) {
	if level.AtLeast(level.Long) {
		states = 40
	}
	p := threeProducers(n)
	l := ledger{fates: map[string]fate{}}
	var checks []func()
	n.disk.OnCrash(states, 1+level.Seed(), nil, func(c logtest.Crash) {
		fates := l.now()
		checks = append(checks, func() { requireWhole(t, c.Disk, fates, c) })
	})
	l.run(n, p)
	n.disk.OnOp(nil)
	require.Equal(t, map[string]fate{"first": present, "last epoch": present, "aborted": absent, "fenced": absent, "after commit": absent}, l.fates)
	for i, check := range checks {
		if effort.Tries(i) {
			check()
		}
		checks[i] = nil
	}
	t.Log(effort.Share(len(checks)), "disks")
}

// The process is killed with its decision unsynced. Then the power fails during recovery.
func TestTransactionsAreWholeAfterACrashInRecovery(t *testing.T) {
	effort.Slow(t)
	n := newNode(t, manual)
	tx := n.begin(n.producer("p"), "x", outputs...)
	require.NoError(t, tx.SendOffsets(ctx, "x", nil, at(7)))
	var killed *logtest.Disk
	n.disk.OnOp(func(op logtest.Op) {
		if killed == nil && op.Kind == logtest.Sync && strings.Contains(op.Name, Topic) {
			killed = n.disk.Kill()
		}
	})
	require.NoError(t, tx.Commit(ctx))
	var crashes []logtest.Crash
	killed.OnCrash(1, 1, nil, func(c logtest.Crash) { crashes = append(crashes, c) })
	again := openNode(t, killed, manual)
	killed.OnOp(nil)
	require.Equal(t, []string{"x"}, again.read(b0))
	again.shut()
	for _, c := range crashes {
		requireWhole(t, c.Disk, map[string]fate{"x": undecided}, c)
	}
}

func TestTransactionsAreWholeWhateverCallFails(t *testing.T) {
	step := effort.Size(17, 5)
	if level.AtLeast(level.Long) {
		step = 1
	}
	for name, fail := range map[string]func(*logtest.Disk, int){
		"write":     func(d *logtest.Disk, n int) { d.Fail(logtest.Calls{Kind: logtest.Write, Nth: n}, syscall.EIO) },
		"full":      func(d *logtest.Disk, n int) { d.Fail(logtest.Calls{Kind: logtest.Write, Nth: n}, syscall.ENOSPC) },
		"sync full": func(d *logtest.Disk, n int) { d.Fail(logtest.Calls{Kind: logtest.Sync, Nth: n}, syscall.ENOSPC) },
		"sync":      func(d *logtest.Disk, n int) { d.FailAndForget(logtest.Calls{Kind: logtest.Sync, Nth: n}, syscall.EIO) },
	} {
		for nth, failed := 1, true; failed; nth += step {
			n := newNode(t, manual)
			p := threeProducers(n)
			fail(n.disk, nth)
			l := ledger{fates: map[string]fate{}}
			l.run(n, p)
			failed = n.disk.Failed() > 0
			for disk := range n.disk.States(2, 1) {
				requireWhole(t, disk, l.fates, fmt.Sprint(name, " ", nth))
			}
			n.shut()
		}
	}
}
