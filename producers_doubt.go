package seglog

import (
	"fmt"

	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/record"
)

// A transaction that was open when the log lost records is in doubt: it may have ended, and lost its marker. If its
// producer could go on, the marker of the next transaction would decide both. A coordinator ends such a transaction
// by itself. A program that runs transactions on the Log must do so.

// checkDoubtLocked refuses the records of a producer whose transaction is in doubt.
func (l *Log) checkDoubtLocked(b record.Batch) error {
	if l.producers.doubtBelow == 0 || b.IsControl() {
		return nil
	}
	p, known := l.producers.Producer(b.ProducerID())
	if first := p.CurrentTxnFirstOffset; known && 0 <= first && first < l.producers.doubtBelow {
		return fmt.Errorf("producer %d: %w since offset %d, and the log may have lost its marker or its records; end it first",
			b.ProducerID(), ErrInvalidTxnState, first)
	}
	return nil
}

// limitDoubtLocked sets the offset below which open transactions are in doubt. The log's seglog.rewound keeps it,
// and is removed if there is no such transaction.
func (l *Log) limitDoubtLocked(below int64) error {
	l.producers.doubtBelow = 0
	if l.firstUnstableLocked() < below {
		l.producers.doubtBelow = below
	}
	return l.files.Rewinds().Done(l.producers.doubtBelow, l.files.IsDetached())
}

// findUndecidedLocked publishes the transactions whose marker may be in a lost segment. No transaction index lists
// them, so they would be read as committed.
func (l *Log) findUndecidedLocked() error {
	if l.noProducers() {
		return nil
	}
	set := l.set()
	var found []replay.Undecided
	for _, lost := range l.recovery.Missing {
		if lost.First <= set.First().Base() || lost.Next > set.Active.Base() { // after a lost end they are open
			continue
		}
		m, err := l.producersAt(set.Slice(), lost.First)
		if err != nil {
			return err
		}
		base, _, _ := l.files.HolderOf(lost)
		for t := range m.OpenTransactions() {
			found = append(found, replay.Undecided{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset, Lost: lost, Segment: base})
		}
	}
	l.publish(func(v *view) { v.Undecided = found })
	return nil
}
