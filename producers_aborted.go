package seglog

import (
	"errors"
	"math"

	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/segment"
)

// This file checks a transaction index that has no checksum, because Kafka or an earlier release wrote it.

// settleAborted makes the transaction index of s reliable, after a *replay.UnlistedError. The caller must not have a
// segment acquired.
func (l *Log) settleAborted(s *segment.Segment) error {
	if err := l.checkAborted(s); err != nil {
		return err
	}
	return l.listAborted(s)
}

// checkAborted compares an unchecked transaction index with a replay of s, and replaces it if they disagree. Appends go
// on during the replay.
func (l *Log) checkAborted(s *segment.Segment) error {
	l.maintain.Lock() // excludes truncation, retention and Refresh
	defer l.maintain.Unlock()
	if l.closed() || !l.set().Has(s) {
		return nil // the caller tries again
	}
	listed, end, unchecked, err := l.uncheckedAborted(s)
	if err != nil || !unchecked {
		return err
	}
	segments := l.set().Slice()
	var found []segment.AbortedTxn
	var wrong bool
	var unknown error
	m, err := l.producersAt(segments, s.Base())
	if err == nil {
		if found, err = l.replay(segments).FindAborted(m, s.Base(), end); errors.Is(err, replay.ErrOutcomeUnknown) {
			unknown, err = err, nil
		}
	}
	if err == nil {
		wrong, err = l.replay(segments).Contradicts(listed, found, m, l.logStart(), end)
	}
	// Where batches are damaged, the index knows more than the replay. Readers report that damage.
	damaged := errors.Is(err, ErrCorrupt) || wrong && unknown != nil
	if err != nil && !damaged {
		return err
	}

	l.append.Lock()
	defer l.append.Unlock()
	if wrong && !damaged {
		set := l.set()
		var appended []segment.AbortedTxn
		if upper := l.upperOf(set.After(s.Base())); upper > end {
			if appended, err = l.replay(set.Slice()).FindAborted(m, end, upper); err != nil {
				return err
			}
		}
		return l.replaceAborted(set, s, append(found, appended...))
	}
	if err := l.acquireHere(s); err != nil {
		return err
	}
	if err = nil; s.Hooks().Unchecked() { // otherwise it was lost meanwhile
		err = s.Hooks().AcceptAborted(!damaged)
	}
	s.Release()
	if err == nil && !l.opts.ReadOnly {
		l.files.NoteAbortedSums(s)
	}
	return err
}

// uncheckedAborted returns the entries of an unchecked transaction index, and the end of s at the same moment.
func (l *Log) uncheckedAborted(s *segment.Segment) (listed []segment.AbortedTxn, end int64, unchecked bool, err error) {
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.acquireHere(s); err != nil {
		return nil, 0, false, err
	}
	defer s.Release()
	if !s.Hooks().Unchecked() {
		return nil, 0, false, nil
	}
	listed, _, err = s.Aborted(nil, 0, math.MaxInt64)
	if errors.Is(err, segment.ErrUnlisted) { // damaged while it was open; listAborted rebuilds it
		return nil, 0, false, nil
	}
	return listed, l.upperOf(l.set().After(s.Base())), err == nil, err
}
