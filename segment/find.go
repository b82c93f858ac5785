package segment

import (
	"errors"
	"io"
	"math"
	"sync/atomic"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/timeindex"
)

// SeekOffset positions c at the first batch whose last offset is at or above offset. It returns
// io.EOF if the segment has no such batch; the caller then continues with the next segment. The
// segment must be acquired.
//
// The index gives a position at or before that batch, and headers are scanned from there. If the index
// entry does not lead to a batch that holds the entry's offset, the scan starts at the beginning of the
// segment instead. The scan skips damaged bytes; see SeekBehind.
func (s *Segment) SeekOffset(c *Scanner, offset int64) error {
	return s.SeekBelow(c, offset, Unbounded)
}

// SeekBelow is like SeekOffset, but also takes an upper bound b on the segment's offsets.
func (s *Segment) SeekBelow(c *Scanner, offset int64, b Bound) error {
	entry := s.floor(offset)
	c.Reset(s, entry.Position, s.size.Load())
	c.Bound(b)
	return s.seekFrom(c, offset, entry)
}

// seekFrom implements SeekBelow. c was just reset to the given index entry.
func (s *Segment) seekFrom(c *Scanner, offset int64, entry index.Entry) error {
	end, b := c.end, c.bound
	if c.Trace != nil {
		c.traceEntry(offset, entry)
	}
	if end == 0 && b.Sealed && s.open.index != nil && s.open.index.Len() > 0 {
		// The file was emptied externally. If compaction had emptied it, the index would be empty too.
		return s.corrupt(0, 0, s.base, b.Upper-1, errEmptied)
	}
	if entry.Position == 0 {
		return c.skipTo(offset)
	}
	// The first read happens here and not deep in holds, because each return after a system call is slow.
	first, err := c.window(min(record.HeaderSize, max(0, end-entry.Position)))
	confirmed := err == nil && c.skipFromEntry(first, entry, offset)
	if !confirmed && !c.holds(entry.Offset) {
		c.Reset(s, 0, end)
		c.Bound(b)
		if c.Trace != nil {
			c.Trace.RejectOffsetEntry()
			c.Trace.Scan(0)
		}
	}
	return c.skipTo(offset)
}

// traceEntry records that the search for offset starts a scan at the index entry e.
func (c *Scanner) traceEntry(offset int64, e index.Entry) {
	c.Trace.OffsetIndex(c.seg.open.index, offset, e)
	c.Trace.Scan(c.pos)
}

var errEmptied = errors.New("the log is empty, but its index is not")

// holds moves c to the batch that contains the given offset, and reports whether there is such a batch.
// The offset comes from an index entry, and c starts at that entry's position. The offset is in the
// batch at that position, or in a later batch if several batches were appended as one set.
func (c *Scanner) holds(offset int64) bool {
	if c.skipBelow(offset) != nil {
		return false
	}
	h, err := c.Header()
	return err == nil && h.BaseOffset <= offset
}

// SeekBehind moves c from a damaged batch to the later batch that holds offset. If no valid batch
// after the damage begins at or below offset, the offset may have been in the damaged bytes.
// SeekBehind then returns the argument `damage` and leaves c where it was. The segment must be
// acquired. The cost is at most that of reading the segment up to the target, however much damage
// there is.
func (s *Segment) SeekBehind(c *Scanner, offset int64, damage error) error {
	start := c.place()
	for {
		err := c.SkipDamage()
		if err == nil {
			err = c.skipBelow(offset)
		}
		if errors.Is(err, ErrCorrupt) {
			continue
		}
		if err == nil {
			err = c.beginsAbove(offset)
		}
		if err == nil {
			return nil
		}
		c.returnTo(start)
		if errors.Is(err, io.EOF) || errors.Is(err, ErrCorrupt) {
			return damage
		}
		return err
	}
}

