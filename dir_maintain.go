package seglog

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/dir/checkpoints"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/rewrite"
	"github.com/seglog/seglog/internal/engine/upkeep"
)

// This file has the background work of a Dir: its schedule, periodic checks, syncs, retention and compaction.

// maintenance is the state of a Dir's background tasks, which run in one goroutine.
type maintenance struct {
	*upkeep.Scheduler
	removals upkeep.Removals
	flush    upkeep.Alarm  // when a log may have to be flushed
	urgent   upkeep.Urgent // the topics whose settings were changed on a full disk
	pauses   atomic.Int32  // see PauseRetention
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
		upkeep.Rounds("retention", d.opts.InitialTaskDelay, d.opts.RetentionCheckInterval, d.retentionPaused, d.all, d.retain),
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
		expires := o.RetentionTime >= 0 && o.RetentionTime != KeepForever && !o.hasKafkaRetention()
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
	if named, err := d.lock.Named(); err == nil && !named {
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
	for p, l := range d.logs {
		interval := l.settings().FlushInterval
		if l.closed() || interval <= 0 {
			continue
		}
		due := p.lastFlush.Add(interval)
		if !due.After(now) {
			l.syncTo(l.writes.End())
			p.lastFlush = now
			due = now.Add(interval)
		}
		d.maintenance.flush.Set(due)
	}
	return nil
}

const (
	// backgroundSyncDelay is the wait before a background sync. It lets several appends share the
	// sync, and avoids the sync if a writer is about to sync anyway.
	backgroundSyncDelay = 2 * time.Millisecond
	// backgroundSyncs is how many logs are synced at a time.
	backgroundSyncs = 16
)

// KeepSynced syncs appended records in the background, in all partitions, if no writer is waiting to
// sync them. A sync starts about 2 ms after the append. Readers that set Durable then see each record
// promptly, regardless of the sync policy of its append. A server with SyncAlways calls KeepSynced.
//
// It returns when ctx ends or the Dir is closed. It also works with ManualMaintenance.
func (d *Dir) KeepSynced(ctx context.Context) {
	if d.opts.ReadOnly || d.begin() != nil {
		return
	}
	defer d.working.Done()
	q := &d.unsynced
	q.workers.Add(1)
	defer q.workers.Add(-1)
	for _, l := range d.logs {
		l.queueUnsynced()
	}
	var due []queuedSync
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, backgroundSyncs)
	for {
		select {
		case <-q.added:
		case <-ctx.Done():
			return
		case <-d.running.Done():
			return
		}
		time.Sleep(backgroundSyncDelay)
		due = q.take(due)
		for _, s := range due {
			// No round waits for the previous one, so a slow partition delays only itself.
			ownSync := s.needed() && !s.log.Hooks().SharesSync(s.log.writes.End())
			running.Go(func() {
				if ownSync {
					slots <- struct{}{}
					defer func() { <-slots }()
				}
				s.run()
			})
		}
	}
}

// PauseRetention postpones the background rounds of retention until resume is called. Holds are not
// stored, and recovery can take longer than InitialTaskDelay. So call it right after OpenDir, open the
// logs, create their holds, and resume. Maintain, Close and an append beyond RetentionBytes still apply
// retention. If tiers are off, the offloaded records stay during the pause. A second call of resume does nothing.
func (d *Dir) PauseRetention() (resume func()) {
	d.maintenance.pauses.Add(1)
	return sync.OnceFunc(func() { d.maintenance.pauses.Add(-1) })
}

func (d *Dir) retentionPaused() bool       { return d.maintenance.pauses.Load() > 0 }
func (p *partition) retentionPaused() bool { return p.dir.retentionPaused() }

// retain applies retention to one log. It ignores ErrFailed, because a failed log has already
// reported its failure.
func (d *Dir) retain(ctx context.Context, p *partition) error {
	l := p.openForMaintenance()
	if l == nil {
		return nil
	}
	// Skip Kafka's default retention on Close, so that briefly opening old data does not delete it.
	closing := d.running.Err() != nil
	d.warnOfLargeSegments(p, l.settings())
	_, err := l.applyLimits(ctx, !closing)
	if err == nil && closing && d.remote.Shipper != nil && d.remote.CatchesUp() {
		err = l.rollForLocalRetention(ctx)
	}
	l.closeExcessFiles()
	if errors.Is(err, ErrFailed) || errors.Is(err, ErrClosed) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("partition %s: %w", p.topicPartition, err)
	}
	return nil
}

