package txn

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
)

// Stall is a last stable offset that stands still. Readers of committed records wait there.
type Stall struct {
	TopicPartition
	Offset int64
	// Since is when the coordinator first saw it there.
	Since time.Time
}

// alarms is what one round of Maintain leaves for the next.
type alarms struct {
	turn    sync.Mutex // held for a round; guards held
	held    map[TopicPartition]heldOffset
	stalled atomic.Int64
	// lastFailure belongs to Open, and then to the background goroutine.
	lastFailure string
}

type heldOffset struct {
	Stall
	told bool
}

// Maintain aborts the transactions that have timed out, writes missing markers, forgets
// expired ids and raises alarms. The coordinator calls it every Options.CheckInterval.
func (c *Coordinator) Maintain(ctx context.Context) error {
	c.alarms.turn.Lock()
	defer c.alarms.turn.Unlock()
	if c.closed.Load() {
		return errClosed
	}
	var timedOut, long []Metadata
	now := time.Now()
	rewound := errors.Join(c.followRewinds(), c.endAllOrphans())
	err := c.each(func(e *entry) error {
		if ctx.Err() != nil || c.closed.Load() {
			return nil
		}
		before := e.Metadata
		err := c.maintain(e, now)
		if before.State == Ongoing && e.State != Ongoing {
			timedOut = append(timedOut, before.clone())
		}
		if c.isLong(e, now) && !e.alarmed {
			e.alarmed, long = true, append(long, e.clone())
		}
		return err
	})
	c.timedOut.Add(int64(len(timedOut)))
	c.tell("transaction timed out", timedOut, c.opts.Events.TimedOut)
	c.tell("transaction has been open for a long time", long, c.opts.Events.LongTransaction)
	if c.opts.AlarmAfter > 0 {
		c.watchStableOffsets(now)
	}
	if err = errors.Join(rewound, err); err != nil {
		return err
	}
	return waiting.Err(ctx)
}

func (c *Coordinator) maintain(e *entry, now time.Time) error {
	if c.remote != nil && e.end > 0 && e.log.Offsets().Durable < e.end {
		// Waiting for the remote store would hold up the id's requests. A later round goes on.
		return syncTo(e.log, e.end)
	}
	if err := c.finish(e); err != nil {
		return err
	}
	switch {
	case e.State == Ongoing && e.Timeout != noTimeout && now.Sub(e.started) > e.Timeout:
		return c.fence(e)
	case !e.State.Open() && c.opts.IDExpiration > 0 && now.Sub(e.updated) >= c.opts.IDExpiration:
		return c.forget(e) // if the tombstone is lost, the id expires again
	}
	return nil
}

func (c *Coordinator) isLong(e *entry, now time.Time) bool {
	return e.State.Open() && c.opts.AlarmAfter > 0 && now.Sub(e.started) >= c.opts.AlarmAfter
}

func (c *Coordinator) tell(text string, transactions []Metadata, event func(Metadata)) {
	for _, m := range transactions {
		condition.Notice.Warn(c.logger, text, "transactional_id", m.ID, "producer", m.ProducerID, "started", time.UnixMilli(m.Started))
		if event != nil {
			event(m)
		}
	}
}

// watchStableOffsets also sees transactions that the coordinator does not know. It skips
// closed logs, where no reader waits.
func (c *Coordinator) watchStableOffsets(now time.Time) {
	held := map[TopicPartition]heldOffset{}
	var stalled int64
	for _, p := range c.dir.Partitions() {
		tp := TopicPartition{Topic: p.Topic, Partition: p.Partition}
		if !p.Open {
			continue
		}
		stable, ok := c.heldAt(tp)
		if !ok {
			continue
		}
		h, seen := c.alarms.held[tp]
		if !seen || h.Offset != stable {
			h = heldOffset{Stall: Stall{tp, stable, now}}
		}
		if !h.told && now.Sub(h.Since) >= c.opts.AlarmAfter {
			h.told = true
			condition.Notice.Warn(c.logger, "last stable offset is not advancing", "topic", p.Topic, "partition", p.Partition, "offset", stable)
			if event := c.opts.Events.Stalled; event != nil {
				event(h.Stall)
			}
		}
		if held[tp] = h; h.told {
			stalled++
		}
	}
	c.alarms.held = held
	c.alarms.stalled.Store(stalled)
}

// heldAt returns the last stable offset of a partition if a transaction holds it back.
func (c *Coordinator) heldAt(tp TopicPartition) (stable int64, held bool) {
	log, err := c.dir.Hooks().Partition(tp.Topic, tp.Partition)
	if err != nil {
		return 0, false
	}
	end := log.HighWatermark()
	stable, err = log.LastStableOffset()
	return stable, err == nil && stable < end
}

func (c *Coordinator) maintainOnTheClock(ctx context.Context) {
	tick := time.NewTicker(c.opts.CheckInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if err := c.Maintain(ctx); ctx.Err() == nil {
				c.report(err)
			}
		}
	}
}

func (c *Coordinator) report(err error) {
	last := c.alarms.lastFailure
	c.alarms.lastFailure = ""
	if err == nil {
		return
	}
	c.alarms.lastFailure = err.Error()
	if last == err.Error() {
		return
	}
	condition.Covered.Error(c.logger, "transaction coordinator", "cause", err)
	if event := c.opts.Events.Failed; event != nil {
		event(err)
	}
}

// Stats are the figures of a Coordinator at one moment.
type Stats struct {
	// IDs counts the transactional ids, and Open those with an open transaction.
	IDs, Open int
	// OldestOpen is the age of the oldest open transaction.
	OldestOpen time.Duration
	// Long counts the transactions that are open past Options.AlarmAfter. Stalled counts the
	// partitions whose last stable offset has stood still so long. Alert on both.
	Long, Stalled int
	// Committed, Aborted and TimedOut count transactions since Open. Aborted includes TimedOut.
	Committed, Aborted, TimedOut int64
	// Problems has an error for each partition of __transaction_state that could not be
	// loaded. The coordinator refuses the ids that belong there.
	Problems []error
}

// Stats returns the figures of the coordinator. It waits for no request.
func (c *Coordinator) Stats() Stats {
	st := Stats{
		Committed: c.committed.Load(), Aborted: c.aborted.Load(), TimedOut: c.timedOut.Load(),
		Stalled: int(c.alarms.stalled.Load()), Problems: c.problems(),
	}
	now := time.Now()
	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, e := range c.entries {
		e.summary.Lock()
		exists, open, age := e.summary.exists, e.summary.open, now.Sub(e.summary.started)
		e.summary.Unlock()
		if exists {
			st.IDs++
		}
		if open {
			st.Open++
			st.OldestOpen = max(st.OldestOpen, age)
		}
		if open && c.opts.AlarmAfter > 0 && age >= c.opts.AlarmAfter {
			st.Long++
		}
	}
	return st
}

// summary is what Stats needs of an entry.
type summary struct {
	sync.Mutex
	exists, open bool
	started      time.Time
}

// summarize follows each change of e, which is locked.
func (e *entry) summarize() {
	e.summary.Lock()
	defer e.summary.Unlock()
	e.summary.exists, e.summary.open, e.summary.started = e.exists() && e.State != Dead, e.State.Open(), e.started
}

func (c *Coordinator) problems() []error {
	return slices.SortedFunc(maps.Values(c.state.broken), compareErrors)
}
