package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math"
	"path/filepath"
	"sync"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/base/workers"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/engine/rewrite"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file has compaction and packing of one log, and the Cleaner that schedules them.

// CompactOptions are choices for Compact. nil means none.
type CompactOptions struct {
	// DryRun reads and counts, but changes nothing. It performs only the first pass; more passes are
	// needed only if the keys do not fit in MapBytes. A read-only log allows only a dry run.
	DryRun bool
	// Full treats the whole log as dirty. By default compaction collects keys only from the dirty
	// part.
	Full bool
	// MapBytes limits the memory of the key map, which needs 24 bytes for each distinct key in the
	// dirty part of the log. If the keys do not fit, compaction takes more passes. 0 means 128 MiB.
	MapBytes int64
	// BytesPerSecond limits the combined rate of reads and writes. 0 means no limit.
	BytesPerSecond int64
	// Progress, if not nil, is called periodically, and at the start of each of the two phases of a
	// pass: collecting keys and rewriting segments.
	Progress func(CompactProgress)
	// Now is the time against which tombstone expiry and compaction lags are measured. The zero value
	// means the current time.
	Now time.Time
	// MinLag, DeleteRetention and SegmentBytes, unless 0, replace the log's MinCompactionLag,
	// DeleteRetention and SegmentBytes in this call. A negative MinLag means no lag.
	//
	// A negative DeleteRetention removes the tombstones from the compacted part in a further pass, except those
	// that a hold or a group has yet to read. A log that ships to a remote store first waits
	// for a shipment. If that fails, the log is compacted with its tombstones, and Compact returns an error.
	MinLag, DeleteRetention time.Duration
	SegmentBytes            int64
	// Active seals the active segment first, so that it is compacted too.
	Active bool
}

// CompactProgress says how far a compaction is.
type CompactProgress struct {
	// Pass counts from 1. Rewriting is false while the pass collects keys, and true while it rewrites
	// segments.
	Pass      int
	Rewriting bool
	// Done is the number of bytes read so far in the current phase, and Total is the number to read.
	Done, Total int64
}

// Dirtiness describes how much of a log needs compaction.
type Dirtiness struct {
	// The offsets [FirstDirty, FirstUncleanable) wait for compaction. The range may be empty.
	FirstDirty, FirstUncleanable int64
	// CleanBytes is the size of the segments below FirstDirty. DirtyBytes is the size of the segments
	// from FirstDirty to FirstUncleanable. The segment that contains FirstDirty counts towards both
	// sizes.
	CleanBytes, DirtyBytes int64
	// Ratio is the dirty fraction of the log, from 0 to 1. Overdue is the time by which the age of
	// the oldest dirty record exceeds Options.MaxCompactionLag.
	Ratio   float64
	Overdue time.Duration
	// Due is true if the log needs compaction: it exceeds Options.MinCleanableDirtyRatio or
	// MaxCompactionLag, or Options.DeleteRetention has passed for the tombstones in the clean part.
	// A writable log of up to 16 MiB is also due if a dirty tombstone is older than Options.SegmentAge.
	Due bool
	// Uncleanable is why the last Compact failed, or nil.
	Uncleanable error
}

// Compact keeps only the last record of each key, by Kafka's rules. Options.CleanupPolicy must
// include compaction. A Dir compacts its logs automatically; call Compact for a standalone log.
// Compact runs even if very little of the log is dirty, so check Dirtiness first.
//
// Compact skips the active segment (see CompactOptions.Active), records at or above the last stable
// offset, and records younger than Options.MinCompactionLag.
// Offsets do not change. A tombstone (a record with a nil value) stays
// for Options.DeleteRetention after compaction first sees it, and until each Hold and each of
// Dir.RetentionGroups has passed it. A later truncation does not bring
// removed records back.
//
// Appends and reads continue during a compaction, and a second Compact call waits. Compact returns
// ErrCompactionAborted if a truncation, DeleteBefore or retention removes records meanwhile. If ctx
// ends, Compact stops within one batch. After any error or crash, each segment is either entirely old
// or entirely new. After a *CorruptionError, the damaged segment and all later segments are
// unchanged.
//
// Compact reads the dirty part twice and the clean part once, and writes what is left.
// CompactOptions limits memory and speed.
func (l *Log) Compact(ctx context.Context, opts *CompactOptions) (CompactResult, error) {
	return l.compact(ctx, nil, *cmp.Or(opts, &CompactOptions{}))
}

