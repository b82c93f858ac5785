package seglog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file has damage in an open Dir: taking a partition offline, scrubbing, and health problems.

// workOn calls work with a partition, and with a context that Close ends.
func (d *Dir) workOn(ctx context.Context, tp topicPartition, work func(context.Context, *partition) error) error {
	p, err := d.partition(tp)
	if errors.Is(err, ErrNoPartition) && d.roster.IsLost(tp.name()) {
		p, err = d.lostPartition(tp), nil
	}
	if err != nil {
		return fmt.Errorf("partition %.300s-%d: %w", tp.topic, tp.partition, err)
	}
	return d.untilClose(ctx, func(ctx context.Context) error { return work(ctx, p) })
}

// untilClose calls work with a context that Close ends. Close waits for work.
func (d *Dir) untilClose(ctx context.Context, work func(context.Context) error) error {
	ctx, done, err := d.beginWork(ctx)
	if err != nil {
		return err
	}
	defer done()
	return work(ctx)
}

// beginWork returns a context that Close ends. Close waits until done is called.
func (d *Dir) beginWork(ctx context.Context) (_ context.Context, done func(), err error) {
	if d.opts.ReadOnly {
		return nil, nil, ErrReadOnly
	}
	if err := d.begin(); err != nil {
		return nil, nil, err
	}
	ctx, cancel := waiting.WithStop(ctx)
	stop := context.AfterFunc(d.running, func() { cancel(ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
		d.working.Done()
	}, nil
}

func (p *partition) hasCoordinator() bool {
	return brokermeta.HasCoordinator(p.topic)
}

// changes says which files of a partition some work may change.
type changes int

const (
	changesNothing changes = iota
	changesIndexes
	changesRecords
)

// RefuseGiven returns an error if the program has obtained the present log of a partition. Hooks().Partition and
// Hooks().CreatePartition do not count: their callers cope with a log that is closed.
func (d dirHooks) RefuseGiven(topic string, n int32) error {
	if p, err := d.partition(topicPartition{topic, n}); err == nil {
		if l := p.log.Load(); l != nil && !l.closed() && l.given.Load() {
			return fmt.Errorf("refused: the running program uses %s, and this would close its log: stop the program first", p.topicPartition)
		}
	}
	return nil
}

type keepingGiven struct{}

// KeepingGiven returns a context with which Repair and Reindex fail as RefuseGiven does, instead of closing such a log.
func (dirHooks) KeepingGiven(ctx context.Context) context.Context {
	return context.WithValue(ctx, keepingGiven{}, true)
}

func (p *partition) mayClose(ctx context.Context) error {
	if ctx.Value(keepingGiven{}) == nil {
		return nil
	}
	return p.dir.Hooks().RefuseGiven(p.topic, p.partition)
}

// whileOffline closes the log, calls work, and opens the log again.
//
// Unless the work changes records, shipments keep reading the closed log, and nothing waits for the store.
func (p *partition) whileOffline(ctx context.Context, what changes, work func() error) (err error) {
	if err := waiting.Err(ctx); err != nil {
		return err
	}
	if p.hasCoordinator() {
		return fmt.Errorf("%s cannot be taken offline, because a coordinator keeps its content in memory: stop the server, or close the directory, first", p.topicPartition)
	}
	if err := p.mayClose(ctx); err != nil {
		return err
	}
	if p.unlisted {
		if what != changesRecords {
			return work()
		}
		if err := p.relist(); err != nil {
			return err
		}
	}
	// Most of the wait for the store happens here, while the partition is online.
	began, answers := time.Now(), false
	if what == changesRecords {
		if answers, err = p.shipEnd(ctx, p.dir.opts.Remote.Timeout); err != nil {
			return err
		}
	}
	patience := time.Second + 2*time.Since(began)
	l, err := p.takeOffline()
	if err != nil {
		return fmt.Errorf("partition %s: %w", p.topicPartition, err)
	}
	defer func() {
		if failed := p.bringOnline(what); err == nil && failed != nil && what != changesNothing {
			err = fmt.Errorf("partition %s does not open: %w", p.topicPartition, failed)
		}
	}()
	if answers {
		if _, err := p.shipEnd(ctx, patience); err != nil {
			return err
		}
	}
	wasAside := p.setAside.Swap(&setAside{ErrOffline, time.Now()}) != nil
	if what == changesRecords || wasAside {
		// From here on shipments skip the partition, and those that have captured its files start again.
		p.setPhase(phaseLive)
		if l != nil {
			l.publish(func(v *view) { v.Truncate(l.writes.End()) })
			l.endWaits()
		}
	}
	return work()
}

// endWaits makes the callers that wait on a closed log return an error.
func (l *Log) endWaits() {
	l.life.resumes.Store(false)
	l.arrivals.announce()
}

// takeOffline closes the log and returns it. It returns nil if the log was never opened.
func (p *partition) takeOffline() (*Log, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.gone:
		return nil, ErrNoPartition
	case p.online != nil:
		return nil, ErrOffline
	}
	p.online = make(chan struct{})
	p.setPhase(phaseDeleting) // a shipment now accepts the closed log, and does not open it again
	condition.Covered.Warn(p.dir.logger(), "partition taken offline for a repair", "topic", p.topic, "partition", p.partition)
	l := p.log.Load()
	if l != nil && !l.closed() {
		l.life.offline.Store(true)
		l.life.resumes.Store(true)
		if err := l.close(); err != nil { // the repair and the next open treat a failed close as a crash
			l.endWaits()
		}
		l.arrivals.announce() // the close has synced the log
	}
	return l, nil
}

// shipEnd waits until the remote store has the end of the log. Otherwise later points could have the commit
// of a transaction without its records in this partition. It reports whether the store has answered within
// the limit. If not, only RemoteOptions.Sync makes that an error.
func (p *partition) shipEnd(ctx context.Context, limit time.Duration) (answers bool, _ error) {
	d, l := p.dir, p.log.Load()
	if d.remote.Shipper == nil || l == nil || p.setAside.Load() != nil || !l.hasUnshipped() {
		return true, nil
	}
	if !d.opts.Remote.Sync && d.remote.Status().Err != nil {
		return false, nil
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := d.Ship(limited) // it succeeds if the partition cannot be read, which a repair may be about to fix
	if err != nil && d.opts.Remote.Sync && ctx.Err() == nil {
		return false, fmt.Errorf("%s cannot be taken offline: %w", p.topicPartition, errors.Join(ErrNotShipped, err))
	}
	return err == nil, waiting.Err(ctx)
}

func (p *partition) bringOnline(what changes) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	defer p.setPhase(phaseLive)
	close(p.online)
	p.online, p.brokerClosed = nil, p.brokerClosed && what == changesNothing
	if _, err := p.openLocked(p.dir.TopicOptions(p.topic)); err != nil {
		if l := p.log.Load(); l != nil {
			l.endWaits()
		}
		return err
	}
	condition.Notice.Warn(p.dir.logger(), "partition is online again", "topic", p.topic, "partition", p.partition)
	return nil
}

// lockOnline takes p.mu as soon as the partition is not offline.
func (p *partition) lockOnline() {
	for p.mu.Lock(); p.online != nil; p.mu.Lock() {
		online := p.online
		p.mu.Unlock()
		<-online
	}
}

// SegmentDamage describes a local segment in whose records or indexes a Dir has found damage.
type SegmentDamage struct {
	Topic      string
	Partition  int32
	BaseOffset int64
	// Problem names the file and says what is wrong. The segment may have more damage.
	Problem string
	Found   time.Time
	// Command is the command line that repairs the partition. In a program, call [Dir.Repair].
	Command string
}

// ScrubStats describe the progress of a Dir's scrub.
type ScrubStats struct {
	// Began is when the latest round began, and Finished is when the latest complete round ended. Both
	// survive a restart, and each is zero until the first such event.
	Began, Finished time.Time
	// Running is true if a round has begun and not ended.
	Running bool
	// Bytes counts the bytes read since OpenDir. Failures counts the segments that could not be checked
	// in that time.
	Bytes, Failures int64
}

// Scrub reads every local segment and its indexes with the checks of [Verify], at no more than
// DirOptions.ScrubBytesPerSecond. A Dir does this automatically once in DirOptions.ScrubInterval,
// unless ManualMaintenance is set. If an earlier round was interrupted, even by a restart, Scrub only
// completes that round.
//
// Damage is no error of Scrub: call [Dir.Damage]. An error means that ctx has ended, or that
// something could not be checked. Scrub opens every log, and skips those that do not open or have failed.
func (d *Dir) Scrub(ctx context.Context) error {
	ctx, done, err := d.beginWork(ctx)
	if err != nil {
		return fmt.Errorf("scrub: %w", err)
	}
	defer done()
	d.scrubber.Recheck(ctx)
	if err := d.scrubber.Round(ctx); err != nil {
		return fmt.Errorf("scrub: %w", err)
	}
	return nil
}

// Damage lists the local segments in which the scrub, a read or a compaction has found damage, sorted
// by partition and offset. The list survives a restart. A segment leaves it when the segment is gone,
// or is found intact after its log was opened again. With ManualMaintenance only Scrub notices that.
// A read-only Dir keeps no list.
func (d *Dir) Damage() []SegmentDamage {
	var all []SegmentDamage
	for _, found := range d.scrubber.Damage() {
		all = append(all, d.describeDamage(found))
	}
	return all
}

// ScrubStats returns the progress of the scrub.
func (d *Dir) ScrubStats() ScrubStats { return ScrubStats(d.scrubber.Stats()) }

func (d *Dir) describeDamage(found scrub.Damage) SegmentDamage {
	return SegmentDamage{
		Topic: found.Topic, Partition: found.N, BaseOffset: found.Offset, Problem: found.Problem, Found: found.Found,
		Command: scrub.RepairCommand(d.file(found.Partition.String())),
	}
}

func (d *Dir) newScrubber() *scrub.Scrubber {
	return scrub.New(scrub.Options{
		FS: d.opts.FS, Dir: d.path, Logs: scrubbedLogs{d}, Interval: d.opts.ScrubInterval, BytesPerSecond: d.opts.ScrubBytesPerSecond,
		Found: func(found scrub.Damage) {
			d.logDamage(found)
			if f := d.opts.Events.Damaged; f != nil {
				f(d.describeDamage(found))
			}
		},
		Cleared: func(was scrub.Damage) {
			// This has the level Warn so that a log that shows the damage also shows its end.
			condition.Notice.Warn(d.logger(), "a damaged segment was repaired or removed", "topic", was.Topic, "partition", was.N, "segment", was.Offset)
		},
		Finished: func(s scrub.Stats) {
			d.logger().Info("finished a scrub", "began", s.Began, "damaged_segments", len(d.scrubber.Damage()))
		},
		Failed: func(err error) { _ = d.report("scrub", err) },
	})
}

func (d *Dir) logDamage(found scrub.Damage) {
	condition.Covered.Error(d.logger(), "a segment is damaged", "topic", found.Topic, "partition", found.N, "segment", found.Offset,
		"cause", found.Problem, "repair", d.describeDamage(found).Command)
}

func (d *Dir) startScrubber() {
	if err := d.scrubber.Load(); err != nil {
		condition.Notice.Warn(d.logger(), "cannot read the state of the scrub, so the scrub starts again", "cause", err)
	}
	if d.opts.ManualMaintenance {
		return
	}
	opened := time.Now()
	d.background.Go(func() {
		d.scrubber.Recheck(d.running)
		for _, found := range d.scrubber.Damage() {
			if found.Found.Before(opened) && d.running.Err() == nil { // newer damage was logged when it was found
				d.logDamage(found)
			}
		}
		d.scrubber.Watch(d.running)
	})
	if d.opts.ScrubInterval > 0 {
		d.background.Go(func() { d.scrubber.Run(d.running) })
	}
}

// reportDamage lists damage that a read or a compaction has met. It ignores offloaded segments, which
// no repair of the directory changes.
func (p *partition) reportDamage(l *Log, damage *CorruptionError) {
	v := l.view.Load()
	file, ours := layout.ParseFile(damage.File)
	if l.opts.ReadOnly || v.Set == nil || !ours || !file.Kind.Segment() || file.Kind == layout.Snapshot {
		return
	}
	if s := v.Set.Floor(file.Base); s != nil && s.Base() == file.Base {
		found := scrub.Damage{Partition: scrub.Partition{Topic: p.topic, N: p.partition}, Offset: s.Base(), Problem: damage.Error()}
		p.dir.scrubber.Report(found, stillHas(l, s, v.Generation))
	}
}

// scrubbedLogs implements scrub.Logs.
type scrubbedLogs struct{ *Dir }

func (d scrubbedLogs) Partitions() (all []scrub.Partition) {
	for _, p := range d.all() {
		all = append(all, scrub.Partition{Topic: p.topic, N: p.partition})
	}
	return all
}

func (d scrubbedLogs) Segment(name scrub.Partition, offset int64) (scrub.Segment, error) {
	p, err := d.partition(topicPartition{name.Topic, name.N})
	if errors.Is(err, ErrNoPartition) {
		return scrub.Segment{}, scrub.ErrGone
	}
	var l *Log
	if err == nil {
		l = p.openForMaintenance()
	}
	if l == nil {
		return scrub.Segment{}, scrub.ErrUnavailable
	}
	return l.segmentToScrub(offset)
}

// HealthProblem is a problem that was logged, and that needs an operator.
type HealthProblem struct {
	// Cause is the kind of problem, such as "missing_segment". docs/server/monitoring.md lists them.
	Cause string
	// Text is the logged message with its fields, as one line.
	Text string
	// Since is when the problem was first logged.
	Since time.Time
}

// HealthProblems is meant for health checks. It lists the logged problems that last: those of the Dir and its
// logs, and of a server, coordinators and forwarders on it. It works without a Logger. A problem whose end
// cannot be seen is listed for 15 minutes after its last line.
//
// It leaves out what HealthWarnings, CheckFiles, CheckSpace, Partitions, Damage, CleanerStats and RemoteStats show.
func (d *Dir) HealthProblems() []HealthProblem { return d.healthReports(false) }

// HealthWarnings lists the effects of settings in the last 15 minutes, such as a group that retention has overtaken.
// The directory works as it was configured, so a probe should not fail for them.
func (d *Dir) HealthWarnings() []HealthProblem {
	d.checkHeldSpace()
	return d.healthReports(true)
}

func (d *Dir) healthReports(advisory bool) (all []HealthProblem) {
	for _, r := range d.conditions.Reports() {
		if r.Cause.IsAdvisory() == advisory {
			all = append(all, HealthProblem{Cause: string(r.Cause), Text: r.Text, Since: r.Since})
		}
	}
	return all
}

// reportHangs raises a problem while a sync or a write hangs, if the file system is watched.
func (d *Dir) reportHangs() {
	if w := vfs.WatchOf(d.opts.FS); w != nil {
		hung, log := condition.Condition{Cause: condition.HungDisk, Level: slog.LevelError, Lasts: func() bool { return w.Hung() != nil }}, d.logger()
		w.OnHang(func() { hung.Raise(log, "the disk hangs: a sync or a write has not returned", "limit", w.HungAfter) })
	}
}

// ReportingLogger returns a logger that writes to log, which may be nil, and whose warnings and errors
// also appear in HealthProblems. It is for code that runs on a Dir, as packages server and txn do.
func (d dirHooks) ReportingLogger(log *slog.Logger) *slog.Logger { return d.conditions.Logger(log) }

func (d *Dir) logger() *slog.Logger {
	return d.Hooks().ReportingLogger(d.opts.Logger).With("dir", d.path)
}

func (p *partition) reportingLogger(log *slog.Logger) *slog.Logger {
	return p.dir.Hooks().ReportingLogger(log)
}

// isChecked reports whether CheckSpace, Partitions or RemoteStats shows the state that has caused err.
func isChecked(err error) bool {
	return vfs.IsNoSpace(err) || errors.Is(err, ErrFailed) || errors.Is(err, ErrOffline) || errors.Is(err, ErrClosed) ||
		errors.Is(err, ErrNotShipped)
}
