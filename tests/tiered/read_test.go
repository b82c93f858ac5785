package tiered_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
)

func TestReadsEqualThoseOfALocalLog(t *testing.T) {
	effort.Slow(t)
	for seed, maxBatch := range []int{300, 20_000, 90_000} {
		w := newTwins(t, uint64(seed), int64(8*maxBatch))
		w.write(300, maxBatch)
		tiers := w.offload()
		require.Greater(t, tiers.OffloadedSegments, 1)
		local, err := filepath.Glob(filepath.Join(w.tiered.Dir(), "*.log"))
		require.NoError(t, err)
		require.Len(t, local, 1)
		w.requireSameReads(w.tiered)

		w.both(func(l *seglog.Log) error { return l.DeleteBefore(tiers.LocalStart / 2) })
		w.reopen()
		w.requireSameReads(w.tiered)
		w.requireSameReads(testkit.OpenLog(t, w.tiered.Dir(), seglog.Options{ReadOnly: true, Remote: w.opts.Remote}))
	}
}

func TestALookUpTakesOneRequestAfterTheIndex(t *testing.T) {
	effort.Slow(t)
	for seed, maxBatch := range []int{2_000, 40_000, 300_000} {
		w := newTwins(t, uint64(2*seed), int64(30*maxBatch+200_000))
		w.write(600, maxBatch)
		local := w.offload().LocalStart
		require.Positive(t, local)
		for b, err := range w.local.Batches(t.Context(), seglog.FromStart, &seglog.IterOptions{To: local}) {
			require.NoError(t, err)
			if b.IsControl() || w.random.IntN(4) > 0 {
				continue
			}
			r, err := w.local.GetUncommitted(b.LastOffset())
			require.NoError(t, err)
			first, _, err := w.tiered.OffsetForTime(r.Timestamp)
			require.NoError(t, err)
			w.requireOneRange(b.LastOffset(), func(l *seglog.Log) (err error) { _, err = l.GetUncommitted(b.LastOffset()); return err })
			w.requireOneRange(first.Offset, func(l *seglog.Log) (err error) { _, _, err = l.OffsetForTime(r.Timestamp); return err })
		}
	}
}

// requireOneRange checks the requests of a look-up that ends at offset, with an empty cache.
func (w *twins) requireOneRange(offset int64, lookUp func(*seglog.Log) error) {
	t := w.t
	batch, err := w.local.Read(offset, 1, &seglog.ReadOptions{Isolation: seglog.ReadUncommitted})
	require.NoError(t, err)
	client, remote := w.store.Client(), w.opts.Remote // the writer's client also counts its background requests
	remote.Store = client
	l, err := seglog.Open(w.tiered.Dir(), seglog.Options{ReadOnly: true, Remote: remote})
	require.NoError(t, err)
	defer l.Close()
	before := len(client.Requests())
	require.NoError(t, lookUp(l))
	requests := client.Requests()[before:]
	require.Len(t, requests, 2, "offset %d", offset)
	require.Equal(t, []string{".indexes", ".log"}, []string{filepath.Ext(requests[0].Key), filepath.Ext(requests[1].Key)})
	records := l.RemoteStats().Reads.Bytes - int64(len(w.store.Objects()[requests[0].Key]))
	require.LessOrEqual(t, records, int64(64<<10+len(batch.Batches)), "offset %d", offset)
	require.NoError(t, lookUp(l))
	require.Len(t, client.Requests(), before+2, "the cache has both ranges")
}

func TestALookUpTakesOneRequestIfItsRangeIsPartlyCached(t *testing.T) {
	const batches = 10
	w := newTwins(t, 1, 1<<20)
	for i := range int64(batches) {
		_, err := w.tiered.Append([]seglog.Record{{Timestamp: w.now + i, Value: make([]byte, 16_000)}}, nil)
		require.NoError(t, err)
	}
	_, err := w.tiered.Roll()
	require.NoError(t, err)
	_, err = w.tiered.Append([]seglog.Record{{}}, nil) // the local retention keeps at least one byte
	require.NoError(t, err)
	require.EqualValues(t, batches, w.offload().LocalStart)

	lookUps := map[string]func(*seglog.Log, int64) (int64, error){
		"offset": func(l *seglog.Log, offset int64) (int64, error) {
			r, err := l.Get(offset)
			return r.Offset, err
		},
		"time": func(l *seglog.Log, offset int64) (int64, error) {
			at, _, err := l.OffsetForTime(w.now + offset)
			return at.Offset, err
		},
	}
	for by, lookUp := range lookUps {
		for pair := range int64(batches * batches) {
			cached, wanted := pair/batches, pair%batches
			l, err := seglog.Open(w.tiered.Dir(), seglog.Options{ReadOnly: true, Remote: w.opts.Remote})
			require.NoError(t, err)
			_, err = lookUp(l, cached)
			require.NoError(t, err)
			before := l.RemoteStats().Reads.Requests
			found, err := lookUp(l, wanted)
			require.NoError(t, err)
			require.Equal(t, wanted, found)
			require.LessOrEqual(t, l.RemoteStats().Reads.Requests-before, int64(1), "by %s: %d after %d", by, wanted, cached)
			require.NoError(t, l.Close())
		}
	}
}
