package revisions

import (
	"encoding/binary"
	"slices"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/segment"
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
	// AbortedAcross returns the aborted transactions that have a record below a position, and their marker at or after
	// it. The result `decided` is false if such a transaction is open, or if they cannot be read.
	AbortedAcross(position int64) (_ []segment.AbortedTxn, decided bool)
}

// Revision is what a reader knew of a log when it was at a position. The package comment describes its text.
type Revision struct {
	log         Identity
	truncations int64
	read, end   mark  // at the position, and at the log end
	next        int64 // the offsets from the position up to here have no committed record
	outcomes    int64 // see outcomesAt
	harmless    int64 // the reader has no value that a tombstone below this offset deletes
	clean       int64 // compaction may have removed records before the reader got them, for newer ones below this offset
	cut         int64 // checkpoint.State.ExpiredByCut
	erasures    int64
	began       int64 // the log start when the reader began, or 0
}

// unknown stands for a number that a revision does not have.
const unknown = -1

// Begin returns the revision of a reader that has read nothing. Compaction has left one record of each key below the
// first dirty offset, so that reader will see no value that a tombstone there deletes.
func Begin(l Checked) Revision {
	r := begin(l)
	r.outcomes, r.began = unknown, l.Start()
	r.read = mark{next: r.began, last: sample{offset: -1}, epoch: unknown, writer: manifest.Writer{ID: unknown}}
	return r
}

// begin returns a revision without a position.
func begin(l Checked) Revision {
	st := l.Reflected()
	r := Revision{log: l.Identity(), truncations: l.Truncations(), harmless: Harmless(st), cut: st.ExpiredByCut, erasures: st.Erasures}
	r.clean = thinnedBelow(st, l.Manifest())
	if r.log.Origin != 0 || r.log.Topic != 0 {
		r.log.Open = 0
	}
	r.end = markAt(l, l.End())
	return r
}

// Harmless returns the offset below which a reader that begins now needs no tombstone.
func Harmless(st checkpoint.State) int64 { return max(st.FirstDirty, st.Expired) }

// thinnedBelow returns the offset below which records may have replaced others in a compaction.
func thinnedBelow(st checkpoint.State, m *manifest.Manifest) int64 {
	if !slices.ContainsFunc(m.Changes, func(c manifest.Change) bool { return c.Kind == manifest.Rewritten || c.Kind == manifest.Lost }) {
		return st.Expired
	}
	return Harmless(st)
}

// Thins reports whether compaction may have removed records in favor of those from an offset on. After a truncation
// there, a reader may have a value that the log has lost, or may never get one that has replaced it.
func Thins(st checkpoint.State, m *manifest.Manifest, offset int64) bool {
	return offset < thinnedBelow(st, m)
}

// Truncate changes the state of a log that is truncated.
func Truncate(st *checkpoint.State, e manifest.NewEnd) {
	if e.Has(manifest.Thinned) {
		st.Expired, st.ExpiredByCut = e.Offset, 1+e.ID%maxCutID
	}
	st.FirstDirty = min(st.FirstDirty, e.Offset)
}

// maxCutID keeps a revision short.
const maxCutID = 999_999

// Missed returns the cause for a reader that has not reached checkpoint.State.Expired.
func Missed(st checkpoint.State) error {
	if st.ExpiredByCut != 0 {
		return fault.ErrCompactedAndCut
	}
	return fault.ErrTombstoneExpired
}

// Of returns the revision of a reader that has read the log as it is now, up to a position.
func Of(l Checked, position int64) Revision {
	r := begin(l)
	if position > 0 { // it may have begun before the last compaction
		r.harmless = l.Reflected().Expired
	}
	return r.at(l, position)
}

func (r Revision) at(l Checked, position int64) Revision {
	r.read, r.next, r.outcomes = r.end, l.NextRecord(position), outcomesAt(l, position)
	if position != r.end.next {
		r.read = markAt(l, position)
	}
	return r
}

// Position returns the offset at which the revision was taken.
func (r Revision) Position() int64 { return r.read.next }