// beginsAbove returns io.EOF if all records of the current batch have offsets greater than offset. A
// legacy wrapper message must be decompressed for this check.
func (c *Scanner) beginsAbove(offset int64) error {
	h, err := c.Header()
	if err != nil || h.BaseOffset <= offset {
		return err
	}
	if h.Magic == record.MagicV2 {
		return io.EOF
	}
	b, err := c.Checked()
	if err != nil {
		return err
	}
	if first, err := b.FirstOffset(nil); err != nil || first > offset {
		return io.EOF
	}
	return nil
}

func (s *Segment) floor(offset int64) index.Entry {
	if s.open.index == nil {
		return index.Entry{Offset: s.base}
	}
	e := s.open.index.Lookup(offset)
	if e.Position >= s.size.Load() { // the entry points past the end of the log
		return index.Entry{Offset: s.base}
	}
	return e
}

// timeBelow returns the last time index entry whose timestamp is strictly less than timestamp. All
// records up to the entry's offset are older than timestamp. An entry with an equal timestamp is not
// used, because a flipped bit in its offset would go undetected if several batches share that
// timestamp.
func (s *Segment) timeBelow(timestamp int64) timeindex.Entry {
	return s.open.time.Lookup(max(timestamp, math.MinInt64+1) - 1)
}

// SeekTime positions c at the first batch whose largest timestamp is at or above timestamp and
// whose last offset is at or above start. It returns io.EOF if there is none. The segment must be
// acquired.
//
// The time index gives an offset below which all records are older than timestamp, and the scan begins
// there. If the index entry does not match its batch, the scan begins at the offset `start` instead.
// A timestamp that may be damaged is a *CorruptionError. A run of equal timestamps is read once; see skipRun.
func (s *Segment) SeekTime(c *Scanner, timestamp, start int64, b Bound) error {
	e := timeindex.Entry{Timestamp: record.NoTimestamp, Offset: s.base}
	if s.open.time != nil {
		e = s.timeBelow(timestamp)
	}
	if c.Trace != nil {
		c.Trace.TimeIndex(s.open.time, timestamp, e.Offset)
	}
	if e.Offset <= start || e.Timestamp < 0 {
		if err := s.SeekBelow(c, start, b); err != nil {
			return err
		}
	} else if !s.seekTimeEntry(c, e, b) {
		if c.Trace != nil {
			c.Trace.RejectTimeEntry()
		}
		if err := s.SeekBelow(c, start, b); err != nil {
			return err
		}
		return c.SkipOlder(timestamp)
	} else {
		c.passIndexed()
	}
	s.skipRun(c, e.Timestamp, timestamp)
	return c.SkipOlder(timestamp)
}

// passIndexed moves past the batch of a time index entry without reading its records, if the next batch
// confirms its size. The entry has confirmed its timestamp.
func (c *Scanner) passIndexed() {
	h, err := c.Header()
	if err != nil {
		return
	}
	if next, ok := c.nextOffset(); ok && next == h.LastOffset+1 {
		c.pass()
	}
}

// seekHeader calls SeekBelow and returns the header of the batch found.
func (s *Segment) seekHeader(c *Scanner, offset int64, b Bound) (record.Summary, error) {
	if err := s.SeekBelow(c, offset, b); err != nil {
		return record.Summary{}, err
	}
	return c.Header()
}

// checkLastTimeEntry reports whether the timestamp in the last time index entry differs from the largest
// timestamp of the entry's batch, and whether the entry lies past the end of the log. This entry gives
// the largest timestamp of the whole segment. If it is wrong, look-ups could skip the segment, or
// retention could delete it. A damaged batch does not count as a contradiction.
func (s *Segment) checkLastTimeEntry() (contradicted, pastEnd bool) {
	last, ok := s.lastTimeEntry()
	if !ok {
		return false, false
	}
	var c Scanner
	h, err := s.seekHeader(&c, last.Offset, Unbounded)
	if errors.Is(err, io.EOF) {
		return !s.opts.ReadOnly, true // a writer may have added the entry after the size was determined
	}
	return err == nil && h.MaxTimestamp != last.Timestamp && c.passChecked() == nil, false
}