func (l *Log) compact(ctx context.Context, c *compaction.Cleaner, opts CompactOptions) (CompactResult, error) {
	if policy := l.settings().CleanupPolicy; !policy.Compacts() {
		return CompactResult{}, fmt.Errorf("compact: %w", &OptionError{Field: "CleanupPolicy", Value: policy.String(), Want: "compact or compact,delete"})
	}
	if l.view.Load().Remote != nil { // a removed tombstone would bring back the remote records of its key
		return CompactResult{}, fmt.Errorf("compact: %w: the log has remote segments, which Options.RemoteDeleteOnDisable removes once no group or hold needs them", ErrOffloaded)
	}
	if err := inRange("SegmentBytes", opts.SegmentBytes, 0, math.MaxInt64); err != nil {
		return CompactResult{}, fmt.Errorf("compact: %w", err)
	}
	o := rewrite.CompactOptions{DryRun: opts.DryRun, Full: opts.Full, MapBytes: opts.MapBytes, BytesPerSecond: opts.BytesPerSecond, Now: opts.Now}
	o.MinLag, o.DeleteRetention, o.SegmentBytes = opts.MinLag, opts.DeleteRetention, opts.SegmentBytes
	o.Active = opts.Active
	if opts.Progress != nil {
		o.Progress = func(p rewrite.CompactProgress) { opts.Progress(CompactProgress(p)) }
	}
	r, err := l.rewriter.Compact(ctx, c, o)
	res := CompactResult{
		Passes: r.Passes, FirstDirty: r.FirstDirty, Read: r.Read, Kept: r.Kept, Keys: r.Keys, MapFill: r.MapFill, Elapsed: r.Elapsed,
		Superseded: r.Superseded, Expired: r.Expired, Aborted: r.Aborted, Markers: r.Markers,
		Limit: CompactLimit(r.Limit),
	}
	for _, s := range r.Segments {
		res.Segments = append(res.Segments, CompactedSegments(s))
	}
	if l.notifyCompacted(res, opts.DryRun, err); err != nil {
		return res, fmt.Errorf("compact: %w", l.notifyDamaged(err))
	}
	return res, nil
}

// Dirtiness reports how much of the log needs compaction. It reads each segment's size and, if a
// compaction lag is set, the ends of the dirty segments. If a writable log has no other reason for
// compaction, Dirtiness also reads the clean part once, to learn when its tombstones expire. In a
// small log it reads the dirty part once too.
func (l *Log) Dirtiness() (Dirtiness, error) {
	d, err := l.rewriter.Dirtiness(context.Background(), time.Now(), false)
	return Dirtiness(d), err
}

// PackOptions are choices for Pack. nil means none.
type PackOptions struct {
	// DryRun computes the result and changes nothing. A read-only log allows only a dry run.
	DryRun bool
	// Active seals the active segment first, so that it is packed too.
	Active bool
	// Compression is the codec of the new batches. Large batches get it too, if that makes them smaller.
	// Default: Options.PackCompression.
	Compression record.Codec
	// BatchBytes is the size of a new batch before compression. Larger batches compress better, but
	// make Get slower. Default: 16 KiB. The size is capped by Options.MaxMessageBytes and 16 MiB.
	BatchBytes int
	// BytesPerSecond limits the combined rate of reads and writes. Default: no limit.
	BytesPerSecond int64
	// Progress, if not nil, is called periodically with the number of bytes done. It must not
	// truncate, compact or close the log.
	Progress func(done, total int64)
}

// Pack merges the small batches of sealed segments into large batches, which use less disk space and
// are faster to read. Every record keeps its offset, timestamp, key, value, headers and leader epoch.
// Read, Batches and fetches return the new batches, of which the first may begin below your offset.
// Each call reads the whole log, whereas background packing (Options.Pack) reads each segment only once,
// and skips a segment if less than a sixteenth of it would change. A standalone log looks for new segments twice a second.
//
// Pack does not change the last five batches of a producer, which may still be retried, and it stops at the segment in
// which the first open transaction begins. It never changes markers, empty batches, formats before magic 2, or the first
// batch of each segment in a compacted log. It joins no batches that differ in their leader epoch, their transaction,
// the time at which their tombstones expire, or a LogAppendTime. A batch that joins several producers has no producer
// id, so restart those producers if you truncate the log into it.
//
// Pack and Compact never run at the same time. Like Compact, Pack runs concurrently with appends and
// reads, and can fail with the same errors. Pack skips a damaged segment, packs the other segments,
// and returns the damage as its error. It refuses a log with Options.Replicated, because followers
// must have the same batches as their leader.
func (l *Log) Pack(ctx context.Context, opts *PackOptions) (PackResult, error) {
	if err := packFits(true, l.opts.Replicated); err != nil {
		return PackResult{}, fmt.Errorf("pack: %w", err)
	}
	opts = cmp.Or(opts, &PackOptions{})
	res, err := l.rewriter.Pack(ctx, rewrite.PackOptions(*opts))
	return l.notifyPacked(res, opts.DryRun, err)
}

