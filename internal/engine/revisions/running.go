package revisions

import (
	"fmt"
	"strings"

	"github.com/seglog/seglog/internal/engine/rewound"
)

// This file has the check for a consumer of a Dir. The Dir has seen each change since it was opened, so that check
// needs no samples.

// Partition is what a Dir has in memory of a partition. Serial is 0 if there is none of that name, or if the Dir is closed.
type Partition struct {
	Absent  bool // the Dir is open, and has none of that name
	Serial  int64
	TopicID [16]byte
	Rewinds *rewound.Tracker
	Log     Checked // nil unless it is open
}

// Running is the revision of a reader for as long as its Dir is open. Only Resume and FullText read from the disk, or
// wait for the log.
type Running struct {
	serial   int64 // 0 until the partition exists
	topicID  [16]byte
	mark     rewound.Mark
	harmless int64 // as in Revision, or unknown
	blank    bool  // the reader is at the log start, and has had no record
}

// Now returns a revision that precedes all later changes.
func Now() Running { return Running{mark: rewound.Now(), harmless: unknown} }

// TopicID returns the id of the topic to which the position belongs, or zero.
func (r Running) TopicID() [16]byte { return r.topicID }

// Mark returns the moment up to which the position takes rewinds into account.
func (r Running) Mark() rewound.Mark { return r.mark }

// Unrewound is a quick test for a caller that asks at each record. If it is true, Check finds Kept to be Unchanged.
func (r Running) Unrewound() bool { return r.mark == rewound.Now() }

// At returns the revision of a reader that begins at a position, and has missed no tombstone so far.
func (r Running) At(p Partition, position int64) Running {
	r.serial, r.topicID = p.Serial, p.TopicID
	return r.begin(p.Log, position)
}

func (r Running) begin(l Checked, position int64) Running {
	r.blank = l != nil && position <= l.Start()
	switch {
	case l == nil:
		r.harmless = unknown
	case r.blank:
		r.harmless = l.Harmless()
	default: // it may have records from before the last compaction
		r.harmless = l.Expired()
	}
	return r
}

// Sought returns the revision of a reader that its program moves. A tombstone that it has missed at the offset `from`
// is still missed, unless it begins again at the log start.
func (r Running) Sought(p Partition, from, to int64) Running {
	now, u := Now().At(p, to), r.Check(p, from)
	switch {
	case now.blank, r.blank, u.Recreated:
	case u.Expired:
		now.harmless = u.Now.harmless
	default:
		now.harmless = max(now.harmless, u.Now.harmless)
	}
	return now
}

// Reading returns the revision for a read that is about to begin.
func (r Running) Reading(p Partition, position int64) Running {
	switch {
	case r.serial == 0:
		return r.At(p, position)
	case r.harmless == unknown, position == 0:
		return r.begin(p.Log, position)
	case r.blank:
		r.harmless = p.Log.Harmless()
	}
	return r
}

// Blank reports whether the reader is still at its beginning, where it needs no tombstone.
func (r Running) Blank() bool { return r.blank }

// WithRecords returns the revision after a read that has found records.
func (r Running) WithRecords() Running {
	r.blank = false
	return r
}

// Update is what has changed since a Running revision. Its fields mean what those of Changes do. Expired says that
// Changes.Missed is set.
type Update struct {
	Kept               int64
	Recreated, Expired bool
	// Now is for the reader once it has gone back to Kept.
	Now Running
}

// Invalidates reports whether the position belongs to records that the partition no longer has.
func (u Update) Invalidates(position int64) bool { return u.Recreated || u.Kept < position }

// Check returns what has changed for a reader that was at a position, and may have read on from there.
func (r Running) Check(p Partition, position int64) Update {
	u := Update{Now: r}
	u.Now.mark = rewound.Now() // first, so that the next check finds what changes during this one
	u.Kept = p.Rewinds.Since(r.mark)
	u.Recreated = r.serial != 0 && p.Serial != 0 && (r.serial != p.Serial || otherTopic(r.topicID, p.TopicID))
	u.Now.harmless = min(r.harmless, u.Kept)
	u.Expired = p.Log != nil && r.harmless != unknown && misses(p.Log.Expired(), min(position, u.Kept), u.Now.harmless)
	return u
}

