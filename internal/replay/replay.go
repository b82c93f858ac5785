// Package replay scans the segments of a log to rebuild the producer state at an offset and the
// list of aborted transactions.
package replay

import (
	"errors"
	"io"
	"time"

	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Log is the segments of a log, oldest first.
type Log struct {
	Segments []*segment.Segment
	// Acquire is Segment.Acquire, within the owner's limit of open files.
	Acquire func(*segment.Segment) error
}

// Reload gives m the state at offset: from the newest usable snapshot, and the batches after it.
// With none set, a log without snapshots counts as one without producers, and is not read.
// transactional reports whether it met a transaction.
func (l Log) Reload(m *producerstate.Manager, offset int64, none bool) (damaged []error, transactional bool, err error) {
	r, err := m.TruncateAndReload(l.below(offset), offset, time.Now().UnixMilli())
	if err != nil {
		return nil, false, err
	}
	for _, snapshot := range r.Damaged {
		damaged = append(damaged, snapshot)
	}
	if _, snapshot := m.LatestSnapshot(); r.From < offset && (snapshot || len(damaged) > 0 || !none) {
		err = l.Run(r.From, offset, func(b producerstate.Batch) {
			m.Apply(b)
			transactional = transactional || b.Transactional
		})
	}
	m.Advance(offset)
	_, open := m.FirstUnstableOffset()
	return damaged, transactional || open, err
}

// FindAborted returns the transactions that markers in [from, to) abort. m has the state at
// from, and is advanced.
func (l Log) FindAborted(m *producerstate.Manager, from, to int64) (txns []segment.AbortedTxn, err error) {
	err = l.Run(from, to, func(b producerstate.Batch) {
		txns = append(txns, AbortedIn(m, []producerstate.Batch{b})...)
		m.Apply(b)
	})
	return txns, err
}

// Run passes on the producers' batches that end in [from, to). It skips damage, which readers
// report.
func (l Log) Run(from, to int64, apply func(producerstate.Batch)) error {
	for i, s := range l.Segments {
		if s.Base() >= to {
			return nil
		}
		if i+1 < len(l.Segments) && l.Segments[i+1].Base() <= from {
			continue
		}
		if err := l.runSegment(s, from, to, apply); err != nil {
			return err
		}
	}
	return nil
}

func (l Log) runSegment(s *segment.Segment, from, to int64, apply func(producerstate.Batch)) error {
	if err := l.Acquire(s); err != nil {
		return err
	}
	defer s.Release()
	var c segment.Scanner
	var it record.Iterator
	if err := s.SeekOffset(&c, from); err != nil && err != io.EOF && !errors.Is(err, segment.ErrCorrupt) {
		return err
	}
	for h, err := range c.All() {
		if err == nil && h.LastOffset >= to {
			break
		}
		if err == nil && h.ProducerID >= 0 && h.LastOffset >= from {
			var b record.Batch
			if b, err = c.Checked(); err == nil {
				apply(Describe(b, &it))
			}
		}
		if err != nil && !errors.Is(err, segment.ErrCorrupt) {
			return err
		}
	}
	return nil
}

// Describe returns the effect of a stored batch on its producer's state. An unreadable control
// record has none.
func Describe(b record.Batch, it *record.Iterator) producerstate.Batch {
	d, err := producerstate.Describe(b, it)
	if err != nil {
		d.Kind = producerstate.Neutral
	}
	return d
}

// AbortedIn returns the transactions that are aborted by markers in a set.
func AbortedIn(m *producerstate.Manager, set []producerstate.Batch) []segment.AbortedTxn {
	var aborted []segment.AbortedTxn
	for _, t := range m.Completes(set) {
		if t.Aborted {
			aborted = append(aborted, segment.AbortedTxn{
				ProducerID: t.ProducerID, FirstOffset: t.FirstOffset, LastOffset: t.LastOffset, LastStableOffset: t.LastStableOffset,
			})
		}
	}
	return aborted
}

// below returns the bound above which snapshots are usable for the state at offset. Unlike
// Kafka it admits the snapshot at the first base offset, which is all that is left of
// producers whose records are gone.
func (l Log) below(offset int64) int64 {
	return max(0, min(l.Segments[0].Base(), offset)-1)
}