func (l *Log) notifyPacked(done rewrite.PackResult, dryRun bool, err error) (PackResult, error) {
	r := PackResult{Before: done.Before, After: done.After, WaitingBytes: done.WaitingBytes, NextOffset: done.NextOffset, Elapsed: done.Elapsed}
	for _, s := range done.Segments {
		r.Segments = append(r.Segments, PackedSegment(s))
	}
	if !dryRun && len(r.Segments) > 0 {
		l.notifyReplicaChanged()
		l.logger().Info("packed", "segments", len(r.Segments), "bytes", r.Before.Bytes, "left", r.After.Bytes, "elapsed", r.Elapsed)
		if f := l.opts.Events.Packed; f != nil {
			f(r)
		}
	}
	if err != nil {
		return r, fmt.Errorf("pack %s: %w", l.files.Path, l.notifyDamaged(err))
	}
	return r, nil
}

func (l *Log) packDue(ctx context.Context, bytesPerSecond int64) error {
	res, err := l.rewriter.PackDue(ctx, bytesPerSecond, l.opts.ProducerIDExpiration/4)
	if errors.Is(err, ErrClosed) || errors.Is(err, ErrFailed) { // a failed log has already reported its error
		err = nil
	}
	_, err = l.notifyPacked(res, false, err)
	return err
}

// keepPacked runs background packing for a log without a Dir. It polls, so that appends need not wake
// it.
func (l *Log) keepPacked() {
	for {
		if err := l.packDue(workers.InBackground(context.Background()), 0); err != nil {
			l.logger().Error("packing failed", "cause", err)
		}
		select {
		case <-time.After(500 * time.Millisecond):
		case <-l.life.stop:
			return
		}
	}
}

// rewritten implements rewrite.Log.
type rewritten struct{ *Log }

func (l rewritten) Lock()                            { l.maintain.Lock() }
func (l rewritten) Unlock()                          { l.maintain.Unlock() }
func (l rewritten) Logger() *slog.Logger             { return l.logger() }
func (l rewritten) Stable() (int64, error)           { return l.stableAsIs() }
func (l rewritten) Writable() error                  { return l.mayMaintain() }
func (l rewritten) Acquire(s *segment.Segment) error { return l.acquireHere(s) }
func (l rewritten) Fail(cause error) error           { return l.fail(cause) }

func (l rewritten) HeldFrom() int64 { return l.heldFrom() }

func (l rewritten) Look() rewrite.View {
	return rewrite.View{Generation: l.generation(), Set: l.set(), Start: l.view.Load().LocalStart(), End: l.writes.End()}
}

func (l rewritten) Settings() rewrite.Settings {
	o := l.settings()
	return rewrite.Settings{
		Policy:   compaction.Policy{MinDirtyRatio: max(0, o.MinCleanableDirtyRatio), MinLag: o.MinCompactionLag, MaxLag: o.MaxCompactionLag},
		ReadOnly: l.opts.ReadOnly, Deletes: o.CleanupPolicy.Deletes(), DeleteRetention: max(0, o.DeleteRetention),
		SegmentBytes: o.SegmentBytes, IndexBytes: int64(o.SegmentIndexBytes), SegmentAge: o.SegmentAge,
	}
}

func (l rewritten) RollAnchor() int64 {
	l.append.Lock()
	defer l.append.Unlock()
	return l.set().Active.RollAnchor()
}

func (l rewritten) Stored(ctx context.Context, from, to int64) iter.Seq2[record.Batch, error] {
	return l.Hooks().UncheckedBatches(ctx, from, &IterOptions{To: Before(to), Isolation: ReadLogEnd})
}

func (l rewritten) Retrying(read func() error) error {
	return l.retrying(func() error {
		if err := read(); !errors.Is(err, rewrite.ErrRemoved) {
			return err
		}
		return errStale
	})
}

