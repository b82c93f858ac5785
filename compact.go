package seglog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// cleaning lets one compaction run at a time, and others end or pause it.
type cleaning struct {
	turn chan struct{} // has room for one; Close keeps it

	sync.Mutex
	abort       context.CancelCauseFunc // nil if none runs
	paused      int                     // pauses without a resume
	uncleanable error                   // why the last one failed
	succeeded   int64                   // how many have worked
	tombstones  tombstones
}

// CompactOptions are choices for Compact. nil means none.
type CompactOptions struct {
	// DryRun reads and counts, and changes nothing. It does the first pass only, which
	// is all there is unless the keys do not fit the map. A read-only log can do
	// nothing else.
	DryRun bool
	// Full cleans the whole log again, not only what is dirty and what it supersedes.
	Full bool
	// MapBytes bounds the memory for keys: 24 bytes for each different key in the dirty
	// part of the log. If they do not fit it takes more passes. 0 means 128 MiB.
	MapBytes int64
	// BytesPerSecond limits what is read and written, together. 0 means no limit.
	BytesPerSecond int64
	// Progress, if not nil, is called at the beginning of each half of a pass, and now and
	// then.
	Progress func(CompactProgress)
	// Now is the time that tombstones and lags are judged by. The zero value means the
	// present.
	Now time.Time
}

// CompactProgress says how far a compaction is.
type CompactProgress struct {
	// Pass counts from 1; Rewriting is true in the second half of it.
	Pass      int
	Rewriting bool
	// Done of Total bytes of log have been read in this half.
	Done, Total int64
}

// Volume is an amount of log.
type Volume = compaction.Volume

// CompactResult says what Compact has done or, in a dry run, would do.
type CompactResult struct {
	// Passes is how often the log was gone through: once, unless the keys of its dirty
	// part did not fit the map.
	Passes int
	// FirstDirty is the offset below which the log is clean afterwards.
	FirstDirty int64
	// Read and Kept are what there was and what is left, of the segments that were
	// cleaned. In more than one pass some are counted more than once.
	Read, Kept Volume
	// Superseded counts the records that are gone since a later one has their key,
	// Expired tombstones whose time had come, Aborted records of aborted transactions,
	// Keyless records without a key, which have no place in a compacted log, and Markers
	// markers of transactions of which nothing was left.
	Superseded, Expired, Aborted, Keyless, Markers int64
	// Keys is the most keys that a pass had to know, and MapFill the share of the
	// memory for them that it used.
	Keys    int
	MapFill float64
	// Segments are the segments that were cleaned, in groups that became one.
	Segments []CompactedSegments
	// Elapsed is the time it took.
	Elapsed time.Duration
}

// CompactedSegments are neighbouring segments that were cleaned together.
type CompactedSegments struct {
	// BaseOffset is the base offset of the first, NextOffset that of the segment
	// behind the last.
	BaseOffset, NextOffset int64
	// Segments is how many there were, and Left how many there are: one, unless
	// offsets do not fit it. If the one there was stays as it is both are 1, and Before
	// is After.
	Segments, Left int
	Before, After  Volume
}

// Compact keeps only the last record of each key, by Kafka's rules. Options.CleanupPolicy
// must include compaction. A Dir compacts its logs on its own; call Compact for a log that
// you opened alone. It runs however little there is to do: ask Dirtiness first.
//
// It leaves out the active segment, records from the last stable offset on, and records
// younger than Options.MinCompactionLag. Offsets do not change. A tombstone, a record
// without a value, stays for Options.DeleteRetention after compaction first sees it. A
// later truncation does not bring removed records back.
//
// Appends and reads continue meanwhile, and a second Compact waits. A truncation,
// DeleteBefore, or retention that removes something ends it with ErrCompactionAborted. The
// end of ctx stops it within a batch. After any error or crash, each segment is the old one
// or the new one. A *CorruptionError leaves that segment and later ones unchanged.
//
// Compact reads the dirty part twice and the clean part once, and writes what is left.
// CompactOptions limits memory and speed.
func (l *Log) Compact(ctx context.Context, opts *CompactOptions) (CompactResult, error) {
	if opts == nil {
		opts = &CompactOptions{}
	}
	run := compactRun{log: l, opts: *opts}
	c := compaction.Options{MapBytes: opts.MapBytes, BytesPerSecond: opts.BytesPerSecond, DryRun: opts.DryRun}
	if opts.Progress != nil {
		c.Progress = run.tellProgress
	}
	var err error
	if run.cleaner, err = compaction.New(c); err != nil {
		return CompactResult{}, fmt.Errorf("compact: %w: %w", ErrOption, err)
	}
	return run.compact(ctx)
}

