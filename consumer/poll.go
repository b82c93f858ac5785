package consumer

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// Batch is what one Poll has read of one partition.
type Batch struct {
	offsetslog.TopicPartition
	// Records belong to the caller.
	Records []seglog.Record
	// Next is the position behind them: that of the next record there is, as far as that
	// is known, beyond whatever lies between. It is what to commit when all of them are
	// done.
	Next int64
	// LeaderEpoch is that of the last record, for a caller that keeps the position elsewhere: see
	// SeekToEpoch. -1 if it is not known.
	LeaderEpoch int32

	delivery
	origin origin
}

// delivery is when records were delivered.
type delivery struct {
	c          *Consumer
	safe       *SafePosition
	generation Generation
}

// Complete says that the record at an offset is finished, with Options.MaxInFlight. It may
// be called from any goroutine, in any order, and again. ErrStale says that the partition
// has gone or was sought, and that the record will be delivered again, maybe to another
// consumer; an *UnknownOffsetError, that it was not delivered.
func (b *Batch) Complete(offset int64) error { return b.complete(offset) }

func (d *delivery) complete(offset int64) error {
	if d.safe == nil {
		return ErrNotTracked
	}
	moved, err := d.safe.complete(d.generation, offset)
	if moved {
		d.c.wakeUp() // the in-flight limit may admit more records
	}
	return err
}

// Poll returns the next records of the partitions that the consumer has, up to
// Options.MaxPollRecords, and waits for some if there are none. Their positions move
// past them. They count as done for an automatic commit only at the next Poll. Close does not
// commit them, so call CommitSync(ctx, nil) when you have finished your last records.
//
// Without partitions it waits too: for Subscribe or Assign, or for a topic to be created.
//
// It also does what its group asks for: it joins, gives partitions up and takes others,
// and calls the Listener. A member has to call it again within Options.MaxPollInterval,
// and by the end of ctx if nothing else is to be waited for; to join takes several calls
// then.
//
// An error about one partition is a *PartitionError, and comes again, between the records
// of others, until its cause has gone, Seek leads past it or the partition is paused:
// seglog.ErrCorrupt, a *seglog.HangingTransactionError, and with OffsetReset None ErrNoOffset,
// seglog.ErrOffsetOutOfRange, seglog.ErrTruncated and seglog.ErrTombstoneExpired. Other errors are those of the group
// (offsetslog.Error), ErrClosed, ErrConcurrent, and that of ctx, which loses nothing: call Poll again.
func (c *Consumer) Poll(ctx context.Context) ([]Batch, error) { return c.pollInto(ctx, nil) }

// recordBuffer is memory for the Batch.Records of a caller that has finished with those slices by its next poll. The keys
// and values get new memory in any case. With nil, each poll allocates its slices.
type recordBuffer struct {
	records []seglog.Record
	used    int // by the last poll; it may have needed more than there was
}

// reset makes room for a poll like the last one.
func (b *recordBuffer) reset() {
	if b == nil {
		return
	}
	if b.used > len(b.records) {
		b.records = make([]seglog.Record, b.used)
	}
	clear(b.records[:b.used])
	b.used = 0
}

// rest returns an empty slice whose capacity is the unused part.
func (b *recordBuffer) rest() []seglog.Record {
	if b == nil || b.used >= len(b.records) {
		return nil
	}
	return b.records[b.used:b.used]
}

func (b *recordBuffer) use(records int) {
	if b != nil {
		b.used += records
	}
}

func (c *Consumer) pollInto(ctx context.Context, buf *recordBuffer) ([]Batch, error) {
	if err := c.enter(); err != nil {
		return nil, err
	}
	defer c.exit()
	fetched, err := c.poll(ctx, buf)
	if err != nil {
		return nil, err
	}
	batches := make([]Batch, 0, len(fetched))
	for _, f := range fetched {
		b, ok, err := c.accept(f)
		if err != nil {
			return batches, err
		}
		if ok {
			batches = append(batches, b)
		}
	}
	return batches, nil
}

// Record is a record, and where it comes from.
type Record struct {
	offsetslog.TopicPartition
	seglog.Record

	delivery
}

// Complete is Batch.Complete for the record.
func (r *Record) Complete() error { return r.complete(r.Offset) }