func (l rewritten) FlushSealed() error {
	base, err := l.flushSealed()
	if err == nil && base != l.notified.sealed.Load() {
		l.startFlush() // raise Events.Sealed in the background, because the callback may call Compact
	}
	return err
}

func (l rewritten) LastRecords() (func() map[int64]compaction.LastRecord, error) {
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.knowProducersLocked(); err != nil {
		return nil, err
	}
	if !l.producers.any && l.producers.IsEmpty() {
		return nil, nil
	}
	return func() map[int64]compaction.LastRecord {
		l.append.Lock()
		defer l.append.Unlock()
		last := make(map[int64]compaction.LastRecord, l.producers.Len())
		for e := range l.producers.Producers() {
			last[e.ProducerID] = compaction.LastRecord{Offset: e.LastOffset, Epoch: e.ProducerEpoch}
		}
		return last
	}, nil
}

// Aborted lists the aborted transactions in the segment `from` and later segments, up to the offset
// `upper`. If the transaction index of a segment is missing, Aborted rebuilds it.
func (l rewritten) Aborted(set *segmentset.Set, from *segment.Segment, upper int64) ([]segment.AbortedTxn, error) {
	for {
		if err := l.acquire(from); err != nil {
			return nil, err
		}
		all, err := replay.Listed(nil, set, from, 0, upper, l.acquireHere)
		from.Release()
		var lost *replay.UnlistedError
		if !errors.As(err, &lost) {
			return all, err
		}
		if err := l.txnIndexes.Settle(lost.Segment); err != nil {
			return nil, err
		}
		if !l.set().Has(lost.Segment) {
			return nil, rewrite.ErrRemoved
		}
	}
}

// Announce uploads the new segments before the swap. Otherwise the next shipment would have to upload
// them, which would delay the upload of records appended meanwhile.
func (l rewritten) Announce(ctx context.Context, bases []int64) (done func()) {
	if l.shipping.to == nil {
		return func() {}
	}
	// The error can be ignored, because the topic id is used only in object names.
	meta, _ := checkpoint.ReadPartitionMetadata(l.opts.FS, filepath.Join(l.files.Path, layout.PartitionMetadataName))
	folder := backup.FolderCapture{Path: filepath.Base(l.files.Path), TopicID: meta.TopicID}
	before := l.set()
	for _, base := range bases {
		path := filepath.Join(l.files.Path, layout.SegmentFileName(layout.Log, base, layout.Cleaned))
		if info, err := l.opts.FS.Stat(path); err == nil {
			source := backup.StaticSource(l.opts.FS, path, info.Size())
			source.Name = layout.LogName(base)
			source.Swapped = func() any { return l.idOfNewSegment(before, base) }
			folder.Files = append(folder.Files, source)
		}
	}
	return l.shipping.to.Preload(ctx, folder)
}

// idOfNewSegment returns the backup.Source.ID of the segment with a base offset, or nil if the set `before` had it too.
func (l rewritten) idOfNewSegment(before *segmentset.Set, base int64) any {
	v := l.view.Load()
	if s := v.Set.Floor(base); s != nil && s.Base() == base && !before.Has(s) {
		return shipment.SegmentID{Segment: s, Generation: v.Generation}
	}
	return nil
}

func (l rewritten) AwaitStore(ctx context.Context) error {
	if l.shipping.to == nil {
		return fmt.Errorf("%w: compact again while the log ships to its store", ErrNotShipped)
	}
	ctx, cancel := context.WithTimeout(ctx, l.shipping.timeout)
	defer cancel()
	if err := l.shipping.to.Wait(ctx); err != nil {
		return fmt.Errorf("%w: %v", ErrNotShipped, err)
	}
	return nil
}

func (l rewritten) Publish(old, fresh []*segment.Segment) {
	l.append.Lock()
	defer l.append.Unlock()
	l.publish(func(v *view) {
		v.Set, v.Swaps, v.Point = v.Set.Replace(old, fresh...), v.Swaps+1, l.files.Manifest().Now()
	})
	l.arrivals.Ring() // for the key index
}

func (l rewritten) Dispose(paths []string, snapshots []int64) error {
	err := l.removeFiles(paths)
	if len(snapshots) == 0 {
		return err
	}
	l.append.Lock()
	defer l.append.Unlock()
	return errors.Join(err, l.producers.DeleteSnapshots(snapshots...))
}

