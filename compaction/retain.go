package compaction

import "github.com/seglog/seglog/record"

// Fate is what becomes of a record.
type Fate uint8

// The fates.
const (
	Kept       Fate = iota
	Superseded      // a later record has its key
	Expired         // a tombstone past its delete horizon
	Aborted         // it belongs to an aborted transaction
	Keyless         // it has no key, so it cannot be compacted
	Done            // a marker of a transaction of which nothing is left
	fates
)

func (f Fate) String() string {
	return [...]string{"kept", "superseded", "expired", "aborted", "keyless", "done"}[f]
}

// verdict is the decision about a whole batch, made before its records are examined.
type verdict struct {
	discard Fate // not Kept: every record has this fate
	// keepEmpty leaves the header of the batch if no record is left.
	keepEmpty bool
	// horizon: set a delete horizon, if it has none, though no record is a tombstone.
	horizon bool
}

// LastRecord is the end of what an active producer has written to a log.
type LastRecord struct {
	// Offset is that of its last record with data, or -1.
	Offset int64
	Epoch  int16
}

// judgeBatch decides about a batch. done means that the batch belongs to an aborted transaction, or is
// a control batch that is no longer needed. last is its producer's last record, if the producer is
// active. Kafka: checkBatchRetention. The header of an emptied batch is kept in these cases:
//
//   - The last batch of an active producer holds its sequence number. If there is no
//     such batch, a marker holds its epoch. Without them the producer would be refused.
//   - The last batch of the part that is being cleaned marks where that part ends.
func judgeBatch(b record.Batch, done bool, last LastRecord, active bool, roundEnd, now int64) verdict {
	var v verdict
	switch horizon, ok := b.DeleteHorizon(); {
	case !done:
	case !b.IsControl():
		v.discard = Aborted
	case ok && horizon <= now:
		v.discard = Done
	default:
		v.horizon = true
	}
	v.keepEmpty = b.NextOffset() == roundEnd || active && (last.Offset == b.LastOffset() ||
		last.Offset < 0 && b.IsControl() && b.ProducerEpoch() == last.Epoch)
	return v
}

// keep decides the fate of a record in a data batch that is not discarded. latest is the offset up to
// which keys are mapped, and found is the key's last offset in the map, or -1. tombstones is false if
// the batch's tombstones may be removed. Kafka: shouldRetainRecord.
func keep(q *question, latest, found int64, tombstones bool) Fate {
	switch {
	case q.offset > latest:
		return Kept
	case !q.keyed:
		return Keyless
	case q.offset < found:
		return Superseded
	case q.tombstone && !tombstones:
		return Expired
	}
	return Kept
}

// keepsTombstones reports whether the tombstones of a batch must stay. legacy is the answer for
// formats without a delete horizon field.
func keepsTombstones(b record.Batch, legacy bool, now int64) bool {
	if b.Magic() < record.MagicV2 {
		return legacy
	}
	horizon, ok := b.DeleteHorizon()
	return !ok || now < horizon
}