// Records yields the records that Poll would return, one by one, without end: it waits
// for more until ctx ends. In the loop, Poll and Close return ErrConcurrent; CommitSync commits
// up to the present record, which is not among them. A record counts as done when the
// next one is asked for. A caller that leaves the loop at a record will get it again, unless
// Options.MaxInFlight is set: then it counts as delivered, and has to be completed.
//
// An error, of those of Poll, ends the iteration. What comes behind it is read by calling
// Records again.
func (c *Consumer) Records(ctx context.Context) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		if err := c.enter(); err != nil {
			yield(Record{}, err)
			return
		}
		defer c.exit()
		defer c.callOut()()
		var buf recordBuffer
		for {
			fetched, err := c.poll(ctx, &buf)
			for i := 0; i < len(fetched) && err == nil; i++ {
				var ok bool
				if ok, err = c.yieldBatch(&fetched[i], yield); !ok && err == nil {
					return
				}
			}
			if err != nil {
				yield(Record{}, err)
				return
			}
		}
	}
}

// yieldBatch passes on the records of a batch, for as long as the partition is there and
// at its place. It reports whether the loop goes on.
func (c *Consumer) yieldBatch(f *fetched, yield func(Record, error) bool) (bool, error) {
	r := Record{TopicPartition: f.p.TopicPartition}
	for i, holds := 0, c.holds(f); holds && !c.erasedSince(f.p.TopicPartition, f.origin); i++ {
		if f.p.safe != nil { // it is in flight from now on, whatever the loop does
			one := *f
			one.records, one.to = f.records[i:i+1], f.after(i)
			b, ok, err := c.accept(one)
			if !ok {
				return true, err
			}
			r.delivery = b.delivery
		}
		r.Record = f.records[i]
		goesOn := yield(r, nil)
		now := c.touch()
		if !goesOn {
			return false, nil
		}
		var err error
		if c.readOnly && now >= c.refreshAt.Sub(c.began) { // only a refresh shows a truncation
			err = c.refreshDue()
		}
		if holds = c.step(f, i, now); err != nil {
			return true, err
		}
	}
	return true, nil
}

// step notes that the loop of Records has finished the record with the index i. It reports whether there is a next one
// that may be delivered.
func (c *Consumer) step(f *fetched, i int, now time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f.p.seeks != f.seeks {
		return false
	}
	if f.p.safe == nil {
		f.p.place, f.p.delivered = f.after(i), f.records[i].Offset+1
	}
	if c.autoCommitDueLocked(now) { // a slow loop may spend minutes on one poll
		c.autoCommitLocked(now)
	}
	return i+1 < len(f.records) && c.holdsLocked(f)
}

// after returns the place that follows the record with the index i. The caller holds turn.
func (f *fetched) after(i int) place {
	if i == len(f.records)-1 {
		return f.to
	}
	next := f.records[i].Offset + 1
	return place{next, f.p.reader.epochs.before(next)}
}

// enter begins a Poll, of which there is one at a time.
func (c *Consumer) enter() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return ErrClosed
	}
	select {
	case c.turn <- struct{}{}:
	default:
		return ErrConcurrent
	}
	c.confirmAllLocked()
	return nil
}

func (c *Consumer) exit() {
	c.closeRetired()
	c.give(c.turn)
}

// fetched are records that were read, and not delivered yet.
type fetched struct {
	p        *partition
	seeks    int
	revision revisions.Running
	from     place
	to       place
	records  []seglog.Record
	origin   origin
}

// poll waits until there are records, or an error. The caller holds turn.
func (c *Consumer) poll(ctx context.Context, buf *recordBuffer) ([]fetched, error) {
	c.lastPoll.Store(polling)
	defer c.touch()
	for {
		if err := c.mayPoll(ctx); err != nil {
			return nil, err
		}
		if err := c.refreshDue(); err != nil {
			return nil, err
		}
		if err := c.updateGroup(ctx); err != nil {
			return nil, err
		}
		c.closeRetired()
		c.maybeAutoCommit()
		c.releasePassed(ctx)
		err := c.locateDue(ctx)
		read, failed := c.readAll(buf)
		if err == nil {
			err = failed
		}
		switch {
		case err != nil && (c.errorDue || len(read) == 0):
			c.errorDue = false
			return nil, err // what was read will be again
		case len(read) > 0:
			c.errorDue = err != nil
			return read, nil
		}
		if err := c.await(ctx); err != nil {
			return nil, err
		}
	}
}

func (c *Consumer) mayPoll(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return ErrClosed
	}
	return waiting.Err(ctx)
}