// SkipOlder advances to the first batch, from the current one on, whose largest
// timestamp is at or above timestamp. It verifies the checksum of each batch that it passes, because
// nothing else shows that a timestamp is damaged.
func (c *Scanner) SkipOlder(timestamp int64) error {
	for {
		if c.Trace == nil {
			if _, ok := c.Held(); ok && c.head.MaxTimestamp < timestamp {
				c.Advance()
				continue
			}
		}
		if h, err := c.Header(); err != nil || h.MaxTimestamp >= timestamp {
			return err
		}
		if err := c.passChecked(); err != nil {
			return err
		}
	}
}

// passChecked moves past the current batch, unless its largest timestamp may be damaged.
func (c *Scanner) passChecked() error {
	if _, err := c.Checked(); err != nil && !(errors.Is(err, ErrCorrupt) && c.recordsConfirmTime()) {
		return err
	}
	c.Advance()
	return nil
}

func (c *Scanner) recordsConfirmTime() bool {
	b, err := c.Batch()
	return err == nil && confirmsTime(b)
}

// confirmsTime reports whether the records of a damaged batch have the largest timestamp that its header
// states. The two are stored apart, so the damage is then elsewhere, such as in a value.
func confirmsTime(b record.Batch) bool {
	if b.Magic() != record.MagicV2 || b.TimestampType() != record.CreateTime {
		return false
	}
	largest := record.NoTimestamp
	for r, err := range b.Records(nil) {
		if err != nil {
			return false
		}
		largest = max(largest, r.Timestamp)
	}
	return largest > 0 && largest == b.MaxTimestamp() // zeros may have overwritten both
}

// CheckNewest returns a *CorruptionError if a damaged batch at or above the offset `start` may be newer than
// the result of LargestTimestamp. A look-up by time calls it before it passes the segment. It reads the
// batches after the last time index entry, unless an earlier call has succeeded. The segment must be acquired.
func (s segmentHooks) CheckNewest(c *Scanner, start int64, b Bound) error {
	newest, checked := s.Hooks().CheckedNewest()
	if checked {
		return nil
	}
	// An entry with another timestamp may belong to a batch that the file has lost.
	if last, ok := s.lastTimeEntry(); !ok || last != (TimestampOffset{newest, b.Upper - 1}) {
		trace := c.Trace
		c.Trace = nil
		err := s.SeekTime(c, math.MaxInt64, start, b)
		c.Trace = trace
		if err != nil && err != io.EOF {
			return err
		}
	}
	s.newest.Lock()
	defer s.newest.Unlock()
	s.newest.checked = true
	return nil
}

// CheckedNewest returns the largest timestamp, if it is cached and has passed CheckNewest. The segment need
// not be acquired.
func (s segmentHooks) CheckedNewest() (timestamp int64, checked bool) {
	s.newest.Lock()
	defer s.newest.Unlock()
	return s.newest.Timestamp, s.newest.known && s.newest.checked
}

// LargestTimestamp returns the largest timestamp in the segment, and the last offset of the earliest
// batch with that timestamp. It returns {-1, base} if no record has a timestamp. The segment must be
// acquired. For a sealed segment, LargestTimestamp uses the last time index entry. It also scans the
// headers after that entry, in case the index is incomplete. If the index has no entry, it scans all
// headers once.
func (s *Segment) LargestTimestamp(c *Scanner) (TimestampOffset, error) {
	if newest, known := s.Hooks().KnownNewest(); known {
		return newest, nil
	}
	newest := TimestampOffset{-1, s.base}
	// Records were lost, and any of them could have had the largest timestamp.
	if id := &s.open.id; id.shortened && id.lostFrom < id.next {
		return newest, s.corrupt(s.size.Load(), 0, id.lostFrom, id.next-1, errShortened)
	}
	last, ok := s.lastTimeEntry()
	var err error
	if ok {
		newest = last
		err = s.newestAfter(c, &newest)
	} else {
		err = s.scanNewest(c, 0, &newest)
	}
	if err != nil {
		return newest, err
	}
	s.setNewest(newest)
	return newest, nil
}

