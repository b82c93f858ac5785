// Package replay scans the segments of a log to rebuild the producer state at an offset and the
// list of aborted transactions. Indexes uses that to check and rebuild the transaction indexes of an open log.
package replay

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Log is the segments of a log, oldest first.
type Log struct {
	Segments []*segment.Segment
	// Acquire is like Segment.Acquire, but respects the log's limit on open files.
	Acquire func(*segment.Segment) error
	// Offloaded, if not nil, returns the producer snapshot at the base offset of the first segment from
	// the remote tier, or nil if the offloaded segments have no producers.
	Offloaded func(base int64) ([]byte, error)

	OnDamage func(error) // if not nil, gets the damage that Run skips
}

// maxMarkerSize is an upper bound for the size of a transaction marker, in bytes.
const maxMarkerSize = 96

// ErrOutcomeUnknown means that a damaged batch may be the marker of a transaction.
var ErrOutcomeUnknown = errors.New("a transaction's outcome is unknown until the log is repaired")

// Reload rebuilds in m the producer state at offset, from the newest usable snapshot and the later
// batches. If the argument `none` is set and the log has no snapshots, Reload assumes that there are
// no producers and does not read the log. The result `transactional` reports whether Reload
// encountered a transaction.
func (l Log) Reload(m *producerstate.Manager, offset int64, none bool) (damaged []error, transactional bool, err error) {
	r, err := m.TruncateAndReload(l.below(offset), offset, time.Now().UnixMilli())
	if err != nil {
		return nil, false, err
	}
	for _, snapshot := range r.Damaged {
		damaged = append(damaged, snapshot)
	}
	if _, snapshot := m.LatestSnapshot(); r.From < offset && (snapshot || len(damaged) > 0 || !none) {
		if base := l.Segments[0].Base(); r.From < base && base <= offset {
			err = l.loadOffloaded(m, base)
		}
		if errors.Is(err, segment.ErrCorrupt) || errors.Is(err, producerstate.ErrCorrupt) {
			damaged, err = append(damaged, err), nil
		}
		if err == nil {
			err = l.Run(r.From, offset, func(b producerstate.Batch) {
				m.Apply(b)
				transactional = transactional || b.Transactional
			})
		}
	}
	m.Advance(offset)
	_, open := m.FirstUnstableOffset()
	return damaged, transactional || open, err
}

// loadOffloaded replaces a lost snapshot at the base offset of the first segment. A transaction that began
// in an offloaded segment would otherwise seem to begin later, and its abort would not hide all its records.
func (l Log) loadOffloaded(m *producerstate.Manager, base int64) error {
	if l.Offloaded == nil {
		return nil
	}
	data, err := l.Offloaded(base)
	if err != nil || data == nil {
		return err
	}
	return m.Load(data, base, time.Now().UnixMilli())
}

// FindAborted returns the transactions that are aborted by markers in [from, to). m must hold the
// state at the start of that range, and FindAborted applies the range's batches to m.
// If damage may hide a marker, it returns what it has found, and ErrOutcomeUnknown.
func (l Log) FindAborted(m *producerstate.Manager, from, to int64) (txns []segment.AbortedTxn, err error) {
	var unknown error
	l.OnDamage = func(damage error) {
		for range m.OpenTransactions() {
			unknown = fmt.Errorf("%w: %w", ErrOutcomeUnknown, damage)
			break
		}
	}
	err = l.Run(from, to, func(b producerstate.Batch) {
		txns = append(txns, AbortedIn(m, []producerstate.Batch{b})...)
		m.Apply(b)
	})
	return txns, cmp.Or(err, unknown)
}

// Run calls the function `apply` for each batch that has a producer id and ends in [from, to). It
// skips damaged batches; readers report that damage.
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
		} else if err == nil && l.OnDamage != nil && h.Size <= maxMarkerSize {
			_, err = c.Checked() // the damage may be in the producer id
		}
		if err != nil && !errors.Is(err, segment.ErrCorrupt) {
			return err
		}
		if err != nil && l.OnDamage != nil {
			l.OnDamage(err)
		}
	}
	return nil
}

// Describe returns the effect of a stored batch on its producer's state. An unreadable control record
// has no effect.
func Describe(b record.Batch, it *record.Iterator) producerstate.Batch {
	d, err := producerstate.Describe(b, it)
	if err != nil {
		d.Kind = producerstate.Neutral
	}
	return d
}

// AbortedIn returns the transactions that are aborted by markers in a set of batches.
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

// below returns the exclusive lower bound on the offsets of the snapshots that can be used to rebuild
// the state at offset. Unlike Kafka, it allows the snapshot at the first segment's base offset,
// because that snapshot may be the only trace of producers whose records were deleted.
func (l Log) below(offset int64) int64 {
	return max(0, min(l.Segments[0].Base(), offset)-1)
}
