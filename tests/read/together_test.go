package read_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/record"
)

// numbered is the record at an offset. Its timestamp and its key tell the offset.
func numbered(offset int64, value []byte) seglog.Record {
	return seglog.Record{Timestamp: 1 + offset, Key: fmt.Append(nil, offset), Value: value}
}

func checkNumbered(r seglog.Record, offset int64, err error) error {
	if err == nil && (r.Offset != offset || r.Timestamp != 1+offset || string(r.Key) != fmt.Sprint(offset)) {
		return fmt.Errorf("got offset %d with time %d and key %q, want offset %d", r.Offset, r.Timestamp, r.Key, offset)
	}
	return err
}

// checkRun checks the first n records, which begin at the offset `from` and differ by `step`.
func checkRun(records iter.Seq2[seglog.Record, error], from, step, n int64) error {
	for r, err := range records {
		if err = checkNumbered(r, from, err); err != nil || n == 1 {
			return err
		}
		from, n = from+step, n-1
	}
	return fmt.Errorf("the iteration ends before offset %d", from)
}

// everyReader has a read of each kind. `at` is at least 100 offsets away from both ends of the log.
var everyReader = map[string]func(ctx context.Context, l *seglog.Log, at int64) error{
	"get": func(_ context.Context, l *seglog.Log, at int64) error {
		r, err := l.Get(at)
		return checkNumbered(r, at, err)
	},
	"time": func(_ context.Context, l *seglog.Log, at int64) error {
		r, _, err := l.RecordForTime(1 + at)
		return checkNumbered(r, at, err)
	},
	"key": func(ctx context.Context, l *seglog.Log, at int64) error {
		key := fmt.Append(nil, at)
		r, _, err := l.LatestByKey(ctx, key)
		return errors.Join(checkNumbered(r, at, err), checkRun(l.RecordsByKey(ctx, key, nil), at, 1, 1))
	},
	"forwards": func(ctx context.Context, l *seglog.Log, at int64) error {
		return checkRun(l.Records(ctx, 0, nil), 0, 1, at)
	},
	"backwards": func(ctx context.Context, l *seglog.Log, _ int64) error {
		end := l.Offsets().End
		return checkRun(l.RecordsBackward(ctx, 0, &seglog.IterOptions{To: end}), end-1, -1, end)
	},
	"pages": func(ctx context.Context, l *seglog.Log, at int64) (err error) {
		for i := int64(0); i < 100 && err == nil; i += 10 {
			err = errors.Join(checkRun(l.Records(ctx, at+i, nil), at+i, 1, 10),
				checkRun(l.RecordsBackward(ctx, 0, &seglog.IterOptions{To: at - i}), at-i-1, -1, 10))
		}
		return err
	},
	"cursor": func(ctx context.Context, l *seglog.Log, at int64) (err error) {
		c := l.Cursor(nil)
		c.Seek(ctx, at)
		for i := 0; i < 150 && err == nil; i++ {
			err = checkNumbered(c.Record(), at, c.Err())
			if i < 50 {
				c.Next(ctx)
				at++
			} else {
				c.Prev(ctx)
				at--
			}
		}
		return errors.Join(err, c.Close())
	},
	"count": func(ctx context.Context, l *seglog.Log, at int64) error {
		n, err := l.Count(ctx, at/2, &seglog.IterOptions{To: at})
		if err == nil && n != at-at/2 {
			return fmt.Errorf("%d records from offset %d to %d", n, at/2, at)
		}
		return err
	},
	"read": func(_ context.Context, l *seglog.Log, at int64) error {
		res, err := l.Read(at, 100_000, nil)
		if err != nil {
			return err
		}
		b, err := record.Parse(res.Batches)
		if err == nil && (b.BaseOffset() > at || b.LastOffset() < at) {
			return fmt.Errorf("got offsets %d to %d for offset %d", b.BaseOffset(), b.LastOffset(), at)
		}
		return err
	},
}

// With these limits, readers keep closing and unmapping each other's segments. The log is long enough for a pass
// backwards to read ahead. This test is meant for the race detector.
func TestAllReadersRunTogetherWithinSmallLimits(t *testing.T) {
	previous := seglog.SetMappingLimits(seglog.MappingLimits{Count: 3})
	t.Cleanup(func() { seglog.SetMappingLimits(previous) })
	opts := testkit.Quick
	opts.SegmentBytes, opts.MaxOpenSegments, opts.LookupBytes, opts.KeyIndex = 1<<20, 2, 64<<10, true
	l, value := testkit.OpenLog(t, t.TempDir(), opts), make([]byte, 2000)
	appendBatch := func() error {
		records := make([]seglog.Record, []int{1, 1, 3, 20}[rand.IntN(4)])
		for i := range records {
			records[i] = numbered(l.Offsets().End+int64(i), value)
		}
		_, err := l.Append(records, nil)
		return err
	}
	for l.Offsets().End < 5000 {
		require.NoError(t, appendBatch())
	}

	// All go on until the slowest one has made its rounds.
	var unfinished, running sync.WaitGroup
	done, finish := context.WithCancel(t.Context())
	repeat := func(name string, do func() error) {
		unfinished.Add(1)
		finished := sync.OnceFunc(unfinished.Done)
		running.Go(func() {
			defer finished()
			for round := 1; done.Err() == nil && assert.NoError(t, do(), name); round++ {
				if round == effort.Size(10, 100) {
					finished()
				}
				runtime.Gosched()
			}
		})
	}
	for name, read := range everyReader {
		repeat(name, func() error { return read(t.Context(), l, 100+rand.Int64N(l.Offsets().End-200)) })
	}
	repeat("append", func() error {
		if l.Offsets().End > 10_000 { // or the passes would take ever longer
			return nil
		}
		return appendBatch()
	})
	unfinished.Wait()
	finish()
	running.Wait()
}