var (
	errTruncatedMeanwhile = fmt.Errorf("%w: the log was truncated", ErrCompactionAborted)
	errRemovedMeanwhile   = fmt.Errorf("%w: records were removed", ErrCompactionAborted)
)

// beginCompaction waits for its turn. The context that it returns ends when the
// compaction is to be aborted.
func (l *Log) beginCompaction(ctx context.Context) (context.Context, func(), error) {
	select {
	case l.cleaning.turn <- struct{}{}:
	case <-l.life.stop:
		return nil, nil, ErrClosed
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	end := func() {
		l.cleaning.Lock()
		l.cleaning.abort = nil
		l.cleaning.Unlock()
		cancel(nil)
		<-l.cleaning.turn
	}
	l.cleaning.Lock()
	paused := l.cleaning.paused > 0
	l.cleaning.abort = cancel
	l.cleaning.Unlock()
	switch {
	case l.closed(): // and Close may not have seen us
		end()
		return nil, nil, ErrClosed
	case paused:
		end()
		return nil, nil, ErrCompactionPaused
	}
	return ctx, end, nil
}

// PauseCompaction stops a running compaction and waits for it. That one and later ones
// return ErrCompactionPaused, until each pause has had its ResumeCompaction.
func (l *Log) PauseCompaction() {
	l.cleaning.Lock()
	l.cleaning.paused++
	l.cleaning.Unlock()
	l.abortCompaction(ErrCompactionPaused)
	select {
	case l.cleaning.turn <- struct{}{}:
		<-l.cleaning.turn
	case <-l.life.stop:
	}
}

// ResumeCompaction takes back one call of PauseCompaction.
func (l *Log) ResumeCompaction() {
	l.cleaning.Lock()
	defer l.cleaning.Unlock()
	l.cleaning.paused = max(0, l.cleaning.paused-1)
}

// notClean remembers what went wrong, for those who choose what to clean next. That it
// was called off says nothing about the log.
func (l *Log) notClean(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return cause // what else went wrong comes of it
	}
	if errors.Is(err, ErrCompactionAborted) {
		return err
	}
	l.cleaning.Lock()
	defer l.cleaning.Unlock()
	l.cleaning.uncleanable = err
	if err == nil {
		l.cleaning.succeeded++
	}
	return err
}

// readyToCompact makes sure of two things that a swap needs. There may be no .cleaned
// files left of an earlier one: recovery would take them for part of the next. And
// what is cleaned must lie below the recovery point, for which the sealed segments are
// flushed: above it recovery takes a gap at the end of a segment for a lost tail.
func (l *Log) readyToCompact() error {
	if err := l.mayMaintain(); err != nil {
		return err
	}
	found, err := l.files.List()
	if err != nil {
		return err
	}
	if err := l.dropUnswapped(found); err != nil {
		return err
	}
	base, err := l.flushSealed() // what could not be is not cleaned
	if err == nil && base != l.told.sealed.Load() {
		l.startFlush() // for the event, which must not run here: it may compact
	}
	return l.mayMaintain()
}

// resetFirstDirty puts the log start in the place of a first dirty offset that
// lies outside of the log: truncation by others or damage has cut it short, or its start
// has risen, which is nothing to warn of if retention is to raise it
// (LogCleanerManager.cleanableOffsets). maintain is held.
func (l *Log) resetFirstDirty(start int64) error {
	if err := l.mayMaintain(); err != nil {
		return err
	}
	if !l.settings().CleanupPolicy.Deletes() {
		l.logger().Warn("first dirty offset is outside of the log, it is reset", "was", l.files.StateNow().FirstDirty, "start", start)
	}
	return l.files.ChangeState(func(st *checkpoint.State) { st.FirstDirty = start })
}

// chooseMaintained finds out what may be cleaned, or what may right now: below the recovery
// point, see readyToCompact. maintain is held.
func (l *Log) chooseMaintained(now time.Time, ready bool) (compaction.Choice, error) {
	stable, err := l.stableAsIs()
	if err != nil {
		return compaction.Choice{}, err
	}
	l.files.State.Lock()
	firstDirty, point := l.files.State.FirstDirty, l.files.State.RecoveryPoint
	l.files.State.Unlock()
	set := l.set()
	b := compaction.Bounds{
		Start: l.logStart(), End: l.end.Load(), ActiveBase: set.Active.Base(),
		LastStable: stable,
	}
	if ready {
		b.LastStable = min(stable, point)
	}
	if firstDirty == 0 {
		firstDirty = b.Start // it was never compacted
	}
	for s := range set.Ascending() {
		if s == set.Active {
			break
		}
		e, err := l.extentOf(s, l.upperOf(set.After(s.Base())) > firstDirty)
		if err != nil {
			return compaction.Choice{}, err
		}
		b.Sealed = append(b.Sealed, e)
	}
	return compaction.Choose(b, firstDirty, l.settings().compactionPolicy(), now.UnixMilli()), nil
}

