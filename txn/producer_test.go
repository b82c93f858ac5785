package txn

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
)

func TestSecondInitFencesTheFirst(t *testing.T) {
	n := newNode(t, manual)
	old := n.producer("p")
	tx := n.begin(old, "old", a0, b0)
	require.NoError(t, n.begin(n.producer("p"), "new", a0).Commit(ctx))
	_, err := tx.Append(ctx, "a", 1, rec("old"))
	requireError[*FatalError](t, err, ErrFenced)
	requireError[*FatalError](t, tx.Commit(ctx), ErrFenced)
	requireError[*FatalError](t, tx.Abort(ctx), ErrFenced)
	_, err = old.Begin(ctx)
	requireError[*FatalError](t, err, ErrFenced)
	require.Equal(t, []string{"new"}, n.read(a0))
	require.Zero(t, n.log(a1).Offsets().End)
}

func TestProducerGoesOnAfterTimeoutAndExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timedOut := make(chan Metadata, 2)
		n := newNode(t, Options{IDExpiration: 5 * time.Minute, Events: Events{TimedOut: func(m Metadata) { timedOut <- m }}})
		p := n.producer("p")
		for _, silence := range []time.Duration{62 * time.Second, 10 * time.Minute} {
			tx := n.begin(p, "slow", a0)
			time.Sleep(silence) // in the bubble
			require.Equal(t, []TopicPartition{a0}, (<-timedOut).Partitions)
			_, err := tx.Append(ctx, "b", 0, rec("slow"))
			require.ErrorAs(t, err, new(*AbortError))
			require.NotErrorIs(t, err, ErrFenced)
			require.Error(t, tx.Commit(ctx))
			require.NoError(t, tx.Abort(ctx))
			require.NoError(t, n.begin(p, "quick", a0, b0).Commit(ctx))
		}
		require.Equal(t, []string{"quick", "quick"}, n.read(a0))
		require.Equal(t, Stats{IDs: 1, Committed: 2, Aborted: 2, TimedOut: 2}, n.Stats())
		require.EqualValues(t, 49, statePartitions(n.dir)[1])
	})
}

func TestFailedWriteRulesTheCommitOut(t *testing.T) {
	n := newNode(t, manual)
	p := n.producer("p")
	ended, cancel := context.WithCancel(ctx)
	cancel()
	nowhere := at(1)
	nowhere.Partition = -1
	for cause, write := range map[error]func(*Tx){
		seglog.ErrNoPartition:           func(tx *Tx) { tx.Append(ctx, "nope", 0, rec("x")) },
		ErrInternalTopic:                func(tx *Tx) { tx.Append(ctx, offsetslog.Topic, 0, rec("x")) },
		seglog.ErrMessageTooLarge:       func(tx *Tx) { tx.Append(ctx, "b", 0, rec(strings.Repeat("x", 2<<20))) },
		context.Canceled:                func(tx *Tx) { tx.Append(ended, "b", 0, rec("x")) },
		offsetslog.ErrInvalidRequest:    func(tx *Tx) { tx.SendOffsets(ctx, "g", nil, nowhere) },
		offsetslog.ErrIllegalGeneration: func(tx *Tx) { tx.SendOffsets(ctx, "g", &offsetslog.Member{ID: "m"}, at(1)) },
		ErrAborted:                      func(*Tx) { require.NoError(t, n.Abort(ctx, "p")) },
	} {
		tx := n.begin(p, "half", a0)
		write(tx)
		requireError[*AbortError](t, tx.Commit(ctx), cause)
		require.NoError(t, tx.Abort(ended))
	}
	require.NoError(t, n.begin(p, "whole", a0).Commit(ctx))
	require.Equal(t, []string{"whole"}, n.read(a0))
}

func TestMistakesAreFatal(t *testing.T) {
	n := newNode(t, manual)
	for _, id := range []string{"", "\xff", strings.Repeat("x", 1<<15)} {
		_, err := n.Init(ctx, id, 0)
		requireError[*FatalError](t, err, ErrInvalidID)
	}
	for _, timeout := range []time.Duration{-1, 60, 16 * time.Minute} {
		_, err := n.Init(ctx, "p", timeout)
		requireError[*FatalError](t, err, ErrInvalidTimeout)
	}
	p := n.producer("p")
	first := n.begin(p, "")
	_, err := p.Begin(ctx)
	requireError[*FatalError](t, err, ErrInvalidState)
	require.NoError(t, first.Commit(ctx))
	second := n.begin(p, "x", a0)
	_, err = first.Append(ctx, "a", 0, rec("late"))
	requireError[*FatalError](t, err, ErrInvalidState)
	require.NoError(t, first.Abort(ctx))
	require.Equal(t, 1, n.Stats().Open, "an old Tx cannot end the next")
	require.NoError(t, n.Close())
	requireError[*FatalError](t, second.Commit(ctx), seglog.ErrClosed)
	require.Zero(t, n.Stats().Open, "Close aborts")
}

