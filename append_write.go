package seglog

import (
	"errors"
	"fmt"
	"math"

	"github.com/seglog/seglog/internal/journal"
	"github.com/seglog/seglog/internal/leaderepoch"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/replay"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// write is a set of batches to append, with the metadata extracted from them.
type write struct {
	segment.Set
	first     int64                 // offset of the first record
	waits     bool                  // the caller may wait for durability
	producers []producerstate.Batch // the batches that have a producer id
	epochs    leaderepoch.Starts    // where leader epochs start; only for replicated batches
}

// writeLocked rolls the segment if needed, writes the set and publishes it. The log must be writable.
func (l *Log) writeLocked(w *write) error {
	if err := w.fits(l.settings().SegmentBytes); err != nil {
		return err
	}
	if err := l.readyLocked(w); err != nil {
		return err
	}
	if len(w.producers) > 0 {
		w.Aborted = replay.AbortedIn(l.producers.Manager, w.producers)
	}
	if len(w.Aborted) > 0 {
		if err := l.listActiveLocked(); err != nil {
			return err
		}
	}
	active := l.set().Active
	if err := active.Append(w.Set); err != nil {
		return l.writeFailedLocked(active, err)
	}
	l.writtenLocked(active, w)
	if l.files.Points.Due(len(w.Bytes)) {
		l.savePointLocked()
	}
	return nil
}

// fits refuses a set that no segment can hold.
func (w *write) fits(segmentBytes int64) error {
	switch {
	case w.LastOffset < w.first || w.LastOffset == math.MaxInt64:
		// The new log end, LastOffset+1, must fit in an int64 too.
		return fmt.Errorf("%w: the offsets after %d would overflow", ErrUnexpectedOffset, w.first)
	case int64(len(w.Bytes)) > segmentBytes:
		return fmt.Errorf("%w (Options.SegmentBytes)", &SizeError{ErrSetTooLarge, len(w.Bytes), int(segmentBytes)})
	case w.LastOffset-w.first > math.MaxInt32:
		return fmt.Errorf("%w: %w: offsets %d to %d", ErrUnexpectedOffset, segment.ErrOffsetOverflow, w.first, w.LastOffset)
	}
	return nil
}

// readyLocked prepares for a write: it finishes deferred writes, reopens an idle active segment and
// rolls if needed.
func (l *Log) readyLocked(w *write) error {
	if w.waits { // detect a full disk before the records are in the log
		if err := l.writeTailLocked(); err != nil {
			return err
		}
	}
	if err := l.writePendingStateLocked(); err != nil {
		return err
	}
	if err := l.wakeLocked(); err != nil {
		return err
	}
	return l.maybeRollLocked(&w.Set, w.first)
}

// writeFailedLocked cleans up after a failed write. It fails the log if the write could not be
// rolled back.
func (l *Log) writeFailedLocked(active *segment.Segment, err error) error {
	if active.Base() > l.end.Load() { // the segment was created for this set, after a gap
		err = errors.Join(err, l.withdrawLocked())
	}
	if errors.Is(err, segment.ErrAppendNotUndone) {
		return l.failLocked(err)
	}
	l.append.pending.set(pendingUndo, true)
	l.sync.journal.Interrupt()
	return err
}

// writtenLocked updates the log's state for a written set, and makes the set visible to readers.
func (l *Log) writtenLocked(active *segment.Segment, w *write) {
	if active.Base() > l.end.Load() && l.captureProducersLocked(active.Base()) { // the roll over a gap is final now
		l.startFlush()
	}
	l.markUnsyncedLocked(active)
	l.applyLocked(w.producers, w.LastOffset+1)
	if l.append.beforeUnlock != nil { // a backup must have the records before it has anything that a reader did with them
		l.settleLocked(w.LastOffset + 1)
	}
	before := l.end.Swap(w.LastOffset + 1)
	l.append.bytes.Add(int64(len(w.Bytes))) // after l.end is updated; see commit
	if stream := l.sync.journal; stream != nil {
		stream.Add(journal.Write{Segment: active.Base(), Position: active.End() - int64(len(w.Bytes)), Bytes: w.Bytes, From: before, To: w.LastOffset + 1})
	}
	if watches := &l.admission.watches; watches.Any() {
		watches.Note(w.Bytes, &l.producers.control)
		l.admission.aborts += int64(len(w.Aborted))
	}
	l.advanced()
}

// noteFull returns err unchanged. On ENOSPC it sets diskFull, so that the next DeleteBefore removes
// files immediately instead of in the background.
func (l *Log) noteFull(err error) error {
	if err != nil && vfs.IsNoSpace(err) {
		l.removal.diskFull.Store(true)
	}
	return err
}
