package reading

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sort"
	"sync"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file tells whether one record is committed, for look-ups. Unlike an iteration, a look-up does not stop at the
// last stable offset.

// Outcome returns nil if the record at offset belongs to no transaction, or to one with a commit marker below `limit`.
// Otherwise it returns fault.ErrAborted or fault.ErrTransactionOpen. If the record is gone, it returns
// fault.ErrNoRecord, or a *fault.OffsetError below the log start.
func (l *Reader) Outcome(ctx context.Context, offset, limit int64) error {
	return l.Log.Damaged(l.Retrying(func() error { return l.outcome(ctx, l.version(), offset, limit) }))
}

// outcome is one attempt of Outcome. It returns ErrStale unless the log still has the version at which the caller has
// read the record. The caller holds no segment.
func (l *Reader) outcome(ctx context.Context, read version, offset, limit int64) error {
	if err := l.Log.LoadProducers(); err != nil {
		return err
	}
	var err error
	if offset >= min(limit, l.lastStable()) || !l.clearlyCommitted(read, offset) {
		err = l.outcomeOfBatch(ctx, read, offset, limit)
	}
	if l.version() != read {
		return ErrStale
	}
	return cmp.Or(l.overtaken(offset), err)
}

// clearlyCommitted reports whether offset is known to lie outside all open and aborted transactions. It reads nothing.
func (l *Reader) clearlyCommitted(v version, offset int64) bool {
	known := l.aborts.find(v, offset)
	return known != nil && known.spans.next(offset) > offset && len(l.View.Load().Undecided) == 0
}

func (l *Reader) outcomeOfBatch(ctx context.Context, read version, offset, limit int64) error {
	r := lookup.Get()
	defer r.Put()
	if err := l.seekBy((*segment.Segment).SeekBelow, &r.Scan, offset, tier.Access{Ctx: ctx}); errors.Is(err, io.EOF) {
		return fault.ErrNoRecord
	} else if err != nil {
		return err
	}
	s := r.Scan.Segment()
	release := sync.OnceFunc(s.Release)
	defer release()
	b, err := r.Scan.Checked()
	switch {
	case err != nil:
		return err
	case b.BaseOffset() > offset && b.Magic() == record.MagicV2, b.Count() == 0:
		return fault.ErrNoRecord
	case !b.IsTransactional():
		return nil
	}
	producer := b.ProducerID()
	for _, t := range l.View.Load().Undecided {
		if t.ProducerID == producer && t.Overlaps(offset, offset+1) {
			return t.Err()
		}
	}
	if offset < l.lastStable() {
		known, err := l.abortsAround(ctx, read, s, offset)
		if err != nil {
			return err
		}
		if known.txns.HoldsOffsets(producer, offset, offset) {
			return fault.ErrAborted
		}
		if limit >= l.End.Load() {
			return nil
		}
	}
	release() // a truncation holds the append lock while it waits for the segment
	return l.unstableOutcome(ctx, producer, offset, limit)
}

// unstableOutcome is the outcome of a producer's transactional record whose marker may not be below limit.
func (l *Reader) unstableOutcome(ctx context.Context, producer, offset, limit int64) error {
	if first, open := l.Log.OpenSince(producer); open && first <= offset {
		return fault.ErrTransactionOpen
	}
	end := l.End.Load()
	counts, err := l.NotAborted(offset, end)
	if err == nil && !counts {
		return fault.ErrAborted
	}
	if err == nil && limit < end {
		err = l.findMarker(ctx, producer, offset, limit)
	}
	l.Log.SettledEnd() // a truncation that has cut the marker has now changed the version
	return err
}

// findMarker returns fault.ErrTransactionOpen unless the producer has a marker in [from, to).
func (l *Reader) findMarker(ctx context.Context, producer, from, to int64) error {
	w := l.walk(ctx, from, IterOptions{Limit: Limit{Isolation: LogEnd}, To: to})
	defer w.finish()
	for w.next() {
		if w.err != nil || w.batch.IsControl() && w.batch.ProducerID() == producer {
			return w.err
		}
	}
	return fault.ErrTransactionOpen
}

// abortsAround returns the aborted transactions in the stable part of s, which is acquired and has the offset.
func (l *Reader) abortsAround(ctx context.Context, read version, s *segment.Segment, offset int64) (*segmentAborts, error) {
	if known := l.aborts.find(read, offset); known != nil {
		return known, nil
	}
	stable := l.lastStable()
	v := l.View.Load()
	known := &segmentAborts{from: s.Base(), to: min(stable, l.boundOf(v.Set, s).Upper)}
	err := known.txns.Collect(known.from, known.to, func(dst []segment.AbortedTxn) ([]segment.AbortedTxn, error) {
		dst, err := l.abortedFrom(dst, v, s, known.from, known.to, tier.Access{Ctx: ctx})
		known.spans, known.size = spansOf(dst), len(dst)+1
		return dst, err
	})
	if err != nil {
		return nil, err
	}
	// Check the limit first and the version second. See walk.collectAborted for the reason.
	if offset >= known.to || l.lastStable() < known.to || l.version() != read {
		return nil, ErrStale
	}
	l.aborts.add(read, known)
	return known, nil
}

// segmentAborts has the aborted transactions with records in the offsets [from, to) of one segment. It is immutable.
type segmentAborts struct {
	from, to int64
	txns     replay.Aborted
	spans    spans
	size     int
}

// maxKnownAborts limits the transactions and segments in a knownAborts, apart from those of the newest entry.
const maxKnownAborts = 1 << 15

// knownAborts saves each look-up a search of the transaction indexes, which may have to visit all later segments.
type knownAborts struct {
	mu       sync.RWMutex
	version  version
	segments []*segmentAborts // in order
	size     int
}

func (k *knownAborts) find(v version, offset int64) *segmentAborts {
	k.mu.RLock()
	defer k.mu.RUnlock()
	i := sort.Search(len(k.segments), func(i int) bool { return k.segments[i].to > offset })
	if k.version != v || i == len(k.segments) || k.segments[i].from > offset {
		return nil
	}
	return k.segments[i]
}

func (k *knownAborts) add(v version, a *segmentAborts) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.version != v || k.size > maxKnownAborts {
		k.version, k.segments, k.size = v, nil, 0
	}
	i, found := slices.BinarySearchFunc(k.segments, a.from, func(b *segmentAborts, from int64) int { return cmp.Compare(b.from, from) })
	if found {
		k.size -= k.segments[i].size
		k.segments[i] = a
	} else {
		k.segments = slices.Insert(k.segments, i, a)
	}
	k.size += a.size
}
