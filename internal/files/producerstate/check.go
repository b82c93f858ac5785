package producerstate

import (
	"math"

	"github.com/seglog/seglog/record"
)

// A Verdict is the result of Check for an accepted batch.
type Verdict struct {
	// Duplicate means that the batch is already in the log and must not be written again.
	// BaseOffset, LastOffset and Timestamp describe the stored batch, for the response to the
	// producer. They are -1 for a marker.
	Duplicate                         bool
	BaseOffset, LastOffset, Timestamp int64
}

// Check validates a batch that is about to be written at the log end. It changes nothing. An error
// is an *Error and says why the batch must not be written.
//
// A client's batch must continue its producer's sequence, in the same epoch, or begin a newer epoch
// at sequence 0. If it matches one of the producer's last five batches it is a duplicate. An unknown
// producer, new or expired, may begin at any sequence, since its first batches may be gone; Kafka no
// longer returns UNKNOWN_PRODUCER_ID (KIP-360). In two cases no earlier batch can have been deleted,
// so the producer must begin at sequence 0: in a log that has never held a record (KAFKA-15591), and
// in transactions of version 2 (KAFKA-18202). If Batch.HasFirstSequence is set, an unknown producer
// must begin at Batch.FirstSequence instead.
//
// A marker's producer epoch and coordinator epoch must not be lower than the epochs that the log has
// already seen. In transaction version 2, a marker must bump the producer epoch. A version 2 marker
// with the current epoch is a duplicate if no transaction is open (KAFKA-19446, KAFKA-19999).
//
// If the origin is Replication, nothing is rejected. Kafka differs here: even during replication it
// rejects non-transactional records from a producer with an open transaction.
func (m *Manager) Check(b Batch, origin Origin) (Verdict, error) {
	if origin == Replication {
		return Verdict{}, nil
	}
	if origin == Client && !b.writableByClient() {
		return Verdict{}, b.refused(ErrInvalidRecord, -1, -1)
	}
	if !b.concerns() {
		return Verdict{}, nil
	}
	p := m.producers[b.ProducerID]
	if p == nil {
		return Verdict{}, m.checkStart(&b, origin)
	}
	if b.marker() {
		return p.checkMarker(&b)
	}
	if origin == Client {
		if verdict := p.duplicate(&b); verdict.Duplicate {
			return verdict, nil
		}
	}
	if b.ProducerEpoch < p.epoch {
		return Verdict{}, b.refused(ErrInvalidProducerEpoch, int64(b.ProducerEpoch), int64(p.epoch))
	}
	if origin == Client {
		if err := m.checkSequence(p, &b); err != nil {
			return Verdict{}, err
		}
	}
	if p.open() && !b.Transactional {
		return Verdict{}, b.refused(ErrInvalidTxnState, -1, p.txnFirst)
	}
	return Verdict{}, nil
}

// writableByClient reports whether a client may write b. Only coordinators write markers, and a
// producer's batch needs a sequence (LogValidator.validateBatch). A negative epoch is rejected too,
// whereas Kafka accepts it and treats the producer as unknown.
func (b *Batch) writableByClient() bool {
	return b.Kind == Data && (b.ProducerID < 0 || b.BaseSequence >= 0 && b.ProducerEpoch >= 0)
}

// checkStart checks the first sequence of an unknown producer.
func (m *Manager) checkStart(b *Batch, origin Origin) error {
	due := b.BaseSequence
	switch {
	case origin != Client || b.marker():
	case b.HasFirstSequence:
		due = b.FirstSequence
	case m.end == 0 || b.Transactional && b.TransactionVersion >= 2:
		due = 0
	}
	if b.BaseSequence != due {
		return b.refused(ErrOutOfOrderSequence, int64(b.BaseSequence), int64(due))
	}
	return nil
}

// checkSequence follows ProducerAppendInfo.checkSequence. A producer has no epoch if it is known
// only from control batches that the cleaner has emptied.
func (m *Manager) checkSequence(p *producer, b *Batch) error {
	if p.epoch == record.NoProducerEpoch {
		return m.checkStart(b, Client)
	}
	due := int32(0)
	if b.ProducerEpoch == p.epoch {
		due = record.IncrementSequence(p.lastSequence(), 1)
	}
	if b.BaseSequence != due {
		return b.refused(ErrOutOfOrderSequence, int64(b.BaseSequence), int64(due))
	}
	return nil
}

func (p *producer) checkMarker(b *Batch) (Verdict, error) {
	least := int64(p.epoch)
	if b.TransactionVersion >= 2 {
		if b.ProducerEpoch == p.epoch && !p.open() {
			return Verdict{Duplicate: true, BaseOffset: NoOffset, LastOffset: NoOffset, Timestamp: record.NoTimestamp}, nil
		}
		// The highest epoch cannot be bumped, but its transaction must still be able to end.
		least = min(least+1, math.MaxInt16)
	}
	if int64(b.ProducerEpoch) < least {
		return Verdict{}, b.refused(ErrInvalidProducerEpoch, int64(b.ProducerEpoch), least)
	}
	if b.CoordinatorEpoch < p.coordinatorEpoch {
		return Verdict{}, b.refused(ErrCoordinatorFenced, int64(b.CoordinatorEpoch), int64(p.coordinatorEpoch))
	}
	return Verdict{}, nil
}
