package seglog

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/rewrite"
)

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
	// MinLag, DeleteRetention and SegmentBytes, if above 0, replace the log's MinCompactionLag,
	// DeleteRetention and SegmentBytes in this call.
	MinLag, DeleteRetention time.Duration
	SegmentBytes            int64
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
	Due bool
	// Uncleanable is why the last Compact failed, or nil.
	Uncleanable error
	// Paused: see PauseCompaction.
	Paused bool
}

// Compact keeps only the last record of each key, by Kafka's rules. Options.CleanupPolicy must
// include compaction. A Dir compacts its logs automatically; call Compact for a standalone log.
// Compact runs even if very little of the log is dirty, so check Dirtiness first.
//
// Compact skips the active segment, records at or above the last stable offset, and records younger
// than Options.MinCompactionLag. Offsets do not change. A tombstone (a record with a nil value) stays
// for Options.DeleteRetention after compaction first sees it. A later truncation does not bring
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
	if l.view.Load().remote != nil { // a removed tombstone would bring back the remote records of its key
		return CompactResult{}, fmt.Errorf("compact: %w: the log has remote segments; see Options.RemoteDeleteOnDisable", ErrOffloaded)
	}
	o := rewrite.CompactOptions{DryRun: opts.DryRun, Full: opts.Full, MapBytes: opts.MapBytes, BytesPerSecond: opts.BytesPerSecond, Now: opts.Now}
	o.MinLag, o.DeleteRetention, o.SegmentBytes = opts.MinLag, opts.DeleteRetention, opts.SegmentBytes
	if opts.Progress != nil {
		o.Progress = func(p rewrite.CompactProgress) { opts.Progress(CompactProgress(p)) }
	}
	r, err := l.rewriter.Compact(ctx, c, o)
	res := CompactResult{
		Passes: r.Passes, FirstDirty: r.FirstDirty, Read: r.Read, Kept: r.Kept, Keys: r.Keys, MapFill: r.MapFill, Elapsed: r.Elapsed,
		Superseded: r.Superseded, Expired: r.Expired, Aborted: r.Aborted, Keyless: r.Keyless, Markers: r.Markers,
	}
	for _, s := range r.Segments {
		res.Segments = append(res.Segments, CompactedSegments(s))
	}
	if l.notifyCompacted(res, opts.DryRun, err); err != nil {
		return res, fmt.Errorf("compact: %w", l.notifyDamaged(err))
	}
	return res, nil
}

// PauseCompaction stops a running Compact or Pack and waits for it to return. The stopped call and
// all later calls return ErrCompactionPaused, until ResumeCompaction has been called once for each
// PauseCompaction.
func (l *Log) PauseCompaction() { l.rewriter.Pause() }

// ResumeCompaction undoes one call of PauseCompaction.
func (l *Log) ResumeCompaction() { l.rewriter.Resume() }

// Dirtiness reports how much of the log needs compaction. It reads each segment's size and, if a
// compaction lag is set, the ends of the dirty segments. If a writable log has no other reason for
// compaction, Dirtiness also reads the clean part once, to learn when its tombstones expire.
func (l *Log) Dirtiness() (Dirtiness, error) {
	d, err := l.rewriter.Dirtiness(context.Background(), time.Now(), false)
	return Dirtiness(d), err
}
