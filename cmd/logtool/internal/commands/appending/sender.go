package appending

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/record"
)

const (
	// A round has at most the sender's budget of bytes, or one batch. The budget follows the speed of the connection,
	// so that a round takes about usualRound. A longer one could outlast --timeout, or the wait after an interrupt.
	minBudget, maxBudget = 64 << 10, 8 << 20
	usualRound           = 500 * time.Millisecond
	// maxQueued is how many batches of a partition may wait. It is enough to fill the next round, even if the keys
	// are spread unevenly.
	maxQueued = 2 * inFlight
	// inFlight is how many batches of a partition a round usually has; see kafka.Partition.MaxInFlight.
	inFlight = 5
	// maxGrown limits sender.batchBytes. Larger batches are no faster, and a reader must check the whole batch of a record.
	maxGrown = 256 << 10
)

// sender sends batches to a broker in rounds. One round is in flight while the batches of the next are built. A
// round begins as soon as the last has ended, with the batches that are there, and none begins after a failure.
type sender struct {
	ctx    context.Context
	client *kafka.Client
	budget int

	// batchBytes is the lane.size that a batch should reach. A round has few batches of each partition, and waits for the broker's
	// sync. So once the input has had to wait, the batches grow until they can fill a round, but not beyond `growth`.
	batchBytes, growth int
	partitions         int
	wasFull            bool // the input has had to wait

	queue      []queuedBatch
	queueBytes int
	// result gets the outcome of the round in flight, which must be passed to finish. It is nil if there is none.
	result chan round
}

type queuedBatch struct {
	record.Batch
	lane  *lane
	lines [2]int // see lane.lines
	plain int    // see lane.size
}

// round is the outcome of one call of Client.Append.
type round struct {
	sent  []queuedBatch
	full  bool // the budget has limited it
	took  time.Duration
	bases map[*kafka.Partition][]int64
	err   error
}

func newSender(ctx context.Context, c *kafka.Client, partitions, growth int) sender {
	return sender{ctx: ctx, client: c, budget: minBudget, partitions: partitions, growth: growth}
}

// send queues a copy of a batch, and waits while the queue is full. An error may be that of an earlier batch.
func (s *sender) send(l *lane, batch []byte) error {
	b, err := record.Parse(bytes.Clone(batch))
	if err != nil {
		return err
	}
	s.queue, s.queueBytes, l.queued = append(s.queue, queuedBatch{b, l, l.lines, l.size}), s.queueBytes+b.Size(), l.queued+1
	if s.result == nil {
		s.start()
	}
	for err == nil && (len(s.result) > 0 || l.queued >= maxQueued || s.queueBytes > s.budget) {
		s.wasFull = s.wasFull || len(s.result) == 0
		err = s.finish(<-s.result)
	}
	return err
}

// start begins a round with the oldest batches that may be in flight together.
func (s *sender) start() {
	var r round
	batches, size := map[*kafka.Partition][]record.Batch{}, 0
	now := time.Now()
	s.queue = slices.DeleteFunc(s.queue, func(b queuedBatch) bool {
		p := b.lane.partition
		r.full = r.full || size > 0 && size+b.Size() > s.budget
		if r.full || len(batches[p]) >= p.MaxInFlight(now) {
			return false
		}
		batches[p], r.sent, size = append(batches[p], b.Batch), append(r.sent, b), size+b.Size()
		b.lane.queued--
		return true
	})
	s.queueBytes -= size
	r.full = r.full || size > s.budget/2
	result := make(chan round, 1)
	s.result = result
	go func() {
		r.bases, r.err = s.client.Append(s.ctx, batches)
		r.took = time.Since(now)
		result <- r
	}()
}

// finish counts the batches that a round has stored, and starts the next round unless it has failed.
func (s *sender) finish(r round) error {
	s.result = nil
	unconfirmed := map[*kafka.Partition][]queuedBatch{}
	var plain, sent int64
	for _, b := range r.sent {
		plain, sent = plain+int64(b.plain), sent+int64(b.Size())
		if bases := r.bases[b.lane.partition]; len(bases) > 0 {
			b.lane.appended(bases[0], int(b.Count()))
			r.bases[b.lane.partition] = bases[1:]
		} else {
			unconfirmed[b.lane.partition] = append(unconfirmed[b.lane.partition], b)
		}
	}
	if r.took > usualRound {
		s.budget = max(s.budget/2, minBudget)
	} else if r.full && r.took < usualRound/2 {
		s.budget = min(s.budget*2, maxBudget)
	}
	if s.wasFull {
		share := int64(s.budget / (inFlight * s.partitions))
		s.batchBytes = int(min(share*plain/max(sent, 1), int64(s.growth)))
	}
	if r.err == nil && len(s.queue) > 0 {
		s.start()
	}
	return withLines(r.err, unconfirmed)
}

// withLines adds to the error of each partition where its records in doubt are in the input.
func withLines(err error, unconfirmed map[*kafka.Partition][]queuedBatch) error {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return err
	}
	errs := slices.Clone(joined.Unwrap())
	for i, err := range errs {
		if failed, ok := errors.AsType[*kafka.AppendError](err); ok && len(failed.InDoubt) > 0 {
			own := unconfirmed[failed.Partition]
			errs[i] = fmt.Errorf("%w: this partition's records from input line %d to %d", err, own[0].lines[0], own[len(failed.InDoubt)-1].lines[1])
		}
	}
	return errors.Join(errs...)
}
