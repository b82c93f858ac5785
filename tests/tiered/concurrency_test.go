package tiered_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/record"
)

// The writer repeats a pattern of 20 offsets, so that each reader knows what every offset holds. A
// transaction has the even offsets from 0 to 16 and its marker at 18. Every third transaction is aborted.
const patternLength = 20

func isMarker(offset int64) bool        { return offset%patternLength == 18 }
func isTransactional(offset int64) bool { return offset%2 == 0 }
func isAborted(offset int64) bool       { return isTransactional(offset) && offset/patternLength%3 == 0 }

// nextVisible returns the first offset from `offset` on that has a record for a reader.
func nextVisible(offset int64, isolation seglog.Isolation) int64 {
	for isMarker(offset) || isolation == seglog.ReadCommitted && isAborted(offset) {
		offset++
	}
	return offset
}

// busyLog is a tiered log with one writer and many readers.
type busyLog struct {
	*seglog.Log
	t     *testing.T
	epoch int64 // the timestamp of offset 0, which is later than the timestamps of all markers
	reads atomic.Int64
}

func (b *busyLog) recordAt(offset int64) seglog.Record {
	return seglog.Record{Offset: offset, Timestamp: b.epoch + offset, Value: fmt.Append(nil, offset, strings.Repeat(".", int(offset*37%1500)))}
}

func (b *busyLog) checkRecord(offset int64, r seglog.Record) error {
	b.reads.Add(1)
	if want := b.recordAt(offset); r.Offset != offset || r.Timestamp != want.Timestamp || string(r.Value) != string(want.Value) {
		return fmt.Errorf("got %s, want offset %d", describe(r), offset)
	}
	return nil
}

// write appends the offsets [from, to).
func (b *busyLog) write(from, to int64) {
	for offset := from; offset < to; offset++ {
		p, err := seglog.Producer{ID: 1, Transactional: true, Sequence: int32(offset/patternLength*9 + offset%patternLength/2)}, error(nil)
		switch {
		case isMarker(offset) && isAborted(offset):
			_, err = b.EndTransaction(p, seglog.Abort, nil)
		case isMarker(offset):
			_, err = b.EndTransaction(p, seglog.Commit, nil)
		case isTransactional(offset):
			_, err = b.Append([]seglog.Record{b.recordAt(offset)}, &seglog.AppendOptions{Producer: &p})
		default:
			_, err = b.Append([]seglog.Record{b.recordAt(offset)}, nil)
		}
		require.NoError(b.t, err)
	}
}

// hasRemoved reports whether retention has removed an offset. A read-only log can see the new log start on
// disk before the writer publishes it, so hasRemoved waits for a removal that is in progress.
func (b *busyLog) hasRemoved(offset int64) bool {
	return offset < b.Offsets().Start || b.DeleteBefore(0) == nil && offset < b.Offsets().Start
}

// ignoreRemoved returns nil if err is an OffsetError for an offset that retention has really removed.
func (b *busyLog) ignoreRemoved(err error) error {
	var out *seglog.OffsetError
	if errors.As(err, &out) && b.hasRemoved(out.Offset) {
		return nil
	}
	return err
}

// iterate requires every record of [from, to) exactly once. It moves the hold along, if there is one.
func (b *busyLog) iterate(ctx context.Context, l *seglog.Log, from int64, o seglog.IterOptions, hold *seglog.Hold) error {
	next := nextVisible(from, o.Isolation)
	for r, err := range l.Records(ctx, from, &o) {
		if err == nil {
			err = b.checkRecord(next, r)
		}
		if err != nil {
			return err
		}
		if next = nextVisible(next+1, o.Isolation); hold != nil {
			hold.Advance(r.Offset)
		}
	}
	if next < o.To {
		return fmt.Errorf("the iteration has ended before offset %d, want %d", next, o.To)
	}
	return nil
}

