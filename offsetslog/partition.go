package offsetslog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/record"
)

// partition is one partition of the topic: its log, and the state replayed from it.
type partition struct {
	store *Store
	n     int32
	name  string
	log   atomic.Pointer[seglog.Log] // nil until the log is opened or created

	// `loading` is held by the goroutine that loads the partition. `loaded` is set once loading has
	// succeeded.
	loading sync.Mutex
	loaded  atomic.Bool
	// `hasMisplaced` is set while the partition has groups that belong in another one; see gather.
	hasMisplaced atomic.Bool
	// `unchecked` is set from loading until the offsets have been compared with their logs. It has the records from
	// before the Dir was opened, and those with which a rewind has replaced them.
	unchecked atomic.Pointer[seenRecords]

	// `order` is held from the validation of a change until its append, so that each change is
	// validated after all earlier changes. Lock order: p.order, then p.mu, then the locks of the log.
	order     sync.Mutex
	sequences map[int64]sequence // by producer id, for open transactions; guarded by p.order

	mu struct {
		sync.RWMutex
		*state
		// queue holds the changes that are appended but not yet known to be durable, in log order. They
		// have not been applied to the field `state` yet.
		queue       []change
		undecodable int
		damaged     int
		problems    []error
		closed      bool
		held        map[string]int           // see HoldOffsets
		assigned    map[string][]*assignment // see MarkAssigned
		resets      []*resetting
	}
}

// change describes how an appended batch changes the in-memory state.
type change struct {
	base, last int64
	producerID int64
	records    *encoder // nil if there is nothing to replay
	// `ends` is true if the batch is a transaction marker. If the marker is lost, the transaction coordinator writes it
	// again.
	ends   bool
	result seglog.TransactionResult
}

func newPartition(s *Store, n int32, exists bool) *partition {
	p := &partition{store: s, n: n, name: TopicPartition{Topic, n}.String(), sequences: map[int64]sequence{}}
	p.mu.state, p.mu.held, p.mu.assigned = newState(), map[string]int{}, map[string][]*assignment{}
	p.mu.assigns = s.opts.Topics != nil
	p.loaded.Store(!exists && !s.opts.Elsewhere) // nothing to load
	return p
}

// lock acquires p.order and then p.mu. Code that may write a record needs both locks.
func (p *partition) lock() {
	p.order.Lock()
	p.mu.Lock()
}

func (p *partition) unlock() {
	p.mu.Unlock()
	p.order.Unlock()
}

// ready loads the partition if necessary. If another goroutine is loading the partition, the call
// blocks if the argument `wait` is true, and otherwise returns ErrLoading.
func (p *partition) ready(ctx context.Context, wait bool) error {
	if p.store.closed.Load() {
		return ErrNotAvailable
	}
	if p.loaded.Load() {
		return nil
	}
	if wait {
		p.loading.Lock()
	} else if !p.loading.TryLock() {
		return ErrLoading
	}
	defer p.loading.Unlock()
	if p.loaded.Load() {
		return nil
	}
	if err := p.load(ctx); err != nil {
		if ctx.Err() != nil {
			return waiting.Err(ctx)
		}
		return fmt.Errorf("%w: %w", ErrNotCoordinator, err)
	}
	return nil
}

// maxProblems is the maximum number of errors that are kept for Stats.Problems.
const maxProblems = 20

