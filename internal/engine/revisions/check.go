package revisions

import (
	"fmt"

	"github.com/seglog/seglog/internal/files/checkpoint"
)

// Checked is a log in which positions are checked.
type Checked interface {
	Log
	// Reflected returns a state whose compactions and erasures the segments reflect. Latest returns the newest one.
	Reflected() checkpoint.State
	Latest() checkpoint.State
	// Expired returns checkpoint.State.Expired, and Harmless the result of the function of that name. Both answer
	// from memory, and wait for nothing.
	Expired() int64
	Harmless() int64
	// NextRecord returns an offset up to which the offsets from position on have no committed record.
	NextRecord(position int64) int64
	// StableAt returns the last stable offset that the log would have if it ended at an offset. It may read a segment.
	StableAt(end int64) int64
}

// Revision is what a reader knew of a log when it was at a position. The package comment describes its text.
type Revision struct {
	id, truncations int64
	last            sample
	epoch           int32
	position, next  int64
	harmless        int64 // the reader has no value that a tombstone below this offset deletes
	erasures        int64
	writer          int64 // of the offset before the position, or 0
}

// unknown is the position of a revision from before release 0.10.0.
const unknown = -1

const revisionFormat = "%d %d %d %d %d %d %d %d %d %d %d %d %d"

func (r Revision) String() string {
	return fmt.Sprintf(revisionFormat, r.id, r.truncations, r.last.offset, r.last.batch, r.epoch,
		r.last.record, r.last.first, r.last.count, r.position, r.next, r.harmless, r.erasures, r.writer)
}

// Parse accepts the texts of all releases.
func Parse(text string) (r Revision, ok bool) {
	fields, _ := fmt.Sscanf(text, revisionFormat, &r.id, &r.truncations, &r.last.offset, &r.last.batch, &r.epoch,
		&r.last.record, &r.last.first, &r.last.count, &r.position, &r.next, &r.harmless, &r.erasures, &r.writer)
	if r.last.offset == 0 && r.last.count == 0 {
		r.last.record, r.last.count = r.last.batch, 1
	}
	if fields < 9 {
		r.position = unknown
	}
	return r, fields >= 5
}

// Begin returns the revision of a reader that has read nothing. Compaction has left one record of each key below the
// first dirty offset, so that reader will see no value that a tombstone there deletes.
func Begin(l Checked) Revision {
	id, _ := l.Stored()
	st := l.Reflected()
	r := Revision{id: id, truncations: l.Truncations(), harmless: Harmless(st), erasures: st.Erasures}
	r.last.offset, r.epoch, r.position = -1, -1, l.Start()
	return r
}

// Harmless returns the offset below which a reader that begins now needs no tombstone.
func Harmless(st checkpoint.State) int64 { return max(st.FirstDirty, st.Expired) }

// Of returns the revision of a reader that has read the log as it is now, up to a position.
func Of(l Checked, position int64) Revision {
	r := Begin(l)
	if position > 0 { // it may have begun before the last compaction
		r.harmless = l.Reflected().Expired
	}
	return r.at(l, position)
}

func (r Revision) at(l Checked, position int64) Revision {
	last, ok := sampleAt(l, position-1, 0)
	if !ok {
		last.offset = -1
	}
	_, m := l.Stored()
	r.last, r.epoch, r.writer = last, l.LeaderEpochAt(position-1), m.WriterOf(position-1)
	r.position, r.next = position, l.NextRecord(position)
	return r
}

// Position returns the offset at which the revision was taken.
func (r Revision) Position() int64 { return r.position }

// Changes is what has happened to a log since a revision, as far as it concerns a reader at a position.
type Changes struct {
	// Kept is the offset from which the log may have other records than the reader has seen, or Unchanged. It is 0 if
	// nothing shows where they begin.
	Kept      int64
	Recreated bool
	// Deleted says that records which the reader has yet to read are below the log start.
	Deleted bool
	// Expired says that compaction has removed a tombstone which the reader may need.
	Expired bool
	// Erased says that the reader may have a record which has been erased.
	Erased bool
	// Start and End are the bounds of the log. Unread is the first offset in it that the reader has yet to read.
	Start, End, Unread int64
	// Now is the revision at Unread.
	Now Revision
}

// Check compares a log with the revision `was`. The reader has read on from there to `position`.
func Check(l Checked, position int64, was Revision) Changes {
	if was.position == unknown {
		was.position = position
	}
	now := Begin(l).at(l, position) // first, so that the next check finds what changes during this one
	c := Changes{End: l.End()}
	c.Kept, c.Recreated = was.replaced(l, position, c.End)
	if c.Kept > 0 && c.Kept <= c.End && now.truncations != was.truncations { // a removed marker opens its transaction again
		c.Kept = l.StableAt(c.Kept)
	}
	st := l.Latest()
	c.Start = l.Start()
	from := min(position, c.Kept)
	if position == was.position {
		c.Deleted = min(max(position, was.next), c.Kept) < c.Start
	} else {
		c.Deleted = from < c.Start
	}
	if from > 0 {
		now.harmless = min(was.harmless, c.Kept)
		c.Expired = misses(st.Expired, min(from, was.position), now.harmless)
		c.Erased = from > st.ErasedSince(was.erasures)
	}
	if c.Expired {
		now.harmless = st.Expired
	}
	c.Unread = max(from, c.Start)
	if c.Unread != position {
		now = now.at(l, c.Unread)
	}
	c.Now = now
	return c
}

// misses reports whether a reader at a position may need a tombstone that has expired.
func misses(expired, position, harmless int64) bool { return expired > max(position, harmless) }

// ReplacedSince returns Changes.Kept and Changes.Recreated for the position of a revision.
func ReplacedSince(l Log, was Revision) (offset int64, recreated bool) {
	if was.position == unknown {
		was.position = was.last.offset + 1
	}
	return was.replaced(l, was.position, l.End())
}

// replaced takes the log end from before its call, because a truncation is recorded before the end moves.
func (r Revision) replaced(l Log, position, end int64) (kept int64, recreated bool) {
	if replaces(l, r.id) {
		return 0, true
	}
	changed, confirmed := Samples{r.last}.compare(l)
	kept = cutAfter(l, r.truncations, confirmed >= 0 && l.LeaderEpochAt(confirmed) == r.epoch)
	if next, found := l.EpochAfter(r.epoch); found && next < min(r.position, position) { // a loss, a restore, or a broker's truncation
		kept = min(kept, next)
	}
	if _, m := l.Stored(); confirmed < 0 && r.writer != 0 { // the record is gone, so ask who has written it
		if now := m.WriterOf(r.position - 1); now != 0 && now != r.writer {
			changed = r.position - 1
		}
	}
	if changed < min(kept, position) || end < min(kept, position) { // an older copy, or another log
		return 0, false
	}
	return kept, false
}
