package share

import (
	"context"
	"slices"
	"time"

	"github.com/seglog/seglog"
)

// FetchRequest asks for records for one member.
type FetchRequest struct {
	Group, Member string
	// Partitions are read in this order, until a limit is reached. Rotate the order between fetches, so that
	// every partition gets read.
	Partitions []Partition
	// MaxRecords limits the total number of records from all partitions. If the field Exact (KIP-1206) is
	// false, the last batch is acquired as a whole, even if the fetch then exceeds MaxRecords or
	// Settings.MaxLocks.
	MaxRecords int
	Exact      bool
	// MaxBytes limits the size of the batches, but the first batch may be larger.
	MaxBytes int
	// MinBytes and MaxWait control the wait. Coordinator.Fetch waits for at most MaxWait. It returns earlier if
	// it can acquire a record and at least MinBytes bytes are available.
	MinBytes int
	MaxWait  time.Duration
	// Waiting, if not nil, is called before Fetch first waits.
	Waiting func()
	// Buffer receives the batches if its capacity is large enough.
	Buffer []byte
	// NoChecksums leaves the checksums of local batches to the caller. By default a fetch acquires the records
	// before a damaged batch, and the next one returns an error that matches seglog.ErrCorrupt.
	NoChecksums bool
}

// Fetched is what a fetch has found in one partition.
type Fetched struct {
	// Batches are whole batches as they are stored. Only the offsets in the field Acquired belong to the
	// member.
	Batches  []byte
	Acquired []Acquired
	Err      error
}

// Acquired is a range of offsets that a member holds. Every offset in the range has a record.
type Acquired struct {
	First, Last int64
	// Deliveries is the delivery count of the records, including this delivery.
	Deliveries int16
}

// ErrorPause caps MaxWait if one of a fetch's partitions has an error. A fetch that has no records does not
// return the error at once, because a client that retries immediately would keep a processor busy.
const ErrorPause = 100 * time.Millisecond

// fetch is one call of Fetch.
type fetch struct {
	FetchRequest
	ctx   context.Context
	c     *Coordinator
	set   Settings
	parts []part
	left  int64 // how many more records the fetch may acquire
	// retryNow means that an acquisition has stopped at maxReads, so the fetch should try again without
	// waiting.
	retryNow bool
	failed   bool // some partition has an error
}

// part is a partition of a fetch. Its batches are Buffer[from:to].
type part struct {
	*Fetched
	*partition
	src      source
	from, to int
}

// Fetch acquires records for a member, and locks them for Settings.LockDuration. It returns a result for each
// of r.Partitions, and the buffer that holds their batches. If ctx ends, it returns no further records.
//
// A partition can be fetched once a Heartbeat has assigned it to a member of the group. Transaction markers
// are never delivered. The records of open and aborted transactions are delivered only with
// Settings.ReadUncommitted.
func (c *Coordinator) Fetch(ctx context.Context, r FetchRequest) (results []Fetched, buffer []byte) {
	f := &fetch{FetchRequest: r, ctx: ctx, c: c, set: c.Settings(r.Group), parts: make([]part, len(r.Partitions)), left: int64(r.MaxRecords)}
	f.Buffer, results = f.Buffer[:0], make([]Fetched, len(r.Partitions))
	for i, id := range r.Partitions {
		f.parts[i].Fetched = &results[i]
		f.note(&f.parts[i], f.open(&f.parts[i], id))
	}
	if r.MaxRecords > 0 && !f.try(r.MaxWait <= 0) {
		f.wait()
	}
	for _, pt := range f.parts {
		pt.Batches = f.Buffer[pt.from:pt.to:pt.to]
	}
	return results, f.Buffer
}

func (f *fetch) note(pt *part, err error) {
	if err != nil {
		pt.Err, f.failed = err, true
	}
}

// open finds a partition, and gives the group a start offset if it has none.
func (f *fetch) open(pt *part, id Partition) (err error) {
	pt.src, err = f.c.source(id)
	if err != nil {
		return err
	}
	pt.partition, err = f.c.find(f.Group, id)
	if err != nil {
		return err
	}
	if err := pt.lock(); err != nil {
		return err
	}
	pt.adjustToLog(pt.src)
	start, started := pt.start, pt.start != noStart && !pt.starting
	pt.mu.Unlock()
	if started {
		return nil
	}
	if start == noStart {
		if start, err = f.firstOffset(pt.src); err != nil {
			return err
		}
	}
	return pt.startAt(f.ctx, start)
}

