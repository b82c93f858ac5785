package stat

import (
	"cmp"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/segment"
)

// This file counts the records of a segment for ls.

// gapSearchBytes is how far ls reads without finding an unused offset, outside the range that is known to be compacted.
// A log that was copied without its checkpoint does not say that it is compacted, and ls must not read terabytes.
const gapSearchBytes = 64 << 20

// downloadBytes is how much of the compacted segments in a store ls reads.
const downloadBytes = 64 << 20

// records returns how many offsets of a segment have a record or a marker. Offsets in bytes that are damaged, or
// that were not read, count as used. `bound` says that a compacted segment was not read.
func (l *listing) records(s seglog.SegmentInfo) (n int64, bound bool, _ error) {
	span := s.LastOffset + 1 - s.BaseOffset
	if s.Offloaded {
		if !l.wasCleaned(s) || l.app.InStore(l.dir) == nil || l.downloaded+s.Size > downloadBytes {
			return span, l.wasCleaned(s), nil
		}
		l.downloaded += s.Size
		release, err := l.app.Flatten(l.dir)
		defer release()
		if err != nil {
			return span, true, nil
		}
	}
	path := ondisk.LogPath(l.app.FS, l.dir, s)
	unused, err := l.unusedOffsets(path, s)
	if err != nil {
		l.app.Verbosef("the records of %s cannot be counted: %v", path, err)
	}
	return max(0, span-unused), err != nil && l.wasCleaned(s), app.Interrupted(l.app.Context())
}

// readable returns how many of the stored records of a segment are at or above the log start. If the segment is
// offloaded or damaged, the result is an upper bound.
func (l *listing) readable(s seglog.SegmentInfo, stored int64) (n int64, bound bool) {
	if !s.Offloaded {
		n, err := l.log.Count(l.app.Context(), l.start, &seglog.IterOptions{To: seglog.Before(s.NextOffset), Isolation: seglog.ReadUncommitted})
		if err == nil {
			return n, false
		}
		l.app.Verbosef("the readable records of segment %d cannot be counted: %v", s.BaseOffset, err)
	}
	return max(0, min(stored, s.LastOffset+1-l.start)), true
}

func (l *listing) wasCleaned(s seglog.SegmentInfo) bool {
	return l.compacted && s.BaseOffset < l.firstDirty
}

func (l *listing) unusedOffsets(path string, s seglog.SegmentInfo) (unused int64, _ error) {
	f, size, err := l.app.OpenFile(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var w segment.Walker
	w.Reset(f, s.BaseOffset, 0, min(size, s.Size))
	next, afterDamage := s.BaseOffset, false
	for (l.wasCleaned(s) || l.gapless < gapSearchBytes) && w.Next() {
		part := w.Part()
		if part.Kind != segment.Whole || part.Summary.LastOffset < next || part.Summary.LastOffset > s.LastOffset {
			afterDamage = true
			continue
		}
		if afterDamage {
			next = part.Summary.BaseOffset
			afterDamage = false
		}
		count, err := l.recordsOfBatch(&w)
		if err := cmp.Or(err, app.Interrupted(l.app.Context())); err != nil {
			return unused, err
		}
		unused += max(0, part.Summary.LastOffset+1-next-count)
		next = part.Summary.LastOffset + 1
		l.gapless += part.Size
		if unused > 0 {
			l.gapless = 0
		}
	}
	return unused, w.Err()
}

func (l *listing) recordsOfBatch(w *segment.Walker) (n int64, _ error) {
	b, err := w.Batch()
	if err != nil {
		return 0, err
	}
	if b.Count() >= 0 {
		return int64(b.Count()), nil
	}
	for _, err := range b.Records(&l.it) { // a wrapper of an old format stores no count
		if err == nil {
			n++
		}
	}
	return n, nil
}
