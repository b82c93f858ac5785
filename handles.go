package seglog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync/atomic"

	"github.com/seglog/seglog/segment"
)

// openFiles counts the segments of a log whose files are open and, with them, those
// of all logs of a Dir.
type openFiles struct {
	atomic.Int64
	all *atomic.Int64 // nil for a log that is not in a Dir
}

// Add implements segment.Counter.
func (o *openFiles) Add(delta int64) int64 {
	if o.all != nil {
		o.all.Add(delta)
	}
	return o.Int64.Add(delta)
}

func (l *Log) segmentOptions() segment.Options {
	settings := l.settings()
	return segment.Options{
		FS:                 l.opts.FS,
		IndexIntervalBytes: int64(settings.IndexIntervalBytes),
		IndexMaxBytes:      settings.SegmentIndexBytes,
		ReadOnly:           l.opts.ReadOnly,
		Places:             l.places,
		AheadBytes:         settings.aheadBytes(),
		Open:               l.opened,
	}
}

// tryCloseExcessFiles is closeExcessFiles for one who has acquired a segment or holds a lock of the log. It
// waits for nobody, and reports whether closeExcessFiles should be called without them.
func (l *Log) tryCloseExcessFiles() (tooMany bool) {
	if l.owner != nil {
		return l.owner.closeExcessFiles(false)
	}
	l.closeIdle()
	return false
}

// wakeLocked opens the active segment again, if it was closed because it was idle.
// append is held.
func (l *Log) wakeLocked() error {
	err := l.set.Load().Active.Wake()
	if errors.Is(err, segment.ErrAppendNotUndone) {
		l.failLocked(err)
		return fmt.Errorf("%w: %w", ErrFailed, err)
	}
	return err
}

// errGone: a file of a read-only log is gone. The log is to be refreshed.
var errGone = errors.New("the log has changed")

// asChangedByOthers says that a read-only log is to be looked at anew, if err is of a file that
// another process has removed or cut.
func asChangedByOthers(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: %w", errGone, err)
	}
	return err
}

// maxRefreshes is how often a read-only log is looked at anew before it is told that
// a file is missing: the writer may be removing segments all the time.
const maxRefreshes = 10

// acquireHere is acquire for one who has acquired another segment, or holds a lock of
// the log: it does not wait for room, and a read-only log is not refreshed in between, but
// errGone returned.
func (l *Log) acquireHere(s *segment.Segment) error {
	err := s.Acquire()
	if l.opts.ReadOnly && errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", errGone, err)
	}
	if err == nil && !l.opts.ReadOnly {
		l.tryCloseExcessFiles()
	}
	return err
}

// closeIdle closes segments that were not used since it last came by, until an
// eighth of the limit is free, if more are open than may be. It waits for no reader.
func (l *Log) closeIdle() {
	limit := int64(l.opts.MaxOpenSegments)
	if l.opened.Load() <= limit || !l.closing.TryLock() {
		return
	}
	defer l.closing.Unlock()
	for s := range l.set.Load().Ascending() {
		if l.opened.Load() <= limit-limit/8 {
			return
		}
		s.CloseIdle() // an error closing a file that was only read costs nothing
	}
}
