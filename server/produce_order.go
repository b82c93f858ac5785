package server

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/record"
)

// Refusals are remembered for at least retryMemory, unless there are more than maxRetries.
// Only batches that were in flight with a refused one can overtake it.
const (
	retryMemory = time.Minute
	maxRetries  = 16 << 10
)

// retries remembers the batches that idempotent producers will send again.
//
// A producer that a partition does not know may begin at any sequence, since the topic may
// have been re-created. If its first batch is refused, the second must not take its place:
// the retry of the first would then be out of order, and its records lost.
type retries struct {
	any atomic.Bool // spares most produces the lock

	mu           sync.Mutex
	newer, older map[retry]int32 // the lowest sequence that was refused
	since        time.Time       // when newer was made
}

// retry has no topic if the request named it by an id that no topic has.
type retry struct {
	topic     string
	partition int32
	producer  int64
	epoch     int16
}

func retryOf(topic string, n int32, b record.Batch) retry {
	return retry{topic, n, b.ProducerID(), b.ProducerEpoch()}
}

// retriableCodes are those after which clients send a batch again (Errors.java).
var retriableCodes = []int16{2, 3, 5, 6, 7, 13, 14, 15, 16, 19, 20, 41, 51, 56, 74, 75, 78, 89, 100, 103}

// refused notes a batch that got the given code.
func (r *retries) refused(topic string, p kmsg.ProduceRequestTopicPartition, code int16) {
	b, err := record.Parse(p.Records)
	if err != nil || !b.HasProducerID() || !slices.Contains(retriableCodes, code) || len(topic) > maxTopicName {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	key, sequence := retryOf(topic, p.Partition, b), b.BaseSequence()
	if first, ok := r.lookupLocked(key); ok && precedes(first, sequence) {
		sequence = first
	}
	r.ageLocked()
	r.newer[key] = sequence
	r.any.Store(true)
}

const maxTopicName = 249

// ageLocked forgets old refusals, whose producers may have given the batch up.
func (r *retries) ageLocked() {
	if age := time.Since(r.since); age >= 2*retryMemory {
		r.newer, r.older, r.since = map[retry]int32{}, nil, time.Now()
	} else if age >= retryMemory || len(r.newer) >= maxRetries {
		r.newer, r.older, r.since = map[retry]int32{}, r.newer, time.Now()
	}
}

func (r *retries) lookupLocked(key retry) (sequence int32, ok bool) {
	if sequence, ok = r.newer[key]; !ok {
		sequence, ok = r.older[key]
	}
	return sequence, ok
}

// due returns the sequence of an earlier batch that must come before b, or else b's own.
func (r *retries) due(topic string, n int32, b record.Batch) int32 {
	sequence := b.BaseSequence()
	if !r.any.Load() || !b.HasProducerID() {
		return sequence
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ageLocked()
	for _, name := range [...]string{topic, ""} {
		if first, ok := r.lookupLocked(retryOf(name, n, b)); ok && precedes(first, sequence) {
			sequence = first
		}
	}
	return sequence
}

// stored forgets a refusal of b. From here on the partition knows the producer.
func (r *retries) stored(topic string, n int32, b record.Batch) {
	if !r.any.Load() || !b.HasProducerID() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range [...]string{topic, ""} {
		key := retryOf(name, n, b)
		if first, ok := r.lookupLocked(key); ok && (name == topic || first == b.BaseSequence()) {
			delete(r.newer, key)
			delete(r.older, key)
		}
	}
	r.any.Store(len(r.newer)+len(r.older) > 0)
}

// precedes compares sequences, which wrap.
func precedes(a, b int32) bool { return a != b && (b-a)&math.MaxInt32 < 1<<30 }