// fetch reads [from, to) as the server does for a consumer of committed records.
func (b *busyLog) fetch(ctx context.Context, from, to int64) error {
	ring := make(chan struct{}, 1)
	b.Notify(ring)
	defer b.StopNotify(ring)
	for from < to {
		res, err := b.Read(from, 5000, &seglog.ReadOptions{NoWait: true, KeepAborted: true})
		if err != nil {
			return err
		}
		if res.Pending {
			select {
			case <-ring:
				continue
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if len(res.Batches) == 0 {
			return fmt.Errorf("no batch at offset %d", from)
		}
		for rest := res.Batches; len(rest) > 0; from++ {
			batch, err := record.Parse(rest)
			if err != nil {
				return err
			}
			listed := slices.Contains(res.Aborted, seglog.AbortedTransaction{ProducerID: 1, FirstOffset: from - from%patternLength})
			if rest = rest[batch.Size():]; batch.BaseOffset() != from || isTransactional(from) && listed != isAborted(from) {
				return fmt.Errorf("offset %d: got batch %d, and the aborted transactions %v", from, batch.BaseOffset(), res.Aborted)
			}
			b.reads.Add(1)
		}
	}
	return nil
}

func (b *busyLog) findByTime(l *seglog.Log, offset int64) error {
	at, found, err := l.OffsetForTime(b.epoch + offset)
	if err != nil || found && (at.Offset == offset || offset < at.Offset && b.hasRemoved(max(offset, at.Offset-2))) {
		return err
	}
	return fmt.Errorf("the time of offset %d gives %+v, %v", offset, at, found)
}

// readersOf returns every kind of read of l. Each gets the offset of a record, and the last stable offset.
func (b *busyLog) readersOf(ctx context.Context, l *seglog.Log) []func(offset, stable int64) error {
	return []func(offset, stable int64) error{
		func(offset, _ int64) error {
			r, err := l.Get(offset)
			if isAborted(offset) && errors.Is(err, seglog.ErrAborted) {
				r, err = l.GetUncommitted(offset)
			} else if isAborted(offset) && err == nil {
				return fmt.Errorf("a get returns the aborted record at offset %d", offset)
			}
			if err != nil {
				return err
			}
			return b.checkRecord(offset, r)
		},
		func(offset, _ int64) error { return b.findByTime(l, offset) },
		func(offset, stable int64) error {
			return b.iterate(ctx, l, offset, seglog.IterOptions{To: min(stable, offset+200), Isolation: seglog.Isolation(offset % 2)}, nil)
		},
	}
}

// keepReading calls the function `read` with random offsets until ctx ends. Half of the offsets are near
// the local start or the log start, where segments change their tier.
func (b *busyLog) keepReading(ctx context.Context, l *seglog.Log, seed uint64, read func(offset, stable int64) error) {
	random := rand.New(rand.NewPCG(seed, 3))
	for ctx.Err() == nil {
		stable, err := l.LastStableOffset()
		start := l.Offsets().Start
		offset := []int64{start + random.Int64N(30), l.Tiers().LocalStart + random.Int64N(30), start + random.Int64N(max(1, stable-start))}[min(2, random.IntN(4))]
		if offset = nextVisible(offset, seglog.ReadUncommitted); err == nil && offset < stable {
			err = b.ignoreRemoved(read(offset, stable))
		}
		if ctx.Err() == nil && !assert.NoError(b.t, err, "reader %d at offset %d", seed, offset) {
			return
		}
		time.Sleep(time.Millisecond) // leaves time for the writer on a machine with few cores
	}
}

func TestReadersMissNothingDuringTieringAndRetention(t *testing.T) {
	store := simstore.New()
	store.Latency = 200 * time.Microsecond
	opts := tieredOptions(store.Client(), 12_000)
	opts.SegmentIndexBytes, opts.IndexIntervalBytes, opts.RetentionBytes, opts.LocalRetentionBytes = 4096, 1000, 300_000, 20_000
	opts.Remote.Interval, opts.Remote.Window, opts.Remote.CacheBytes = time.Millisecond, 48*time.Millisecond, 1<<20
	b := &busyLog{Log: testkit.OpenLog(t, t.TempDir(), opts), t: t, epoch: time.Now().Add(30 * time.Minute).UnixMilli()}
	other := testkit.OpenLog(t, b.Dir(), seglog.Options{ReadOnly: true, Remote: opts.Remote})
	end := int64(effort.Long(1000, 20_000))

	ctx, stop := context.WithCancel(t.Context())
	var followers, readers sync.WaitGroup
	defer followers.Wait()
	defer readers.Wait()
	defer stop()
	for _, isolation := range []seglog.Isolation{seglog.ReadUncommitted, seglog.ReadCommitted} {
		hold, err := b.Hold(fmt.Sprint(isolation), 0, 0)
		require.NoError(t, err)
		followers.Go(func() {
			if err := b.iterate(ctx, b.Log, 0, seglog.IterOptions{Follow: true, To: end, Isolation: isolation}, hold); ctx.Err() == nil {
				assert.NoError(t, err)
			}
		})
	}
	fetch := func(offset, stable int64) error { return b.fetch(ctx, offset, min(stable, offset+100)) }
	for i, read := range append(b.readersOf(ctx, b.Log), fetch) {
		readers.Go(func() { b.keepReading(ctx, b.Log, uint64(i), read) })
	}
	readers.Go(func() {
		kinds := b.readersOf(ctx, other)
		b.keepReading(ctx, other, 10, func(offset, stable int64) error { return kinds[offset%3](offset, stable) })
	})
	for _, maintain := range []func() error{other.Refresh, func() error { _, err := b.ApplyRetention(t.Context()); return err }} {
		readers.Go(func() {
			for ctx.Err() == nil && assert.NoError(t, maintain()) {
				time.Sleep(5 * time.Millisecond) // an interval of background work
			}
		})
	}
	for from := int64(0); from < end && !t.Failed(); from += 50 {
		b.write(from, from+50)
		for b.Tiers().LocalStart < from-100 && !t.Failed() {
			require.NoError(t, b.RemoteStats().TierErr)
			time.Sleep(time.Millisecond) // the writer must not outrun background tiering
		}
	}
	if !t.Failed() {
		followers.Wait()
	}
	require.Eventually(t, func() bool { // retention and the readers are still running
		return b.Offsets().Start > 0 && b.RemoteStats().Reads.Requests > 0
	}, time.Minute, time.Millisecond)
	stats := b.RemoteStats()
	t.Logf("%d records written, %d read, %d requests of readers", end, b.reads.Load(), stats.Reads.Requests)
}
