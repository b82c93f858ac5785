package segment

import (
	"cmp"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/timeindex"
)

// A bulk load writes long runs of batches with the same timestamp. The time index has one entry for such a
// run, at its start, so a search for the next timestamp would scan the whole run.
//
// Both indexes get their entries at the same batches, and the time index omits an entry only if the largest
// timestamp has not risen. So nothing is newer than the run up to the last offset index entry before the next
// time index entry, and the scan can continue there:
//
//	entry of the run                from      last      next entry
//	| 5 5 5 5 5 5 5 5 | . . . . . . | 5 5 5 5 | 5 5 6 7 |
//
// The indexes have no checksum, so the log must confirm both ends of the run, and the next entry. Otherwise
// the whole run is scanned.

// runWitnesses is the number of batches with the same timestamp that count as the start of a run.
const runWitnesses = 8

// skipRun moves c over the batches whose largest timestamp is `run`, or over some of them. No earlier batch
// is newer than that, and the search is for the later time `wanted`. Errors are left for the scan to report.
func (s *Segment) skipRun(c *Scanner, run, wanted int64) {
	if s.open.index == nil || s.open.time == nil || run >= wanted {
		return
	}
	for range runWitnesses {
		if h, err := c.Header(); err != nil || h.MaxTimestamp != run {
			return
		}
		c.Advance()
	}
	next, ok := s.entryAfter(run)
	if !ok || next.Timestamp < wanted {
		return
	}
	slot, _ := s.open.index.SlotAbove(next.Offset)
	from, _ := s.open.index.IfAt(slot - 2)
	last, ok := s.open.index.IfAt(slot - 1)
	if !ok || from.Position <= c.pos {
		return
	}
	if c.Trace != nil {
		c.Trace.Run(run, next)
	}
	start := c.place()
	if !c.seekRunEnd(run, from, last, next) {
		c.returnTo(start)
		if c.Trace != nil {
			c.Trace.Scan(c.pos)
		}
	}
}

// entryAfter returns the first time index entry that is later than timestamp. After the last entry of the
// offset index, that is the entry that the segment would get next.
func (s *Segment) entryAfter(timestamp int64) (timeindex.Entry, bool) {
	if s.open.time.Len() >= cmp.Or(s.opts.IndexMaxBytes, defaultIndexMaxBytes)/timeIndexEntrySize-1 {
		return timeindex.Entry{}, false // a rebuild may have dropped entries
	}
	newest, known := s.KnownNewest() // first, so that the indexes cover the batches before it
	if e, ok := s.open.time.After(timestamp); ok {
		return e, true
	}
	return timeindex.Entry(newest), known && newest.Offset > s.open.index.LastOffset()
}

// seekRunEnd moves c to the first batch after the run. It reports whether the log confirms the entries: the
// run covers `from` to `last`, and the batch of `next` is the first that reaches its timestamp.
func (c *Scanner) seekRunEnd(run int64, from, last index.Entry, next timeindex.Entry) bool {
	c.moveTo(from.Position)
	if c.Trace != nil {
		c.traceEntry(from.Offset, from)
	}
	if !c.holds(from.Offset) {
		return false
	}
	for h, err := c.Header(); err == nil && h.MaxTimestamp == run; h, err = c.Header() {
		c.Advance()
	}
	end := c.place()
	if c.last < last.Offset || c.SkipOlder(next.Timestamp) != nil {
		return false
	}
	h := c.head
	c.returnTo(end)
	return h.MaxTimestamp == next.Timestamp && h.BaseOffset <= next.Offset && next.Offset <= h.LastOffset
}