func (o *Options) compactionPolicy() compaction.Policy {
	return compaction.Policy{MinDirtyRatio: max(0, o.MinCleanableDirtyRatio), MinLag: o.MinCompactionLag, MaxLag: o.MaxCompactionLag}
}

// extentOf is what choosing wants to know of a segment; of a dirty one it may be when
// its records were written.
func (l *Log) extentOf(s *segment.Segment, dirty bool) (compaction.Extent, error) {
	size, err := s.Size()
	e := compaction.Extent{Base: s.Base(), Size: size, Largest: record.NoTimestamp, First: record.NoTimestamp}
	if err != nil || !dirty || !l.settings().hasCompactionLag() {
		return e, err
	}
	if err := l.acquireHere(s); err != nil {
		return e, err
	}
	defer s.Release()
	return withTimes(e, s)
}

func (o *Options) hasCompactionLag() bool { return o.MinCompactionLag > 0 || o.MaxCompactionLag > 0 }

// withTimes adds when the records of a segment, which is acquired, were written.
func withTimes(e compaction.Extent, s *segment.Segment) (compaction.Extent, error) {
	var c segment.Scanner
	newest, err := s.LargestTimestamp(&c)
	if err != nil {
		return e, err
	}
	if e.Largest = newest.Timestamp; e.Largest < 0 { // as for retention (LogSegment.largestTimestamp)
		if e.Largest, err = s.ModTime(); err != nil {
			return e, err
		}
	}
	c.Reset(s, 0, e.Size)
	if h, err := c.Header(); err == nil {
		e.First = h.MaxTimestamp
	}
	return e, nil
}

// Dirtiness is what there is to compact in a log.
type Dirtiness struct {
	// Below FirstDirty the log is clean; from FirstUncleanable on, a segment's base
	// offset, it cannot be cleaned yet. If FirstDirty is not below there is nothing to
	// do.
	FirstDirty, FirstUncleanable int64
	// CleanBytes and DirtyBytes are the sizes of the segments before and between the
	// two. The one that FirstDirty lies in counts on both.
	CleanBytes, DirtyBytes int64
	// Ratio is the share of the dirty part, 0 to 1, and Overdue by how much its oldest
	// record is older than Options.MaxCompactionLag.
	Ratio   float64
	Overdue time.Duration
	// Due: by Options.MinCleanableDirtyRatio and MaxCompactionLag it is time, or
	// Options.DeleteRetention has passed for the tombstones of the clean part.
	Due bool
	// Uncleanable is why the last Compact failed, or nil.
	Uncleanable error
	// Paused: see PauseCompaction.
	Paused bool
}

// Dirtiness tells what there is to compact. It looks at each segment's size, and with a lag
// at the ends of the dirty ones. If nothing else is due, it reads the clean part of a writable
// log once, to learn when its tombstones expire.
func (l *Log) Dirtiness() (Dirtiness, error) {
	return l.dirtiness(context.Background(), time.Now(), false)
}

// choose finds out what may be cleaned.
func (l *Log) choose(now time.Time, reset bool) (compaction.Choice, error) {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	choice, err := l.chooseMaintained(now, false)
	if err == nil && reset && choice.Reset {
		err = l.resetFirstDirty(choice.FirstDirty)
	}
	return choice, err
}

// dirtiness is Dirtiness at a given time. With reset set a first dirty offset outside of
// the log is put right on disk.
func (l *Log) dirtiness(ctx context.Context, now time.Time, reset bool) (Dirtiness, error) {
	var choice compaction.Choice
	err := l.retrying(func() (err error) {
		choice, err = l.choose(now, reset)
		return err
	})
	if err != nil {
		return Dirtiness{}, fmt.Errorf("dirtiness: %w", err)
	}
	if reset && choice.Reset {
		l.tellCleaned()
	}
	due := choice.Due(l.settings().compactionPolicy()) || l.expiredHorizon(ctx, now) > 0
	l.cleaning.Lock()
	defer l.cleaning.Unlock()
	return Dirtiness{
		FirstDirty: choice.FirstDirty, FirstUncleanable: choice.FirstUncleanable,
		CleanBytes: choice.CleanBytes, DirtyBytes: choice.CleanableBytes,
		Ratio: choice.Ratio(), Overdue: choice.Overdue, Due: due,
		Uncleanable: l.cleaning.uncleanable, Paused: l.cleaning.paused > 0,
	}, nil
}