func TestFullDiskDelaysACommit(t *testing.T) {
	n := newNode(t, manual)
	p := n.producer("p")
	tx := n.begin(p, "x", a0, b0)
	n.disk.Fail(logtest.Calls{Kind: logtest.Write}, syscall.ENOSPC)
	requireError[*RetryError](t, tx.Commit(ctx), seglog.ErrNoSpace)
	n.disk.Heal()
	n.disk.Fail(logtest.Calls{Kind: logtest.Write, Name: n.log(a0).Dir() + "/*"}, syscall.ENOSPC)
	require.NoError(t, tx.Commit(ctx), "the decision is on disk")
	require.Equal(t, []string{"x"}, n.read(b0))
	_, err := p.Begin(ctx)
	requireError[*RetryError](t, err, ErrConcurrent)
	require.ErrorIs(t, n.Maintain(ctx), seglog.ErrNoSpace)
	open, err := FindOpen(ctx, n.dir)
	require.NoError(t, err)
	require.Equal(t, Committing, open[0].Status)
	n.disk.Heal()
	require.NoError(t, n.Maintain(ctx))
	require.Equal(t, []string{"x"}, n.read(a0))
	require.EqualValues(t, 2, n.log(b0).Offsets().End, "one marker")
}

func TestBeginRepeatsAnAbortThatFailed(t *testing.T) {
	n := newNode(t, manual)
	p := n.producer("p")
	tx := n.begin(p, "discarded", a0)
	n.disk.Fail(logtest.Calls{Kind: logtest.Write}, syscall.ENOSPC)
	requireError[*RetryError](t, tx.Abort(ctx), seglog.ErrNoSpace)
	_, err := p.Begin(ctx)
	requireError[*RetryError](t, err, seglog.ErrNoSpace)
	n.disk.Heal()
	next := n.begin(p, "kept", a0)
	require.NoError(t, tx.Abort(ctx), "an old Tx cannot end the next")
	require.NoError(t, next.Commit(ctx))
	require.Equal(t, []string{"kept"}, n.read(a0))
}

func TestBeginDoesNotAbortACommitThatIsDecided(t *testing.T) {
	n := newNode(t, manual)
	p := n.producer("p")
	tx := n.begin(p, "x", a0)
	n.disk.Fail(logtest.Calls{Kind: logtest.Sync, Name: filepath.Dir(n.log(a0).Dir()) + "/" + Topic + "-*/*"}, syscall.EIO)
	require.ErrorIs(t, tx.Commit(ctx), seglog.ErrUnconfirmed)
	require.ErrorIs(t, tx.Abort(ctx), seglog.ErrUnconfirmed)
	_, err := p.Begin(ctx)
	require.Same(t, errStillOpen, err)
}

func TestDeletedPartitionHoldsUpNoCommit(t *testing.T) {
	n := newNode(t, manual)
	tx := n.begin(n.producer("p"), "x", a0, b0)
	require.NoError(t, n.dir.DeletePartition("a", 0))
	require.NoError(t, tx.Commit(ctx))
	require.Equal(t, []string{"x"}, n.read(b0))
	require.Zero(t, n.Stats().Open)
}

func TestCommitSyncsTheInput(t *testing.T) {
	n := newNode(t, manual)
	in, err := n.dir.CreatePartition(input.Topic, 0, nil)
	require.NoError(t, err)
	_, err = in.Append([]seglog.Record{rec("x")}, nil)
	require.NoError(t, err)
	tx := n.begin(n.producer("p"), "")
	require.NoError(t, tx.SendOffsets(ctx, "g", nil, at(1)))
	require.NoError(t, tx.Commit(ctx))
	require.EqualValues(t, 1, in.Offsets().Durable)
}

func TestRivalsForOneIDTearNoTransaction(t *testing.T) {
	n := newNode(t, Options{Partitions: 2, CheckInterval: time.Millisecond})
	var wg sync.WaitGroup
	committed := make(chan string, 6*40)
	for worker := range 6 {
		wg.Go(func() {
			for round := range 40 {
				value := fmt.Sprint(worker, "/", round)
				tx, err := n.producer(fmt.Sprint(worker % 4)).Begin(ctx)
				if err == nil {
					tx.Append(ctx, "a", 0, rec(value))
					tx.Append(ctx, "b", 0, rec(value))
					err = tx.Commit(ctx)
				}
				if err == nil {
					committed <- value
				} else {
					assert.ErrorIs(t, err, ErrFenced)
				}
			}
		})
	}
	wg.Wait()
	close(committed)
	var want []string
	for value := range committed {
		want = append(want, value)
	}
	require.ElementsMatch(t, want, n.read(a0))
	require.ElementsMatch(t, want, n.read(b0))
}
