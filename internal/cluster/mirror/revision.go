package mirror

import (
	"errors"
	"fmt"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/fault"
)

// This file checks a cursor against a source that is a local log. Its functions do nothing for a cluster, which has no
// revisions; see cursor.checkLast.

// copied is what the target has of a partition: no record from the source offset `end` on, and none at all if `empty`
// is set.
type copied struct {
	end   int64
	empty bool
}

func (cur *cursor) copied() copied { return copied{cur.unchecked(), cur.Last < 0} }

// newCursor returns the cursor of a copy that begins at an offset.
func (c *Copier) newCursor(p *partition, from int64) (cursor, error) {
	since, until := c.times()
	cur := cursor{SourceID: p.id, Next: from, Last: -1, Times: newTimeRange(since, until, from)}
	return cur, cur.checkRevision(p, cur.copied())
}

// checkRevision returns an error if the source has replaced copied records, or has removed a tombstone that the target
// needs. Otherwise it moves cur.Revision to the cursor's position. An erasure is no error, and checkBounds reports
// deleted records.
func (cur *cursor) checkRevision(p *partition, has copied) error {
	log := p.log.local()
	if log == nil {
		return nil
	}
	position := has.end
	if cur.Times != nil { // the copy has not missed the tombstones that it has left out
		position = max(position, cur.Next)
	}
	if cur.Revision == "" && has.empty {
		cur.Revision = log.Revision(seglog.FromStart)
	}
	// After a harmless change, the new revision is taken before the check is repeated, so that it hides no other change.
	for renewed := ""; ; {
		check, err := log.CheckPosition(position, cur.Revision)
		if err != nil {
			return err
		}
		cut := &seglog.TruncationError{TruncatedTo: position}
		switch {
		case errors.Is(check.Cause, seglog.ErrRecreated):
			return fmt.Errorf("%w: the source's log was created again, or is another one than before", ErrDiverged)
		case errors.As(check.Cause, &cut) && awaitsMarker(p, cur.Revision, position):
			return nil
		case cut.TruncatedTo < has.end:
			return fmt.Errorf("%w: the source may have another record at offset %d than the copy: it was truncated, or an older copy was put back",
				ErrDiverged, max(cut.TruncatedTo, p.bounds.Start))
		case errors.Is(check.Cause, seglog.ErrTombstoneExpired) && !has.empty:
			return expiredError{}
		case errors.Is(check.Cause, fault.ErrCompactedAndCut) && !has.empty:
			return fmt.Errorf("%w: the target may keep a value that the source lacks; to get rid of it, delete the topic in the target and copy it again: %w",
				ErrOvertaken, fault.ErrCompactedAndCut)
		case cut.TruncatedTo < position: // only records outside the range were replaced
			position, renewed = cut.TruncatedTo, ""
			cur.Next = position
			if cur.Last < 0 {
				cur.Skipped = position - has.end
			}
		case check.Advice != seglog.ReadAgain:
			cur.Revision = check.Revision
			return nil
		case renewed != "":
			cur.Revision = renewed
			return nil
		case has.empty: // compaction can have removed nothing that the target needs
			renewed = log.Revision(seglog.FromStart)
		default:
			renewed = log.Revision(position)
		}
	}
}

// awaitsMarker reports whether the source has all copied records, but has lost the marker of a transaction among them.
// Its coordinator will write that again, and nothing can be copied until then.
func awaitsMarker(p *partition, revision string, position int64) bool {
	log := p.log.local()
	replaced, _ := log.ReplacedSince(revision)
	stable, err := log.LastStableOffset()
	return err == nil && stable < position && position <= min(replaced, log.Offsets().End)
}

// expiredError matches ErrOvertaken and seglog.ErrTombstoneExpired.
type expiredError struct{}

func (expiredError) Error() string {
	return ErrOvertaken.Error() + ": a tombstone has expired in the source before it was copied, so the target may keep a deleted key; " +
		"to get rid of the key, delete the topic in the target and copy it again"
}

func (expiredError) Unwrap() []error { return []error{ErrOvertaken, seglog.ErrTombstoneExpired} }

// passLoss moves the cursor past what ErrOvertaken has reported.
func (cur *cursor) passLoss(p *partition, has copied) {
	if cur.Next < p.bounds.Start {
		cur.Next, cur.Skipped = p.bounds.Start, 0
	}
	cur.Revision = ""
	if p.log.local() != nil && !has.empty {
		cur.Revision = p.log.local().Revision(has.end)
	}
}
