package tiered_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

// tieredOptions offload every sealed segment. Only calls of Offload and Ship use the store.
func tieredOptions(client *simstore.Client, segmentBytes int64) seglog.Options {
	return seglog.Options{
		Sync: seglog.SyncNever, SegmentBytes: segmentBytes, RetentionTime: -1, Tiered: true, LocalRetentionBytes: 1,
		Remote: seglog.RemoteOptions{Store: client, Interval: time.Hour},
	}
}

// twins are a tiered log and a local log that get the same appends. The local log is the model.
type twins struct {
	t             *testing.T
	store         *simstore.Store
	client        *simstore.Client
	opts          seglog.Options
	tiered, local *seglog.Log
	random        *rand.Rand
	now           int64
	sequences     map[int64]int32
}

func newTwins(t *testing.T, seed uint64, segmentBytes int64) *twins {
	w := &twins{t: t, store: simstore.New(), random: rand.New(rand.NewPCG(seed, 1)), sequences: map[int64]int32{}}
	// Markers get the current time. With an odd seed they are newer than the records, and otherwise older.
	w.now = time.Now().UnixMilli() + []int64{1_800_000, -1_800_000}[seed%2]
	w.client = w.store.Client()
	w.opts = tieredOptions(w.client, segmentBytes)
	w.tiered = testkit.OpenLog(t, filepath.Join(t.TempDir(), "orders-0"), w.opts)
	w.local = testkit.OpenLog(t, t.TempDir(), seglog.Options{Sync: seglog.SyncNever, SegmentBytes: segmentBytes, RetentionTime: -1})
	return w
}

func (w *twins) both(do func(*seglog.Log) error) {
	w.t.Helper()
	require.NoError(w.t, do(w.tiered))
	require.NoError(w.t, do(w.local))
}

// write appends batches of up to maxBatch bytes, with timestamps that repeat and go backwards. Three
// producers have transactions that span segments. All transactions are ended when write returns.
func (w *twins) write(batches, maxBatch int) {
	open := map[int64]bool{}
	end := func(id int64) {
		result := []seglog.TransactionResult{seglog.Commit, seglog.Abort}[w.random.IntN(2)]
		w.both(func(l *seglog.Log) error {
			_, err := l.EndTransaction(seglog.Producer{ID: id}, result, nil)
			return err
		})
		delete(open, id)
	}
	for range batches {
		id := w.random.Int64N(6)
		if open[id] && w.random.IntN(5) == 0 {
			end(id)
			continue
		}
		records := w.records(1+w.random.IntN(4), 1+w.random.IntN(1+maxBatch>>(4*w.random.IntN(3))))
		var opts seglog.AppendOptions
		if id < 3 {
			opts.Producer = &seglog.Producer{ID: id, Sequence: w.sequences[id], Transactional: true}
			open[id], w.sequences[id] = true, w.sequences[id]+int32(len(records))
		}
		w.both(func(l *seglog.Log) error {
			_, err := l.AppendContext(w.t.Context(), records, &opts)
			return err
		})
	}
	for id := range int64(3) {
		if open[id] {
			end(id)
		}
	}
}

func (w *twins) records(n, bytes int) (records []seglog.Record) {
	for range n {
		w.now += int64(w.random.IntN(3))
		value := fmt.Sprintf("%d:%s", w.random.Uint32(), strings.Repeat("x", bytes/n))
		records = append(records, seglog.Record{Timestamp: w.now - int64(w.random.IntN(40)/38*w.random.IntN(500)), Value: []byte(value)})
	}
	return records
}

func (w *twins) offload() seglog.Tiers {
	w.t.Helper()
	require.NoError(w.t, w.tiered.Offload(w.t.Context()))
	return w.tiered.Tiers()
}

// reopen also empties the cache.
func (w *twins) reopen() { w.tiered = testkit.Reopen(w.t, w.tiered, w.opts) }

// contents describes every data record that an iteration yields.
func contents(t *testing.T, l *seglog.Log, from int64, isolation seglog.Isolation) (all []string) {
	t.Helper()
	for r, err := range l.Records(t.Context(), from, &seglog.IterOptions{Isolation: isolation}) {
		require.NoError(t, err)
		all = append(all, describe(r))
	}
	return all
}

func describe(r seglog.Record) string {
	return fmt.Sprintf("%d at %d: %.12s (%d)", r.Offset, r.Timestamp, r.Value, len(r.Value))
}

// requireSameReads compares every kind of read of l with the model.
func (w *twins) requireSameReads(l *seglog.Log) {
	t, at := w.t, w.local.Offsets()
	t.Helper()
	require.Equal(t, [2]int64{at.Start, at.End}, [2]int64{l.Offsets().Start, l.Offsets().End})
	for _, isolation := range []seglog.Isolation{seglog.ReadUncommitted, seglog.ReadCommitted} {
		for _, from := range []int64{seglog.FromStart, at.Start + w.random.Int64N(at.End-at.Start+1)} {
			require.Equal(t, contents(t, w.local, from, isolation), contents(t, l, from, isolation), "%v from %d", isolation, from)
		}
	}
	for offset := at.Start - 1; offset <= at.End; offset++ {
		if at.Start < offset && offset < at.End-1 && !effort.Tries(int(offset)) {
			continue
		}
		want, wantErr := w.local.Get(offset)
		got, err := l.Get(offset)
		require.Equal(t, fmt.Sprint(describe(want), wantErr), fmt.Sprint(describe(got), err))
		if wantErr == nil {
			w.requireSameTime(l, want.Timestamp+offset%2)
		}
		if offset >= at.Start && offset%3 == 0 {
			w.requireSameFetch(l, offset)
		}
	}
	w.requireSameTime(l, 0)
	w.requireSameTime(l, seglog.MaxTimestamp)
}

// requireSameTime compares records, because the markers of the twins have different timestamps.
func (w *twins) requireSameTime(l *seglog.Log, timestamp int64) {
	want, wantFound, wantErr := w.local.RecordForTime(timestamp)
	got, found, err := l.RecordForTime(timestamp)
	require.NoError(w.t, cmp.Or(wantErr, err))
	require.Equal(w.t, fmt.Sprint(describe(want), wantFound), fmt.Sprint(describe(got), found), "time %d", timestamp)
}

func (w *twins) requireSameFetch(l *seglog.Log, offset int64) {
	opts, maxBytes := &seglog.ReadOptions{Isolation: seglog.ReadCommitted, HardLimit: offset%2 == 0}, w.random.IntN(50_000)
	want, wantErr := w.local.Read(offset, maxBytes, opts)
	got, err := l.Read(offset, maxBytes, opts)
	require.NoError(w.t, cmp.Or(wantErr, err))
	require.Equal(w.t, []any{len(want.Batches), want.NextOffset, want.Needed, want.Aborted}, []any{len(got.Batches), got.NextOffset, got.Needed, got.Aborted}, "offset %d", offset)
}

// keysWith returns the keys of the store's objects that have the suffix.
func keysWith(store *simstore.Store, suffix string) (keys []string) {
	for key := range store.Objects() {
		if strings.HasSuffix(key, suffix) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}