// load replays the log. It skips damaged ranges and undecodable records, and counts them.
func (p *partition) load(ctx context.Context) error {
	log, err := p.store.logs.Partition(Topic, p.n)
	if errors.Is(err, seglog.ErrNoPartition) {
		if p.store.opts.Elsewhere {
			return fmt.Errorf("%s-%d: %w", Topic, p.n, errElsewhere)
		}
		if errors.Is(err, partitionlist.ErrLost) {
			return err
		}
		p.loaded.Store(true)
		return nil
	}
	if err != nil {
		return err
	}
	var l loader
	for again := true; again; again = errors.Is(err, seglog.ErrTombstoneExpired) {
		l = loader{state: newState()}
		l.state.assigns = p.store.opts.Topics != nil
		err = l.catchUp(ctx, log, p.store.dir == nil)
	}
	if err != nil {
		return err
	}
	if end := log.Offsets(); end.Durable < end.End && p.store.opts.Sync != seglog.SyncNever && p.store.dir != nil {
		// Offsets that are served must survive a crash. On a full disk, it matters more that groups can read.
		if err := log.Sync(); err != nil && (!errors.Is(err, seglog.ErrNoSpace) || errors.Is(err, seglog.ErrFailed)) {
			return err
		}
	}
	if err := p.checkPlace(l.state); err != nil {
		return err
	}
	if p.store.opts.MembersGone && p.store.dir == nil {
		l.state.forgetMembers()
	}
	if p.store.dir != nil {
		l.seen = l.seen.below(p.store.tracker(TopicPartition{Topic, p.n}).FirstEnd())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed {
		return ErrNotAvailable
	}
	p.mu.state, p.mu.undecodable, p.mu.damaged, p.mu.problems = l.state, l.undecodable, l.damaged, l.problems
	p.log.Store(log)
	if p.store.dir != nil {
		p.beginSessionsLocked()
		if seen := l.seen; len(seen) > 0 {
			p.unchecked.Store(&seen)
		}
	}
	p.loaded.Store(true)
	return nil
}

// errElsewhere means that the partition exists, but not in this directory.
var errElsewhere = errors.New("the partition is not in this directory")

// checkPlace checks that the loaded groups hash to this partition. If more than a quarter of the groups
// do not, the assumed partition count must be wrong. (For comparison, assuming twice the real count
// misplaces half of the groups.) A few misplaced groups are tolerated, so that they do not make the
// other groups unavailable. If the Store has the whole topic, its count is right, and gather moves the groups.
func (p *partition) checkPlace(s *state) error {
	e := MisplacedError{Partition: p.n, Partitions: int32(len(p.store.partitions)), Groups: len(s.groups)}
	for id := range s.groups {
		if PartitionFor(id, e.Partitions) != p.n {
			e.Misplaced++
			e.Group = max(e.Group, id) // pick an example deterministically
		}
	}
	if 4*e.Misplaced > e.Groups && !p.store.whole {
		return &e
	}
	return nil
}

// loader builds the in-memory state of a partition by replaying its log.
type loader struct {
	state       *state
	it          record.Iterator
	seen        seenRecords
	undecodable int
	damaged     int
	problems    []error
}

// catchUp replays the log up to its end. The argument `others` is true if another process may be
// writing to the log. In that case catchUp repeats until the log end stops moving. Otherwise it could
// miss an offset: compaction may remove a commit before catchUp reads it, because a later commit was
// appended after the old log end. (CoordinatorLoaderImpl.load)
func (l *loader) catchUp(ctx context.Context, log *seglog.Log, others bool) error {
	from := log.Offsets().Start
	for {
		to := log.Offsets().End
		if err := l.replay(ctx, log, from, to); err != nil || !others {
			return err
		}
		if err := log.Refresh(); err != nil && !errors.Is(err, seglog.ErrOption) { // ErrOption: this process is the writer
			return err
		}
		if log.Offsets().End <= to {
			return nil
		}
		from = to
	}
}

func (l *loader) replay(ctx context.Context, log *seglog.Log, from, to int64) error {
	if from == to {
		return nil
	}
	opts := &seglog.IterOptions{To: seglog.Before(to), Isolation: seglog.ReadLogEnd, SkipDamaged: true}
	for b, err := range log.Batches(ctx, from, opts) {
		switch {
		case errors.Is(err, seglog.ErrCorrupt):
			l.damage(err)
		case err != nil:
			return err
		default:
			l.batch(b)
		}
	}
	return nil
}

func (l *loader) problem(err error) {
	if len(l.problems) < maxProblems {
		l.problems = append(l.problems, err)
	}
}

func (l *loader) damage(err error) {
	l.damaged++
	l.problem(err)
}

func (l *loader) undecoded(offset int64, err error) {
	l.undecodable++
	l.problem(fmt.Errorf("offset %d: %w", offset, err))
}

func (l *loader) batch(b record.Batch) {
	for r, err := range b.Records(&l.it) {
		switch {
		case err != nil:
			l.damage(fmt.Errorf("batch at offset %d: %w", b.BaseOffset(), err))
		case b.IsControl():
			l.control(b, r)
		default:
			l.seen.note(r)
			if err := l.state.replay(r.Offset, b.ProducerID(), r.Key, r.Value, r.Headers...); err != nil {
				l.undecoded(r.Offset, err)
			}
		}
	}
}

// control applies transaction markers. Other control records come from newer brokers and are ignored.
func (l *loader) control(b record.Batch, r *record.Record) {
	t, _, err := record.ParseControl(r.Key)
	if err != nil {
		l.undecoded(r.Offset, err)
		return
	}
	if t == record.Commit || t == record.Abort {
		l.state.end(b.ProducerID(), t == record.Commit)
	}
}

// writable returns the log, and creates the log if it does not exist. p.order must be held.
func (p *partition) writable() (*seglog.Log, error) {
	if log := p.log.Load(); log != nil && p.store.dir != nil {
		return log, nil
	}
	dir := p.store.dir
	if dir == nil {
		return nil, errReadOnly
	}
	log, err := dir.Hooks().CreatePartition(Topic, p.n, &seglog.CreateOptions{TopicID: p.store.opts.TopicID})
	if errors.Is(err, seglog.ErrPartitionExists) {
		log, err = dir.Hooks().Partition(Topic, p.n) // an earlier attempt failed after creating it
	}
	if err != nil {
		return nil, coordinatorError(err)
	}
	p.log.Store(log)
	return log, nil
}

var never = seglog.SyncNever

// append writes the records of e as one batch, and queues the corresponding change to the in-memory
// state. On success it takes ownership of e. It returns the batch's last offset, to be passed to
// awaitApplied. p.order must be held.
func (p *partition) append(e *encoder, producer *seglog.Producer) (last int64, err error) {
	log, err := p.writable()
	if err != nil {
		return 0, err
	}
	opts := seglog.AppendOptions{Sync: &never, Producer: producer}
	at, err := log.Append(e.build(time.Now().UnixMilli()), &opts)
	if err != nil {
		return 0, coordinatorError(err)
	}
	c := change{base: at.BaseOffset, last: at.LastOffset, producerID: record.NoProducerID, records: e}
	if producer != nil {
		c.producerID = producer.ID
	}
	p.enqueue(c)
	return at.LastOffset, nil
}

func (p *partition) enqueue(c change) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.queue = append(p.mu.queue, c)
	if p.store.opts.Sync == seglog.SyncNever {
		p.applyLocked(c.last)
	}
}

