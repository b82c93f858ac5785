package mirror

import (
	"context"
	"iter"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// interrupted is a source log that calls one function before each iteration, and another after it.
type interrupted struct {
	Log
	before, after func()
}

func (l interrupted) Batches(ctx context.Context, from, to int64, committed bool) iter.Seq2[record.Batch, error] {
	return func(yield func(record.Batch, error) bool) {
		l.before()
		defer l.after()
		l.Log.Batches(ctx, from, to, committed)(yield)
	}
}

func TestACopyDoesNotPassRecordsAboveALoweredWatermark(t *testing.T) {
	log, err := seglog.Open(t.TempDir(), seglog.Options{Replicated: true})
	require.NoError(t, err)
	defer log.Close()
	for range 10 {
		_, err := log.Append([]seglog.Record{{Value: []byte("v")}}, nil)
		require.NoError(t, err)
	}
	watermark := func(offset int64) func() {
		return func() {
			_, err := log.SetHighWatermark(offset)
			require.NoError(t, err)
		}
	}
	for _, c := range []struct{ during, after int64 }{{10, 10}, {5, 5}, {5, 10}, {0, 10}} {
		watermark(10)()
		p := &partition{log: interrupted{Local{Log: log, Sync: true}, watermark(c.during), watermark(c.after)}, stop: 10, until: 10}
		p.bounds, err = p.log.Bounds()
		require.NoError(t, err)
		sh := &shipment{source: p, cursor: cursor{Last: -1}}
		s := &clusterSink{clusterTarget: &clusterTarget{}, c: &Copier{}, positions: map[offsetslog.TopicPartition]*position{{}: {cursor: sh.cursor}}}
		s.packer.begin(usualBatch, 1)
		require.NoError(t, s.pack(t.Context(), sh, usualBatch))
		require.Equal(t, c.during, sh.cursor.Next)
	}
}
