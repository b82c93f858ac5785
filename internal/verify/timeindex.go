package verify

import (
	"github.com/seglog/seglog/internal/files/indexfile"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
)

// timeIndexCheck compares a time index with the log. For each entry, all records at or below the
// entry's offset must have a timestamp <= the entry's timestamp.
type timeIndexCheck struct {
	entries
	again record.Iterator
	// after and afterPos are the offset and the position after the previous intact batch.
	after, afterPos int64
}

func newTimeIndexCheck(s *segmentCheck) timeIndexCheck {
	return timeIndexCheck{entries: entries{
		s: s, of: layout.TimeIndex, kind: "timeindex", words: "timestamp %d at offset %d",
		parse: func(b []byte) pair {
			timestamp, offset := indexfile.TimeEntry(b, s.base)
			return pair{timestamp, offset}
		},
	}}
}

// batch checks the entries whose offsets are below the last offset of b. newest is the largest
// timestamp before b.
func (x *timeIndexCheck) batch(b record.Batch, newest int64) error {
	for x.have && x.entry.value < b.LastOffset() {
		within := newest
		if x.entry.value >= b.BaseOffset() && b.MaxTimestamp() > x.entry.key && !x.s.v.opts.Quick {
			// The entry points into the middle of the batch, as written by brokers before 4.0.
			within = max(within, x.newestUpTo(b, x.entry.value))
		}
		if err := x.compare(within); err != nil {
			return err
		}
	}
	return nil
}

// checkBase warns if the log's last batch follows a gap, and the entry for its timestamp has the offset at which it would
// end without that gap. The directory of a segment.File has no other evidence of a damaged base offset. There is no such
// entry if an earlier batch is as new. It is no proof, because the index may be older than a compaction.
func (x *timeIndexCheck) checkBase(b record.Batch, pos int64) error {
	s, want := x.s, max(x.after, x.s.base)
	followsDamage := pos != x.afterPos // the damaged bytes may have the offsets of the gap
	x.after, x.afterPos = b.NextOffset(), pos+int64(b.Size())
	if !s.last || followsDamage || x.afterPos != s.end || b.BaseOffset() <= want || b.MaxTimestamp() <= s.newest || x.Count == 0 || s.live() {
		return nil
	}
	entry, err := x.read(x.Count - 1)
	if err != nil || entry != (pair{b.MaxTimestamp(), want + b.LastOffset() - b.BaseOffset()}) {
		return err
	}
	return s.report(Warning, "end_offset", pos, want, 0,
		"the last batch begins at offset %d, but the time index has it at %d: its base offset is probably wrong", b.BaseOffset(), want)
}

// newestUpTo returns the largest timestamp among the records of b at or below offset. b must already
// have been decoded successfully.
func (x *timeIndexCheck) newestUpTo(b record.Batch, offset int64) int64 {
	newest := record.NoTimestamp
	for r, err := range b.Records(&x.again) {
		if err != nil || r.Offset > offset {
			break
		}
		newest = max(newest, r.Timestamp)
	}
	return newest
}

// compare checks the current entry against `newest`, the largest timestamp at or below the entry's
// offset, and advances to the next entry.
func (x *timeIndexCheck) compare(newest int64) error {
	if newest > x.entry.key {
		err := x.bad(Damage, "timestamp", x.next-1, x.entry.value, "a record up to offset %d has timestamp %d, above the entry's %d",
			x.entry.value, newest, x.entry.key)
		if err != nil {
			return err
		}
	}
	return x.advance()
}

func (x *timeIndexCheck) finish() error {
	if x.File == nil {
		if x.s.newest < 0 {
			return nil // records without timestamps need no time index
		}
		return x.whole(Warning, "missing", "missing for a segment of %d bytes: look-ups by time scan the segment from its start", x.s.bytes)
	}
	for x.have {
		if err := x.compare(x.s.newest); err != nil {
			return err
		}
	}
	if x.s.live() {
		return x.more()
	}
	if err := x.largest(); err != nil {
		return err
	}
	return x.more()
}

// largest checks that the last entry holds the segment's largest timestamp. Look-ups by time use that
// entry to choose a segment, and the age of a sealed segment is computed from it.
func (x *timeIndexCheck) largest() error {
	severity, _ := x.pastEnd()
	if x.s.left { // sealed but not flushed yet: the next open rebuilds its indexes
		severity = Warning
	}
	switch {
	case x.sound == 0:
		if x.s.newest < 0 || x.s.last && x.s.lastPos <= defaultIndexInterval {
			return nil
		}
		return x.whole(Warning, "empty", "no entries, though the largest timestamp is %d", x.s.newest)
	case x.s.unreadable > 0 && !x.s.torn:
		return nil // the unreadable batches may have had later timestamps
	case x.last.value >= x.s.next:
		return x.bad(severity, "offset", x.lastNumber, x.last.value, "offset %d is past the end of the segment, which ends at %d", x.last.value, x.s.next-1)
	case x.last.key > x.s.newest, x.last.key < x.s.newest && !x.s.last:
		return x.bad(severity, "largest", x.lastNumber, x.last.value, "the last entry has timestamp %d, the largest in the log is %d", x.last.key, x.s.newest)
	}
	return nil
}