// Changes is what has happened to a log since a revision, as far as it concerns a reader at a position.
type Changes struct {
	// Kept is the offset from which the log may have other records than the reader has seen, or Unchanged. It is 0 if
	// nothing shows where they begin.
	Kept      int64
	Recreated bool
	// Deleted says that records which the reader has yet to read are below the log start.
	Deleted bool
	// Lowered says that the log start is below the offset at which the reader began.
	Lowered bool
	// Missed is nil unless the reader may have other values than the log, because of what compaction has removed.
	Missed error
	// Erased says that the reader may have a record which has been erased.
	Erased bool
	// Start and End are the bounds of the log. Unread is the first offset in it that the reader has yet to read.
	Start, End, Unread int64
	// Now is the revision at Unread.
	Now Revision
}

// Check compares a log with the revision `was`. The reader has read on from there to `position`.
func Check(l Checked, position int64, was Revision) Changes {
	if was.read.next == unknown {
		was.read.next = position
	}
	now := begin(l).at(l, position) // first, so that the next check finds what changes during this one
	c := Changes{End: l.End()}
	c.Kept, c.Recreated = was.replaced(l, position, c.End)
	if pending := now.truncations == was.truncations && l.Manifest().Truncations > now.truncations; !pending {
		c.Kept = was.decided(l, position, c.Kept, c.End)
	}
	st := l.Latest()
	c.Start = l.Start()
	now.began, c.Lowered = min(was.began, c.Kept), c.Start < min(was.began, c.Kept)
	from := min(position, c.Kept)
	if position == was.read.next {
		c.Deleted = min(max(position, was.next), c.Kept) < c.Start
	} else {
		c.Deleted = from < c.Start
	}
	if from > 0 {
		now.harmless = min(was.harmless, c.Kept, now.harmless) // a restored log may be less compacted
		now.clean = was.clean
		if thinned := thinnedBelow(st, l.Manifest()); was.read.next < min(position, thinned) {
			now.clean = max(now.clean, thinned)
		}
		// Only one of the reader's log and this one may have the records that such a truncation has lost.
		otherCut := st.ExpiredByCut != was.cut && (st.ExpiredByCut != 0 || now.truncations < was.truncations)
		switch {
		case c.Kept < was.clean, otherCut:
			c.Missed = fault.ErrCompactedAndCut
		case misses(st.Expired, min(from, was.read.next), now.harmless):
			c.Missed = Missed(st)
		}
		c.Erased = from > st.ErasedSince(was.erasures)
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

// outcomesAt returns a checksum of the outcomes that the markers from a position on give to earlier records, or unknown.
func outcomesAt(l Checked, position int64) (sum int64) {
	aborted, decided := l.AbortedAcross(position)
	if !decided {
		return unknown
	}
	for _, t := range aborted { // in any order
		sum ^= 1 + int64(crc32c.Sum(binary.AppendVarint(nil, t.FirstOffset)))
	}
	return sum
}

// decided lowers an offset from which records were replaced to the first transaction that has lost its marker. It
// leaves the offset if the markers were written again, and give the reader's records the same outcomes.
func (r Revision) decided(l Checked, position, kept, end int64) int64 {
	if kept == 0 || kept > end || position == r.read.next && kept >= position && r.outcomes != unknown && r.outcomes == outcomesAt(l, position) {
		return kept
	}
	return l.StableAt(kept)
}

// ReplacedSince returns Changes.Kept and Changes.Recreated for the position of a revision.
func ReplacedSince(l Log, was Revision) (offset int64, recreated bool) {
	if was.read.next == unknown {
		was.read.next = was.read.last.offset + 1
	}
	return was.replaced(l, was.read.next, l.End())
}

// replaced takes the log end from before its call; see comparison.
func (r Revision) replaced(l Log, position, end int64) (kept int64, recreated bool) {
	id := l.Identity()
	same, other := id.compare(r.log)
	if other {
		return 0, true
	}
	c := comparison{l, end, r.truncations, same, id.Manifest != 0 && id.Manifest == r.log.Manifest}
	kept = c.keptOf(r.read)
	if r.read.next < min(kept, r.end.next) { // what the reader has depends on later markers, tombstones and compactions
		kept = min(kept, max(c.keptOf(r.end), r.read.next))
	}
	if end < min(kept, position) {
		return 0, false
	}
	return kept, false
}
