package producerstate

import (
	"github.com/seglog/seglog/record"
	"time"
)

// remembered is the number of recent batches that are kept per producer to detect duplicates. It
// equals the number of batches that a client may have in flight.
const remembered = 5

// A producer holds the state of one producer id.
type producer struct {
	id int64

	// txnFirst is the first offset of the open transaction, or NoOffset. txnStart is the timestamp of
	// the transaction's first batch, or record.NoTimestamp if that batch precedes the loaded
	// snapshot.
	txnFirst, txnStart int64
	before, after      *producer // links in the list of open transactions

	// safeUntil is the time, measured from Manager.began, until which a retry of the last batch may
	// still arrive. It is 0 for a producer that was loaded from a snapshot.
	safeUntil time.Duration

	lastTimestamp    int64 // timestamp of the last batch or marker
	index            int   // position of this producer in Manager.all
	coordinatorEpoch int32
	epoch            int16

	// batches[:known] are the most recent data batches in this epoch, oldest first.
	known   uint8
	batches [remembered]batch
}

// A batch describes one remembered batch. Its first sequence is derived from lastSequence and
// offsetDelta.
type batch struct {
	lastOffset, timestamp     int64
	lastSequence, offsetDelta int32
}

func (p *producer) open() bool { return p.txnFirst >= 0 }

// adopt sets the producer's epoch. If the epoch changes, it forgets the remembered batches, because
// sequences restart in each epoch.
func (p *producer) adopt(epoch int16) {
	if p.epoch != epoch {
		p.epoch, p.known = epoch, 0
	}
}

func (p *producer) remember(b *Batch) {
	if p.known == remembered {
		copy(p.batches[:], p.batches[1:])
		p.known--
	}
	p.batches[p.known] = batch{b.LastOffset, b.Timestamp, b.lastSequence(), b.offsetDelta()}
	p.known++
}

// duplicate looks for a remembered batch with the same epoch, first sequence and last sequence as b.
func (p *producer) duplicate(b *Batch) Verdict {
	if b.ProducerEpoch != p.epoch {
		return Verdict{}
	}
	last := b.lastSequence()
	for _, k := range p.batches[:p.known] {
		if k.lastSequence == last && record.DecrementSequence(k.lastSequence, k.offsetDelta) == b.BaseSequence {
			return Verdict{true, k.lastOffset - int64(k.offsetDelta), k.lastOffset, k.timestamp}
		}
	}
	return Verdict{}
}

// lastSequence returns the last sequence of the most recent batch in this epoch, or NoSequence.
func (p *producer) lastSequence() int32 {
	if p.known == 0 {
		return NoSequence
	}
	return p.batches[p.known-1].lastSequence
}

func (p *producer) entry() Entry {
	e := Entry{
		ProducerID: p.id, ProducerEpoch: p.epoch, Timestamp: p.lastTimestamp,
		LastSequence: NoSequence, LastOffset: NoOffset,
		CoordinatorEpoch: p.coordinatorEpoch, CurrentTxnFirstOffset: p.txnFirst,
	}
	if p.known > 0 {
		last := p.batches[p.known-1]
		e.LastSequence, e.LastOffset, e.OffsetDelta = last.lastSequence, last.lastOffset, last.offsetDelta
	}
	return e
}

// restore is the inverse of producer.entry. It restores only the last batch.
func (p *producer) restore(e Entry) {
	p.epoch, p.coordinatorEpoch, p.lastTimestamp = e.ProducerEpoch, e.CoordinatorEpoch, e.Timestamp
	if e.HasBatch() {
		p.batches[0] = batch{e.LastOffset, e.Timestamp, e.LastSequence, e.OffsetDelta}
		p.known = 1
	}
	if e.HasOpenTxn() {
		p.txnFirst = e.CurrentTxnFirstOffset
	}
}
