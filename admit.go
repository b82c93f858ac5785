package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/keyindex"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file decides whether an append may happen now: its condition must hold, and the log must
// stay within MaxBytes.

// A Condition must hold for an append to happen; see AppendOptions.If. The check and
// the append are one atomic step. The zero value always holds.
type Condition struct {
	onEnd, onKey bool
	key          string
	offset       int64
}

// EndsAt holds if the log end is offset, so that the first new record gets that offset.
func EndsAt(offset int64) Condition { return Condition{onEnd: true, offset: offset} }

// KeyAt holds if the last record with key is at offset. With NoOffset it holds if the log
// has no record with key. Tombstones count. So do all records from the oldest open
// transaction on; aborted records before it do not.
//
// Set Options.KeyIndex, or each check reads the log back to the key's last record.
func KeyAt(key []byte, offset int64) Condition {
	return Condition{onKey: true, key: string(key), offset: offset}
}

// ConflictError says what a Condition found. It matches ErrConflict.
type ConflictError struct {
	// Key is that of KeyAt, or nil for EndsAt.
	Key []byte
	// Expected is the offset of the condition. Actual is the log end, or the offset of
	// the key's last record, or NoOffset.
	Expected, Actual int64
}

func (e *ConflictError) Error() string {
	switch {
	case e.Key == nil:
		return fmt.Sprintf("%v: the log ends at offset %d, expected %d", ErrConflict, e.Actual, e.Expected)
	case e.Actual == NoOffset:
		return fmt.Sprintf("%v: key %.64q has no record, expected one at offset %d", ErrConflict, e.Key, e.Expected)
	case e.Expected == NoOffset:
		return fmt.Sprintf("%v: key %.64q has a record at offset %d, expected none", ErrConflict, e.Key, e.Actual)
	}
	return fmt.Sprintf("%v: the last record of key %.64q is at offset %d, expected %d", ErrConflict, e.Key, e.Actual, e.Expected)
}

// Unwrap returns ErrConflict.
func (e *ConflictError) Unwrap() error { return ErrConflict }

// admission is what a log needs to admit appends.
type admission struct {
	// These belong to the check that is atomic with an append, so the append lock guards them.
	watches     keyindex.Watches
	lookedUp    *keyLookup      // for the append under way
	counted     *segmentset.Set // the set for which sealedBytes was computed
	sealedBytes int64

	// queue lets one writer at a time wait for free space, so that a reader's progress wakes only
	// one.
	queue     chan struct{}
	makeQueue sync.Once
}

// keyLookup is the last offset of a key, with the counters that detect whether it has become stale.
type keyLookup struct {
	offset, generation, changes int64
	watch                       *keyindex.Watch
}

// appendAdmitted writes a batch at the log end, or detects that it is a duplicate. It waits for
// free space only if wait is set.
func (l *Log) appendAdmitted(ctx context.Context, wait bool, b record.Batch, opts *AppendOptions) (at AppendResult, err error) {
	if err := l.fits(b); err != nil {
		return at, err
	}
	for relieved := false; ; {
		if opts != nil && opts.If.onKey {
			at, err = l.appendIfKey(ctx, b, opts)
		} else {
			l.append.Lock()
			at, err = l.appendAssignedLocked(b, opts)
			l.append.Unlock()
		}
		switch {
		case err == nil:
			l.notifyReplicaChanged()
			return at, l.finishAppend(at.LastOffset, opts)
		case errors.Is(err, errStale), errors.Is(err, ErrTruncated): // look the key up again
			err = nil
		case vfs.IsShortage(err) && !relieved && !errors.Is(err, ErrFailed):
			vfs.Relieve()
			err, relieved = nil, true
		case l.freedSpaceFor(err):
			err = nil
		case errors.Is(err, ErrFull) && wait:
			err = l.WaitForRoom(ctx, b.Size())
		case errors.Is(err, ErrFull):
			err = l.reclaimSpace(ctx, b.Size())
		}
		if err != nil {
			return AppendResult{}, err
		}
	}
}

