package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit/level"
	"github.com/seglog/seglog/internal/testkit/storetest"
	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/txn"
)

// model is what readers of committed records see in a directory.
type model struct {
	Events   map[int64]string  // by offset; retention removes the oldest
	Balances map[string]string // the last value of each key in a compacted topic
	Position int64             // of a group in the events
}

func (m model) clone() model { return model{maps.Clone(m.Events), maps.Clone(m.Balances), m.Position} }

var events = offsetslog.TopicPartition{Topic: "events"}

func openNode(path string, shipping seglog.RemoteOptions) (*embedded.Node, error) {
	return embedded.Open(path, func(o *embedded.Options) {
		o.Dir.Remote, o.Dir.ManualCleaning, o.Dir.Log.SegmentBytes = shipping, true, 64<<10
		limited, compacted := o.Dir.Log, o.Dir.Log
		limited.RetentionBytes, compacted.CleanupPolicy = 300<<10, seglog.CleanupCompact
		o.Dir.Topics = map[string]seglog.Options{"events": limited, "balances": compacted}
	})
}

func observe(t *testing.T, node *embedded.Node) model {
	m := model{Events: map[int64]string{}, Balances: map[string]string{}}
	each := func(topic string, visit func(seglog.Record)) {
		l, err := node.Dir().Partition(topic, 0)
		require.NoError(t, err)
		for r, err := range l.Records(t.Context(), l.Offsets().Start, &seglog.IterOptions{Isolation: seglog.ReadCommitted}) {
			require.NoError(t, err)
			visit(r)
		}
	}
	each("events", func(r seglog.Record) { m.Events[r.Offset] = string(r.Value) })
	each("balances", func(r seglog.Record) { m.Balances[string(r.Key)] = string(r.Value) })
	fetched, err := node.Groups().Fetch(t.Context(), offsetslog.FetchRequest{Group: "billing", Partitions: []offsetslog.TopicPartition{events}})
	require.NoError(t, err)
	m.Position = fetched[0].Offset
	return m
}

// writer runs transactions in a directory that ships, and keeps the model.
type writer struct {
	*embedded.Node
	t                *testing.T
	random           *rand.Rand
	producer         *txn.Producer
	events, balances *seglog.Log
	want             model
}

func startWriter(t *testing.T, shipping seglog.RemoteOptions, from model) *writer {
	path := filepath.Join(t.TempDir(), "data")
	if err := seglog.InitStore(t.Context(), shipping.Store); err != nil {
		require.ErrorIs(t, err, fs.ErrExist) // a successor takes over the store of the first writer
	}
	_, err := seglog.TakeOver(t.Context(), shipping.Store, path, seglog.RestoreFromOptions{})
	require.NoError(t, err)
	w := &writer{t: t, random: rand.New(rand.NewPCG(1+level.Seed(), uint64(from.Position))), want: model{map[int64]string{}, map[string]string{}, 0}}
	w.Node, err = openNode(path, shipping)
	require.NoError(t, err)
	t.Cleanup(func() { w.Close() }) // a fenced writer cannot ship its last point
	if from.Events != nil {
		require.Equal(t, from, observe(t, w.Node))
		w.want = from.clone()
	}
	w.events, err = w.Dir().EnsurePartition("events", 0)
	require.NoError(t, err)
	w.balances, err = w.Dir().EnsurePartition("balances", 0)
	require.NoError(t, err)
	w.producer, err = w.Transactions().Init(t.Context(), "teller", 10*time.Minute)
	require.NoError(t, err)
	return w
}

// begin writes a transaction and leaves it open. It returns the model for after a commit.
func (w *writer) begin() (*txn.Tx, model) {
	ctx, next := w.t.Context(), w.want.clone()
	tx, err := w.producer.Begin(ctx)
	require.NoError(w.t, err)
	key, value := fmt.Sprint("account-", w.random.IntN(4)), strings.Repeat(fmt.Sprintf("%016x", w.random.Uint64()), 2000)
	at, err := tx.Append(ctx, "events", 0, seglog.Record{Value: []byte(value)})
	require.NoError(w.t, err)
	_, err = tx.Append(ctx, "balances", 0, seglog.Record{Key: []byte(key), Value: []byte(value)})
	require.NoError(w.t, err)
	next.Events[at.BaseOffset], next.Balances[key], next.Position = value, value, at.BaseOffset+1
	require.NoError(w.t, tx.SendOffsets(ctx, "billing", nil, offsetslog.Commit{TopicPartition: events, Offset: next.Position, LeaderEpoch: -1}))
	return tx, next
}