// touch notes that the caller is alive, and returns the time since c.began.
func (c *Consumer) touch() time.Duration {
	now := time.Since(c.began)
	c.lastPoll.Store(int64(now))
	return now
}

// readAll reads from the partitions in turn.
func (c *Consumer) readAll(buf *recordBuffer) (all []fetched, err error) {
	buf.reset()
	c.mu.Lock()
	order := slices.Clone(c.mu.order)
	if len(order) > 1 {
		c.mu.order = append(c.mu.order[1:], c.mu.order[0])
	}
	c.mu.Unlock()
	most := c.opts.MaxPollRecords
	for _, p := range order {
		f, ok := c.readable(p)
		if !ok || most == 0 {
			continue
		}
		f.records = buf.rest()
		one := c.read(&f, most)
		buf.use(len(f.records))
		if err == nil {
			err = one
		}
		switch {
		case len(f.records) > 0:
			all = append(all, f)
			most -= len(f.records)
		case one == nil && f.to != f.from:
			c.skip(f)
		}
	}
	return all, err
}

// readable tells where to read a partition, if it is to be read now.
func (c *Consumer) readable(p *partition) (f fetched, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f = fetched{p: p, seeks: p.seeks, revision: p.revision, from: p.place}
	return f, !p.paused && p.position >= 0 && (p.safe == nil || p.safe.InFlight() < c.opts.MaxInFlight)
}

// read appends up to most records to f.records, which is empty.
func (c *Consumer) read(f *fetched, most int) error {
	p := f.p
	log, err := c.logToRead(p.TopicPartition)
	if c.notYetOpen(err) {
		return f.postpone()
	}
	if err != nil {
		return &PartitionError{p.TopicPartition, f.from.position, err}
	}
	r := &p.reader
	if r.log != log {
		r.close()
		r.log, r.isolation, r.compared = log, c.opts.Isolation, -1
		r.it.SetOptions(record.DecodeOptions{MaxDecompressed: c.dir.TopicOptions(p.Topic).MaxDecompressedBytes})
	}
	was := f.revision
	if changed, err := c.checkBeforeRead(f, log); changed {
		return f.drop(err)
	}
	r.seek(f.from)
	if p.safe != nil {
		most = min(most, c.opts.MaxInFlight-p.safe.InFlight())
	}
	f.records, err = r.read(f.records, most, c.opts.MaxPartitionBytes)
	c.noteRead(f)
	if (errors.Is(err, seglog.ErrOffsetOutOfRange) || errors.Is(err, seglog.ErrTruncated)) && c.isTruncating(p.TopicPartition) {
		return f.postpone()
	}
	f.to = r.place
	check := f.revision.Check
	if f.to.position-f.from.position > int64(len(f.records)) {
		check = f.revision.CheckGap
	}
	u := check(c.current(p.TopicPartition, log), f.from.position)
	if u.Expired { // a read-only log may not show that compaction yet
		c.refreshAt = time.Time{}
	}
	if changed, err := c.follow(f, log, u); changed {
		return f.drop(err)
	}
	f.origin = origin{log, r.erasures, u.Now}
	if len(f.records) > 0 {
		f.revision = f.revision.WithRecords()
	}
	if f.revision != was {
		c.revise(f, f.revision)
	}
	switch {
	case err == nil, errors.Is(err, seglog.ErrClosed) && c.reopened(p.TopicPartition, log):
		return nil
	case errors.Is(err, seglog.ErrOffsetOutOfRange) && len(f.records) == 0:
		return c.reset(f, log, f.to.position, err)
	default:
		return &PartitionError{p.TopicPartition, f.to.position, err}
	}
}

// checkBeforeRead is follow for a position that is about to be read.
func (c *Consumer) checkBeforeRead(f *fetched, log *seglog.Log) (changed bool, err error) {
	now, r := c.current(f.p.TopicPartition, log), &f.p.reader
	f.revision = f.revision.Reading(now, f.from.position)
	changed, err = c.follow(f, log, f.revision.Check(now, f.from.position))
	if changed || r.compared == f.seeks {
		return changed, err
	}
	// The place may come from SeekToEpoch, or the log may have changed while it was closed.
	changed, err = c.follow(f, log, f.revision.Resume(now, revisions.Stored{Position: f.from.position, Epoch: f.from.epoch}))
	if !changed {
		r.compared = f.seeks
	}
	return changed, err
}

