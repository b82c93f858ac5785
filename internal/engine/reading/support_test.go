package reading

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// testLog implements Log on real segments, which the test writes.
type testLog struct {
	*Reader
	t       *testing.T
	dir     string
	opts    segment.Options
	codec   record.Codec
	damaged []error

	onAcquire func() // runs before a reader gets a segment
}

func newTestLog(t *testing.T, opts segment.Options) *testLog {
	l := &testLog{t: t, dir: t.TempDir(), opts: opts}
	l.Reader = &Reader{Log: l, View: new(atomic.Pointer[View]), End: new(atomic.Int64), Changes: new(waiting.Signal)}
	l.View.Store(&View{Set: segmentset.New([]*segment.Segment{l.create()})})
	return l
}

func (l *testLog) create() *segment.Segment {
	s, err := segment.Create(l.dir, l.End.Load(), l.opts)
	require.NoError(l.t, err)
	l.t.Cleanup(func() { _ = s.Retire() }) // some tests damage the files
	return s
}

func (l *testLog) publish(change func(*View)) {
	v := *l.View.Load()
	change(&v)
	l.View.Store(&v)
}

func valueAt(offset int64) []byte { return fmt.Appendf(nil, "%0100d", offset) }

func timeAt(offset int64) int64 { return 1000 + offset }

// add appends batches of the given numbers of records.
func (l *testLog) add(batches ...int) {
	for _, n := range batches {
		first := l.End.Load()
		b := record.NewBuilder(record.BuilderOptions{BaseOffset: first, Codec: l.codec})
		for offset := first; offset < first+int64(n); offset++ {
			require.NoError(l.t, b.Append(record.Record{Timestamp: timeAt(offset), Value: valueAt(offset)}))
		}
		bytes, err := b.Build()
		require.NoError(l.t, err)
		require.NoError(l.t, l.set().Active.Append(segment.Set{Bytes: bytes}))
		l.End.Add(int64(n))
	}
}

func (l *testLog) roll() {
	require.NoError(l.t, l.set().Active.Seal())
	l.publish(func(v *View) { v.Set = v.Set.With(l.create()) })
}

func (l *testLog) truncate(offset int64) {
	require.NoError(l.t, l.set().Active.TruncateTo(offset))
	l.End.Store(offset)
	l.publish(func(v *View) { v.Truncate(offset) })
}

func (l *testLog) Closed() error          { return nil }
func (l *testLog) Limit(Limit) int64      { return l.End.Load() }
func (l *testLog) LoadProducers() error   { return nil }
func (l *testLog) SettledEnd() int64      { return l.End.Load() }
func (l *testLog) MaxDecompressed() int64 { return 0 }
func (l *testLog) Store() *tier.Cache     { return nil }

func (l *testLog) Manifest() *manifest.Manifest    { return new(manifest.Manifest) }
func (l *testLog) ListTimes(int64, manifest.Times) {}
func (l *testLog) IsTimedFrom(int64) bool          { return false }

func (l *testLog) OpenSince(int64) (int64, bool) { return 0, false }
func (l *testLog) Hanging(int64) error           { return nil }

func (l *testLog) Acquire(s *segment.Segment, _ bool) error {
	if l.onAcquire != nil {
		l.onAcquire()
	}
	return s.Acquire()
}

var errWouldWait = errors.New("the reader waits for an append")

func (l *testLog) Wait(context.Context, int64, int64, Limit) (bool, error) {
	return false, errWouldWait
}

func (l *testLog) Retry(a Attempt, err error) (Attempt, error) {
	if errors.Is(err, ErrStale) {
		return l.newAttempt(), nil
	}
	return a, err
}

func (l *testLog) Damaged(err error) error {
	if errors.Is(err, segment.ErrCorrupt) {
		l.damaged = append(l.damaged, err)
	}
	return err
}

// collect runs an iteration, checks each record, and calls step after it. It returns the offsets and the error.
func (l *testLog) collect(iterate iteration, from int64, opts IterOptions, step func(offset int64)) (offsets []int64, failed error) {
	iterate(l.t.Context(), from, opts, func(r record.Record, err error) bool {
		if err != nil {
			failed = err
			return true
		}
		require.Equal(l.t, valueAt(r.Offset), r.Value)
		offsets = append(offsets, r.Offset)
		if step != nil {
			step(r.Offset)
		}
		return true
	})
	return offsets, failed
}

type iteration func(context.Context, int64, IterOptions, func(record.Record, error) bool)

func between(from, to int64) (offsets []int64) {
	for offset := from; offset < to; offset++ {
		offsets = append(offsets, offset)
	}
	return offsets
}
