package seglog

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Events are callbacks for events that an operator may want to know about. Any callback may be nil.
// Callbacks may run concurrently, and may block for a while without delaying appends. They may use
// the log, but must not close it. In a Dir the rules of [DirEvents] apply too.
type Events struct {
	// Opened is called at the end of Open. For a read-only log, use Stats.Recovery.
	Opened func(Recovery)
	// Sealed is called when a sealed segment is on disk, with the next segment's base offset.
	// Several quick rolls may share one call.
	Sealed func(next int64)
	// Removed is called after DeleteBefore or retention has taken segments out of the log.
	// Their files may still exist.
	Removed func(RetentionResult)
	// Compacted is called after Compact has replaced segments. If Compact failed, the argument is the
	// partial result.
	Compacted func(CompactResult)
	// Packed is called after Pack, or packing in the background, has replaced segments.
	Packed func(PackResult)
	// LateTransaction is called once for each hanging transaction, within a minute of it becoming
	// late. A transaction is late when it has written nothing for Options.TransactionMaxTimeout plus
	// five minutes. See Log.AbortTransaction.
	LateTransaction func(Transaction)
	// Failed is called once, when the log enters the failed state.
	Failed func(cause error)
	// Damaged is called when a read finds damage, unless an earlier call is still running.
	Damaged func(*CorruptionError)
	// ReplicaChanged is called by the first append to a partition of a stopped broker, if the
	// broker's metadata lists replicas on other nodes. You must then copy the partition to those
	// nodes. Otherwise the cluster truncates the change away, or the replicas diverge.
	ReplicaChanged func(otherNodes []int32)
}

// notifiedEvents is the state that keeps a log from reporting the same event twice.
type notifiedEvents struct {
	damage   sync.Mutex   // held while Events.Damaged runs
	replicas atomic.Bool  // see notifyReplicaChanged
	sealed   atomic.Int64 // the last argument of Events.Sealed; initially the active segment's base offset
	logged   loggedDamage
}

// loggedDamage keeps a reader that retries from filling the disk with the same warning.
type loggedDamage struct {
	mu     sync.Mutex
	since  time.Time
	places map[damagePlace]bool
}

type damagePlace struct {
	file     string
	position int64
}

// isNew reports whether the damage has not been logged recently, and notes it.
func (d *loggedDamage) isNew(damage *CorruptionError) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.since) >= time.Minute || len(d.places) >= 1000 {
		d.since, d.places = time.Now(), map[damagePlace]bool{}
	}
	place := damagePlace{damage.File, damage.Position}
	seen := d.places[place]
	d.places[place] = true
	return !seen
}

func (l *Log) logger() *slog.Logger {
	switch {
	case l.owner != nil:
		return l.owner.reportingLogger(l.opts.Logger).With("log", l.files.Path)
	case l.opts.Logger != nil:
		return l.opts.Logger.With("log", l.files.Path)
	}
	return slog.New(slog.DiscardHandler)
}

const openedWithoutJournal = "opened without its journal: the newest records may be missing"

func (l *Log) notifyOpened() {
	r := &l.recovery
	level := slog.LevelInfo
	lost := slices.ContainsFunc(r.Cut, func(c Cut) bool { return !c.Zeros })
	if lost || len(r.SetAside)+len(r.Damaged)+len(r.Missing) > 0 || r.Restarted || r.StateLost || r.JournalMissing {
		level = slog.LevelWarn
	}
	attrs := []any{"clean", r.Clean, "scanned_segments", r.Scanned, "start", l.logStart(), "end", l.writes.End()}
	for _, c := range r.Cut {
		attrs = append(attrs, "cut", c.String())
	}
	for _, err := range r.Damaged {
		attrs = append(attrs, "damaged", err.Error())
		l.tellOwnerOfDamage(err)
	}
	for _, m := range r.Missing {
		attrs = append(attrs, "missing", m.String())
	}
	if r.Restarted {
		attrs = append(attrs, "restarted", true, "removed", r.Removed)
	}
	if r.StateLost {
		attrs = append(attrs, "state_lost", true)
	}
	if r.JournalMissing {
		attrs = append(attrs, "journal_missing", true)
	}
	if len(r.SetAside) > 0 {
		attrs = append(attrs, "set_aside", r.SetAside)
	}
	condition.Notice.Log(l.logger(), level, "opened", attrs...) // a loss gets a line of its own
	if r.JournalMissing {
		l.logger().Warn(openedWithoutJournal)
	}
	for _, m := range r.Missing {
		l.reportMissing(m)
	}
	if r.Rewound {
		l.logger().Warn("the end of the log was lost; records that no store has may be gone", "end", l.writes.End())
	}
	if r.Restarted && len(r.Missing) == 0 {
		lost := condition.Condition{Cause: condition.MissingSegment, Subject: l.files.Path, Lasts: func() bool { return !l.closed() }}
		lost.Raise(l.logger(), "all segments are missing, so the log starts again without records; the next start accepts the loss", "end", l.writes.End())
	}
	if f := l.opts.Events.Opened; f != nil {
		f(*r)
	}
}