// Cleaned updates the Dir's cleaner checkpoint. If the update fails, the only cost is that the log
// may be compacted again.
func (l rewritten) Cleaned() {
	l.publish(func(*view) {}) // with the new offset
	if l.owner != nil {
		l.owner.compacted()
	}
}

func (l rewritten) Packing(codec record.Codec) (compaction.Packing, error) {
	o := l.settings()
	p := compaction.Packing{Codec: cmp.Or(codec, o.PackCompression, o.Compression), MaxBytes: o.joinedBytes(), KeepFirst: o.CleanupPolicy.Compacts()}
	if p.Codec == o.Compression {
		p.Level = o.CompressionLevel
	}
	// An idle log has not expired its producers; a failure only leaves more batches unpacked.
	_, _ = l.expireIdleProducers()
	l.append.Lock()
	defer l.append.Unlock()
	err := l.knowProducersLocked()
	if err == nil {
		p.Resendable = l.producers.Resendable()
	}
	return p, err
}

// CleanerOptions are the settings of a Cleaner.
type CleanerOptions struct {
	// MapBytes is log.cleaner.dedupe.buffer.size, and BytesPerSecond is
	// log.cleaner.io.max.bytes.per.second. They work as in CompactOptions, but are shared by all
	// logs.
	MapBytes, BytesPerSecond int64
	// LoadFactor is log.cleaner.io.buffer.load.factor: how full the map of keys may get. A
	// fuller map holds more keys and is slower. Default: 0.9.
	LoadFactor float64
}

// Cleaner compacts many logs, the dirtiest first, and reuses one key map for all of them. Call
// CleanWorst in a loop, and pause when it finds nothing to compact. A Dir has its own Cleaner. A
// Cleaner is safe for concurrent use.
type Cleaner struct {
	working chan struct{} // semaphore: one compaction at a time
	cleaner *compaction.Cleaner

	// retry is the delay before an uncleanable log is retried. 0 means never. A damaged log is not
	// retried while it has the damaged segment.
	retry time.Duration
	// report is called after a log was compacted, or with an error after a log was marked
	// uncleanable. It may be nil.
	report func(*Log, CompactResult, error)

	mu    sync.Mutex
	aside map[*Log]putAside
	stats CleanerStats
}

type putAside struct {
	rewrite.Failure
	at        time.Time
	succeeded int64 // the log's count of successful compactions when it was set aside
}

// stands reports whether l is still set aside. A later successful compaction clears that state, and
// so do a reopen, which creates another Log, and the removal of a damaged segment.
func (a putAside) stands(l *Log) bool {
	return !l.closed() && l.rewriter.Compactions() == a.succeeded && l.rewriter.Remaining(a.Failure) != nil
}

// CleanerStats are the statistics of a Cleaner since it was created.
type CleanerStats struct {
	// Runs counts the successful compactions, and Failed counts the failed attempts.
	Runs, Failed int64
	// Read is the total volume that the compactions have read, and Kept is the volume that they
	// retained.
	Read, Kept Volume
	// Looked is when the logs were last checked. Cleaned is when the last compaction finished, and
	// LastRun is how long that compaction took. Each field is zero until the first such event.
	Looked, Cleaned time.Time
	LastRun         time.Duration
	// DirtiestRatio is the largest dirty ratio at the last check. MostOverdue is the longest time by
	// which a log exceeded Options.MaxCompactionLag at that check.
	DirtiestRatio float64
	MostOverdue   time.Duration
	// MapFill is the fraction of the key map that the most recent compaction filled, from 0 to 1.
	MapFill float64
	// Uncleanable has the error of each log that is set aside because its compaction failed. The key
	// is the log's directory or, in a Dir, the partition name, such as "orders-0".
	Uncleanable map[string]error
}

// NewCleaner returns a Cleaner.
func NewCleaner(o CleanerOptions) (*Cleaner, error) {
	c, err := compaction.New(compaction.Options{MapBytes: o.MapBytes, LoadFactor: o.LoadFactor, BytesPerSecond: o.BytesPerSecond})
	if err != nil {
		return nil, fmt.Errorf("cleaner: %w: %w", ErrOption, err)
	}
	return &Cleaner{working: make(chan struct{}, 1), cleaner: c, aside: map[*Log]putAside{}}, nil
}

