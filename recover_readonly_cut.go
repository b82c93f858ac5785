package seglog

import (
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"github.com/seglog/seglog/segment"
)

// This file finds the offset to which another process has truncated a read-only log.

// revisionFormat has the manifest's id, its count of truncations, and the offset, checksum and leader epoch of a sample.
const revisionFormat = "%d %d %d %d %d"

// Revision returns a text that identifies a read-only log and its records below a position. A reader stores it with
// that position, and passes it to ReplacedSince after a restart. It is "" for a log that is open for writing.
func (l *Log) Revision(position int64) string {
	if !l.opts.ReadOnly {
		return ""
	}
	l.append.Lock()
	id, truncations := l.storedID, l.files.Manifest().Truncations
	l.append.Unlock()
	last := sample{offset: -1}
	if checksum, ok := l.checksumAt(position - 1); ok {
		last = sample{position - 1, checksum}
	}
	return fmt.Sprintf(revisionFormat, id, truncations, last.offset, last.checksum, l.LeaderEpochAt(position-1))
}

// ReplacedSince returns the offset from which a read-only log may have other records than it had at a Revision, and
// whether it was deleted and created again. The offset is the log start if nothing shows where the change begins. It
// is math.MaxInt64 if nothing was replaced, or if the text is no revision.
func (l *Log) ReplacedSince(revision string) (offset int64, recreated bool) {
	var id, truncations int64
	var last sample
	var epoch int32
	if _, err := fmt.Sscanf(revision, revisionFormat, &id, &truncations, &last.offset, &last.checksum, &epoch); err != nil {
		return math.MaxInt64, false
	}
	l.append.Lock()
	offset, recreated = l.cutAfter(truncations), l.replaces(id)
	l.append.Unlock()
	if recreated {
		return l.logStart(), true
	}
	if l.firstChanged([]sample{last}) < offset { // a loss, an older copy, or a broker's truncation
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
	changed := fresh.firstChanged(l.samples)
	if changed < fresh.cutAfter(seen) {
		// The cause may be a truncation that began after fresh read the manifest.
		if err := fresh.retireAll(); err != nil {
			return nil, 0, err
		}
		fresh, err = l.reopen()
		if err != nil {
			return nil, 0, err
		}
		if changed < min(fresh.cutAfter(seen), l.cutBefore(fresh)) {
			seen = max(seen-1, 0)
		}
	}
	start := min(l.logStart(), fresh.logStart())
	unexplained := changed < min(fresh.cutAfter(seen), l.cutBefore(fresh)) // a loss, or an older copy
	if unexplained || fresh.replaces(l.storedID) {
		return fresh, start, nil
	}
	return fresh, max(fresh.cutAfter(seen), start), nil // a full truncation is recorded with the offset 0
}

// replaces reports whether l was created in the place of the log with this manifest id.
func (l *Log) replaces(id int64) bool {
	return id != 0 && l.storedID != 0 && id != l.storedID && !l.files.Manifest().Rebuilt
}

// cutAfter returns the lowest offset of the truncations after the first n, or math.MaxInt64.
func (l *Log) cutAfter(n int64) int64 {
	m := l.files.Manifest()
	point := m.Now()
	point.Truncations = n
	return m.TruncatedAt(point)
}

// sample is the checksum of the records at an offset. A writer records a truncation before it changes the files. If a
// reader opens the log in between, only a changed sample tells it later that it has seen the old records.
// A changed sample also shows that an older copy of the log was put back, and has grown again.
type sample struct {
	offset   int64
	checksum uint32
}

// takeSamples samples the first offset that the latest truncation may have yet to remove, and the log's last offset.
func (l *Log) takeSamples() {
	first := max(l.cutAfter(max(l.files.Manifest().Truncations-1, 0)), l.set().First().Base())
	last := l.writes.End() - 1
	for _, offset := range slices.Compact([]int64{min(first, last), last}) {
		if checksum, ok := l.checksumAt(offset); ok {
			l.samples = append(l.samples, sample{offset, checksum})
		}
	}
}

// firstChanged returns the offset of the first sample that differs from l's records, or math.MaxInt64.
func (l *Log) firstChanged(samples []sample) int64 {
	for _, s := range samples {
		if checksum, ok := l.checksumAt(s.offset); ok && checksum != s.checksum {
			return s.offset
		}
	}
	return math.MaxInt64
}

// checksumAt returns a checksum of a batch's records up to an offset, so that a later split does not change it. It
// fails if no batch with that offset can be read, or if compaction or packing may have changed the batch.
// Revisions store the result, so it must stay the same in later releases.
func (l *Log) checksumAt(offset int64) (checksum uint32, ok bool) {
	if offset < l.set().First().Base() {
		return 0, false
	}
	s := l.set().Floor(offset)
	if s.Acquire() != nil {
		return 0, false
	}
	defer s.Release()
	var c segment.Scanner
	if s.SeekOffset(&c, offset) != nil {
		return 0, false
	}
	b, err := c.Checked()
	if err != nil || b.BaseOffset() > offset {
		return 0, false
	}
	sum := crc32.NewIEEE()
	for r, err := range b.Records(nil) {
		if err != nil {
			return 0, false
		}
		if r.Offset > offset {
			break
		}
		fmt.Fprintf(sum, "%d %d %s%s", r.Timestamp, len(r.Key), r.Key, r.Value)
		for _, h := range r.Headers {
			fmt.Fprintf(sum, " %s=%s", h.Key, h.Value)
		}
	}
	info, err := s.View().Log.Stat()
	return sum.Sum32(), err == nil && !segment.Rewritten(info)
}
