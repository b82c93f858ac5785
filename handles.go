package seglog

import (
	"errors"

	"github.com/seglog/seglog/internal/handles"
	"github.com/seglog/seglog/segment"
)

// newPositionCache creates the position cache. It lets idle segments keep their mmaps, unless the
// user has lowered the limit on open segments.
func newPositionCache(lookupBytes int64, maxOpen int) *segment.Places {
	p := segment.NewPlaces(lookupBytes)
	if p != nil && maxOpen >= handles.LogLimit() {
		p.KeepMappings()
	}
	return p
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

// tryCloseExcessFiles closes idle files without waiting, so the caller may hold a segment or a lock.
// If it returns true, release all segments and locks, and then call closeExcessFiles.
func (l *Log) tryCloseExcessFiles() (tooMany bool) {
	if l.owner != nil {
		return l.owner.closeExcessFiles(false)
	}
	l.closeIdle()
	return false
}

// wakeLocked opens the active segment again, if it was closed because it was idle.
func (l *Log) wakeLocked() error {
	active := l.set().Active
	err := active.Wake()
	if err == nil {
		return nil
	}
	if errors.Is(err, segment.ErrAppendNotUndone) {
		return l.failLocked(err)
	}
	if deleted := active.CheckExists(); deleted != nil {
		return l.failLocked(deleted)
	}
	return err
}

// checkExists fails the log if someone has deleted its active segment.
func (l *Log) checkExists() error {
	if err := l.set().Active.CheckExists(); err != nil {
		return l.fail(err)
	}
	return nil
}

// acquireHere is like acquire, but does not wait for other files to be closed. Use it if the caller
// has acquired another segment or holds a lock of the log.
func (l *Log) acquireHere(s *segment.Segment) error {
	err := s.Acquire()
	if err == nil && !l.opts.ReadOnly {
		l.tryCloseExcessFiles()
	}
	return err
}

// closeIdle does nothing unless the number of open segments exceeds the limit. It then closes
// segments that were not used since its previous pass, until the number is down to 7/8 of the limit.
// It never waits for a reader.
func (l *Log) closeIdle() {
	limit := int64(l.opts.MaxOpenSegments)
	if l.opened.Count() <= limit || !l.opened.Closing.TryLock() {
		return
	}
	defer l.opened.Closing.Unlock()
	set := l.set()
	for s := range l.opened.Candidates() {
		if l.opened.Count() <= limit-limit/8 {
			return
		}
		if set.Has(s) {
			s.CloseIdle() // ignore the error: the file was only read, so no data can be lost
		}
	}
}