// startAt sets the group's first start offset in the partition. If another fetch has already set that offset,
// startAt keeps it. In both cases, startAt waits until the start offset is on disk. The wait matters for a
// group that starts at the log end. If a crash lost that start offset, the group would start at the new log
// end, and skip the records appended in between.
func (p *partition) startAt(ctx context.Context, start int64) error {
	if err := p.lock(); err != nil {
		return err
	}
	if p.start == noStart {
		p.replace(start)
		p.starting = true
	}
	err := p.save()
	at := p.syncPoint()
	p.mu.Unlock()
	if err == nil {
		err = p.c.await(ctx, at)[0]
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.starting = p.starting && err != nil
	return err
}

// firstOffset returns the offset at which a group without a start offset begins; see Settings.Lookback.
func (f *fetch) firstOffset(src source) (int64, error) {
	start := src.log.HighWatermark()
	if f.set.Lookback <= 0 && f.set.Lookback != Latest {
		return src.log.Offsets().Start, nil
	}
	if f.set.Lookback > 0 {
		at, found, err := src.log.OffsetForTimeContext(f.ctx, max(0, time.Now().Add(-f.set.Lookback).UnixMilli()))
		if err != nil {
			return 0, err
		} else if found {
			start = at.Offset
		}
	}
	return start, f.c.syncSource(src, start)
}

// syncSource syncs the records below a new start offset. Without this sync, a power loss could keep the start
// offset and lose the records below it.
func (c *Coordinator) syncSource(src source, start int64) error {
	if c.opts.Sync == seglog.SyncNever {
		return nil
	}
	return src.log.SyncLocal(start)
}

// try acquires the available records, and reports whether the fetch is done. If `last` is false, it acquires
// records only when at least MinBytes bytes are available. Acquiring them earlier would use up their lock time
// while the fetch still waits for more bytes.
func (f *fetch) try(last bool) bool {
	f.retryNow = false
	if !last && f.MinBytes > 1 && !f.hasMinBytes() {
		return false
	}
	for i := range f.parts {
		if pt := &f.parts[i]; pt.Err == nil && f.left > 0 && (len(f.Buffer) == 0 || len(f.Buffer) < f.MaxBytes) {
			pt.from = len(f.Buffer)
			err := f.acquire(pt)
			pt.to = len(f.Buffer)
			if len(pt.Acquired) == 0 { // if records were acquired, leave the error to the next fetch
				f.note(pt, err)
			}
		}
	}
	return last || len(f.Buffer) > 0
}

func (f *fetch) hasMinBytes() bool {
	missing := min(f.MinBytes, max(f.MaxBytes, 1))
	for i := range f.parts {
		if pt := &f.parts[i]; pt.Err == nil && pt.lock() == nil {
			from := pt.nextAvailable(pt.start).first
			full := from >= pt.end() && pt.locks() >= int64(f.set.MaxLocks)
			pt.mu.Unlock()
			if full {
				continue
			}
			opts := f.readOptions()
			opts.HardLimit, opts.SkipChecksums = true, true // only the size is used
			res, err := pt.src.log.Read(from, missing, &opts)
			if missing -= len(res.Batches); err != nil || missing <= 0 || res.Needed > 0 ||
				len(res.Batches) > 0 && res.NextOffset < f.visibleEnd(pt.src.log) {
				return true
			}
		}
	}
	return false
}

func (f *fetch) readOptions() seglog.ReadOptions {
	opts := seglog.ReadOptions{Durable: f.c.opts.Sync == seglog.SyncAlways, NoWait: true, KeepAborted: true, Buffer: f.Buffer[len(f.Buffer):]}
	if f.set.ReadUncommitted {
		opts.Isolation = seglog.ReadUncommitted
	}
	return opts
}

// visibleEnd returns the offset below which records may be delivered.
func (f *fetch) visibleEnd(log *seglog.Log) int64 {
	end := log.HighWatermark()
	if !f.set.ReadUncommitted {
		end, _ = log.LastStableOffset() // only a read-only log can fail
	}
	if f.c.opts.Sync == seglog.SyncAlways {
		return min(end, log.Offsets().Durable)
	}
	return end
}

// wait calls fetch.try whenever a log or a window changes, until the fetch is done or MaxWait has passed.
func (f *fetch) wait() {
	changed := make(chan struct{}, 1)
	watched := slices.DeleteFunc(slices.Clone(f.parts), func(pt part) bool { return pt.Err != nil })
	for _, pt := range watched {
		pt.src.log.Notify(changed)
		pt.notify(changed)
	}
	defer func() {
		for _, pt := range watched {
			pt.src.log.StopNotify(changed)
			pt.stopNotify(changed)
		}
	}()
	if f.Waiting != nil {
		f.Waiting()
	}
	began, timer := time.Now(), time.NewTimer(f.MaxWait)
	defer timer.Stop()
	for {
		if f.failed {
			f.MaxWait = min(f.MaxWait, ErrorPause)
		}
		left := f.MaxWait - time.Since(began)
		if f.try(left <= 0) || f.ctx.Err() != nil {
			return
		}
		if f.retryNow || f.failed && f.MaxWait > ErrorPause {
			continue
		}
		timer.Reset(left)
		select {
		case <-changed:
		case <-timer.C:
		case <-f.ctx.Done():
			return
		case <-f.c.running.Done():
			return
		}
	}
}