// reportMissing reports a lost segment until a deletion has passed it, or the log is closed, as by a repair.
func (l *Log) reportMissing(m OffsetRange) {
	start := l.files.Manifest().Start
	missing := condition.Condition{
		Cause: condition.MissingSegment, Subject: l.files.Path + " " + m.String(),
		Lasts: func() bool { return !l.closed() && l.files.Manifest().Start <= max(start, m.Next-1) },
	}
	missing.Raise(l.logger(), "a segment is missing", "lost", m.String(), "repair", scrub.RepairCommand(l.files.Path))
}

func (l *Log) notifySealed(next int64) {
	l.logger().Debug("sealed a segment", "next", next)
	if f := l.opts.Events.Sealed; f != nil {
		f(next)
	}
}

func (l *Log) notifyRemoved(r RetentionResult) {
	if r.Segments == 0 {
		return
	}
	l.logger().Info(retention.Removed, "segments", r.Segments, "bytes", r.Bytes, "start", r.Start)
	if f := l.opts.Events.Removed; f != nil {
		f(r)
	}
}

// notifyHeld logs, once, a future timestamp that blocks retention. The caller holds maintain.
func (l *Log) notifyHeld(by *TimestampOffset) {
	blocked := &l.maintain.blocked
	if by == nil {
		blocked.Store(nil)
	} else if last := blocked.Load(); last == nil || last.by != *by || time.Since(last.at) >= condition.Renewal {
		blocked.Store(&futureReport{*by, time.Now()})
		lasts := func() bool { return blocked.Load() != nil && !l.closed() }
		condition.BlockedRetention(l.logger(), l.files.Path, lasts, by.Offset, l.endOfSegmentAt(by.Offset), time.UnixMilli(by.Timestamp))
	}
}

// endOfSegmentAt returns the offset after the segment that has an offset, in either tier, or 0 for the active one.
func (l *Log) endOfSegmentAt(offset int64) int64 {
	v := l.view.Load()
	if offset < v.Set.First().Base() {
		for s := range v.Remote.Between(offset, offset+1) {
			return s.Next
		}
	}
	for s := range v.Set.From(offset) {
		if s.Base() > offset {
			return s.Base()
		}
	}
	return 0
}

// futureReport is the last report of notifyHeld.
type futureReport struct {
	by TimestampOffset
	at time.Time
}

func (l *Log) notifyCompacted(r CompactResult, dryRun bool, err error) {
	if dryRun || r.Passes == 0 {
		return
	}
	attrs := []any{"passes", r.Passes, "first_dirty", r.FirstDirty, "read_bytes", r.Read.Bytes, "kept_bytes", r.Kept.Bytes,
		"read_records", r.Read.Records, "kept_records", r.Kept.Records, "elapsed", r.Elapsed}
	if err != nil {
		condition.Notice.Warn(l.logger(), "compaction ended early", append(attrs, "cause", err)...)
	} else {
		l.logger().Info("compacted", attrs...)
	}
	if f := l.opts.Events.Compacted; f != nil && len(r.Segments) > 0 {
		f(r)
	}
}

func (l *Log) notifyFailed(cause error) {
	condition.Covered.Error(l.logger(), "log failed, it must be opened again to write", "cause", cause)
	if f := l.opts.Events.Failed; f != nil {
		f(cause)
	}
}

// notifyDamaged returns err unchanged, and reports it if it is a *CorruptionError.
func (l *Log) notifyDamaged(err error) error {
	var damage *CorruptionError
	if errors.As(err, &damage) && !errors.Is(err, record.ErrTooLarge) { // that batch is intact, but over the reader's limit
		if l.notified.logged.isNew(damage) {
			condition.Covered.Warn(l.logger(), "damage in the log", "cause", damage)
		}
		l.tellOwnerOfDamage(damage)
		l.noteRemoteDamage(damage)
		// TryLock, because a callback that reads the log may hit the same damage.
		if f := l.opts.Events.Damaged; f != nil && l.notified.damage.TryLock() {
			defer l.notified.damage.Unlock()
			f(damage)
		}
	}
	return err
}