// appendIfKey looks the key up without the append lock. A watch records concurrent appends of that
// key.
func (l *Log) appendIfKey(ctx context.Context, b record.Batch, opts *AppendOptions) (AppendResult, error) {
	a, key := &l.admission, []byte(opts.If.key)
	l.append.Lock()
	watch, stable, end := a.watches.Add(opts.If.key), l.lastStable(), l.end.Load()
	k := keyLookup{NoOffset, l.generation(), watch.Changes, watch}
	l.append.Unlock()

	last, found, err := l.lastOfKey(ctx, key, stable, end, ReadLogEnd)
	if err == nil && !found {
		last, found, err = l.lastOfKey(ctx, key, 0, stable, ReadCommitted)
	}
	if found {
		k.offset = last.Offset
	}

	l.append.Lock()
	defer l.append.Unlock()
	a.watches.Remove(watch)
	if err != nil {
		return AppendResult{}, err
	}
	a.lookedUp = &k
	return l.appendAssignedLocked(b, opts)
}

// admitLocked refuses a batch whose condition fails or that would exceed MaxBytes.
func (l *Log) admitLocked(b record.Batch, opts *AppendOptions) error {
	if b.IsControl() { // readers may need the marker to advance their holds and free space
		return opts.unconditional()
	}
	if opts != nil {
		if err := l.meetsLocked(&opts.If); err != nil {
			return err
		}
	}
	limit := l.settings().MaxBytes
	if limit == 0 {
		return nil
	}
	if _, err := l.checkSpaceLocked(b.Size()); err != nil {
		return err
	}
	if l.set().Active.End() > limit/8 { // space is freed a segment at a time
		return l.rollLocked(l.end.Load())
	}
	return nil
}

func (l *Log) meetsLocked(c *Condition) error {
	if end := l.end.Load(); c.onEnd && end != c.offset {
		return &ConflictError{Expected: c.offset, Actual: end}
	}
	if !c.onKey {
		return nil
	}
	k := l.admission.lookedUp
	changed := k.watch.Changes != k.changes
	if changed {
		k.offset = k.watch.Last
	}
	if k.generation != l.generation() || changed && k.offset < 0 {
		return errStale
	}
	if k.offset != c.offset {
		return &ConflictError{Key: []byte(c.key), Expected: c.offset, Actual: k.offset}
	}
	return nil
}

// tooLarge refuses a batch and names the option that sets the limit.
func tooLarge(size, limit int64, option string) error {
	return fmt.Errorf("%w (Options.%s)", &SizeError{ErrMessageTooLarge, int(min(size, math.MaxInt)), int(limit)}, option)
}

// recordsFit refuses records that are too large, before any of them is copied.
func (o *Options) recordsFit(records []Record, now int64) error {
	size, limit, option := int64(record.HeaderSize), int64(o.MaxMessageBytes), "MaxMessageBytes"
	if o.Compression != record.None {
		size, limit, option = 0, o.MaxDecompressedBytes, "MaxDecompressedBytes"
	}
	limit = min(limit, record.MaxBatchBytes)
	most := size // cheaper than the exact size
	for i := range records {
		r := &records[i]
		most += int64(len(r.Key)) + int64(len(r.Value)) + maxRecordOverhead
		for _, h := range r.Headers {
			most += int64(len(h.Key)) + int64(len(h.Value)) + maxRecordOverhead
		}
	}
	if most <= limit {
		return nil
	}
	for i, r := range records {
		size += int64(uint(record.RecordSize(r, int32(i), cmp.Or(r.Timestamp, now)-cmp.Or(records[0].Timestamp, now))))
	}
	if size > limit {
		return tooLarge(size, limit, option)
	}
	return nil
}

func (o *Options) recordFits(codec record.Codec, r *Record) error {
	if codec == record.None {
		return nil
	}
	return o.compressedRecordFits(r)
}

func (o *Options) compressedRecordFits(r *Record) error {
	if limit := o.MaxDecompressedRecordBytes; limit > 0 && record.RecordSize(*r, 0, 0) > limit {
		return tooLarge(int64(record.RecordSize(*r, 0, 0)), int64(limit), "MaxDecompressedRecordBytes")
	}
	return nil
}

// maxRecordOverhead is the most that the lengths, deltas and attributes of a record take.
const maxRecordOverhead = 36

