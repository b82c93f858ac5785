package seglog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/dir/checkpoints"
	"github.com/seglog/seglog/internal/engine/upkeep"
	"github.com/seglog/seglog/internal/vfs"
)

// This file schedules the background work of a Dir, and has its periodic checks.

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
			return d.writeCheckpoint(checkpoints.HighWatermark)
		}),
		upkeep.Every("list of settings files", d.opts.HighWatermarkCheckpointInterval, d.roster.RecordSettingsFiles),
		upkeep.Every("recovery point checkpoint", d.opts.RecoveryCheckpointInterval, func() error {
			return d.writeCheckpoint(checkpoints.RecoveryPoint)
		}),
		upkeep.Every("log start checkpoint", d.opts.StartCheckpointInterval, func() error {
			return errors.Join(d.writeCheckpoint(checkpoints.LogStart), d.writeCheckpoint(checkpoints.Cleaned))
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
	ctx, done, err := d.beginWork(ctx)
	if err != nil {
		return fmt.Errorf("maintain: %w", err)
	}
	defer done()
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

// finishMaintenance runs maintenance during Close, because a short-lived process never reaches the
// first scheduled round. Failures are reported through the events, as usual.
func (d *Dir) finishMaintenance() {
	if d.opts.ReadOnly || d.opts.ManualMaintenance {
		return
	}
	ctx := context.Background()
	for _, p := range d.all() {
		o := d.TopicOptions(p.topic)
		expires := o.RetentionTime >= 0 && o.RetentionTime != KeepForever && !o.retentionUnset
		limited := o.CleanupPolicy.Deletes() && (expires || o.RetentionBytes >= 0)
		if limited || p.log.Load() != nil { // open a closed log only if it has a limit to apply
			_ = d.maintenance.Do("retention", func() error { return d.retain(ctx, p) })
		}
	}
	d.cleanBriefly()
	for at := d.maintenance.removals.At(); !at.IsZero() && !at.After(time.Now()); at = d.maintenance.removals.At() {
		_ = d.maintenance.Do("removal", func() error { return d.maintenance.removals.RemoveNext(ctx, time.Now()) })
	}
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
	for p, l := range d.logs {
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
	for _, l := range d.logs {
		l.watchTransactions()
	}
	return nil
}

// deletionCheckInterval is the time between checks for deleted segment files. It bounds how long a
// log that is never synced can keep appending to a deleted file.
const deletionCheckInterval = 5 * time.Second

// CheckFiles is meant for health checks. It returns ErrMoved if the directory, or the directory of an
// open partition, was deleted or moved. A log whose active segment was deleted enters the failed
// state, as it would at its next sync. CheckFiles makes a few system calls for each open log.
func (d *Dir) CheckFiles() error {
	if d.opts.ReadOnly {
		return fmt.Errorf("check files: %w", ErrReadOnly)
	}
	if err := d.begin(); err != nil {
		return fmt.Errorf("check files: %w", err)
	}
	defer d.working.Done()
	var errs []error
	for p, l := range d.logs {
		if !l.closed() {
			err := l.checkExists()
			if err == nil {
				err = l.files.CheckPath()
			}
			if err != nil && !l.closed() { // DeletePartition closes the log, and then renames it
				errs = append(errs, fmt.Errorf("%s: %w", p.topicPartition, err))
			}
		}
	}
	if named, err := vfs.LockNamed(d.lock); err == nil && !named {
		// This one cause explains the errors of all partitions.
		return fmt.Errorf("%w: %s or its lock file was deleted or moved", ErrMoved, d.path)
	}
	return errors.Join(errs...)
}

// checkUnsyncedFiles checks each log that has unsynced records. If the log's active segment was
// deleted, the log enters the failed state, as it would at its next sync. Each log reports its own
// failure.
func (d *Dir) checkUnsyncedFiles() error {
	for _, l := range d.logs {
		if !l.closed() && l.safeOffset() < l.writes.End() {
			_ = l.checkExists()
		}
	}
	return nil
}