// warnOfLargeSegments warns, once for each topic and limit, if a size limit cannot hold because a segment is larger.
func (d *Dir) warnOfLargeSegments(p *partition, o *Options) {
	setting, limit := "retention.bytes", o.retentionPolicy().Bytes
	if local := o.localPolicy().Bytes; o.offloadsMore() && local >= 0 && local != limit {
		setting, limit = "local.retention.bytes", local
	}
	advised := max(limit/4, int64(o.MaxMessageBytes), defaultMaxMessageBytes) // a segment must hold the largest batch
	// The lowest limits ask to keep only the newest segment.
	if limit <= 1 || o.SegmentBytes <= max(limit, advised) || p.warnedLimit == limit {
		return
	}
	for _, other := range d.all() {
		if other.topic == p.topic {
			other.warnedLimit = limit
		}
	}
	condition.Notice.Warn(d.logger(), "a topic can exceed its size limit by a whole segment, which is larger than the limit; lower segment.bytes",
		"topic", p.topic, "setting", setting, "limit", limit, "segment_bytes", o.SegmentBytes, "advice", fmt.Sprintf("segment.bytes=%d", advised))
}

// retainSoon has retention applied to a topic now, if the disk is full. Otherwise the next round applies it,
// as in Kafka, which leaves time to correct a wrong setting.
func (d *Dir) retainSoon(topics ...string) {
	if d.opts.ManualMaintenance || !errors.Is(d.CheckSpace(), ErrNoSpace) {
		return
	}
	d.maintenance.urgent.Add(topics...)
	d.maintenance.Wake()
}

// retainUrgently applies retention to the topics of retainSoon.
func (d *Dir) retainUrgently(ctx context.Context, _ time.Time) error {
	topics := d.maintenance.urgent.Take()
	var errs []error
	for _, p := range d.all() {
		if slices.Contains(topics, p.topic) && ctx.Err() == nil {
			errs = append(errs, d.retain(ctx, p))
		}
	}
	d.maintenance.removals.RemoveAllNow()
	return errors.Join(errs...)
}

// retryAside is the delay before the Dir retries a log that it could not open or compact. Retrying is
// useful because causes such as a full disk are temporary. A damaged log is not retried.
const retryAside = 5 * time.Minute

func (d *Dir) newCleaner() (*Cleaner, error) {
	c, err := NewCleaner(d.opts.Cleaner)
	if err != nil {
		return nil, err
	}
	c.retry, c.report = retryAside, d.notifyCleaner
	return c, nil
}

func (d *Dir) notifyCleaner(l *Log, r CompactResult, err error) {
	p, e := l.owner.(*partition), &d.opts.Events
	switch {
	case err != nil && e.Uncleanable != nil:
		e.Uncleanable(p.topic, p.partition, err)
	case err == nil && e.Cleaned != nil:
		e.Cleaned(p.topic, p.partition, r)
	}
}

// keepClean compacts logs until the Dir is closed. It has its own goroutine, because compacting a log
// of many gigabytes takes minutes and must not delay flushes. Like retention, it first waits for
// InitialTaskDelay, so that opening a directory briefly does not compact it.
func (d *Dir) keepClean() {
	for wait := d.opts.InitialTaskDelay; waiting.Sleep(d.running, wait) == nil; {
		seal := wait > 0
		wait = 0
		if l, err := d.cleanWorst(d.running, seal); l == nil && err == nil {
			d.cleaner.release()
			wait = d.opts.CleanerBackoff
		}
		d.packDue(d.running)
	}
}

