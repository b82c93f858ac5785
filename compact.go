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

// Dirtiness is what there is to compact in a log.
type Dirtiness struct {
	// The offsets [FirstDirty, FirstUncleanable) wait for compaction. The range may be empty.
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
	return l.compact(ctx, nil, *cmp.Or(opts, &CompactOptions{}))
}

func (l *Log) compact(ctx context.Context, c *compaction.Cleaner, opts CompactOptions) (CompactResult, error) {
	if policy := l.settings().CleanupPolicy; !policy.Compacts() {
		return CompactResult{}, fmt.Errorf("compact: %w", &OptionError{Field: "CleanupPolicy", Value: policy.String(), Want: "compact or compact,delete"})
	}
	o := rewrite.CompactOptions{DryRun: opts.DryRun, Full: opts.Full, MapBytes: opts.MapBytes, BytesPerSecond: opts.BytesPerSecond, Now: opts.Now}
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

// PauseCompaction stops a running Compact or Pack and waits for it. That one and later ones
// return ErrCompactionPaused, until each pause has had its ResumeCompaction.
func (l *Log) PauseCompaction() { l.rewriter.Pause() }

// ResumeCompaction undoes one call of PauseCompaction.
func (l *Log) ResumeCompaction() { l.rewriter.Resume() }

// Dirtiness reports what there is to compact. It reads each segment's size and, if a compaction lag
// is set, the ends of the dirty segments. If nothing else is due, it reads the clean part of a
// writable log once, to learn when its tombstones expire.
func (l *Log) Dirtiness() (Dirtiness, error) {
	d, err := l.rewriter.Dirtiness(context.Background(), time.Now(), false)
	return Dirtiness(d), err
}
