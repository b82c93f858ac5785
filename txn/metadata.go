package txn

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// TopicPartition names a partition.
type TopicPartition = offsetslog.TopicPartition

func comparePartitions(a, b TopicPartition) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// State is the state of a transactional id. The numbers are Kafka's, and are stored.
type State int8

// The states, with Kafka's names.
const (
	Empty             State = iota // the producer has not begun a transaction yet
	Ongoing                        // a transaction is open
	PrepareCommit                  // it will commit; markers may be missing
	PrepareAbort                   // it will abort; markers may be missing
	CompleteCommit                 // the last transaction has committed
	CompleteAbort                  // the last transaction has aborted
	Dead                           // a broker is removing the id
	PrepareEpochFence              // a broker is fencing the producer
)

var stateNames = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence"}

func (s State) String() string {
	if s < Empty || s > PrepareEpochFence {
		return fmt.Sprintf("State(%d)", int8(s))
	}
	return stateNames[s]
}

// ParseState returns the state that has Kafka's name.
func ParseState(name string) (s State, ok bool) {
	i := slices.Index(stateNames, name)
	return State(i), i >= 0
}

// Open reports whether a transaction has begun and is not complete.
func (s State) Open() bool { return s.undecided() || s.prepared() }

func (s State) undecided() bool { return s == Ongoing || s == PrepareEpochFence }
func (s State) prepared() bool  { return s == PrepareCommit || s == PrepareAbort }

func completeState(result seglog.TransactionResult) State {
	if result == seglog.Commit {
		return CompleteCommit
	}
	return CompleteAbort
}

// Metadata is what the coordinator stores for a transactional id.
type Metadata struct {
	ID         string
	ProducerID int64
	Epoch      int16
	Timeout    time.Duration
	State      State
	// Partitions take part in the open transaction. They are sorted. A group's offsets
	// appear as a partition of __consumer_offsets.
	Partitions []TopicPartition
	// Started is when the last transaction began, or -1. Updated is the time of the last
	// change. Both are milliseconds since the epoch.
	Started, Updated int64

	// When the epochs of a producer id run out, the decision names the next id and the end
	// names the previous one. Otherwise these are -1.
	previousID, nextID int64
	nextEpoch          int16
	// version is 2 if the end of the transaction raises the epoch (KIP-890).
	version int16
	// local marks the open transaction of a Producer, which ends with its process.
	local bool
}

const (
	// lastEpoch is the highest that a producer gets. The one above it is kept for the
	// markers that fence this producer.
	lastEpoch = math.MaxInt16 - 1
	// noTimeout marks a broker's transaction that an outside coordinator decides (KIP-939).
	noTimeout = math.MaxInt32 * time.Millisecond
)

func newMetadata(id string) Metadata {
	return Metadata{ID: id, ProducerID: -1, Epoch: -1, Started: -1, previousID: -1, nextID: -1, nextEpoch: -1}
}

func (m *Metadata) exists() bool { return m.ProducerID >= 0 }

func (m *Metadata) has(tp TopicPartition) bool {
	_, found := slices.BinarySearchFunc(m.Partitions, tp, comparePartitions)
	return found
}

func (m Metadata) clone() Metadata {
	m.Partitions = slices.Clone(m.Partitions)
	return m
}

// heldBy reports whether s is the present holder of the id.
func (m *Metadata) heldBy(s Session) bool {
	return m.exists() && s.ProducerID == m.ProducerID && s.Epoch == m.Epoch
}

// endedFor reports whether the last transaction was that of s, and raised the epoch as it
// ended. Then s is not fenced: it has only not learned of the end yet.
func (m *Metadata) endedFor(s Session) bool {
	if m.version < 2 || m.State != CompleteCommit && m.State != CompleteAbort {
		return false
	}
	if m.Epoch == 0 {
		return s.ProducerID == m.previousID && s.Epoch == lastEpoch
	}
	return s.ProducerID == m.ProducerID && s.Epoch == m.Epoch-1
}

// check returns why s may not act for the id.
func (m *Metadata) check(s Session) error {
	switch {
	case m.heldBy(s):
		return nil
	case m.endedFor(s) && m.State == CompleteAbort:
		return lateError{ErrFenced}
	case s.ProducerID != m.ProducerID && s.ProducerID != m.previousID:
		return ErrUnknownProducer
	}
	return ErrFenced
}

// completed is m once all markers of its decision are written.
func (m Metadata) completed() Metadata {
	m.State, m.Partitions = completeState(m.result()), nil
	if m.nextID >= 0 {
		m.previousID, m.ProducerID, m.Epoch = m.ProducerID, m.nextID, max(m.nextEpoch, 0)
		m.nextID, m.nextEpoch = -1, -1
	}
	return m
}

func (m *Metadata) result() seglog.TransactionResult {
	if m.State == PrepareCommit || m.State == CompleteCommit {
		return seglog.Commit
	}
	return seglog.Abort
}
