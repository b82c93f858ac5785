package seglog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/upkeep"
	"github.com/seglog/seglog/internal/waiting"
)

// maintenance is the state of a Dir's background tasks, which run in one goroutine.
type maintenance struct {
	*upkeep.Scheduler
	removals upkeep.Removals
	flush    upkeep.Alarm // when a log may have to be flushed
	urgent   urgentRetention
	pauses   atomic.Int32 // see PauseRetention
}

func (d *Dir) initMaintenance() {
	m := &d.maintenance
	m.Scheduler = upkeep.NewScheduler(d.report)
	m.removals = upkeep.Removals{FS: d.opts.FS, BytesPerSecond: d.opts.RemovalBytesPerSecond, Added: m.Wake, DirGone: d.forgetLeftover}
}

func (d *Dir) startMaintenance() {
	m := &d.maintenance
	tasks := []upkeep.Task{
		{Name: "flush", At: m.flush.At, Step: d.flushDue},
		upkeep.Every("high watermark checkpoint", d.opts.HighWatermarkCheckpointInterval, func() error {
			return d.write(&d.checkpoints.high, highWatermark)
		}),
		upkeep.Every("recovery point checkpoint", d.opts.RecoveryCheckpointInterval, func() error {
			return d.write(&d.checkpoints.recovery, recoveryPoint)
		}),
		upkeep.Every("log start checkpoint", d.opts.StartCheckpointInterval, func() error {
			return errors.Join(d.write(&d.checkpoints.start, logStart), d.writeCleaned())
		}),
		upkeep.Every("producer expiry", d.opts.ProducerExpirationCheckInterval, d.expireProducers),
		upkeep.Every("late transactions", transactionCheckInterval, d.watchTransactions),
		upkeep.Every("deleted files", deletionCheckInterval, d.checkUnsyncedFiles),
		d.retention(time.Now().Add(d.opts.InitialTaskDelay)),
		{Name: "removal", At: m.removals.At, Step: m.removals.RemoveNext},
		{Name: "retention", At: m.urgent.At, Step: d.retainUrgently},
	}
	if d.reserve != nil {
		tasks = append(tasks, upkeep.Every("reserve", reserveCheckInterval, d.relieveDisk))
	}
	if d.opts.ManualMaintenance {
		return
	}
	d.background.Go(func() { m.Run(d.running, tasks) })
	if !d.opts.ManualCleaning {
		d.background.Go(d.keepClean)
	}
	if !d.wasClean {
		d.background.Go(func() { d.Load(d.running, nil) })
	}
}

// report logs the error of a maintenance task and passes it to DirEvents.MaintenanceFailed. It
// ignores ErrClosed, and returns ErrTakenOver without reporting it.
func (d *Dir) report(what string, err error) error {
	if err == nil || errors.Is(err, ErrClosed) {
		return nil
	}
	err = fmt.Errorf("%s: %w", what, err)
	if errors.Is(err, ErrTakenOver) { // the shipper has logged it
		return err
	}
	d.logger().Error("maintenance", "cause", err)
	if f := d.opts.Events.MaintenanceFailed; f != nil {
		f(err)
	}
	return err
}

// Maintain does one round of all background work, for use with ManualMaintenance. It compacts unless
// ManualCleaning is set, applies retention, syncs logs whose FlushInterval has passed, writes
// checkpoints, and removes deleted files whose delay has expired. It opens every log. It continues
// after an error, and returns all errors joined.
func (d *Dir) Maintain(ctx context.Context) error {
	if d.opts.ReadOnly {
		return fmt.Errorf("maintain: %w", ErrReadOnly)
	}
	if err := d.begin(); err != nil {
		return fmt.Errorf("maintain: %w", err)
	}
	defer d.working.Done()
	ctx, cancel := waiting.WithStop(ctx)
	defer cancel(nil)
	defer context.AfterFunc(d.running, func() { cancel(ErrClosed) })()
	var errs []error
	if !d.opts.ManualCleaning {
		errs = append(errs, d.Clean(ctx))
	}
	// Work in small steps, so that other scheduled tasks can run on time in between. For example, a
	// flush must not wait for a rate-limited removal.
	for _, p := range d.all() {
		errs = append(errs, d.maintenance.Do("retention", func() error { return d.retain(ctx, p) }))
	}
	errs = append(errs,
		d.maintenance.Do("flush", func() error { return d.flushDue(ctx, time.Now()) }), d.maintenance.Do("checkpoints", d.writeCheckpoints),
		d.maintenance.Do("producer expiry", d.expireProducers), d.maintenance.Do("late transactions", d.watchTransactions))
	for {
		now := time.Now()
		at, due := d.maintenance.removals.Due(now)
		if !due {
			break
		}
		if err := waiting.Sleep(ctx, at.Sub(now)); err != nil {
			errs = append(errs, err)
			break
		}
		errs = append(errs, d.maintenance.Do("removal", func() error { return d.maintenance.removals.RemoveNext(ctx, time.Now()) }))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("maintain: %w", err)
	}
	return nil
}

