package seglog

import (
	"context"
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/segment"
)

// This file has the check of a reader's position. Package revisions makes the decisions.

// Advice says what a reader must do. See [Log.CheckPosition].
type Advice int

const (
	// GoOn means that the reader has missed nothing.
	GoOn Advice = iota
	// GoBack means that the records from PositionCheck.Offset on were replaced. Undo what you have made of them.
	GoBack
	// ReadAgain means that what you have made of the log may be wrong anywhere. Discard it.
	ReadAgain
)

func (a Advice) String() string {
	switch a {
	case GoOn:
		return "go on"
	case GoBack:
		return "go back"
	}
	return "read again"
}

// PositionCheck is the result of [Log.CheckPosition].
type PositionCheck struct {
	Advice Advice
	// Cause is nil for GoOn. Otherwise it matches one or more of ErrTruncated, ErrRecreated, ErrOffsetOutOfRange
	// (records were deleted before you read them), ErrTombstoneExpired and ErrErased.
	Cause error
	// Offset is where to continue, and Revision is the text for the next check. Store them together.
	Offset   int64
	Revision string
	// Unread is the first offset in the log that you have yet to read. It differs from Offset only for ReadAgain.
	// A reader that keeps nothing of earlier records may continue there instead, with Log.Revision(Unread).
	Unread int64
}

// CheckPosition tells whether a reader can continue at a position, which is the offset after its last record. It finds
// a truncation, a lost end, a restore, a re-created log, records that were deleted before the reader got them, a
// tombstone that expired before it did, and the erasure of a record that it may have.
//
// Begin with FromStart and an empty revision. After each read, and after a restart, pass your position and the
// revision of the last result. A revision is one word of ASCII letters, digits, "-" and "_"; allow 255 bytes for it. A
// text that is cut off or changed is ErrInvalidRevision. With an empty revision, only the bounds of the log are checked.
// A check reads up to five batches. For a read-only log, call Refresh first.
//
// The advice is GoOn only if the log confirms the position: by the record before it or, if that is gone, by its own
// identity and history, which a backup keeps. In a Kafka broker's directory those are the topic id and the leader epoch.
//
// When the log does not show whether a reader is affected, the advice is ReadAgain: after an erasure in a log that has
// been compacted, for example, because the reader may have an older value of the key. The check does not know of the
// tombstones that a Kafka broker has removed.
func (l *Log) CheckPosition(position int64, revision string) (PositionCheck, error) {
	if l.closed() {
		return PositionCheck{}, fmt.Errorf("check position: %w", l.errClosed())
	}
	if position == FromStart {
		return l.readAll(GoOn, nil), nil
	}
	if position < 0 {
		return PositionCheck{}, fmt.Errorf("check position: %w", &OffsetError{Offset: position, Start: l.logStart(), End: l.writes.End()})
	}
	was, err := revisions.Parse(revision)
	if revision == "" {
		was = revisions.Of(revised{l}, position)
	} else if err != nil {
		return PositionCheck{}, fmt.Errorf("check position: %w", err)
	}
	c := revisions.Check(revised{l}, position, was)
	cause := causeOf(c, position)
	switch {
	case cause == nil:
		return PositionCheck{GoOn, nil, c.Unread, c.Now.String(), c.Unread}, nil
	case c.Kept == 0, c.Deleted, c.Lowered, c.Missed != nil, c.Erased:
		again := l.readAll(ReadAgain, cause)
		again.Unread = max(c.Unread, again.Offset)
		return again, nil
	}
	return PositionCheck{GoBack, cause, c.Unread, c.Now.String(), c.Unread}, nil
}

// readAll returns the result for a reader that begins at the log start.
func (l *Log) readAll(advice Advice, cause error) PositionCheck {
	begin := revisions.Begin(revised{l})
	return PositionCheck{advice, cause, begin.Position(), begin.String(), begin.Position()}
}

func causeOf(c revisions.Changes, position int64) error {
	var all []error
	switch {
	case c.Recreated:
		return ErrRecreated
	case c.Kept < position:
		all = append(all, &TruncationError{Offset: position, TruncatedTo: c.Kept, End: c.End})
	}
	if c.Deleted {
		all = append(all, &OffsetError{Offset: min(position, c.Kept), Start: c.Start, End: c.End})
	}
	if c.Lowered {
		all = append(all, fault.ErrStartLowered)
	}
	all = append(all, c.Missed)
	if c.Erased {
		all = append(all, ErrErased)
	}
	return errors.Join(all...)
}

