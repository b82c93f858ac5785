package read_test

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/record"
)

// latestCommitted finds each key's last committed record from the markers of the only transactional producer. Unlike
// a committed read, it goes on after the records of an open transaction.
func latestCommitted(ctx context.Context, t require.TestingT, l *seglog.Log) map[string]seglog.Record {
	var committed, open []seglog.Record
	start := l.Offsets().Start
	for b, err := range l.Batches(ctx, start, &seglog.IterOptions{Isolation: seglog.ReadUncommitted}) {
		require.NoError(t, err)
		for r, err := range b.Records(new(record.Iterator)) {
			require.NoError(t, err)
			switch {
			case r.Offset < start:
			case b.IsControl():
				kind, _, err := record.ParseControl(r.Key)
				require.NoError(t, err)
				if kind == record.Commit {
					committed = append(committed, open...)
				}
				open = nil
			case b.IsTransactional():
				open = append(open, r.Clone())
			default:
				committed = append(committed, r.Clone())
			}
		}
	}
	latest := map[string]seglog.Record{}
	for _, r := range committed {
		if r.Offset >= latest[string(r.Key)].Offset {
			latest[string(r.Key)] = r
		}
	}
	return latest
}

func TestTheLatestRecordOfAKeyIsFound(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		opts := testkit.Compacted
		opts.SegmentBytes = 700
		opts.DeleteRetention = -1
		opts.ProducerIDExpiration = math.MaxInt64
		l, err := seglog.Open(t.TempDir(), opts)
		require.NoError(rt, err)
		defer func() { require.NoError(rt, l.Close()) }()
		check := func() {
			want := latestCommitted(t.Context(), rt, l)
			for i := range 9 {
				key := fmt.Sprint("k", i)
				r, found, err := l.LatestByKey(t.Context(), []byte(key))
				require.NoError(rt, err)
				expected, known := want[key]
				require.Equal(rt, known, found, key)
				require.Equal(rt, expected, r)
			}
		}
		draw := func(low, high int, what string) int { return rapid.IntRange(low, high).Draw(rt, what) }
		now := int64(1_000_000)
		for range draw(1, 25, "steps") {
			switch draw(0, 9, "step") {
			case 0:
				now += 10
				testkit.Compact(rt, l, &seglog.CompactOptions{Full: true, Now: time.UnixMilli(now)})
			case 1:
				testkit.Roll(rt, l)
			case 2:
				at := l.Offsets()
				require.NoError(rt, l.ForceTruncateTo(at.Start+int64(draw(0, int(at.End-at.Start), "to"))))
			case 3:
				at := l.Offsets()
				require.NoError(rt, l.DeleteBefore(at.Start+int64(draw(0, int(at.End-at.Start), "before"))))
			case 4:
				_, err := l.EndTransaction(seglog.Producer{ID: 1}, seglog.TransactionResult(draw(0, 1, "commit")), nil)
				require.NoError(rt, err)
			case 5:
				check()
			default:
				var opts seglog.AppendOptions
				if draw(0, 2, "transaction") == 0 {
					opts.Producer = &seglog.Producer{ID: 1, Transactional: true}
					known, err := l.Producers()
					require.NoError(rt, err)
					for _, p := range known {
						opts.Producer.Sequence = p.LastSequence + 1
					}
				}
				value := fmt.Sprint("value ", now)
				if draw(0, 3, "tombstone") == 0 {
					value = ""
				}
				_, err := l.Append([]seglog.Record{testkit.KV(fmt.Sprint("k", draw(0, 7, "key")), value), testkit.KV(fmt.Sprint("k", draw(0, 7, "key")), "second")}, &opts)
				require.NoError(rt, err)
			}
		}
		check()
	})
}

func TestALookupByKeyStopsWhenItsContextIsCancelled(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), testkit.Compacted)
	testkit.Put(t, l, "k", "v")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, _, err := l.LatestByKey(ctx, []byte("k"))
	require.ErrorIs(t, err, context.Canceled)
}
