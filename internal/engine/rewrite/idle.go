package rewrite

import (
	"context"
	"errors"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file lets segment.ms start the compaction of a log that gets too few appends to roll or to become dirty.

// SmallLogBytes is the size up to which a log is rewritten for a single deletion.
const SmallLogBytes = 16 << 20

// idleState is guarded by Rewriter.mu.
type idleState struct {
	openedEnd int64     // the log end at the open
	since     time.Time // of the open, or of the last compaction
	search    tombstoneSearch
}

// tombstoneSearch is the progress of the search for the first tombstone in the dirty part.
type tombstoneSearch struct {
	generation, firstDirty int64 // a change restarts the search
	offset                 int64 // of the tombstone, or else where the search continues
	found                  bool
	timestamp              int64
}

// Opened is called once a writable log is open, before its first append.
func (w *Rewriter) Opened() {
	end := w.log.Look().End
	if w.files.Foreign() { // a broker may get its log back soon, so its records count as just appended
		end = 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.idle = idleState{openedEnd: end, since: time.Now()}
}

// isOld reports whether a record is older than segment.ms. If it was appended since the open, that time must also
// have passed without a compaction. Otherwise an import of old records would be compacted at every check.
// For a timestamp in the future, only that second rule applies.
func (w *Rewriter) isOld(offset, timestamp int64, now time.Time) bool {
	age := w.log.Settings().SegmentAge
	w.mu.Lock()
	defer w.mu.Unlock()
	return (now.Sub(time.UnixMilli(timestamp)) > age || timestamp > now.UnixMilli()) && (offset < w.idle.openedEnd || now.Sub(w.idle.since) > age)
}

// waitsForOld reports whether the active segment is older than segment.ms, and sealing it would make the log due.
func (w *Rewriter) waitsForOld(c compaction.Choice, active compaction.Extent, now time.Time) bool {
	if active.Size == 0 || c.FirstUncleanable < active.Base || !w.isOld(active.Base, w.log.RollAnchor(), now) {
		return false
	}
	c.CleanableBytes += active.Size
	c.FirstUncleanable = w.log.Look().End
	return c.Due(w.log.Settings().Policy) || w.hasOldTombstone(w.life, c, now)
}

// hasOldTombstone reports whether a small log has a tombstone older than segment.ms in its cleanable range. It reads
// each batch once. A dirty ratio of 1 turns it off, because no log exceeds that.
func (w *Rewriter) hasOldTombstone(ctx context.Context, c compaction.Choice, now time.Time) bool {
	o := w.log.Settings()
	if o.ReadOnly || o.MinDirtyRatio >= 1 || c.CleanBytes+c.CleanableBytes > SmallLogBytes {
		return false
	}
	generation := w.log.Look().Generation
	w.mu.Lock()
	s := w.idle.search
	w.mu.Unlock()
	if s.generation != generation || s.firstDirty != c.FirstDirty {
		s = tombstoneSearch{generation: generation, firstDirty: c.FirstDirty, offset: c.FirstDirty}
	}
	if !s.found && s.offset < c.FirstUncleanable {
		s.advance(ctx, w.log, c.FirstUncleanable)
		w.mu.Lock()
		w.idle.search = s
		w.mu.Unlock()
	}
	return s.found && s.offset < c.FirstUncleanable && w.isOld(s.offset, s.timestamp, now)
}

// advance continues the search up to the offset `to`.
func (s *tombstoneSearch) advance(ctx context.Context, log Log, to int64) {
	var it record.Iterator
	defer it.Close()
	for b, err := range log.Stored(ctx, s.offset, to) {
		if errors.Is(err, segment.ErrCorrupt) { // a compaction would stop here too
			break
		}
		if err != nil { // the next call tries again
			return
		}
		if b.IsControl() || it.Reset(b) != nil {
			continue
		}
		for it.Next() {
			if r := it.Record(); r.Key != nil && r.Value == nil && r.Offset >= s.offset {
				s.found, s.offset, s.timestamp = true, r.Offset, r.Timestamp
				return
			}
		}
	}
	s.offset = to
}