// tellOwnerOfDamage adds err to Dir.Damage, if err is a *CorruptionError and the log has a Dir.
func (l *Log) tellOwnerOfDamage(err error) {
	if damage := (*CorruptionError)(nil); l.owner != nil && errors.As(err, &damage) {
		l.owner.reportDamage(l, damage)
	}
}

// Recovery is what Open found in the directory and did about it.
type Recovery struct {
	// Clean: the log was closed properly and nothing was changed since. For a read-only log it is
	// also false while a writer has the log open.
	Clean bool
	// StateLost is true if both state files were damaged or deleted. Records that DeleteBefore
	// removed from the first segment may then reappear. In a Dir this affects only deletions since
	// the Dir's last checkpoint. Open cannot detect the loss if a broker was the last writer, or if
	// the lock file is missing too.
	StateLost bool
	// JournalMissing is true if the log was using the journal of a Dir, and that journal is not there:
	// it was deleted, or the partition was copied or moved without it. If the power was cut before
	// that, the log may lack its newest records.
	JournalMissing bool
	// Scanned counts the segments in which Open checked every batch.
	Scanned int
	// Cut lists the byte ranges that were cut off segment files because a crash left them incomplete.
	Cut []Cut
	// Split lists the base offsets of segments that were split, because an
	// old broker had put more into them than their indexes can address.
	Split []int64
	// Damaged lists the damage that Open left in place: damage in sealed segments and, for a
	// read-only log, damage in the last segment that is followed by valid batches.
	Damaged []error
	// Missing lists the offsets that are absent although they were not deleted. A log that is open for writing
	// can lack only its first segments. A read-only log lists every hole that the manifest shows, and its reads
	// skip them. Repair accepts the loss.
	Missing []OffsetRange
	// SetAside names the ".cut" files that Open created. They preserve valid batches and segments
	// that followed damage, or a damaged leader epoch checkpoint. A ".cut" file is never overwritten.
	SetAside []string
	// Removed names the leftover files that Open deleted: ".deleted", ".cleaned" and temporary files,
	// unneeded indexes, and segments that ".swap" files replaced. If Restarted is true, it also names
	// the files left over from the lost log.
	Removed []string
	// Swapped lists the files that Open installed by finishing an interrupted ".swap" replacement.
	Swapped []string
	// Restarted is true if the log's segments were gone, so that Open started an empty log at the
	// highest offset recorded in the state file.
	Restarted bool
	// Rewound is true if the log may have lost acknowledged records at its end: Open has cut more than an
	// interrupted write, has fetched the end from the remote store, or has found no segment.
	Rewound bool
}

// Cut is a piece that was cut off a segment file.
type Cut struct {
	File     string
	Position int64 // where the cut was made
	Bytes    int64 // how much was removed
	// Zeros is true if only zeros were cut. That is normal after a crash, and loses no synced
	// record. See Options.AheadBytes.
	Zeros  bool
	Reason error // why the bytes at Position are not a batch
}

func (c Cut) String() string {
	if c.Zeros {
		return fmt.Sprintf("%s: %d zero bytes cut at position %d", c.File, c.Bytes, c.Position)
	}
	return fmt.Sprintf("%s: %d bytes cut at position %d: %v", c.File, c.Bytes, c.Position, c.Reason)
}

// OffsetRange is the offsets [First, Next). See [segment.OffsetRange].
type OffsetRange = segment.OffsetRange

// notifyReplicaChanged warns, once, of a write to a partition that has replicas on other brokers.
func (l *Log) notifyReplicaChanged() {
	if !l.notified.replicas.Load() {
		l.notifyReplicaChangedOnce()
	}
}

func (l *Log) notifyReplicaChangedOnce() {
	if l.notified.replicas.Swap(true) {
		return
	}
	var others []int32
	event := l.opts.Events.ReplicaChanged
	switch {
	case l.owner != nil:
		others = l.owner.replicaChanged()
	case event != nil || l.opts.Logger != nil: // reading the metadata takes time
		if name, err := layout.ParseDir(filepath.Base(l.files.Path)); err == nil {
			metadata, _ := brokermeta.Read(l.opts.FS, filepath.Dir(l.files.Path)) // nil names no replicas
			others = metadata.OtherReplicas(name.Topic, name.Partition)
		}
	}
	if len(others) == 0 {
		return
	}
	condition.Notice.Warn(l.logger(), "only one replica was changed: copy it to the others before any of them starts", "other_nodes", others)
	if event != nil {
		event(others)
	}
}
