package reading

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/segment"
)

// abortedFrom appends to dst the aborted transactions that have records in [from, to). The caller has
// acquired s, the segment that holds the offset `from`.
func (l *Reader) abortedFrom(dst []segment.AbortedTxn, v *View, s *segment.Segment, from, to int64, a tier.Access) ([]segment.AbortedTxn, error) {
	if s.Source() == nil {
		if !v.Set.Has(s) {
			return dst, ErrStale
		}
		dst, err := replay.Listed(dst, v.Set, s, from, to, l.acquireHere)
		if err == nil {
			// Check that compaction has not replaced s. Once compaction has removed a transaction's
			// records, the indexes of later segments stop listing that transaction.
			err = s.Hooks().CheckName()
		}
		return dst, err
	}
	if !v.Offloads() || !v.Remote.Has(tier.FileOf(s).Segment) || s.Base() >= v.Local {
		return dst, ErrStale
	}
	a.Closed = l.Stop
	dst, complete, err := l.Log.Store().Aborted(a, dst, v.Remote, from, to, v.Local)
	if err != nil || complete {
		return dst, err
	}
	first := v.Set.Floor(v.Local)
	if err := l.acquireHere(first); err != nil {
		return dst, err
	}
	defer first.Release()
	return replay.Listed(dst, v.Set, first, from, to, l.acquireHere)
}

// AbortedAcross returns the aborted transactions that begin below an offset, and have their marker at or after it. The
// offset must not be offloaded.
func (l *Reader) AbortedAcross(offset int64) ([]segment.AbortedTxn, error) {
	v := l.View.Load()
	s := v.Set.Floor(offset)
	if s == nil {
		return nil, ErrStale
	}
	if err := l.acquireHere(s); err != nil {
		return nil, err
	}
	defer s.Release()
	aborted, err := l.abortedFrom(nil, v, s, offset, offset+1, tier.Access{})
	return slices.DeleteFunc(aborted, func(t segment.AbortedTxn) bool { return t.FirstOffset >= offset || t.LastOffset < offset }), err
}

// NotAborted returns false if the record at offset was aborted by a marker with an offset < end.
func (l *Reader) NotAborted(offset, end int64) (bool, error) {
	r := lookup.Get()
	defer r.Put()
	if err := l.seek(&r.Scan, offset); err != nil {
		return false, err
	}
	s := r.Scan.Segment()
	defer s.Release()
	b, err := r.Scan.Checked()
	switch {
	case err != nil:
		return false, err
	case !b.IsTransactional():
		return true, nil
	}
	aborted, err := l.abortedFrom(nil, l.View.Load(), s, offset, offset+1, tier.Access{})
	return err == nil && !slices.ContainsFunc(aborted, func(t segment.AbortedTxn) bool {
		return t.ProducerID == b.ProducerID() && t.FirstOffset <= offset && offset < t.LastOffset && t.LastOffset < end
	}), err
}

// spans are the offsets from the first record to the marker of some transactions, in order and without overlaps.
type spans []segment.OffsetRange

func spansOf(txns []segment.AbortedTxn) spans {
	all := make(spans, len(txns))
	for i, t := range txns {
		all[i] = segment.OffsetRange{First: t.FirstOffset, Next: t.LastOffset + 1}
	}
	slices.SortFunc(all, func(a, b segment.OffsetRange) int { return cmp.Compare(a.First, b.First) })
	merged := all[:0]
	for _, r := range all {
		if n := len(merged); n > 0 && r.First <= merged[n-1].Next {
			merged[n-1].Next = max(merged[n-1].Next, r.Next)
		} else {
			merged = append(merged, r)
		}
	}
	return merged
}

// next returns the lowest offset in s that is at or above offset, or math.MaxInt64.
func (s spans) next(offset int64) int64 {
	i := sort.Search(len(s), func(i int) bool { return s[i].Next > offset })
	if i == len(s) {
		return math.MaxInt64
	}
	return max(offset, s[i].First)
}
