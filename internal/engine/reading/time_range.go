package reading

import (
	"context"
	"math"
	"slices"

	"github.com/seglog/seglog/internal/base/bound"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file has ranges by time. A walk skips the offsets that time_bounds.go rules out, and its callers drop the other
// records that do not match.

// TimeRange has the timestamps from Oldest to Newest, if Limited is set, and otherwise all.
type TimeRange struct {
	Limited        bool
	Reversed       bool // the caller has passed an end before the start, which is an error
	Oldest, Newest int64
}

func (r TimeRange) has(timestamp int64) bool { return r.Oldest <= timestamp && timestamp <= r.Newest }

func (r TimeRange) match(t *manifest.Times) match {
	switch {
	case max(t.Oldest, r.Oldest) > min(t.Newest, r.Newest):
		return matchNone
	case r.Oldest <= t.Oldest && t.Newest <= r.Newest:
		return matchAll
	}
	return matchSome
}

// filter removes the records that are not in r, in place.
func (r TimeRange) filter(records []record.Record) []record.Record {
	if !r.Limited {
		return records
	}
	for i := range records {
		if !r.has(records[i].Timestamp) {
			return records[:i+len(slices.DeleteFunc(records[i:], func(rec record.Record) bool { return !r.has(rec.Timestamp) }))]
		}
	}
	return records
}

// shortTail is the number of offsets at the log end that are read without a scan for their bounds. Otherwise a reader
// that follows the log would add a block for each append.
const shortTail = 64

// nextStretch returns the first offsets in [from, to) that may have records of r. It scans for the bounds that it needs.
// If a scan fails, the result includes its offsets, so that the caller meets and reports the cause.
func (l *Reader) nextStretch(ctx context.Context, r TimeRange, from, to int64) stretch {
	for scanned := int64(-1); ; {
		v := l.lockAllTimes()
		s := l.times.next(r, from, to)
		l.times.mu.Unlock()
		if s.match != matchUnknown {
			return s
		}
		end := l.End.Load()
		s.to = min(s.to, v.segmentEnd(s.from))
		if s.from == scanned || s.to >= end && end-s.from < shortTail {
			return stretch{s.from, min(s.to, to), matchSome}
		}
		if from = l.skipByIndex(ctx, v, r, s.from, min(s.to, end)); from == s.from {
			l.scanTimes(ctx, v, from, min(s.to, end))
			scanned = from
		}
	}
}

// segmentEnd returns the base offset of the segment after the one with an offset, or math.MaxInt64.
func (v *View) segmentEnd(offset int64) int64 { return v.segmentOf(offset).Next }

func (v *View) segmentOf(offset int64) manifest.Range {
	if v.IsOffloaded(offset) {
		for s := range v.Offloaded(offset) {
			return manifest.Range{First: s.BaseOffset, Next: s.Next}
		}
	}
	s, next := v.Set.FloorAndNext(offset)
	if next == nil {
		return manifest.Range{First: s.Base(), Next: math.MaxInt64}
	}
	return manifest.Range{First: s.Base(), Next: next.Base()}
}

// skipByIndex returns the first offset from `from` on that the time index of its segment does not rule out. The result
// is at most `to`, which is not above that segment's end.
func (l *Reader) skipByIndex(ctx context.Context, v *View, r TimeRange, from, to int64) int64 {
	if r.Oldest <= 0 || ctx.Err() != nil || !l.Log.IsTimedFrom(from) {
		return from
	}
	search := timeSearch{Reader: lookup.Get(), log: l, markers: true}
	defer search.Put()
	search.Records.SetOptions(l.decodeOptions(false))
	defer search.Records.Release()
	at, found, err := search.firstAround(ctx, v, from, r.Oldest)
	switch {
	case err != nil, l.generation() != v.Generation:
		return from
	case found:
		return min(max(from, at.Offset), to)
	}
	return to
}

// firstAround is like first, but searches only the segment with the offset `from`.
func (r timeSearch) firstAround(ctx context.Context, v *View, from, timestamp int64) (segment.TimestampOffset, bool, error) {
	if v.IsOffloaded(from) {
		for s := range v.Offloaded(from) {
			return r.log.firstInRemote(ctx, r, v, s, timestamp)
		}
	}
	s, _ := v.Set.FloorAndNext(from)
	if newest, checked := s.Hooks().CheckedNewest(); checked && newest < timestamp {
		return segment.TimestampOffset{}, false, nil
	}
	return r.firstInSegment(s, timestamp, from, r.log.boundOf(v.Set, s))
}

// scanTimes reads up to one block of the offsets [from, to) of a segment, and keeps the bounds up to the first error.
// It reports whether it has learned any.
func (l *Reader) scanTimes(ctx context.Context, v *View, from, to int64) bool {
	it := l.Iterator(false)
	defer PutIterator(it)
	b, zone := block{Times: manifest.NoTimes(from, from)}, manifest.NoTimes(from, from)
	endZone := func() {
		if zone.First < zone.Next {
			b.Include(zone.Oldest, zone.Newest)
			b.Next, b.zones = zone.Next, append(b.zones, zone)
		}
		zone = manifest.NoTimes(zone.Next, zone.Next)
	}
	complete, bytes, zoneEnd := true, 0, zoneBytes
	l.Batches(ctx, from, IterOptions{Limit: Limit{Isolation: LogEnd}, To: bound.Before(to)}, func(batch record.Batch, err error) bool {
		if complete = err == nil && includeTimes(&zone, batch, it) == nil; !complete {
			return false
		}
		zone.Next = min(to, batch.NextOffset())
		if bytes += batch.Size(); bytes >= zoneEnd {
			endZone()
			zoneEnd = bytes + zoneBytes
		}
		complete = bytes < blockBytes
		return complete
	})
	if complete && l.gapEnd(Attempt{Set: v.Set, Generation: v.Generation}, zone.Next, to) == to { // only a gap is left
		zone.Next = to
	}
	endZone()

	now := l.lockTimes()
	learned := now.Generation == v.Generation && b.First < b.Next
	if learned {
		l.times.put(b)
	}
	l.times.mu.Unlock()
	if s := v.segmentOf(from); learned && b.Next == s.Next && !l.ReadOnly {
		l.listTimes(v, s)
	}
	return learned
}

// includeTimes widens t to the timestamps of the records in b. The header's largest timestamp may be wrong in a batch
// that was copied.
func includeTimes(t *manifest.Times, b record.Batch, it *record.Iterator) error {
	if err := it.Reset(b); err != nil {
		return err
	}
	if all, ok := it.Skim(); ok {
		t.Include(all.Oldest, all.Newest)
		return nil
	}
	for it.Next() {
		t.Include(it.Record().Timestamp, it.Record().Timestamp)
	}
	return it.Err()
}

// listTimes has the times of a sealed segment of v recorded if they are known. Otherwise it returns the first offset
// whose time is not.
func (l *Reader) listTimes(v *View, s manifest.Range) (unknown int64, ok bool) {
	t, unknown, ok := l.knownTimes(s.First, s.Next)
	if ok && t.First < t.Next {
		l.Log.ListTimes(v.Point.Truncations, t)
	}
	return unknown, ok
}

// ListNextTimes takes one step towards recording the times of the sealed segments from the offset `from` to the end of
// the manifest. It returns the offset for the next step, and whether one is needed. It skips a segment that it cannot read.
func (l *Reader) ListNextTimes(ctx context.Context, from int64) (next int64, more bool) {
	v := l.View.Load()
	m := l.Log.Manifest()
	for from = max(from, v.LocalStart()); from < min(m.End(), v.Set.Active.Base()); {
		s := v.segmentOf(from)
		if len(m.TimesWithin(s)) == 0 {
			if unknown, ok := l.listTimes(v, s); !ok && l.scanTimes(ctx, v, unknown, s.Next) {
				return from, true
			}
		}
		from = s.Next
	}
	return from, false
}

// skipUnmatched moves the walk to the next offsets that may have records of its range. It reports false if it has
// moved to the read limit instead.
func (w *walk) skipUnmatched() bool {
	if w.log.generation() != w.generation || w.from < w.log.logStart() {
		return true // the next load deals with that
	}
	to := min(w.to, w.limit())
	if w.from >= to {
		return true
	}
	s := w.log.nextStretch(w.ctx, w.opts.Time, w.from, to)
	if w.log.generation() != w.generation || w.from < w.log.logStart() {
		return true
	}
	if s.from > w.from {
		w.from, w.phase = s.from, seeking
	}
	w.matchesTo = s.to
	return s.match != matchNone
}

// skipUnmatchedBack lowers the cursor's window to the end of the last offsets that may have records of its range.
func (c *Cursor) skipUnmatchedBack(floor int64) {
	for stride := int64(4096); c.window.to > floor; stride = 2 * min(stride, math.MaxInt64/2) {
		from := max(floor, c.window.to-stride)
		last := from
		for at := from; at < c.window.to; {
			s := c.log.nextStretch(&c.ctx, c.opts.Time, at, c.window.to)
			if at = s.to; s.match != matchNone {
				last = s.to
			}
		}
		if last < c.window.to {
			c.window.to, c.window.stride, c.window.position = last, firstPage, 0
		}
		if last > from {
			return
		}
	}
}

// sumMatching is like sum, for a range by time.
func (c *counter) sumMatching(from, to int64) (total int64, _ error) {
	for from < to {
		s := c.log.nextStretch(c.ctx, c.opts.Time, from, to)
		var n int64
		err := c.log.overtaken(from)
		switch {
		case err != nil:
		case s.match == matchAll:
			n, err = c.sum(s.from, s.to)
		case s.match == matchSome:
			n, err = c.decode(s.from, s.to)
		}
		if err != nil {
			return 0, err
		}
		total, from = total+n, s.to
	}
	return total, nil
}

// outside reports whether a record with this timestamp must not be yielded.
func (w *walk) outside(timestamp int64) bool {
	return w.opts.Time.Limited && !w.opts.Time.has(timestamp)
}
