package segment

import "cmp"

// plannedEntry holds the values for one offset index entry and one time index entry.
type plannedEntry struct {
	lastOffset, position int64
	newest               TimestampOffset // a negative timestamp means no time index entry
}

// indexPlan chooses the batches that get entries when indexes are rebuilt. The settings may have changed since the
// batches were appended, so the entries may not fit. The plan then widens the interval, so that they cover the whole
// segment.
type indexPlan struct {
	entries  []plannedEntry
	interval int64
	// before describes the indexes without the planned entries, and after with them.
	before, after indexEnd
}

// indexEnd describes the end of both indexes.
type indexEnd struct {
	position, timestamp  int64 // of the last entries
	offsetRoom, timeRoom int   // how many more entries fit
}

func (e indexEnd) room() int { return min(e.offsetRoom, e.timeRoom) }

// indexEndAt returns the end of indexes with these numbers of entries. The time index keeps a slot for its closing entry.
func (s *Segment) indexEndAt(offsets, times int, position, timestamp int64) indexEnd {
	limit := cmp.Or(s.opts.IndexMaxBytes, defaultIndexMaxBytes)
	return indexEnd{position, timestamp, limit/indexEntrySize - offsets, limit/timeIndexEntrySize - 1 - times}
}

func (s *Segment) emptyIndexes() indexEnd { return s.indexEndAt(0, 0, 0, -1) }

func (s *Segment) planIndexes(end indexEnd) indexPlan {
	return indexPlan{interval: s.opts.IndexIntervalBytes, before: end, after: end}
}

// offer plans an entry for a batch if it begins more than the interval after the last entry.
func (p *indexPlan) offer(e plannedEntry) {
	switch {
	case e.position-p.after.position <= p.interval, p.before.room() <= 0:
	case p.after.room() == 0:
		p.widen(e.position)
		p.offer(e)
	default:
		p.entries = append(p.entries, e)
		p.after.position = e.position
		p.after.offsetRoom--
		if e.newest.Timestamp > p.after.timestamp {
			p.after.timestamp = e.newest.Timestamp
			p.after.timeRoom--
		}
	}
}

// widen chooses an interval at which the bytes up to position take at most half of the room.
func (p *indexPlan) widen(position int64) {
	planned := p.entries
	p.interval = 2 * (position - p.before.position) / int64(p.before.room())
	p.entries, p.after = planned[:0], p.before
	for _, e := range planned {
		p.offer(e)
	}
}