// awaitApplied waits until the log is on disk up to and including the offset `last`, and then applies
// the queued changes up to that offset.
func (p *partition) awaitApplied(ctx context.Context, last int64) error {
	if p.store.opts.Sync == seglog.SyncNever {
		return nil // applied when it was appended
	}
	bounded, release := p.store.remote.Bound(ctx)
	defer release()
	if err := p.log.Load().WaitDurable(bounded, last+1); err != nil {
		if ctx.Err() != nil {
			return waiting.Err(ctx)
		}
		return coordinatorError(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.applyLocked(last)
	return nil
}

// unconfirmed wraps an error that has followed the write of the batch that ends at `last`. It returns nil for
// nil. `rest` is the error for the part of the request that was not written, or nil.
func (p *partition) unconfirmed(last int64, err, rest error) error {
	if err == nil {
		return nil
	}
	log := p.log.Load()
	u := &seglog.UnconfirmedError{BaseOffset: last, LastOffset: last, Err: err}
	u.Wait = func(ctx context.Context) error {
		if err := log.WaitDurable(ctx, last+1); err != nil {
			again := *u
			again.Err = err
			return &again
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.applyLocked(last)
		return rest
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, c := range p.mu.queue {
		if c.last == last {
			u.BaseOffset = c.base
		}
	}
	return u
}

// applyLocked applies the queued changes up to and including the offset `last`. Unless Options.Sync is
// SyncNever, those changes must already be on disk.
func (p *partition) applyLocked(last int64) {
	n := 0
	for n < len(p.mu.queue) && p.mu.queue[n].last <= last {
		p.applyOneLocked(p.mu.queue[n])
		n++
	}
	rest := copy(p.mu.queue, p.mu.queue[n:])
	clear(p.mu.queue[rest:])
	p.mu.queue = p.mu.queue[:rest]
}

func (p *partition) applyOneLocked(c change) {
	if c.ends {
		p.mu.end(c.producerID, c.result == seglog.Commit)
	}
	if c.records == nil {
		return
	}
	for i, r := range c.records.records {
		if err := p.mu.replay(c.base+int64(i), c.producerID, r.Key, r.Value, r.Headers...); err != nil {
			p.mu.undecodable++ // the Store wrote this record, so this is a bug; show it in Stats
			p.mu.problems = append(p.mu.problems, err)
		}
	}
	c.records.free()
}

// drain waits until everything appended is durable and applied. p.order must be held, so that no new
// append can follow.
func (p *partition) drain() error { return p.awaitAllApplied(context.Background()) }

// awaitAllApplied calls awaitApplied for everything that has been appended so far.
func (p *partition) awaitAllApplied(ctx context.Context) error {
	p.mu.RLock()
	n := len(p.mu.queue)
	var last int64
	if n > 0 {
		last = p.mu.queue[n-1].last
	}
	p.mu.RUnlock()
	if n == 0 {
		return nil
	}
	return p.awaitApplied(ctx, last)
}

// update first waits until all queued changes are applied. It then calls the function `decide` with
// p.order and p.mu held, and writes the records that `decide` has added to the encoder.
func (p *partition) update(decide func(e *encoder) error) error {
	p.order.Lock()
	defer p.order.Unlock()
	if err := p.drain(); err != nil {
		return err
	}
	e := newEncoder()
	var err error = ErrNotAvailable
	p.mu.Lock()
	if !p.mu.closed {
		err = decide(e)
	}
	p.mu.Unlock()
	if err != nil {
		e.free()
		return err
	}
	return p.write(e)
}

// maxRemoval is the approximate size limit, in bytes, for a batch of tombstones. A limit is needed
// because one removal can produce any number of tombstones.
const maxRemoval = 256 << 10

// write appends the records of e in as many batches as needed, waits until they are on disk, and
// applies them. On success it frees e. If a batch fails, the earlier batches remain in the log.
// p.order must be held, and the queue must be drained.
func (p *partition) write(e *encoder) error {
	if e.len() == 0 {
		e.free()
		return nil
	}
	log, err := p.writable()
	if err != nil {
		return err
	}
	records := e.build(time.Now().UnixMilli())
	last := int64(-1)
	for len(records) > 0 && err == nil {
		n, size := 0, 0
		for n < len(records) && (n == 0 || size < maxRemoval) {
			size += len(records[n].Key) + len(records[n].Value) + 20
			n++
		}
		var at seglog.AppendResult
		if at, err = log.Append(records[:n], &seglog.AppendOptions{Sync: &never}); err != nil {
			break
		}
		part := newEncoder()
		part.records = append(part.records[:0], records[:n]...)
		p.enqueue(change{base: at.BaseOffset, last: at.LastOffset, producerID: record.NoProducerID, records: part})
		records = records[n:]
		last = at.LastOffset
	}
	if err != nil {
		err = coordinatorError(err)
		if last < 0 {
			return err
		}
		return p.unconfirmed(last, errors.Join(err, p.drain()), err)
	}
	if err = p.unconfirmed(last, p.drain(), nil); err == nil {
		e.free()
	} else if errors.Is(err, seglog.ErrNotShipped) {
		p.applyUnshipped()
	}
	return err
}

// applyUnshipped applies the removals that partition.write has queued, even though they have not
// reached the remote store. They cannot be left in the queue: if they were applied later, they could
// remove a group that members have joined in the meantime. applyUnshipped leaves an empty change in the
// queue, so that a retried request still waits for the remote store. p.order must be held.
func (p *partition) applyUnshipped() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.mu.queue); n > 0 {
		last := p.mu.queue[n-1].last
		p.applyLocked(last)
		p.mu.queue = append(p.mu.queue, change{base: last, last: last})
	}
}

// coordinatorError maps an error of the log to Kafka's coordinator error.
// (CoordinatorOperationExceptionHelper, OffsetMetadataManager)
func coordinatorError(err error) error {
	switch {
	case errors.Is(err, seglog.ErrMessageTooLarge), errors.Is(err, seglog.ErrSetTooLarge):
		return fmt.Errorf("%w: %w", ErrUnknownServer, err)
	case errors.Is(err, seglog.ErrClosed):
		return fmt.Errorf("%w: %w", ErrNotAvailable, err)
	case errors.Is(err, seglog.ErrOutOfOrderSequence), errors.Is(err, seglog.ErrInvalidProducerEpoch),
		errors.Is(err, seglog.ErrInvalidTxnState), errors.Is(err, seglog.ErrCoordinatorFenced):
		return err
	default:
		return fmt.Errorf("%w: %w", ErrNotCoordinator, err)
	}
}

func (p *partition) close() error {
	p.order.Lock()
	defer p.order.Unlock()
	p.mu.Lock()
	p.mu.closed = true
	p.endSessionsLocked()
	p.mu.Unlock()
	if log := p.log.Load(); log != nil && p.store.opts.Sync == seglog.SyncNever {
		if err := log.Sync(); err != nil && !errors.Is(err, seglog.ErrClosed) {
			return err
		}
	}
	return nil
}

func (p *partition) addTo(st *Stats) {
	if !p.loaded.Load() {
		return
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	st.Loaded++
	st.Groups += len(p.mu.groups)
	st.Offsets += p.mu.offsets
	for id, groups := range p.mu.open {
		for g := range groups {
			if g := p.mu.groups[g]; g != nil && g.pending[id] != nil {
				st.Pending += g.pending[id].len()
			}
		}
	}
	for kind, n := range p.mu.skipped {
		st.Skipped[kind] += n
	}
	st.Undecodable += p.mu.undecodable
	st.Damaged += p.mu.damaged
	for _, err := range p.mu.problems {
		if len(st.Problems) < maxProblems {
			st.Problems = append(st.Problems, fmt.Errorf("%s-%d: %w", Topic, p.n, err))
		}
	}
}
