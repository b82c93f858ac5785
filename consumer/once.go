package consumer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/txn"
)

// ErrAgain, returned by a Work function, discards its output. ExactlyOnce then delivers
// the records again, after Options.RetryBackoff.
var ErrAgain = errors.New("process the records again")

// Work turns the records of one poll into output. It may get a record more than once; only
// one run's output counts. Effects outside of out are not part of the transaction.
type Work func(ctx context.Context, in []Record, out *Output) error

// Processor describes one instance of ExactlyOnce.
type Processor struct {
	// ID is the transactional id. Give each instance its own, and keep it across restarts.
	// A second instance with the same ID stops the first.
	ID string
	// Group shares the partitions of Topics among its instances. A topic that does not exist
	// is waited for.
	Group  string
	Topics []string
	// Timeout is the transaction's timeout. The time in Work does not count. Default: 1 minute.
	Timeout time.Duration
	// Consumer tunes the reading: MaxPollRecords, for example, bounds a transaction.
	// ExactlyOnce sets Group, Coordinator, ClientID, Isolation, ManualCommit and MaxInFlight
	// itself. It turns OffsetReset Latest into Earliest, because Latest would skip the input of an aborted first run.
	// Its Events.Overtaken reports input that was deleted before it was processed. Its Events.Reset reports a tombstone
	// that expired before then; no input is processed again because of that.
	Consumer Options
	// Done, if not nil, is called after each run of Work: with nil if its output was
	// committed, or with the error. Use it to keep or drop state that Work built in memory.
	Done func(error)
}

// ExactlyOnce polls the processor's topics, calls work, and commits its output together with the
// offsets of its input. Each committed input record takes effect once, through crashes,
// rebalances and timeouts.
//
// If [seglog.Log.Erase] removes a record of the input before the commit, the output is discarded, and work gets the
// other records again.
//
// If an output has reached its MaxBytes, ExactlyOnce waits while another group or a Hold can make room.
// Otherwise it returns seglog.ErrFull.
//
// It runs until ctx ends, and returns the error of ctx. It returns earlier with an error of
// work, with an error that would repeat (a missing partition, a record that is too large,
// a damaged log), or with txn.ErrFenced when another instance takes the ID. In every case
// the next run goes on after the last commit.
func ExactlyOnce(ctx context.Context, coordinator *txn.Coordinator, processor Processor, work Work) (err error) {
	if processor.Group == "" {
		return ErrNoGroup
	}
	if processor.ID == "" {
		return &seglog.OptionError{Field: "Processor.ID", Value: "empty", Want: "a name that this instance keeps across restarts"}
	}
	if work == nil {
		return &seglog.OptionError{Field: "work", Value: "nil", Want: "a function"}
	}
	if coordinator == nil {
		return &seglog.OptionError{Field: "coordinator", Value: "nil", Want: "the result of txn.Open"}
	}
	c, err := New(coordinator.Dir(), processor.options(coordinator.Store()))
	if err != nil {
		return err
	}
	c.ownsCommits = true
	defer c.Close() // it commits nothing, so it has no error
	if err := c.Subscribe(processor.Topics...); err != nil {
		return err
	}
	l := &loop{c: c, processor: processor, work: work, out: Output{dir: coordinator.Dir()}, read: map[offsetslog.TopicPartition]bool{}}
	err = l.retry(ctx, func() (err error) {
		l.producer, err = coordinator.Init(ctx, processor.ID, processor.Timeout)
		return err
	})
	if err == nil {
		err = l.retry(ctx, func() error { return l.evictPredecessor(ctx, coordinator.Store()) })
	}
	for err == nil {
		err = l.round(ctx)
	}
	if ended := waiting.Err(ctx); ended != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))) {
		return ended
	}
	return err
}

func (p Processor) options(store *offsetslog.Store) Options {
	o := p.Consumer
	o.Group, o.Coordinator, o.ClientID = p.Group, store, "txn-"+p.ID
	o.Isolation, o.ManualCommit, o.MaxInFlight = seglog.ReadCommitted, true, 0
	if o.OffsetReset == Latest {
		o.OffsetReset = Earliest
	}
	return o
}

// loop is one run of ExactlyOnce.
type loop struct {
	c         *Consumer
	producer  *txn.Producer
	tx        *txn.Tx // the last one that was begun
	processor Processor
	work      Work
	out       Output
	read      map[offsetslog.TopicPartition]bool // in the last poll
	input     []Batch                            // of the last poll
	buffer    recordBuffer                       // has the records of input
}

// retry repeats a call for as long as its error asks for that.
func (l *loop) retry(ctx context.Context, call func() error) error {
	for {
		err := call()
		var again *txn.RetryError
		if !errors.As(err, &again) && !errors.Is(err, offsetslog.ErrLoading) {
			return err
		}
		if ctx.Err() == nil {
			l.c.commitFailed(err)
		}
		if err := l.c.wait(ctx, l.c.opts.RetryBackoff); err != nil {
			return err
		}
	}
}

// evictPredecessor takes the instance that Init has fenced out of the group. If it has
// crashed, the group would otherwise wait for its session to end.
func (l *loop) evictPredecessor(ctx context.Context, store *offsetslog.Store) error {
	group, err := store.DescribeGroup(ctx, l.processor.Group)
	if errors.Is(err, offsetslog.ErrGroupNotFound) {
		return nil
	}
	for _, m := range group.Members {
		if m.ClientID == l.c.opts.ClientID && m.InstanceID == "" {
			_ = store.LeaveGroup(ctx, l.processor.Group, offsetslog.Member{ID: m.ID}) // or its session ends
		}
	}
	return err
}

