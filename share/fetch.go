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
	// Partitions are read in this order, until a limit is reached. Rotate them so that none starves.
	Partitions []Partition
	// MaxRecords limits the records of all partitions. The last batch is acquired as a whole, unless Exact
	// is set (KIP-1206). The same holds for Settings.MaxLocks.
	MaxRecords int
	Exact      bool
	// MaxBytes limits the size of the batches, but the first batch may be larger.
	MaxBytes int
	// Fetch waits for up to MaxWait until it can acquire a record, and the logs have MinBytes to deliver.
	MinBytes int
	MaxWait  time.Duration
	// Waiting, if not nil, is called before Fetch first waits.
	Waiting func()
	// Buffer receives the batches if it is large enough.
	Buffer []byte
}

// Fetched is what a fetch has found in one partition.
type Fetched struct {
	// Batches are whole batches as they are stored. Only the offsets in Acquired belong to the member.
	Batches  []byte
	Acquired []Acquired
	Err      error
}

// Acquired is a range of offsets that a member holds. Each of them has a record.
type Acquired struct {
	First, Last int64
	// Deliveries counts this delivery too.
	Deliveries int16
}

// ErrorPause is how long a fetch with an error in a partition still waits for records. Without it, a client
// that asks again at once would keep a processor busy.
const ErrorPause = 100 * time.Millisecond

// fetch is one call of Fetch.
type fetch struct {
	FetchRequest
	ctx   context.Context
	c     *Coordinator
	set   Settings
	parts []part
	left  int64 // records
	// again means that a partition has more to look at, without waiting.
	again  bool
	failed bool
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
// A partition can be fetched once a Heartbeat has assigned it to a member of the group. Transaction markers,
// and with Settings.ReadCommitted the records of aborted transactions, are never delivered.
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
	pt.follow(pt.src)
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

// startAt sets the first start offset, unless another fetch was faster, and waits until it is on disk. If a
// crash lost a start at the end of the log, the group would skip what was appended in between.
func (p *partition) startAt(ctx context.Context, start int64) error {
	if err := p.lock(); err != nil {
		return err
	}
	if p.start == noStart {
		p.replace(start)
		p.starting = true
	}
	err := p.save()
	at := p.position()
	p.mu.Unlock()
	if err == nil {
		err = p.c.await(ctx, at)[0]
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.starting = p.starting && err != nil
	return err
}

// firstOffset applies Settings.Lookback.
func (f *fetch) firstOffset(src source) (int64, error) {
	start := src.log.HighWatermark()
	if f.set.Lookback < 0 {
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

// syncSource syncs the records below a new start offset. Otherwise a power loss could keep the start
// offset and take the records.
func (c *Coordinator) syncSource(src source, start int64) error {
	if c.opts.Sync == seglog.SyncNever {
		return nil
	}
	return src.log.SyncLocal(start)
}

// try acquires what is available, and reports whether the fetch is done. Unless this is the last try, it
// acquires nothing before there are MinBytes, so that no lock runs while the fetch waits.
func (f *fetch) try(last bool) bool {
	f.again = false
	if !last && f.MinBytes > 1 && !f.hasMinBytes() {
		return false
	}
	for i := range f.parts {
		if pt := &f.parts[i]; pt.Err == nil && f.left > 0 && (len(f.Buffer) == 0 || len(f.Buffer) < f.MaxBytes) {
			pt.from = len(f.Buffer)
			err := f.acquire(pt)
			pt.to = len(f.Buffer)
			if len(pt.Acquired) == 0 { // otherwise the next fetch meets the error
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
			opts.HardLimit = true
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
	opts := seglog.ReadOptions{Durable: f.c.opts.Sync == seglog.SyncAlways, NoWait: true, Buffer: f.Buffer[len(f.Buffer):]}
	if f.set.ReadCommitted {
		opts.Isolation = seglog.ReadCommitted
	}
	return opts
}

func (f *fetch) visibleEnd(log *seglog.Log) int64 {
	end := log.HighWatermark()
	if f.set.ReadCommitted {
		end, _ = log.LastStableOffset() // only a read-only log can fail
	}
	if f.c.opts.Sync == seglog.SyncAlways {
		return min(end, log.Offsets().Durable)
	}
	return end
}

// wait tries again whenever a log or a window changes.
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
		if f.again || f.failed && f.MaxWait > ErrorPause {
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
