package table_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/table"
)

// follower is a table that is opened and closed at random, and a map that a loop over Watch keeps.
type follower struct {
	readOnly bool
	snapshot string
	log      *seglog.Log
	table    *table.Table[string]

	loop    sync.WaitGroup
	mu      sync.Mutex
	watched map[string]string
}

func (f *follower) open(t *testing.T, writer *seglog.Log) {
	if f.table != nil {
		return
	}
	f.log = writer
	if f.readOnly {
		f.log = testkit.OpenLog(t, writer.Dir(), seglog.Options{ReadOnly: true})
	}
	f.table, f.watched = open(t, f.log, &table.Options{Snapshot: f.snapshot}), map[string]string{}
	f.loop.Go(func() {
		for e, err := range f.table.Watch(context.Background(), "") {
			f.mu.Lock()
			if e.Deleted {
				delete(f.watched, e.Key)
			} else if err == nil {
				f.watched[e.Key] = e.Value
			}
			f.mu.Unlock()
		}
	})
}

func (f *follower) close(t *testing.T) {
	if f.table == nil {
		return
	}
	require.NoError(t, f.table.Close())
	f.loop.Wait()
	if f.readOnly {
		require.NoError(t, f.log.Close())
	}
	f.table = nil
}

func (f *follower) require(t *testing.T, want map[string]string, history []string) {
	require.Equal(t, want, contents(t, f.table), "read-only: %v, after %q", f.readOnly, history)
	testkit.Eventually(t, func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		return maps.Equal(want, f.watched)
	})
}

// scan asks the log for the latest record of each key.
func scan(t *testing.T, l *seglog.Log) map[string]string {
	all := map[string]string{}
	for n := range keys {
		r, found, err := l.LatestByKey(t.Context(), fmt.Append(nil, n))
		require.NoError(t, err)
		if found && r.Value != nil {
			all[string(r.Key)] = string(r.Value)
		}
	}
	return all
}

const keys = 8

// writeInTransaction appends a value or a tombstone to the transaction of a producer.
func writeInTransaction(t *testing.T, l *seglog.Log, id int64, r seglog.Record) {
	producer := &seglog.Producer{ID: id, Transactional: true}
	known, err := l.Producers()
	require.NoError(t, err)
	for _, p := range known {
		if p.ID == id {
			producer.Sequence = p.LastSequence + 1
		}
	}
	_, err = l.Append([]seglog.Record{r}, &seglog.AppendOptions{Producer: producer})
	require.NoError(t, err)
}

func endTransactions(t *testing.T, l *seglog.Log, most int, result seglog.TransactionResult, random *rand.Rand) {
	open, err := l.Transactions()
	require.NoError(t, err)
	for _, i := range random.Perm(len(open))[:min(most, len(open))] {
		(&testkit.Producer{T: t, Log: l, ID: open[i].ProducerID, Txn: true}).End(result)
	}
}

func TestTablesEqualAScanWhateverHappensToTheLog(t *testing.T) {
	for seed := range uint64(max(1, *testkit.Histories/5)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			runHistory(t, rand.New(rand.NewPCG(seed, 126)))
		})
	}
}

func runHistory(t *testing.T, random *rand.Rand) {
	dir, snapshots := filepath.Join(t.TempDir(), "log"), t.TempDir()
	l := testkit.OpenLog(t, dir, testkit.Compacted)
	followers := []*follower{{snapshot: filepath.Join(snapshots, "a")}, {snapshot: filepath.Join(snapshots, "b"), readOnly: true}}
	replace := func(with string) { // as a power loss, an operator or a restore does
		for _, f := range followers {
			f.close(t)
		}
		require.NoError(t, l.Close())
		require.NoError(t, os.RemoveAll(dir))
		if with != "" {
			testkit.CopyDir(t, with, dir)
		}
		l = testkit.OpenLog(t, dir, testkit.Compacted)
		endTransactions(t, l, 3, seglog.Abort, random)
	}
	var history []string
	older := ""
	for step := range 120 {
		key, f := fmt.Sprint(random.IntN(keys)), followers[random.IntN(2)]
		action := []string{
			"put", "put", "put", "put", "put", "delete", "delete", "abort", "expire", "compact", "truncate", "erase",
			"copy", "put back", "close", "close", "compare", "compare", "compare", "re-create",
			"join", "join", "join", "delete in a transaction", "commit", "commit", "retention", "increase",
		}[random.IntN(28)]
		history = append(history, action+" "+key)
		switch action {
		case "put":
			testkit.Put(t, l, key, fmt.Sprint(step))
		case "delete":
			testkit.AppendEach(t, l, seglog.Record{Key: []byte(key)})
		case "join":
			writeInTransaction(t, l, random.Int64N(3), testkit.KV(key, fmt.Sprint(step)))
		case "delete in a transaction":
			writeInTransaction(t, l, random.Int64N(3), seglog.Record{Key: []byte(key)})
		case "commit":
			endTransactions(t, l, 1, seglog.Commit, random)
		case "abort":
			endTransactions(t, l, 1, seglog.Abort, random)
		case "retention":
			stable, err := l.LastStableOffset()
			require.NoError(t, err)
			testkit.DeleteBefore(t, l, min(stable, l.Offsets().Start+random.Int64N(4)))
		case "increase":
			endTransactions(t, l, 3, seglog.Commit, random)
			was := scan(t, l)[key]
			followers[0].open(t, l)
			now, err := followers[0].table.Update(t.Context(), key, func(v string, _ bool) (string, error) { return v + "+", nil })
			require.NoError(t, err)
			require.Equal(t, was+"+", now, "after %q", history)
		case "expire":
			testkit.Compact(t, l, &seglog.CompactOptions{Active: true, DeleteRetention: -1})
		case "compact":
			testkit.Compact(t, l, &seglog.CompactOptions{Active: true})
		case "truncate":
			require.NoError(t, l.TruncateTo(max(l.Offsets().Start, l.Offsets().End-random.Int64N(4))))
			endTransactions(t, l, 3, seglog.Abort, random)
		case "erase":
			endTransactions(t, l, 3, seglog.Commit, random)
			_, err := l.Erase(t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte(key)}})
			require.NoError(t, err)
		case "copy":
			older = testkit.Crash(t, l)
		case "put back":
			if older != "" {
				replace(older)
			}
		case "re-create":
			if random.IntN(3) == 0 {
				replace("")
			}
		case "close":
			f.close(t)
		case "compare":
			f.open(t, l)
			f.require(t, scan(t, l), history)
		}
	}
	for _, f := range followers {
		f.open(t, l)
		f.require(t, scan(t, l), history)
		f.close(t)
	}
}