// Clean compacts the logs that need compaction, the dirtiest first, until no such log is left. A Dir
// does this automatically unless DirOptions.ManualCleaning is set. A log that cannot be compacted is
// set aside and does not affect the other logs; CleanerStats and DirEvents report the failure. Clean
// itself fails only if ctx ends, or the Dir is closed or read-only.
//
// Clean first seals an active segment if the log would then need compaction. For the dirty ratio this
// applies once the segment has 64 KiB, or is older than SegmentAge. For the other reasons in
// Dirtiness.Due it applies at any size.
//
// After compacting, Clean packs the logs that have Options.Pack. Clean opens every log that is
// configured for compaction or packing.
func (d *Dir) Clean(ctx context.Context) error {
	ctx, done, err := d.beginWork(ctx)
	if err != nil {
		return fmt.Errorf("clean: %w", err)
	}
	defer done()
	for seal := true; ; seal = false {
		if l, err := d.cleanWorst(ctx, seal); err != nil {
			return fmt.Errorf("clean: %w", err)
		} else if l == nil {
			d.packDue(ctx)
			return waiting.Err(ctx)
		}
	}
}

// CleanerStats returns a copy of the statistics of the Dir's cleaner.
func (d *Dir) CleanerStats() CleanerStats {
	s := d.cleaner.Stats()
	partitions := make(map[string]error, len(s.Uncleanable))
	for path, err := range s.Uncleanable {
		partitions[filepath.Base(path)] = err
	}
	s.Uncleanable = partitions
	return s
}

// cleanWorst compacts one log and returns it, or returns nil if no log needs compaction. Only the
// first call of a round should set `seal`; otherwise a busy writer would keep the round from ending.
func (d *Dir) cleanWorst(ctx context.Context, seal bool) (*Log, error) {
	var logs []*Log
	now := time.Now()
	for _, p := range d.all() {
		if ctx.Err() != nil {
			break
		}
		if !d.TopicOptions(p.topic).CleanupPolicy.Compacts() {
			continue
		}
		l := p.openForMaintenance()
		if l == nil {
			continue
		}
		if seal {
			l.rewriter.SealIfDue(now)
		}
		logs = append(logs, l)
	}
	l, err := d.cleaner.CleanWorst(ctx, logs)
	d.closeExcessFiles(true)
	return l, err
}

// packDue packs the new segments of the logs that have Options.Pack.
func (d *Dir) packDue(ctx context.Context) {
	for _, p := range d.all() {
		if ctx.Err() != nil || !d.TopicOptions(p.topic).Pack {
			continue
		}
		if l := p.openForMaintenance(); l != nil {
			_ = d.report("packing", l.packDue(ctx, d.opts.Cleaner.BytesPerSecond))
			d.closeExcessFiles(true)
		}
	}
}

// Limits on the compaction that Close performs.
const (
	closeCleaningTime  = 5 * time.Second
	closeCleaningBytes = 256 << 20
	// closeSearchTime is how long Close looks for work in the logs that were not appended to.
	closeSearchTime = 250 * time.Millisecond
)

// cleanBriefly compacts the small logs that this Dir has appended to, if they need compaction. If the cleaner has
// never run, a Dir that has appended anything then turns to the other logs.
func (d *Dir) cleanBriefly() {
	if d.opts.ManualCleaning || d.opts.Cleaner.BytesPerSecond > 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), closeCleaningTime)
	defer cancel()
	clean := func(l *Log, maxBytes int64) {
		if size, err := l.Size(); err == nil && size <= maxBytes && ctx.Err() == nil {
			l.rewriter.SealIfDue(time.Now())
			_, _ = d.cleaner.CleanWorst(ctx, []*Log{l}) // the only possible error is the timeout
		}
	}
	hasRun, appended := !d.cleaner.Stats().Looked.IsZero(), false
	var others []*partition
	for _, p := range d.all() {
		l := p.log.Load()
		written := l != nil && l.writes.Bytes() > 0
		appended = appended || written
		switch {
		case !d.TopicOptions(p.topic).CleanupPolicy.Compacts():
		case written:
			clean(l, closeCleaningBytes)
		default:
			others = append(others, p)
		}
	}
	if hasRun || !appended || d.roster.IsBrokers() {
		return
	}
	began := time.Now()
	order := rand.New(rand.NewPCG(uint64(began.UnixNano()), 0)) // so that each log gets its turn in some run
	for _, i := range order.Perm(len(others)) {
		if ctx.Err() != nil || time.Since(began) > closeSearchTime {
			return
		}
		if l := others[i].openForMaintenance(); l != nil {
			clean(l, rewrite.SmallLogBytes)
		}
	}
}
