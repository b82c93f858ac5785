package seglog

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/segment"
)

// openFiles counts the segments of a log whose files are open and, with them, those
// of all logs of a Dir.
type openFiles struct {
	atomic.Int64
	closing sync.Mutex    // held by the one who closes idle segments
	all     *atomic.Int64 // nil for a log that is not in a Dir
}

// Add implements segment.Counter.
func (o *openFiles) Add(delta int64) int64 {
	if o.all != nil {
		o.all.Add(delta)
	}
	return o.Int64.Add(delta)
}

// newPlaces lets idle segments keep their mappings, unless the user has asked for fewer open ones.
func newPlaces(lookupBytes int64, maxOpen int) *segment.Places {
	p := segment.NewPlaces(lookupBytes)
	if p != nil && maxOpen >= defaultMaxOpenSegments() {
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

// tryCloseExcessFiles closes idle files without waiting, so the caller may hold a segment or a
// lock. If it reports true, call closeExcessFiles after releasing them.
func (l *Log) tryCloseExcessFiles() (tooMany bool) {
	if l.owner != nil {
		return l.owner.closeExcessFiles(false)
	}
	l.closeIdle()
	return false
}

// wakeLocked opens the active segment again, if it was closed because it was idle.
func (l *Log) wakeLocked() error {
	err := l.set().Active.Wake()
	if errors.Is(err, segment.ErrAppendNotUndone) {
		return l.failLocked(err)
	}
	return err
}

// acquireHere is acquire for a caller who has another segment acquired, or holds a lock of the
// log. It does not wait for other files to be closed.
func (l *Log) acquireHere(s *segment.Segment) error {
	err := s.Acquire()
	if err == nil && !l.opts.ReadOnly {
		l.tryCloseExcessFiles()
	}
	return err
}

// closeIdle closes segments that were not used since it last came by, until an
// eighth of the limit is free, if more are open than may be. It waits for no reader.
func (l *Log) closeIdle() {
	limit := int64(l.opts.MaxOpenSegments)
	if l.opened.Load() <= limit || !l.opened.closing.TryLock() {
		return
	}
	defer l.opened.closing.Unlock()
	for s := range l.set().Ascending() {
		if l.opened.Load() <= limit-limit/8 {
			return
		}
		s.CloseIdle() // an error closing a file that was only read costs nothing
	}
}