// CleanWorst compacts the dirtiest log that needs compaction, and returns that log. It returns nil if
// no log needs compaction. If a compaction fails, CleanWorst sets the log aside until a Log.Compact
// succeeds or the damaged segment is removed, and tries the next log. It skips a log that is closed,
// already being compacted or not configured for compaction, and a log whose compaction is aborted. It
// returns an error only if ctx ends.
func (c *Cleaner) CleanWorst(ctx context.Context, logs []*Log) (*Log, error) {
	select {
	case c.working <- struct{}{}:
		defer func() { <-c.working }()
	case <-ctx.Done():
		return nil, waiting.Err(ctx)
	}
	passed := map[*Log]bool{}
	for {
		if err := waiting.Err(ctx); err != nil {
			return nil, err
		}
		l := c.worst(ctx, logs, passed)
		if l == nil {
			return nil, nil
		}
		res, err := l.compact(ctx, c.cleaner, CompactOptions{})
		switch cause := waiting.Err(ctx); {
		case err == nil && res.Passes > 0:
			c.count(l, res)
			return l, nil
		case cause != nil:
			return nil, cause
		case err == nil, // the dirty part is not durable yet, or another caller has cleaned it
			errors.Is(err, ErrClosed), errors.Is(err, ErrCompactionAborted):
			passed[l] = true
		default:
			c.setAside(l, err)
			passed[l] = true
		}
	}
}

// worst returns the dirtiest log that needs compaction. If the dirtiness of a log cannot be
// determined, worst sets that log aside.
func (c *Cleaner) worst(ctx context.Context, logs []*Log, passed map[*Log]bool) *Log {
	now := time.Now()
	c.takeBack()
	var worst *Log
	var ratio, dirtiest float64
	var overdue time.Duration
	for _, l := range logs {
		if passed[l] || l.opts.ReadOnly || l.closed() || !l.settings().CleanupPolicy.Compacts() || c.isAside(l, now) {
			continue
		}
		d, err := l.rewriter.Dirtiness(ctx, now, true)
		if err != nil {
			if !l.closed() {
				c.setAside(l, err)
			}
			continue
		}
		dirtiest, overdue = max(dirtiest, d.Ratio), max(overdue, d.Overdue)
		busy := l.rewriter.Busy()
		if d.Due && !busy && (worst == nil || d.Ratio > ratio) {
			worst, ratio = l, d.Ratio
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Looked, c.stats.DirtiestRatio, c.stats.MostOverdue = now, dirtiest, overdue
	return worst
}

func (c *Cleaner) isAside(l *Log, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	aside, is := c.aside[l]
	return is && (c.retry == 0 || errors.Is(aside.Err, ErrCorrupt) || now.Sub(aside.at) < c.retry)
}

// setAside marks l as uncleanable. It does not report a retry that fails with the same error.
func (c *Cleaner) setAside(l *Log, err error) {
	c.mu.Lock()
	before, again := c.aside[l]
	c.aside[l] = putAside{Failure: l.rewriter.Failed(err), at: time.Now(), succeeded: l.rewriter.Compactions()}
	c.stats.Failed++
	c.mu.Unlock()
	if again && before.Err.Error() == err.Error() {
		return
	}
	condition.Covered.Error(l.logger(), "compaction failed; the log is marked uncleanable", "cause", err)
	l.tellOwnerOfDamage(err)
	if c.report != nil {
		c.report(l, CompactResult{}, err)
	}
}

// takeBack removes from c.aside the logs that are no longer set aside.
func (c *Cleaner) takeBack() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.aside, func(l *Log, a putAside) bool { return !a.stands(l) })
}

func (c *Cleaner) count(l *Log, r CompactResult) {
	c.mu.Lock()
	delete(c.aside, l)
	c.stats.Runs++
	c.stats.Read = c.stats.Read.Plus(r.Read)
	c.stats.Kept = c.stats.Kept.Plus(r.Kept)
	c.stats.Cleaned, c.stats.LastRun = time.Now(), r.Elapsed
	c.stats.MapFill = r.MapFill
	c.mu.Unlock()
	if c.report != nil {
		c.report(l, r, nil)
	}
}

// release frees the key map, unless a compaction is using it.
func (c *Cleaner) release() {
	select {
	case c.working <- struct{}{}:
		c.cleaner.Release()
		<-c.working
	default:
	}
}

// Stats returns a copy of the cleaner's statistics.
func (c *Cleaner) Stats() CleanerStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Uncleanable = map[string]error{}
	for l, aside := range c.aside {
		if aside.stands(l) {
			s.Uncleanable[l.files.Path] = aside.Err
		}
	}
	return s
}