// CheckGap is Check after a read that has passed offsets without a record. The segments of a read-only log can be newer
// than the state that it has in memory, so this reads the state from the disk.
func (r Running) CheckGap(p Partition, position int64) Update {
	u := r.Check(p, position)
	u.Expired = u.Expired || misses(p.Log.Latest().Expired, min(position, u.Kept), u.Now.harmless)
	return u
}

// Told returns the revision of a reader that goes on without the tombstones that it has missed.
func (r Running) Told(p Partition) Running {
	r.harmless = max(r.harmless, p.Log.Expired(), p.Log.Latest().Expired)
	return r
}

func otherTopic(a, b [16]byte) bool { return a != b && a != [16]byte{} && b != [16]byte{} }

// Stored is a position that was taken before the log was opened, or by somebody else.
type Stored struct {
	Position int64
	Epoch    int32    // of the record before it, or -1
	TopicID  [16]byte // or zero
	Text     string   // or ""
}

// Resume compares a stored position with an open log. It leaves expired tombstones to the next Check.
func (r Running) Resume(p Partition, s Stored) Update {
	u := Update{Kept: Unchanged, Recreated: otherTopic(s.TopicID, p.TopicID), Now: r}
	l := p.Log
	if truncations, harmless, ok := parseShort(s.Text); ok {
		u.Now = r.stored(l, min(harmless, cutAfter(l.Manifest(), truncations, false)))
	} else if was, err := Parse(s.Text); err == nil {
		if was.read.next == unknown {
			was.read.next = s.Position
		}
		end := l.End()
		kept, recreated := was.replaced(l, s.Position, end)
		kept = was.decided(l, s.Position, kept, end)
		if kept < was.clean && was.log.Manifest != l.Identity().Manifest { // a restored log has records that the reader never got
			kept = 0
		}
		u.Kept, u.Recreated = max(kept, l.Start()), u.Recreated || recreated
		u.Now = r.stored(l, min(was.harmless, kept))
	} else if s.Text != "" { // nothing confirms the position
		u.Kept = l.Start()
	}
	// This is what a consumer of Kafka has the broker do (KIP-320). A log that merely ends below the position does not
	// show where it was cut, so there the position is out of range.
	if next, found := l.EpochAfter(s.Epoch); found && next < min(s.Position, l.End()) {
		u.Kept = min(u.Kept, next)
	}
	if u.Kept < s.Position {
		u.Now.harmless = min(u.Now.harmless, u.Kept)
	}
	return u
}

// blankText is the number 7 of a text, if its reader has had no record.
const blankText = -1

func (r Running) stored(l Checked, harmless int64) Running {
	r.harmless, r.blank = l.Harmless(), harmless == blankText
	if !r.blank {
		r.harmless = min(r.harmless, harmless) // a restored log may be less compacted than the reader knew it
	}
	return r
}

// harmlessText returns the number 7 of the text for a position.
func (r Running) harmlessText(p Partition, position int64) int64 {
	r = r.Check(p, position).Now
	if r.harmless == unknown || r.blank {
		r = r.begin(p.Log, position)
	}
	if r.blank {
		return blankText
	}
	return r.harmless
}

// FullText returns the text to store with a position in an open log.
func (r Running) FullText(p Partition, position int64) string {
	full := Of(p.Log, position)
	full.harmless = r.harmlessText(p, position)
	return full.String()
}

const shortFormat = "%d %d"

// ShortText is FullText for a commit that the partition's own Dir lowers when records are replaced.
func (r Running) ShortText(p Partition, position int64) string {
	return fmt.Sprintf(shortFormat, p.Log.Truncations(), r.harmlessText(p, position))
}

// IsShort reports whether a text has the form of a ShortText.
func IsShort(text string) bool { return strings.Count(text, " ") == 1 }

func parseShort(text string) (truncations, harmless int64, ok bool) {
	if !IsShort(text) {
		return 0, 0, false
	}
	_, err := fmt.Sscanf(text, shortFormat, &truncations, &harmless)
	return truncations, harmless, err == nil
}