// newestAfter updates *newest, which holds the last time index entry, from the batches after that
// entry. Those batches can have larger timestamps only if the index has lost trailing entries, a loss
// that the index itself does not reveal. If timestamps increase, this reads only the last few batches.
func (s *Segment) newestAfter(c *Scanner, newest *TimestampOffset) error {
	if err := s.SeekOffset(c, newest.Offset); err != nil && err != io.EOF && !errors.Is(err, ErrCorrupt) {
		return err
	}
	return c.eachGood(func(h record.Summary) { newest.raise(h.MaxTimestamp, h.LastOffset) })
}

// LastOffset returns the last offset of the last batch, or base-1 if the segment is empty. The segment
// must be acquired. It reads the headers from the last index entry on, and skips damage.
func (s *Segment) LastOffset(c *Scanner) (int64, error) {
	size := s.size.Load()
	c.Reset(s, s.floor(math.MaxInt64).Position, size)
	if _, err := c.Header(); errors.Is(err, ErrCorrupt) {
		c.Reset(s, 0, size) // the index entry may be wrong
	}
	last := s.base - 1
	err := c.eachGood(func(h record.Summary) { last = h.LastOffset })
	return last, err
}

// KnownNewest returns the result of LargestTimestamp if it is cached. The segment need not be
// acquired.
func (s segmentHooks) KnownNewest() (newest TimestampOffset, known bool) {
	s.newest.Lock()
	defer s.newest.Unlock()
	return s.newest.TimestampOffset, s.newest.known
}

// WatchNewest is like KnownNewest, for a caller that keeps the timestamp. If the timestamp is known, it
// holds until NewestChanges returns another number than before this call. Use it only for sealed segments.
func (s segmentHooks) WatchNewest() (timestamp int64, known bool) {
	s.newest.Lock()
	defer s.newest.Unlock()
	s.newest.watched = s.newest.known
	return s.newest.Timestamp, s.newest.known
}

// NewestChanges counts how often a result of WatchNewest has become wrong, in any segment. That is rare:
// a sealed segment changes only when it is truncated or found damaged.
func NewestChanges() uint64 { return newestChanges.Load() }

var newestChanges atomic.Uint64

func (s *Segment) lastTimeEntry() (TimestampOffset, bool) {
	if s.open.time == nil {
		return TimestampOffset{-1, s.base}, false
	}
	e, ok := s.open.time.Last()
	if !ok {
		return TimestampOffset{-1, s.base}, false
	}
	return TimestampOffset{e.Timestamp, e.Offset}, ok
}

func (s *Segment) setNewest(t TimestampOffset) { s.changeNewest(t, true) }

// forgetNewest makes the next LargestTimestamp read the files.
func (s *Segment) forgetNewest() { s.changeNewest(TimestampOffset{-1, s.base}, false) }

func (s *Segment) changeNewest(t TimestampOffset, known bool) {
	s.newest.Lock()
	if s.newest.watched && (!known || t != s.newest.TimestampOffset) {
		s.newest.watched = false
		newestChanges.Add(1)
	}
	s.newest.checked = s.newest.checked && known && t.Timestamp >= s.newest.Timestamp
	s.newest.TimestampOffset, s.newest.known = t, known
	s.newest.Unlock()
}

// scanNewest updates *newest from the batches at position pos and later.
func (s *Segment) scanNewest(c *Scanner, pos int64, newest *TimestampOffset) error {
	c.Reset(s, pos, s.size.Load())
	for h, err := range c.All() {
		if err != nil {
			return err
		}
		newest.raise(h.MaxTimestamp, h.LastOffset)
	}
	return nil
}

func (t *TimestampOffset) raise(timestamp, offset int64) {
	if timestamp > t.Timestamp {
		*t = TimestampOffset{timestamp, offset}
	}
}