// round is one poll and one transaction.
func (l *loop) round(ctx context.Context) error {
	in, err := l.poll(ctx)
	if err != nil {
		return err
	}
	if err := l.begin(ctx); err != nil {
		return err
	}
	if len(in) == 0 {
		return l.tx.Abort(ctx)
	}
	if err := l.checkInput(ctx); errors.Is(err, errRemoved) { // Begin may have taken long
		l.c.forgetPositions()
		return l.abort(ctx)
	} else if err != nil {
		return errors.Join(err, l.abort(ctx))
	}
	l.out.reset()
	err = l.work(ctx, in, &l.out)
	again := errors.Is(err, ErrAgain)
	if err == nil {
		err = l.commitWithRoom(ctx)
		again = passes(err)
	}
	if l.processor.Done != nil {
		l.processor.Done(err)
	}
	if err == nil {
		return nil
	}
	aborted := l.abort(ctx)
	if !again {
		return err
	}
	if aborted != nil {
		return aborted
	}
	if !errors.Is(err, ErrAgain) {
		l.c.commitFailed(err)
	}
	l.c.forgetPositions()
	return l.c.wait(ctx, l.c.opts.RetryBackoff)
}

func (l *loop) begin(ctx context.Context) error {
	return l.retry(ctx, func() error {
		tx, err := l.producer.Begin(ctx)
		if err == nil {
			l.tx = tx
		}
		return err
	})
}

func (l *loop) abort(ctx context.Context) error {
	return l.retry(ctx, func() error { return l.tx.Abort(ctx) })
}

// poll returns now and then without records, so that an idle instance notices its fencing.
func (l *loop) poll(ctx context.Context) ([]Record, error) {
	limited, cancel := context.WithTimeout(ctx, l.c.opts.HeartbeatInterval)
	defer cancel()
	batches, err := l.c.pollInto(limited, &l.buffer)
	if errors.Is(err, context.DeadlineExceeded) {
		err = waiting.Err(ctx)
	}
	l.input = batches
	clear(l.read)
	n := 0
	for _, b := range batches {
		n += len(b.Records)
		l.read[b.TopicPartition] = true
	}
	in := make([]Record, 0, n)
	for _, b := range batches {
		for i := range b.Records {
			in = in[:len(in)+1]
			r := &in[len(in)-1]
			r.TopicPartition, r.Record = b.TopicPartition, b.Records[i]
		}
	}
	return in, err
}

// checkInput returns errRemoved if a record of the last poll was erased or replaced.
func (l *loop) checkInput(ctx context.Context) error {
	for i := range l.input {
		if left, err := l.c.withoutRemoved(ctx, &l.input[i]); err != nil {
			return err
		} else if len(left) < len(l.input[i].Records) {
			return errRemoved
		}
	}
	return nil
}

// commit writes the output and the positions of the partitions that were read.
func (l *loop) commit(ctx context.Context, tx *txn.Tx) error {
	defer l.c.delayErasuresOf(slices.Collect(maps.Keys(l.read))...)()
	if err := l.checkInput(ctx); err != nil {
		return err
	}
	member, offsets, err := l.c.positions(l.read)
	if err != nil {
		return err
	}
	finish := context.WithoutCancel(ctx) // work that is done is worth its commit
	if err := tx.Include(finish, l.out.partitions, l.processor.Group); errors.Is(err, seglog.ErrNoPartition) {
		return fmt.Errorf("%w; create it first, with Dir.EnsurePartition", err)
	} else if err != nil {
		return err
	}
	if err := l.out.writeTo(finish, tx); err != nil {
		return err
	}
	if err := tx.SendOffsets(finish, l.processor.Group, member, offsets...); err != nil {
		l.c.noteGroupError(err, member)
		return err
	}
	if _, _, err := l.c.positions(l.read); err != nil { // a truncation may have come before the offsets
		return err
	}
	return l.retry(ctx, func() error { return tx.Commit(finish) })
}

// passes reports whether a transaction failed for a reason that the next one may not meet.
func passes(err error) bool {
	var fatal *txn.FatalError
	if err == nil || errors.As(err, &fatal) {
		return false
	}
	return slices.ContainsFunc([]error{
		ErrStale, txn.ErrAborted, txn.ErrNotFound, txn.ErrNotAvailable, txn.ErrConcurrent, seglog.ErrNoSpace,
		offsetslog.ErrUnknownMember, offsetslog.ErrIllegalGeneration, offsetslog.ErrRebalancing,
	}, func(target error) bool { return errors.Is(err, target) })
}

// positions returns the positions of some partitions, and the member that read up to them.
func (c *Consumer) positions(of map[offsetslog.TopicPartition]bool) (*offsetslog.Member, []offsetslog.Commit, error) {
	c.mu.Lock()
	c.confirmAllLocked() // the work has succeeded
	done := c.consumedLocked(func(p *partition) bool { return of[p.TopicPartition] })
	member, err := c.actingLocked()
	c.mu.Unlock()
	offsets, valid := c.forTransaction(done)
	if !valid || len(offsets) != len(of) {
		return nil, nil, ErrStale
	}
	return member, offsets, err
}

// forgetPositions makes the next Poll start at the committed offsets.
func (c *Consumer) forgetPositions() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.mu.assigned {
		p.setLocked(place{-1, -1})
	}
}