// work runs transactions, then compaction and retention, and returns a time whose point has w.want.
func (w *writer) work() time.Time {
	ctx := w.t.Context()
	for i := range 8 {
		if tx, next := w.begin(); i%4 == 2 {
			require.NoError(w.t, tx.Abort(ctx))
		} else {
			require.NoError(w.t, tx.Commit(ctx))
			w.want = next
		}
	}
	require.NoError(w.t, w.Dir().Ship(ctx)) // retention waits for the store
	_, err := w.balances.Compact(ctx, nil)
	require.NoError(w.t, err)
	_, err = w.events.ApplyRetention(ctx)
	require.NoError(w.t, err)
	maps.DeleteFunc(w.want.Events, func(offset int64, _ string) bool { return offset < w.events.Offsets().Start })
	require.NoError(w.t, w.Dir().Ship(ctx))
	return w.Dir().RemoteStats().Point
}

func restore(t *testing.T, store remote.Store, at time.Time) model {
	path := filepath.Join(t.TempDir(), "restored")
	_, err := seglog.RestoreFrom(t.Context(), store, path, seglog.RestoreFromOptions{At: at})
	require.NoError(t, err)
	node, err := openNode(path, seglog.RemoteOptions{})
	require.NoError(t, err)
	defer func() { require.NoError(t, node.Close()) }()
	return observe(t, node)
}

func verify(t *testing.T, store remote.Store) seglog.BackupReport {
	report, err := seglog.VerifyBackup(t.Context(), store, seglog.VerifyBackupOptions{})
	require.NoError(t, err)
	return report
}

// everyPoint restores the points of two writers, of which the second has fenced the first.
func everyPoint(t *testing.T, url string, sync bool) {
	shipping := func() seglog.RemoteOptions {
		return seglog.RemoteOptions{Store: open(t, url), Sync: sync, Interval: 20 * time.Millisecond}
	}
	store, points := open(t, url), map[time.Time]model{}
	old := startWriter(t, shipping(), model{})
	for range 3 {
		at := old.work()
		points[at] = old.want.clone()
	}
	require.Positive(t, old.events.Offsets().Start, "retention has removed records")
	size, err := old.balances.Size()
	require.NoError(t, err)
	require.Less(t, size, int64(12*32_000), "compaction has removed records")
	unfinished, _ := old.begin()
	require.NoError(t, old.Dir().Ship(t.Context()))
	require.Equal(t, old.want, restore(t, store, time.Time{}))

	successor := startWriter(t, shipping(), old.want)
	// The object is large, so that the server rejects it while its bytes still arrive.
	for i := 0; i < 50 && err == nil; i++ {
		_, err = old.events.Append([]seglog.Record{{Value: make([]byte, 60<<10)}}, nil)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := unfinished.Commit(ctx); sync {
		require.Error(t, err)
	}
	require.ErrorIs(t, old.Dir().Ship(ctx), seglog.ErrTakenOver)

	at := successor.work()
	points[at] = successor.want
	require.NoError(t, successor.Close())
	points[time.Time{}] = successor.want
	for at, want := range points {
		require.Equal(t, want, restore(t, store, at), "at %v", at)
	}
	report := verify(t, store)
	require.Empty(t, report.Damage)
	require.Empty(t, report.Gaps)
	require.Greater(t, report.Points, int64(len(points)))
}

// cleanUp lets the window pass, and then damages one of the objects that remain.
func cleanUp(t *testing.T, url string) {
	store := open(t, url)
	w := startWriter(t, seglog.RemoteOptions{Store: open(t, url), Interval: 20 * time.Millisecond, Window: 300 * time.Millisecond}, model{})
	first := w.work()
	keys := func(prefix string) (found []string) {
		for _, o := range storetest.List(t, store, prefix, "") {
			found = append(found, o.Key)
		}
		return found
	}
	firstSegment := func() []string {
		return slices.DeleteFunc(keys("segments/"), func(key string) bool {
			return !strings.HasPrefix(key, "segments/events-") || !strings.Contains(key, "/0/00000000000000000000-")
		})
	}
	interop.Await(t, "the first segment has an object", func() bool { return len(firstSegment()) > 0 })
	interop.Await(t, "the clean-up removes the first segment and point", func() bool {
		w.work()
		_, err := seglog.RestoreFrom(t.Context(), store, "", seglog.RestoreFromOptions{At: first, DryRun: true})
		return len(firstSegment()) == 0 && errors.Is(err, seglog.ErrNoPoint)
	})
	require.NoError(t, w.Dir().RemoteStats().CleanupErr)
	require.NoError(t, w.Close())
	watched := &distant{Store: store}
	require.Equal(t, w.want, restore(t, watched, time.Time{}))
	require.Empty(t, verify(t, store).Damage)

	// Close may have interrupted a merge, whose objects no point needs. The records may be in no segment yet.
	all := slices.Concat(keys("segments/"), keys("packs/"), keys("entries/"))
	needed := slices.DeleteFunc(all, func(key string) bool { _, read := watched.read.Load(key); return !read })
	require.NotEmpty(t, needed)
	victim := needed[0]
	require.NoError(t, store.Delete(t.Context(), victim))
	damage := verify(t, store).Damage
	require.Len(t, damage, 1)
	require.Equal(t, victim, damage[0].Object)
}
