package seglog

import (
	"fmt"
	"hash/crc32"
	"math"

	"github.com/seglog/seglog/segment"
)

// This file finds the offset to which another process has truncated a read-only log.

// revisionFormat has the manifest's id and its count of truncations.
const revisionFormat = "%d %d"

// Revision returns a text that identifies a read-only log and its truncations so far. A reader stores it with its
// position, and passes it to ReplacedSince after a restart. It is "" for a log that is open for writing.
func (l *Log) Revision() string {
	if !l.opts.ReadOnly {
		return ""
	}
	l.append.Lock()
	defer l.append.Unlock()
	return fmt.Sprintf(revisionFormat, l.storedID, l.files.Manifest().Truncations)
}

// ReplacedSince returns the offset from which the log may have other records than it had at a Revision, and whether it
// was deleted and created again. The offset is math.MaxInt64 if nothing was replaced, or if the text is no revision.
// Truncations by a Kafka broker show only in the leader epochs.
func (l *Log) ReplacedSince(revision string) (offset int64, recreated bool) {
	var id, truncations int64
	if _, err := fmt.Sscanf(revision, revisionFormat, &id, &truncations); err != nil {
		return math.MaxInt64, false
	}
	l.append.Lock()
	defer l.append.Unlock()
	if l.replaces(id) {
		return l.logStart(), true
	}
	return max(l.cutAfter(truncations), l.logStart()), false
}

// WatchTruncations is for a reader that keeps a position between iterations. The returned function gives the lowest
// offset to which the log was truncated since this call, or math.MaxInt64.
func (l *Log) WatchTruncations() (lowest func() int64) {
	generation := l.generation()
	return func() int64 { return l.truncatedSince(generation) }
}

// cutBefore returns the offset of a truncation since the last refresh that the log end or the leader epochs show. If
// they show none, the result is >= the old log end. The caller holds the append lock.
func (l *Log) cutBefore(fresh *Log) int64 {
	end := fresh.writes.End()
	if latest, ok := l.epochs.Latest(); ok {
		if next, ok := fresh.epochs.Next(latest.Epoch); ok {
			// The new epoch starts where the log ended after any truncation.
			return min(end, next.StartOffset)
		}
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
	seen := l.view.Load().point.Truncations
	if changed := fresh.firstChanged(l.samples); changed < fresh.cutAfter(seen) {
		// The cause may be a truncation that began after fresh read the manifest.
		if err := fresh.retireAll(); err != nil {
			return nil, 0, err
		}
		fresh, err = l.reopen()
		if err != nil {
			return nil, 0, err
		}
		if changed < fresh.cutAfter(seen) {
			seen--
		}
	}
	start := min(l.logStart(), fresh.logStart())
	if fresh.replaces(l.storedID) {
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
type sample struct {
	offset   int64
	checksum uint32
}

// takeSamples samples the first and the last offset that the latest truncation may have yet to remove.
func (l *Log) takeSamples() {
	first := max(l.cutAfter(l.files.Manifest().Truncations-1), l.set().First().Base())
	last := l.writes.End() - 1
	if first > last {
		return
	}
	for _, offset := range []int64{first, last} {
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
		fmt.Fprintf(sum, "%d %d %s%s%s", r.Timestamp, len(r.Key), r.Key, r.Value, r.Headers)
	}
	info, err := s.View().Log.Stat()
	return sum.Sum32(), err == nil && !segment.Rewritten(info)
}
