package refetch

import (
	"errors"
	"math"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// truncatedAt returns the offset from which the copy may have records that a truncation has removed since the
// last shipment. The log may have other records at those offsets. It returns math.MaxInt64 if there was no
// such truncation.
func (l *Log) truncatedAt() (offset int64) {
	st := l.Files.State
	switch n := st.Truncations - l.Copy.Log.Truncations; {
	case n <= 0:
		return math.MaxInt64
	case n == 1:
		offset = st.TruncatedTo
	default: // the state has only the last offset, but a truncation changes its segment and all later ones
		for _, s := range l.shippedSegments() {
			if s.shipped.Size > 0 && l.isUnchanged(s.base) {
				offset = max(offset, s.next)
			}
		}
	}
	if st.Offloaded { // offloaded segments cannot be truncated
		offset = max(offset, st.LogStartOffset)
	}
	return offset
}

// mayBeTruncated reports whether a truncation since the last shipment may explain why records of s are absent.
func (l *Log) mayBeTruncated(s stored) bool {
	return l.Copy != nil && l.Files.State.Truncations > l.Copy.Log.Truncations && s.next > l.durableEnd()
}

var errEndOfValidBatches = errors.New("the valid batches end here")

// withoutTruncated returns s with a shipped version that ends before the first truncated batch. It reads that
// version, so it is called only when the segment is needed.
func (l *Log) withoutTruncated(s stored) (stored, error) {
	if !s.truncated {
		return s, nil
	}
	valid := *s.shipped
	valid.Size = 0
	remote := l.Store.Open(l.Ctx, layout.LogName(s.base), *s.shipped)
	err := tier.EachBatch(remote, s.base, segment.Unbounded.Upper, s.shipped.Size, func(b record.Batch, position int64, damage *segment.CorruptionError) error {
		if damage != nil || b.NextOffset() > s.next {
			return errEndOfValidBatches
		}
		valid.Size = position + int64(b.Size())
		return nil
	})
	if errors.Is(err, errEndOfValidBatches) || isBadCopy(err) {
		err = nil
	}
	s.shipped, s.truncated = &valid, false
	return s, err
}
