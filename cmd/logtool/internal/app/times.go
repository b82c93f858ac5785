package app

import (
	"math"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// Times is the range of timestamps that --from @A and --to @B select. The zero value has all.
type Times struct {
	limited      bool
	since, until int64
}

// Split separates the flags that are times from those that are offsets. A time cannot become an offset, because
// timestamps may be out of order.
func (r Range) Split() (offsets Range, times Times, err error) {
	times = Times{r.From.Base == OffsetAtTime || r.To.Base == OffsetAtTime, math.MinInt64, math.MaxInt64}
	if r.From.Base == OffsetAtTime {
		times.since, r.From = r.From.N, OffsetFlag{}
	}
	if r.To.Base == OffsetAtTime {
		times.until, r.To = r.To.N, OffsetFlag{}
	}
	if times.until < times.since {
		err = UsageErrorf("the range ends before it begins: %s is before %s", TimeText(times.until), TimeText(times.since))
	}
	return r, times, err
}

// IsSet reports whether a time was given.
func (t Times) IsSet() bool { return t.limited }

// Ended reports whether the range lies before a time.
func (t Times) Ended(now time.Time) bool { return t.limited && t.until <= now.UnixMilli() }

// Options returns the options for reading the stored batches below an offset, also past damage. The log skips what
// cannot match, but yields whole batches, so test their records with Has.
func (t Times) Options(to int64) *seglog.IterOptions {
	opts := &seglog.IterOptions{To: seglog.Before(to), SkipDamaged: true, Isolation: seglog.ReadUncommitted}
	if t.limited && t.since > math.MinInt64 {
		opts.Since = time.UnixMilli(t.since)
	}
	if t.limited && t.until < math.MaxInt64 {
		opts.Until = time.UnixMilli(t.until)
	}
	return opts
}

// Has reports whether a timestamp is in the range.
func (t Times) Has(timestamp int64) bool {
	return !t.limited || t.since <= timestamp && (timestamp < t.until || t.until == math.MaxInt64)
}

// Touches reports whether a batch has a record in the range. It may have one if it cannot be decoded.
func (t Times) Touches(b record.Batch, it *record.Iterator) bool {
	if !t.limited {
		return true
	}
	for r, err := range b.Records(it) {
		if err != nil || t.Has(r.Timestamp) {
			return true
		}
	}
	return false
}