// PauseRetention postpones the background rounds of retention until resume is called. Holds are not
// stored, and recovery can take longer than InitialTaskDelay. So call it right after OpenDir, open the
// logs, create their holds, and resume. Maintain, Close and an append beyond RetentionBytes still apply
// retention. A second call of resume does nothing.
func (d *Dir) PauseRetention() (resume func()) {
	d.maintenance.pauses.Add(1)
	return sync.OnceFunc(func() { d.maintenance.pauses.Add(-1) })
}

// retention is the task that applies retention to one log after the other.
func (d *Dir) retention(first time.Time) upkeep.Task {
	next := first
	var began time.Time
	var left []*partition
	return upkeep.Task{
		Name: "retention",
		At:   func() time.Time { return next },
		Step: func(ctx context.Context, now time.Time) error {
			if d.maintenance.pauses.Load() > 0 {
				next = now.Add(time.Second)
				return nil
			}
			if left == nil {
				began, left = now, slices.Clone(d.all())
			}
			var err error
			if len(left) > 0 {
				err = d.retain(ctx, left[0])
				left = left[1:]
			}
			next = now
			if len(left) == 0 {
				left, next = nil, began.Add(d.opts.RetentionCheckInterval)
			}
			return err
		},
	}
}

// retain applies retention to one log. It ignores ErrFailed, because a failed log has already
// reported its failure.
func (d *Dir) retain(ctx context.Context, p *partition) error {
	l := p.openForMaintenance()
	if l == nil {
		return nil
	}
	// Skip the default retention on Close, so that briefly opening old data does not delete it.
	closing := d.running.Err() != nil
	if !closing {
		d.warnOfDefaultRetention(p, l)
	}
	_, err := l.applyLimits(ctx, !closing)
	l.closeExcessFiles()
	if errors.Is(err, ErrFailed) || errors.Is(err, ErrClosed) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("partition %s: %w", p.topicPartition, err)
	}
	return nil
}

func (d *Dir) warnOfDefaultRetention(p *partition, l *Log) {
	o := l.settings()
	if p.warned || !o.retentionUnset || o.RetentionTime < 0 || !o.CleanupPolicy.Deletes() || !l.nearsRetentionTime() {
		return
	}
	p.warned = true
	d.logger().Warn("deleting records older than 7 days, which is the default; set retention.ms to change that", "topic", p.topic, "partition", p.partition)
	if f := d.opts.Events.DefaultRetention; f != nil {
		f(p.topic, p.partition)
	}
}

// finishMaintenance runs maintenance during Close, because a short-lived process never reaches the
// first scheduled round. Failures are reported through the events, as usual.
func (d *Dir) finishMaintenance() {
	if d.opts.ReadOnly || d.opts.ManualMaintenance {
		return
	}
	ctx := context.Background()
	for _, p := range d.all() {
		o := d.TopicOptions(p.topic)
		limited := o.CleanupPolicy.Deletes() && (o.RetentionTime >= 0 && !o.retentionUnset || o.RetentionBytes >= 0)
		if limited || p.log.Load() != nil { // open a closed log only if it has a limit to apply
			_ = d.maintenance.Do("retention", func() error { return d.retain(ctx, p) })
		}
	}
	d.cleanBriefly()
	for at := d.maintenance.removals.At(); !at.IsZero() && !at.After(time.Now()); at = d.maintenance.removals.At() {
		_ = d.maintenance.Do("removal", func() error { return d.maintenance.removals.RemoveNext(ctx, time.Now()) })
	}
}

// flushMayBeDue schedules a flush check. It is called with a log's flush.ms, or 0 for none, when
// the log is opened or its settings change.
func (m *maintenance) flushMayBeDue(interval time.Duration) {
	if interval > 0 && m.flush.Set(time.Now().Add(interval)) {
		m.Wake()
	}
}

// flushDue syncs the logs whose flush.ms has passed. A log that fails stores and reports its own
// error.
func (d *Dir) flushDue(_ context.Context, now time.Time) error {
	d.maintenance.flush.Clear()
	for _, p := range d.all() {
		l := p.log.Load()
		if l == nil || l.closed() {
			continue
		}
		interval := l.settings().FlushInterval
		if interval <= 0 {
			continue
		}
		due := p.lastFlush.Add(interval)
		if !due.After(now) {
			l.syncTo(l.end.Load())
			p.lastFlush = now
			due = now.Add(interval)
		}
		d.maintenance.flush.Set(due)
	}
	return nil
}

func (d *Dir) forgetLeftover(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.others = slices.DeleteFunc(d.mu.others, func(i PartitionInfo) bool { return i.Name == name })
}

// expireProducers expires the idle producers of every open log. A log that is not open expires its
// producers when it is opened.
func (d *Dir) expireProducers() error {
	var errs []error
	for _, p := range d.all() {
		l := p.log.Load()
		if l == nil {
			continue
		}
		_, err := l.expireIdleProducers()
		if err != nil && !errors.Is(err, ErrFailed) && !errors.Is(err, ErrClosed) {
			errs = append(errs, fmt.Errorf("partition %s: %w", p.topicPartition, err))
		}
	}
	return errors.Join(errs...)
}

// watchTransactions checks every open log for a late transaction. It skips logs that are not open,
// because they have no readers that a transaction could block.
func (d *Dir) watchTransactions() error {
	for _, p := range d.all() {
		if l := p.log.Load(); l != nil {
			l.watchTransactions()
		}
	}
	return nil
}
