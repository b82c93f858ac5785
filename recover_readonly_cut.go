package seglog

import (
	"fmt"
	"math"
)

// This file finds the offset to which another process has truncated a read-only log.

// revisionFormat has the manifest's id, its count of truncations, and the offset, batch checksum and leader epoch of a
// sample. sampleFormat follows with the rest of the sample, which version 0.7.0 does not have.
const revisionFormat, sampleFormat = "%d %d %d %d %d", " %d %d %d"

// Revision returns a text that identifies a read-only log and its records below a position. A reader stores it with
// that position, and passes it to ReplacedSince after a restart. It is "" for a log that is open for writing.
func (l *Log) Revision(position int64) string {
	if !l.opts.ReadOnly {
		return ""
	}
	l.append.Lock()
	id, truncations := l.storedID, l.files.Manifest().Truncations
	l.append.Unlock()
	last, ok := l.sampleAt(position-1, 0)
	if !ok {
		last.offset = -1
	}
	revision := fmt.Sprintf(revisionFormat, id, truncations, last.offset, last.batch, l.LeaderEpochAt(position-1))
	if last.offset > 0 { // at the offset 0, the batch checksum covers only that record
		revision += fmt.Sprintf(sampleFormat, last.record, last.first, last.count)
	}
	return revision
}

// ReplacedSince returns the offset from which a read-only log may have other records than it had at a Revision, and
// whether it was deleted and created again. The offset is the log start if nothing shows where the change begins. It
// is math.MaxInt64 if nothing was replaced, or if the text is no revision.
func (l *Log) ReplacedSince(revision string) (offset int64, recreated bool) {
	var id, truncations int64
	var last sample
	var epoch int32
	fields, _ := fmt.Sscanf(revision, revisionFormat+sampleFormat,
		&id, &truncations, &last.offset, &last.batch, &epoch, &last.record, &last.first, &last.count)
	if fields < 5 {
		return math.MaxInt64, false
	}
	if last.offset == 0 {
		last.record, last.count = last.batch, 1
	}
	l.append.Lock()
	recreated = l.replaces(id)
	l.append.Unlock()
	if recreated {
		return l.logStart(), true
	}
	changed, confirmed := l.compareSamples(last)
	offset = l.cutAfter(truncations, confirmed >= 0 && l.LeaderEpochAt(confirmed) == epoch)
	if changed < offset { // a loss, an older copy, or a broker's truncation
		offset = 0
		if shared := l.EndOffsetForEpoch(epoch); shared.Epoch >= 0 && shared.EndOffset <= last.offset {
			offset = shared.EndOffset
		}
	}
	return max(offset, l.logStart()), false
}

// TruncationWatch is for a reader that keeps a position between iterations. The zero value sees no truncation.
type TruncationWatch struct {
	log        *Log
	generation int64
}

// WatchTruncations returns a watch that begins now. It needs no release.
func (l *Log) WatchTruncations() TruncationWatch { return TruncationWatch{l, l.generation()} }

// Next returns the lowest offset to which the log was truncated since the previous call, or math.MaxInt64.
func (w *TruncationWatch) Next() int64 {
	if w.log == nil {
		return math.MaxInt64
	}
	v := w.log.view.Load()
	lowest := v.TruncatedSince(w.generation)
	w.generation = v.Generation
	return lowest
}

// cutBefore returns the offset of a truncation since the last refresh that the log end or the leader epochs show. If
// they show none, the result is >= the old log end. The caller holds the maintain lock.
func (l *Log) cutBefore(fresh *Log) int64 {
	end := fresh.writes.End()
	if start, found := l.epochs.NextIn(fresh.epochs); found {
		// The new epoch starts where the log ended after any truncation.
		return min(end, start)
	}
	return end
}

// reopenWithCut calls reopen. It also returns the lowest offset of the truncations in the manifest that l does not
// reflect, or math.MaxInt64. The caller holds the maintain lock.
func (l *Log) reopenWithCut() (fresh *Log, cut int64, err error) {
	fresh, err = l.reopen()
	if err != nil {
		return nil, 0, err
	}
	seen := l.view.Load().Point.Truncations
	last := l.writes.End() - 1
	changed, confirmed := fresh.compareSamples(l.samples...)
	recorded := func() int64 { return fresh.cutAfter(seen, confirmed == last) }
	if changed < recorded() {
		// The cause may be a truncation that began after fresh read the manifest.
		if err := fresh.retireAll(); err != nil {
			return nil, 0, err
		}
		fresh, err = l.reopen()
		if err != nil {
			return nil, 0, err
		}
		if changed < min(recorded(), l.cutBefore(fresh)) {
			seen = max(seen-1, 0)
		}
	}
	start := min(l.logStart(), fresh.logStart())
	unexplained := changed < min(recorded(), l.cutBefore(fresh)) // a loss, or an older copy
	if unexplained || fresh.replaces(l.storedID) {
		return fresh, start, nil
	}
	return fresh, max(recorded(), start), nil // a full truncation is recorded with the offset 0
}

// replaces reports whether l was created in the place of the log with this manifest id.
func (l *Log) replaces(id int64) bool {
	return id != 0 && l.storedID != 0 && id != l.storedID && !l.files.Manifest().Rebuilt
}

// cutAfter returns the lowest offset of the truncations after the first n, or math.MaxInt64. If a sample has confirmed
// the last record that was read, the truncations whose offsets are lost do not count.
func (l *Log) cutAfter(n int64, confirmed bool) int64 {
	m := l.files.Manifest()
	if confirmed {
		n = max(n, m.Inexact)
	}
	return m.Cuts.Since(n)
}