// drop discards what was read, and returns err.
func (f *fetched) drop(err error) error {
	f.p.reader.close()
	f.records, f.to = nil, f.from
	return err
}

// postpone discards what was read, and makes await look again after Options.RetryBackoff.
func (f *fetched) postpone() error {
	f.p.reader.log = nil
	return f.drop(nil)
}

// reopened reports whether the partition has got another log, or is about to.
func (c *Consumer) reopened(p offsetslog.TopicPartition, closed *seglog.Log) bool {
	log, err := c.dir.Partition(p.Topic, p.Partition)
	return err == nil && log != closed || errors.Is(err, seglog.ErrOffline)
}

// accept moves a partition behind what was read, which is delivered then.
func (c *Consumer) accept(f fetched) (b Batch, ok bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := f.p
	if p.seeks != f.seeks {
		return b, false, nil // it went elsewhere meanwhile
	}
	if err := f.registerLocked(); err != nil {
		return b, false, &PartitionError{p.TopicPartition, f.from.position, err}
	}
	p.place = f.to
	if n := len(f.records); n > 0 {
		p.delivered = f.records[n-1].Offset + 1
		p.handOutLocked(f.from)
	}
	return Batch{p.TopicPartition, f.records, f.to.position, f.to.epoch, delivery{c, p.safe, p.generation}, f.origin}, true, nil
}

func (f *fetched) registerLocked() error {
	if f.p.safe == nil {
		return nil
	}
	offsets := make([]int64, len(f.records))
	for i := range f.records {
		offsets[i] = f.records[i].Offset
	}
	_, err := f.p.safe.register(f.p.generation, offsets, f.to.position) // within the in-flight limit
	return err
}

// skip moves a partition behind what delivers nothing.
func (c *Consumer) skip(f fetched) {
	_, _, _ = c.accept(f)
}

// holds reports whether what was read may be delivered still.
func (c *Consumer) holds(f *fetched) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.holdsLocked(f)
}

func (c *Consumer) holdsLocked(f *fetched) bool {
	return f.p.seeks == f.seeks && !f.p.paused && !c.mu.group.lost && !c.mu.closed &&
		c.keptSince(f.p.TopicPartition, f.origin) >= f.to.position
}

// await waits until something may have changed: there are records, somebody has called a
// method, or something is due.
func (c *Consumer) await(ctx context.Context) error {
	watch, cancel := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer cancel()
	arrived := make(chan struct{}, 1)
	c.mu.Lock()
	due := c.dueLocked()
	order := slices.Clone(c.mu.order)
	c.mu.Unlock()
	for _, p := range order {
		f, ok := c.readable(p)
		if !ok {
			continue
		}
		if p.reader.log == nil {
			due = min(due, c.opts.RetryBackoff)
			continue
		}
		watchers.Go(func() {
			for range p.reader.log.Records(watch, f.from.position, &seglog.IterOptions{Follow: true, Isolation: c.opts.Isolation, Control: true}) {
				break // also at an error, which reading will meet
			}
			select {
			case arrived <- struct{}{}:
			default:
			}
		})
	}
	timer := time.NewTimer(due)
	defer timer.Stop()
	select {
	case <-arrived:
	case <-c.wake:
	case <-timer.C:
	case <-ctx.Done():
		return waiting.Err(ctx)
	}
	return nil
}

// dueLocked is the time until something has to be done.
func (c *Consumer) dueLocked() time.Duration {
	now := time.Now()
	due := now.Add(time.Hour)
	sooner := func(t time.Time) {
		if t.Before(due) {
			due = t
		}
	}
	if !c.opts.ManualCommit && len(c.mu.assigned) > 0 {
		sooner(c.began.Add(c.mu.autoCommit))
	}
	if c.readOnly {
		sooner(c.refreshAt)
	}
	if c.mu.group.counts != nil {
		sooner(c.mu.group.refreshAt)
	}
	for _, p := range c.mu.order {
		if p.position < 0 {
			sooner(c.mu.locateAt)
		}
		if at, ok := c.nextReleaseLocked(p); ok {
			sooner(at)
		}
	}
	return max(0, due.Sub(now))
}

// locateDue finds missing positions, unless it is too early to try again.
func (c *Consumer) locateDue(ctx context.Context) error {
	c.mu.Lock()
	early := time.Now().Before(c.mu.locateAt)
	c.mu.Unlock()
	if early {
		return nil
	}
	return c.locate(ctx)
}