// checkSpaceLocked returns the size of the log, and ErrFull if n more bytes exceed MaxBytes.
func (l *Log) checkSpaceLocked(n int) (size int64, err error) {
	a, set, limit := &l.admission, l.set(), l.settings().MaxBytes
	if a.counted != set {
		if size, err = l.size(); err != nil {
			return 0, err
		}
		a.counted, a.sealedBytes = set, size-set.Active.End()
	}
	switch size = a.sealedBytes + set.Active.End(); {
	case limit == 0 || int64(n) <= limit-size:
		return size, nil
	case int64(n) > limit:
		return size, tooLarge(int64(n), limit, "MaxBytes")
	}
	return size, fmt.Errorf("%w: it has %d bytes, the batch %d, and Options.MaxBytes is %d", ErrFull, size, n, limit)
}

// reclaimSpace removes segments that all holds have passed, until n more bytes fit.
func (l *Log) reclaimSpace(ctx context.Context, n int) error {
	for progress := true; ; {
		l.append.Lock()
		size, set, err := int64(0), l.set(), l.writableLocked()
		if err == nil {
			size, err = l.checkSpaceLocked(n)
		}
		l.append.Unlock()
		if !errors.Is(err, ErrFull) {
			return err
		}
		switch upper := l.upperOf(set.After(set.First().Base())); {
		case !l.settings().CleanupPolicy.Deletes():
			return fmt.Errorf("%w; its CleanupPolicy deletes nothing, so call Compact or DeleteBefore", err)
		case !progress || !l.holds.Passed(upper, size):
			return fmt.Errorf("%w; %s", err, l.holds.Remedy(upper, size))
		}
		removed, err := l.removePassed(ctx, n)
		l.notifyRemoved(removed)
		if err != nil {
			return err
		}
		progress = l.set() != set
	}
}

// removePassed detaches segments for reclaimSpace, and removes their files in the background. A
// removal costs two fsyncs for any number of segments, so removePassed waits for earlier removals
// only once they exceed half of MaxBytes, or are urgent.
func (l *Log) removePassed(ctx context.Context, n int) (RetentionResult, error) {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	size, err := l.size()
	if err = errors.Join(err, l.mayMaintain()); err == nil && (l.removalIsUrgent() || l.queuedBytes() > l.settings().MaxBytes/2) {
		err = l.finishRemoval()
	}
	if err != nil {
		return RetentionResult{}, err
	}
	removed, err := l.detachLeading(ctx, func(s, next *segment.Segment) (bool, error) {
		goes := size+int64(n) > l.settings().MaxBytes && l.holds.Passed(l.upperOf(next), size)
		bytes, err := s.Size()
		size -= bytes
		return goes, err
	})
	if removed.Start = l.logStart(); removed.Segments > 0 {
		l.holds.Lose(l.set().First().Base())
	}
	l.startRemoval()
	return removed, err
}

// spaceCheckInterval is how soon a waiting writer notices a compaction or a new limit.
const spaceCheckInterval = 250 * time.Millisecond

// WaitForRoom returns when a batch of so many bytes fits below Options.MaxBytes. It
// reserves nothing. If ctx ends first, the error matches both ErrFull and that of ctx.
// AppendContext calls it for you.
func (l *Log) WaitForRoom(ctx context.Context, bytes int) error {
	a := &l.admission
	a.makeQueue.Do(func() { a.queue = make(chan struct{}, 1) })
	err := l.reclaimSpace(ctx, bytes)
	if !errors.Is(err, ErrFull) {
		return err
	}
	select {
	case a.queue <- struct{}{}:
		defer func() { <-a.queue }()
	case <-ctx.Done():
	}
	for ctx.Err() == nil && errors.Is(err, ErrFull) {
		changed, moved := l.arrivals.Subscribe(), l.holds.Moved.Subscribe()
		if err = l.reclaimSpace(context.WithoutCancel(ctx), bytes); errors.Is(err, ErrFull) {
			select {
			case <-changed:
			case <-moved:
			case <-time.After(spaceCheckInterval):
			case <-ctx.Done():
			}
		}
		l.arrivals.Unsubscribe()
		l.holds.Moved.Unsubscribe()
	}
	if errors.Is(err, ErrFull) {
		return fmt.Errorf("%w: %w", waiting.Err(ctx), err)
	}
	return err
}
