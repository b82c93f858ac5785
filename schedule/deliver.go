package schedule

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/latest"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/txn"
)

// This file delivers the jobs that are due, and reports those that it cannot deliver.

const (
	transactionalID = "seglog-schedule"
	// jobsAtOnce and bytesAtOnce limit a transaction.
	jobsAtOnce, bytesAtOnce = 1 << 14, 8 << 20
)

// delivery is the plan of one transaction. It has one batch for each partition, so a partition takes all of its jobs or none.
type delivery struct {
	tombstones *batch
	partitions []txn.TopicPartition // those with records
	targets    map[txn.TopicPartition]*target
	size       int64
	failed     []*row
	reported   map[string]bool // by the subject of a report
}

type target struct {
	*batch
	err error // why it takes no job
}

// deliver implements latest.Options.OnDue.
func (w *waitingJobs) deliver(ctx context.Context, view *latest.View[struct{}], state *latest.State[struct{}], rows []*row) ([]*row, error) {
	end, err := w.excludeErasures(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	for refused := map[txn.TopicPartition]error{}; ; {
		d := w.plan(ctx, rows, refused)
		if len(d.partitions) == 0 {
			return d.failed, nil
		}
		if w.refuseFull(ctx, d, refused) {
			continue
		}
		culprit, err := w.commit(ctx, state, d)
		switch {
		case errors.Is(err, seglog.ErrConflict):
			_, _ = view.CatchUpToEnd(ctx) // the view's own next round reports an error
			return d.failed, nil
		case err == nil, !w.isOpen():
			return d.failed, nil
		case culprit == nil:
			w.producer = nil // the next one ends what this one has left open
			return d.failed, err
		}
		// The aborted tombstones count against the old state's condition.
		refused[*culprit] = err
		if state, err = view.CatchUpToEnd(ctx); err != nil {
			return d.failed, err
		}
		rows = stillIn(state, rows)
	}
}

func stillIn(state *latest.State[struct{}], rows []*row) (left []*row) {
	for _, r := range rows {
		if state.Get(r.Key) == r && !state.IsUndecided(r.Key) {
			left = append(left, r)
		}
	}
	return left
}

// plan takes the first rows that fit into a transaction. The partitions in `refused` take no job now.
func (w *waitingJobs) plan(ctx context.Context, rows []*row, refused map[txn.TopicPartition]error) *delivery {
	d := &delivery{tombstones: batchFor(w.dir, Topic), targets: map[txn.TopicPartition]*target{}, reported: map[string]bool{}}
	readEach(ctx, w.log, rows, func(r *row, j Job, err error) bool {
		if err != nil {
			w.leaveOut(d, r, "", err)
			return true
		}
		tp, delivered, done := j.target(), j.delivered(), tombstone(r.Key)
		t := d.targets[tp]
		if t == nil {
			t = new(target)
			t.batch, t.err = batchTo(w.dir, tp)
			t.err, d.targets[tp] = cmp.Or(t.err, refused[tp]), t
		}
		if err = t.err; err == nil {
			err = t.check(delivered)
		}
		if err != nil {
			w.leaveOut(d, r, tp.String(), err)
			return true
		}
		if d.size >= bytesAtOnce || !t.hasRoom(delivered) || !d.tombstones.hasRoom(done) {
			return false
		}
		if len(t.records) == 0 {
			d.partitions = append(d.partitions, tp)
		}
		d.size += int64(len(j.Key) + len(j.Value))
		t.add(delivered)
		d.tombstones.add(done)
		return true
	})
	return d
}

// refuseFull adds the targets that have no room for their batch, and reports whether there are any. Each attempt would add an
// abort marker to them.
func (w *waitingJobs) refuseFull(ctx context.Context, d *delivery, refused map[txn.TopicPartition]error) bool {
	before := len(refused)
	for _, tp := range d.partitions {
		if log, err := w.dir.Hooks().Partition(tp.Topic, tp.Partition); err == nil && d.targets[tp].isBounded {
			briefly, cancel := context.WithTimeout(ctx, time.Millisecond)
			if errors.Is(log.Hooks().WaitForRoom(briefly, record.HeaderSize+int(d.targets[tp].size)), seglog.ErrFull) {
				refused[tp] = seglog.ErrFull
			}
			cancel()
		}
	}
	return len(refused) > before
}

// commit runs the transaction. If it fails because of one target, it returns that too.
func (w *waitingJobs) commit(ctx context.Context, state *latest.State[struct{}], d *delivery) (culprit *txn.TopicPartition, err error) {
	if w.producer == nil {
		w.producer, err = w.transactions.Init(ctx, transactionalID, 0)
		if err != nil {
			return nil, err
		}
	}
	tx, err := w.producer.Begin(ctx)
	if err != nil {
		return nil, err
	}
	defer func() {
		if failed := tx.Abort(ctx); failed != nil {
			w.producer = nil
		}
	}()
	ids := make([][]byte, len(d.tombstones.records))
	for i, r := range d.tombstones.records {
		ids[i] = r.Key
	}
	if err := tx.Include(ctx, append(d.partitions, txn.TopicPartition{Topic: Topic})); err != nil {
		return nil, err
	}
	// The tombstones come first, so that a cancelled job does not reach its target even as an aborted record.
	if _, err := tx.AppendIf(ctx, Topic, 0, state.Unchanged(ids...), d.tombstones.records...); err != nil {
		return nil, err
	}
	now := time.Now().UnixMilli()
	for _, tp := range d.partitions {
		records := d.targets[tp].records
		for i := range records {
			records[i].Timestamp = now
		}
		if _, err := tx.Append(ctx, tp.Topic, tp.Partition, records...); err != nil && ctx.Err() == nil {
			return &tp, err
		}
	}
	return nil, tx.Commit(ctx)
}

// leaveOut notes a job that cannot be delivered now. It reports the first of each target, whose name is "" if it is unknown.
func (w *waitingJobs) leaveOut(d *delivery, r *row, target string, cause error) {
	d.failed = append(d.failed, r)
	if !d.reported[target] && cause != errGone && !errors.Is(cause, seglog.ErrClosed) {
		d.reported[target] = true
		w.report(r, "target "+target, "jobs that are due cannot be delivered; trying again", cause, "target", target)
	}
}

// note implements latest.Options.OnChange. It reports a job that will never be due.
func (w *waitingJobs) note(state *latest.State[struct{}], _ []string) {
	w.state.Store(state)
	if w.untimed != nil && state.Get(w.untimed.Key) == w.untimed {
		return
	}
	w.untimed = nil
	for r := range state.Untimed() {
		_, cause := read(w.log, r)
		w.untimed = r
		w.report(r, "time", "a job has no valid time, and will never be delivered; logtool jobs list names it; cancel it, or put it again", cause)
		return
	}
}

// report raises a problem for as long as a job waits unchanged. The line lacks the job's id, which an erasure could not
// remove there.
func (w *waitingJobs) report(r *row, subject, message string, cause error, args ...any) {
	lasts := func() bool {
		state := w.state.Load()
		return state != nil && state.Get(r.Key) == r
	}
	c := condition.Condition{Cause: condition.Logged, Subject: Topic + " " + subject, Level: slog.LevelError, Lasts: lasts}
	c.Raise(w.logger, message, append(args, "cause", cause)...)
}
