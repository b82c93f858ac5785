package seglog

import (
	"errors"
	"io"
	"io/fs"
	"slices"

	"github.com/seglog/seglog/segment"
)

// acquire is s.Acquire, and sees to it that not too many segments stay open.
//
// A read-only log may find that a writer in another process has removed the files:
// then it looks again what there is.
func (l *Log) acquire(s *segment.Segment) error {
	err := s.Acquire()
	if l.opts.ReadOnly && errors.Is(err, fs.ErrNotExist) {
		return l.acquireAnew(s)
	}
	if err == nil && l.tryCloseExcessFiles() {
		// Wait for room, and not with a segment in hand.
		s.Release()
		l.closeExcessFiles()
		return s.Acquire()
	}
	return err
}

// acquireAnew is for a read-only log in which the file of a segment is gone.
// segment.ErrRetired says that it has looked again, and that the caller has to.
func (l *Log) acquireAnew(s *segment.Segment) error {
	for again := maxRefreshes; ; again-- {
		if err := l.Refresh(); err != nil {
			return err
		}
		now := l.set.Load().Floor(s.Base())
		if now == nil || now.Base() != s.Base() {
			return segment.ErrRetired // by the refresh, as all that were there before
		}
		err := now.Acquire() // under another name, perhaps
		if err == nil {
			now.Release()
		}
		if err == nil || errors.Is(err, segment.ErrRetired) {
			return segment.ErrRetired
		}
		if !errors.Is(err, fs.ErrNotExist) || again == 0 {
			return err
		}
	}
}

// attempt is about damage or a gap that a reader meets: the log may have changed meanwhile.
type attempt struct {
	generation int64 // of the log, when the reader began
	// Of a read-only log, what was met before, and on account of which the log was
	// looked at again.
	file     string
	position int64
	retries  int // how often it was
}

func (l *Log) newAttempt() attempt { return attempt{generation: l.generation.Load()} }

// shouldRetry reports whether to read again: what a truncation has left may look like damage to
// one who does not know of it yet, and so may what was appended then. What was not there for
// a moment may look like a gap. Of its own
// truncations a log knows. If it is read-only, another process has changed the file since
// the log was last looked at, or has compacted several segments into it; what is met again
// is believed when that does not go on, or after some times. Nothing is acquired.
func (l *Log) shouldRetry(d *attempt, err error) (bool, error) {
	var damage *CorruptionError
	var gap *GapError
	isGap := errors.As(err, &gap)
	if !isGap && !errors.As(err, &damage) {
		return false, err
	}
	if isGap || !l.opts.ReadOnly {
		before := d.generation
		d.generation = l.generation.Load()
		if d.generation == before {
			return false, err
		}
		return true, nil
	}
	met := d.file == damage.File && d.position == damage.Position
	if s := l.set.Load().Floor(damage.BaseOffset); met || s != nil && s.Base() == damage.BaseOffset {
		if !met {
			d.retries = 0
		}
		// A file that is shorter than it was is another one, or was cut.
		changed := errors.Is(err, io.ErrUnexpectedEOF)
		if !changed && s != nil && s.Base() == damage.BaseOffset {
			changed, _ = s.Changed()
		}
		if d.retries == maxRefreshes || !changed && !l.relisted() {
			return false, err
		}
	}
	d.file, d.position = damage.File, damage.Position
	d.retries++
	if err := l.Refresh(); err != nil {
		return false, err
	}
	return true, nil
}

// relisted reports whether the segments in the directory are not those of a read-only log
// any more. In doubt they are.
func (l *Log) relisted() bool {
	v, err := l.files.Plan()
	if err != nil {
		return false
	}
	var bases []int64
	for s := range l.set.Load().Ascending() {
		bases = append(bases, s.Base())
	}
	return !slices.Equal(v.Segments().Bases, bases)
}
