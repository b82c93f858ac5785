package seglog

import (
	"errors"

	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/segment"
)

// listAborted rebuilds a lost list of aborted transactions. It reads the log from the newest
// snapshot below the segment. The caller has no segment acquired.
func (l *Log) listAborted(s *segment.Segment) error {
	l.maintain.Lock() // keeps away truncation, retention and Refresh
	defer l.maintain.Unlock()
	set := l.set()
	if l.closed() || set.Floor(s.Base()) != s {
		return nil // who asked looks again
	}
	if s == set.Active && !l.opts.ReadOnly { // and appends, for which a full one never waits
		l.append.Lock()
		defer l.append.Unlock()
	}
	if err := l.acquireHere(s); err != nil {
		return err
	}
	unlisted := s.Unlisted()
	s.Release()
	if !unlisted {
		return nil
	}
	return l.rebuildAborted(set, s)
}

// listActiveLocked gives the active segment its list before an abort is appended. Our own
// readers would rebuild it, but a broker takes a missing list for an empty one.
func (l *Log) listActiveLocked() error {
	for {
		set := l.set()
		if _, _, err := set.Active.Aborted(nil, 0, 0); !errors.Is(err, segment.ErrUnlisted) {
			return err
		}
		// Without the maintenance lock, an older segment may go while it is read.
		if err := l.rebuildAborted(set, set.Active); err == nil || l.set() == set {
			return err
		}
	}
}

func (l *Log) rebuildAborted(set *segmentset.Set, s *segment.Segment) error {
	txns, err := l.findAborted(set, s)
	if err != nil {
		return err
	}
	if err := l.acquireHere(s); err != nil { // findAborted may have had it closed
		return err
	}
	s.Release()
	l.logger().Info("made a list of aborted transactions", "segment", s.Name(), "transactions", len(txns))
	return s.ListAborted(txns)
}

// findAborted finds the transactions that are aborted by markers in a segment.
func (l *Log) findAborted(set *segmentset.Set, s *segment.Segment) ([]segment.AbortedTxn, error) {
	segments, base, upper := set.Slice(), s.Base(), l.upperOf(set.After(s.Base()))
	m, err := l.producersAt(segments, base)
	if err != nil {
		return nil, err
	}
	var txns []segment.AbortedTxn
	err = l.replay(segments, base, upper, func(b producerstate.Batch) {
		txns = append(txns, abortedIn(m, []producerstate.Batch{b})...)
		m.Apply(b)
	})
	return txns, err
}
