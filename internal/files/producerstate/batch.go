package producerstate

import (
	"fmt"

	"github.com/seglog/seglog/record"
)

// An Origin says where a batch comes from, and so how strictly it is checked
// (AppendOrigin.java).
type Origin uint8

const (
	// Client means that the batch comes from a producer. All checks apply.
	Client Origin = iota
	// Coordinator means that the batch is a marker from a transaction coordinator, or a batch without
	// sequence numbers from a group coordinator. Only epochs are checked.
	Coordinator
	// Replication is a batch from another log, or from replaying this one. Nothing is checked,
	// since the records are already in a log.
	Replication
)

// A Kind is what a batch does to the state.
type Kind uint8

const (
	Data   Kind = iota // records
	Commit             // a marker that commits a transaction
	Abort              // a marker that aborts a transaction
	// Neutral is any other control batch: either a control record of another type, or a marker that
	// the cleaner has emptied. It does not change the state.
	Neutral
)

// A Batch is what a Manager needs to know about a record batch. Its offsets must already have been
// assigned.
type Batch struct {
	BaseOffset, LastOffset int64

	ProducerID    int64 // record.NoProducerID for a batch that changes nothing
	ProducerEpoch int16
	BaseSequence  int32 // record.NoSequence in markers and from group coordinators

	// Timestamp is the maximum timestamp of a data batch, or the timestamp of a marker's control
	// record.
	Timestamp int64

	Kind             Kind
	Transactional    bool
	CoordinatorEpoch int32 // set only for a marker

	// TransactionVersion is the writer's transaction protocol version, which the log does not
	// store. From version 2 each transaction has its own epoch (KIP-890), and the checks are
	// stricter.
	TransactionVersion int16

	// If HasFirstSequence is set, an unknown producer must begin at FirstSequence.
	HasFirstSequence bool
	FirstSequence    int32
}

// Describe returns what a Manager needs to know about b, and does not retain b. It uses the given
// iterator to decode a control record. A control record of an unknown type is Neutral. If the control
// record cannot be decoded, Describe returns a Neutral batch and an error. Such a batch must not be
// appended, but a caller that finds it in a log can continue.
func Describe(b record.Batch, it *record.Iterator) (Batch, error) {
	d := Batch{
		BaseOffset: b.BaseOffset(), LastOffset: b.LastOffset(),
		ProducerID: b.ProducerID(), ProducerEpoch: b.ProducerEpoch(), BaseSequence: b.BaseSequence(),
		Timestamp: b.MaxTimestamp(), Transactional: b.IsTransactional(),
	}
	if !b.IsControl() {
		return d, nil
	}
	d.Kind = Neutral
	if err := it.Reset(b); err != nil {
		return d, fmt.Errorf("control batch at offset %d: %w", d.BaseOffset, err)
	}
	if !it.Next() {
		return d, it.Err()
	}
	if err := d.control(it.Record()); err != nil {
		return d, fmt.Errorf("control batch at offset %d: %w", d.BaseOffset, err)
	}
	return d, nil
}

func (b *Batch) control(r *record.Record) error {
	t, _, err := record.ParseControl(r.Key)
	if err != nil || t != record.Abort && t != record.Commit {
		return err
	}
	marker, err := record.ParseEndTxnMarker(r.Key, r.Value)
	if err != nil {
		return err
	}
	b.Kind, b.CoordinatorEpoch, b.Timestamp = Commit, marker.CoordinatorEpoch, r.Timestamp
	if t == record.Abort {
		b.Kind = Abort
	}
	return nil
}

// concerns reports whether the batch changes a producer's state.
func (b *Batch) concerns() bool { return b.ProducerID >= 0 && b.Kind != Neutral }

func (b *Batch) marker() bool { return b.Kind == Commit || b.Kind == Abort }

func (b *Batch) offsetDelta() int32 { return int32(b.LastOffset - b.BaseOffset) }

// lastSequence is the sequence of the last record. Sequences wrap.
func (b *Batch) lastSequence() int32 {
	if b.BaseSequence == record.NoSequence {
		return record.NoSequence
	}
	return record.IncrementSequence(b.BaseSequence, b.offsetDelta())
}