// Revision returns the text for [Log.CheckPosition] of a reader that has read the log as it is now, up to a position.
// It cannot show what has changed during that read, so prefer PositionCheck.Revision.
func (l *Log) Revision(position int64) string {
	if position == FromStart {
		return revisions.Begin(revised{l}).String()
	}
	return revisions.Of(revised{l}, position).String()
}

// ReplacedSince is the part of [Log.CheckPosition] that finds replaced records. It returns the offset from which the
// log may have other records than it had at a Revision, and whether it was deleted and created again. The offset is the
// log start if nothing shows where the change begins. It is math.MaxInt64 if nothing was replaced, or if the revision is
// empty. A text that is no revision counts as that of another log.
func (l *Log) ReplacedSince(revision string) (offset int64, recreated bool) {
	was, err := revisions.Parse(revision)
	if revision == "" {
		return revisions.Unchanged, false
	} else if err != nil {
		return l.logStart(), true
	}
	offset, recreated = revisions.ReplacedSince(revised{l}, was)
	return max(offset, l.logStart()), recreated
}

// These methods make revised a revisions.Checked.

func (l revised) Manifest() *manifest.Manifest { return l.files.Manifest() }

func (l revised) Identity() revisions.Identity {
	stored, m := l.stored()
	id := revisions.Identity{Manifest: stored, Open: l.files.OpenID}
	id.Origin, id.Created = m.Origin(stored)
	if topic := l.files.TopicID(); !topic.IsZero() {
		id.Topic = 1 + int64(crc32c.Sum(topic[:]))
	}
	return id
}

func (l revised) Expired() int64 { return l.view.Load().Expired }

func (l revised) Harmless() int64 {
	if l.opts.ReadOnly { // a refresh adopts the state before the segments
		return l.view.Load().Harmless
	}
	return revisions.Harmless(l.files.LastState())
}

func (l revised) Reflected() checkpoint.State {
	erasures := invalidations(l).Erasures() // refreshes a read-only log after an erasure
	st := l.files.LastState()
	st.Erasures = erasures
	return st
}

func (l revised) Latest() checkpoint.State {
	if l.opts.ReadOnly {
		if st, ok := l.files.StoredState(); ok {
			return st
		}
	}
	return l.files.LastState()
}

func (l revised) StableAt(end int64) int64 {
	set := l.set()
	if !l.files.LastState().Producers && !l.mayHaveProducers() || end <= set.First().Base() {
		return end
	}
	m, err := l.producersAt(set.Slice(), end)
	if err != nil { // the reader then reads everything again
		return 0
	}
	for t := range m.OpenTransactions() {
		return max(t.FirstOffset, min(l.logStart(), end))
	}
	return end
}

func (l revised) AbortedAcross(position int64) (_ []segment.AbortedTxn, decided bool) {
	if !l.files.LastState().Producers && !l.mayHaveProducers() {
		return nil, true
	}
	if stable, err := l.LastStableOffset(); err != nil || stable < position || position < l.view.Load().LocalStart() {
		return nil, false
	} else if position >= l.writes.End() {
		return nil, true
	}
	aborted, err := l.reader.AbortedAcross(position)
	return aborted, err == nil
}

// mayHaveProducers is false if the log is known to have had no producer.
func (l *Log) mayHaveProducers() bool {
	l.append.Lock()
	defer l.append.Unlock()
	return l.producers.any || l.producers.Manager == nil || !l.producers.IsEmpty()
}

func (l revised) NextRecord(position int64) int64 {
	if position >= l.writes.End() || position < l.view.Load().LocalStart() {
		return position
	}
	stable, err := l.LastStableOffset()
	if err != nil || stable <= position {
		return position
	}
	for r, err := range l.Records(context.Background(), position, &IterOptions{Isolation: ReadCommitted, To: stable}) {
		if err != nil {
			return position
		}
		return r.Offset
	}
	return stable
}
