package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/keyindex"
	"github.com/seglog/seglog/internal/engine/retention"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/record"
)

// This file has the checks of an append under the append lock: producers, conditions and size limits.

// admission is what a log needs to admit appends.
type admission struct {
	// The next four fields are used by the checks that are atomic with an append. The append lock
	// guards them.
	watches     keyindex.Watches
	aborts      int64           // transactions aborted while a key was watched
	counted     *segmentset.Set // the set for which sealedBytes was computed
	sealedBytes int64

	// queue lets one writer at a time wait for free space, so that a reader's progress wakes only one
	// writer.
	queue     chan struct{}
	makeQueue sync.Once
}

// admitLocked decides whether a valid batch may be appended now. It checks, in this order, the
// state of the log, the leader epoch, the producer's epoch and sequence, the condition, the Dir's
// reserve and MaxBytes. It sets the batch's offsets, and describes the batch in w.
//
// If the producer has sent the batch before, the result describes the original batch and has
// Duplicate set. The condition is not checked then, because appending the original batch has made the
// condition false.
func (l *Log) admitLocked(w *write, b record.Batch, opts *AppendOptions, key *keyLookup) (AppendResult, error) {
	if err := opts.check(); err != nil {
		return AppendResult{}, err
	}
	if err := l.writableLocked(); err != nil {
		return AppendResult{}, err
	}
	if err := l.epochs.Admit(opts.leaderEpoch()); err != nil {
		return AppendResult{}, err
	}
	base := l.writes.End()
	b.SetBaseOffset(base)
	b.SetLeaderEpoch(l.epochs.Current())
	if b.TimestampType() == record.LogAppendTime {
		// Use the batch's type, because the setting may have changed since validation.
		if err := l.stampLocked(b); err != nil {
			return AppendResult{}, err
		}
	}
	w.first, w.waits, w.Bytes = base, l.waits(opts), b.Bytes()
	w.LastOffset, w.MaxTimestamp = b.LastOffset(), b.MaxTimestamp()
	w.OffsetOfMaxTimestamp = w.LastOffset
	w.plain = plainRecords(b)
	if b.HasProducerID() {
		if first, err := l.admitProducerLocked(w, b, opts); err != nil || first.Duplicate {
			return first, err
		}
		if b.IsControl() { // exempt from the reserve and MaxBytes: readers may need the marker to advance their holds
			return AppendResult{}, opts.unconditional()
		}
	}
	if opts != nil {
		if err := l.checkConditionLocked(&opts.If, key); err != nil {
			return AppendResult{}, err
		}
		if opts.ShipAfterSync {
			l.shipping.syncFirst = w.LastOffset + 1
		}
	}
	if l.owner != nil {
		if err := l.owner.admitBytes(b.Size()); err != nil {
			return AppendResult{}, err
		}
	}
	if limit := l.settings().MaxBytes; limit != 0 {
		return AppendResult{}, l.admitSizeLocked(b.Size(), limit)
	}
	return AppendResult{}, nil
}

// plainRecords returns the number of data records that b is known to have outside a transaction.
func plainRecords(b record.Batch) int64 {
	if b.IsTransactional() || b.IsControl() {
		return 0
	}
	return int64(max(0, b.Count()))
}

// admitProducerLocked checks a batch against the state of its producer. It reports a duplicate in the
// same way as admitLocked.
func (l *Log) admitProducerLocked(w *write, b record.Batch, opts *AppendOptions) (AppendResult, error) {
	origin := producerstate.Client
	if b.IsControl() {
		origin = producerstate.Coordinator
	}
	d, verdict, err := l.checkProducerLocked(b, origin, opts.firstSequence())
	if err == nil && !verdict.Duplicate {
		err = cmp.Or(l.checkDoubtLocked(b), l.checkAbandonedLocked(b))
	}
	if err == nil && opts != nil {
		err = l.producers.MakeRoom(d, opts.MaxProducers)
	}
	if err != nil {
		return AppendResult{}, err
	}
	if verdict.Duplicate {
		return AppendResult{verdict.BaseOffset, verdict.LastOffset, verdict.Timestamp, true}, nil
	}
	l.producers.one[0] = d
	w.producers = l.producers.one[:]
	return AppendResult{}, nil
}

// stampLocked keeps append times monotonic. Two appends may read the clock in one order, outside
// the lock, and then take the lock in the other order.
func (l *Log) stampLocked(b record.Batch) error {
	if ts := b.MaxTimestamp(); ts > l.append.lastStamp {
		l.append.lastStamp = ts
		return nil
	}
	return b.SetMaxTimestamp(record.LogAppendTime, l.append.lastStamp)
}

// A Condition must hold for an append to happen; see AppendOptions.If. The check and
// the append are one atomic step. The zero value always holds. A conflict appends nothing, uses no sequence
// number of a Producer, and leaves its transaction open.
type Condition struct {
	onEnd, onKey bool
	key          string
	offset       int64
	since        *since // nil unless it is from UnchangedSince
}

// EndsAt returns a condition that holds if the log end equals offset, so that the first new record
// gets that offset. Aborted records and transaction markers occupy offsets too.
func EndsAt(offset int64) Condition { return Condition{onEnd: true, offset: offset} }

// KeyAt returns a condition that holds if the last record with the given key is at offset. If offset
// is NoOffset, the condition holds if the log has no record with the key. Tombstones count as
// records. A transactional record counts for all writers as soon as it is appended, and stops
// counting if its transaction is aborted. A record that retention has deleted does not count.
//
// Set Options.KeyIndex; otherwise each check scans the log backwards to the key's last record.
func KeyAt(key []byte, offset int64) Condition {
	return Condition{onKey: true, key: string(key), offset: offset}
}

type since struct {
	revision string
	keys     map[string]bool
}

// UnchangedSince returns a condition for a reader that keeps the state of keys, such as a table. It holds if
// [Log.CheckPosition] says GoOn for the reader's position and revision, and no record from that position on has one of the
// keys. The records of open and aborted transactions count too. Otherwise the error matches ErrConflict.
//
// It needs no key index, because it reads only the records from the position on.
func UnchangedSince(position int64, revision string, keys ...[]byte) Condition {
	s := &since{revision, make(map[string]bool, len(keys))}
	for _, key := range keys {
		s.keys[string(key)] = true
	}
	return Condition{offset: position, since: s}
}

// ConflictError says what a Condition found. It matches ErrConflict.
type ConflictError struct {
	// Key is the key that was passed to KeyAt, or nil for EndsAt.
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

// keyLookup holds the last offset of a key, and counters that detect whether that offset has become
// stale.
type keyLookup struct {
	offset                      int64
	unstable                    bool // the record's transaction may still be aborted
	generation, changes, aborts int64
	watch                       *keyindex.Watch
	group                       keyindex.Group // for UnchangedSince
	erasures                    int64
}

// lookUpKey finds the last record of a key without holding the append lock. The result has a watch,
// which records concurrent appends of the key. On success the caller must remove the watch.
func (l *Log) lookUpKey(ctx context.Context, key string) (keyLookup, error) {
	a := &l.admission
	l.append.Lock()
	watch, stable, end := a.watches.Add(key), l.lastStable(), l.writes.End()
	k := keyLookup{offset: NoOffset, generation: l.generation(), changes: watch.Changes, aborts: a.aborts, watch: watch}
	l.append.Unlock()

	wanted := []byte(key)
	last, found, err := l.lastUnstableOfKey(ctx, wanted, stable, end)
	k.unstable = found
	if err == nil && !found {
		last, found, err = l.lastOfKey(ctx, wanted, 0, stable, ReadCommitted)
	}
	if err != nil {
		l.append.Lock()
		a.watches.Remove(watch)
		l.append.Unlock()
		return keyLookup{}, err
	}
	if found {
		k.offset = last.Offset
	}
	return k, nil
}

// lastUnstableOfKey returns the newest record of a key in [stable, end). It skips records whose ABORT
// marker has an offset < end. A ReadCommitted search cannot be used, because it stops at the last
// stable offset.
func (l *Log) lastUnstableOfKey(ctx context.Context, key []byte, stable, end int64) (Record, bool, error) {
	swaps := l.view.Load().Swaps
	for to := end; ; {
		last, found, err := l.lastOfKey(ctx, key, stable, to, ReadLogEnd)
		if err != nil || !found {
			return Record{}, false, err
		}
		var counts bool
		err = l.retrying(func() (err error) {
			counts, err = l.reader.NotAborted(last.Offset, end)
			return err
		})
		if errors.Is(err, io.EOF) || errors.Is(err, ErrOffsetOutOfRange) || l.view.Load().Swaps != swaps {
			return Record{}, false, errStale // retention, compaction or packing may have removed the record
		}
		if err != nil || counts {
			return last, counts, err
		}
		to = last.Offset
	}
}

// lookUpSince checks the condition for the records that the log has now, without holding the append lock. On success the
// caller must remove the watches of the result, which record later appends of the keys.
func (l *Log) lookUpSince(ctx context.Context, c *Condition) (k keyLookup, err error) {
	l.append.Lock()
	k.group = l.admission.watches.AddGroup(c.since.keys)
	k.generation, k.erasures = l.generation(), l.files.LastState().Erasures
	end := l.writes.End()
	l.append.Unlock()

	if err = l.findSince(ctx, c, end); err != nil {
		l.append.Lock()
		l.unwatchLocked(&k)
		l.append.Unlock()
	}
	return k, err
}

func (l *Log) findSince(ctx context.Context, c *Condition, end int64) error {
	if from := max(c.offset, l.logStart()); from < end {
		for r, err := range l.Hooks().UncheckedRecords(ctx, from, &IterOptions{Isolation: ReadLogEnd, To: end}) {
			if err != nil && from < l.logStart() {
				return errStale
			} else if err != nil {
				return err
			}
			if r.Key != nil && c.since.keys[string(r.Key)] {
				return changedSince(string(r.Key), r.Offset, c.offset)
			}
		}
	}
	check, err := l.CheckPosition(c.offset, c.since.revision) // last, so that it finds what was removed ahead of the read
	if err == nil && check.Advice != GoOn {
		return fmt.Errorf("%w: %v", ErrConflict, check.Cause)
	}
	return err
}

func changedSince(key string, offset, position int64) error {
	return fmt.Errorf("%w: key %.64q has a record at offset %d, expected none from offset %d on", ErrConflict, key, offset, position)
}

func (l *Log) unwatchLocked(k *keyLookup) {
	if k.watch != nil {
		l.admission.watches.Remove(k.watch)
	}
	l.admission.watches.RemoveGroup(&k.group)
}

// checkConditionLocked returns a *ConflictError if c does not hold, and errStale if its key must be
// looked up again.
func (l *Log) checkConditionLocked(c *Condition, k *keyLookup) error {
	if end := l.writes.End(); c.onEnd && end != c.offset {
		return &ConflictError{Expected: c.offset, Actual: end}
	}
	if c.since != nil {
		return l.checkSinceLocked(k)
	}
	if !c.onKey {
		return nil
	}
	changed := k.watch.Changes != k.changes
	if changed {
		k.offset = k.watch.Last
	}
	maybeAborted := (changed || k.unstable) && k.aborts != l.admission.aborts
	if k.generation != l.generation() || changed && k.offset < 0 || maybeAborted {
		return errStale
	}
	if k.offset != c.offset {
		return &ConflictError{Key: []byte(c.key), Expected: c.offset, Actual: k.offset}
	}
	return nil
}

func (l *Log) checkSinceLocked(k *keyLookup) error {
	if k.group.Changed() || k.generation != l.generation() || k.erasures != l.files.LastState().Erasures {
		return errStale // the next look-up finds the cause
	}
	return nil
}

// admitSizeLocked enforces MaxBytes for a batch of n bytes.
func (l *Log) admitSizeLocked(n int, limit int64) error {
	if _, err := l.checkSpaceLocked(n); err != nil {
		return err
	}
	if l.set().Active.End() > limit/8 { // keep segments small, since space is freed a segment at a time
		return l.rollLocked(l.writes.End())
	}
	return nil
}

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
	return size, fmt.Errorf("%w: the log has %d bytes, the batch has %d, and Options.MaxBytes is %d", ErrFull, size, n, limit)
}

// reclaimSpace removes the oldest segments until n more bytes fit. It removes only segments that
// every hold has moved past.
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
		l.readGroupPositions()
		v := l.retentionView()
		if v.Set != set { // so `size` is out of date
			continue
		}
		facts := l.retentionFacts(v)
		facts.Groups = l.groupHolds()
		first, _ := v.describe(set.First()) // removePassed reports the error
		switch {
		case !l.settings().CleanupPolicy.Deletes():
			return fmt.Errorf("%w; its CleanupPolicy deletes nothing, so call Compact or DeleteBefore", err)
		case l.owner == nil && len(facts.Groups) > 0:
			return fmt.Errorf("%w; the commits of its groups are unknown, because it is open without its directory: "+
				"append through the directory's program or server", err)
		case !progress || !facts.Passed(first, size):
			return fmt.Errorf("%w; %s", err, facts.Remedy(first, size))
		}
		removed, err := l.removePassed(ctx, n)
		l.notifyRemoved(removed)
		l.reportRetention(facts.Start)
		if err != nil {
			return err
		}
		progress = l.set() != set
	}
}

// removePassed detaches segments for reclaimSpace, and removes their files in the background. A
// removal costs two fsyncs regardless of the number of segments, so it pays to let removals
// accumulate. removePassed waits for the queued removals only if they exceed MaxBytes/2 or are
// urgent.
func (l *Log) removePassed(ctx context.Context, n int) (RetentionResult, error) {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	size, err := l.size()
	if err = errors.Join(err, l.mayRetain()); err == nil && (l.removalIsUrgent() || l.queuedBytes() > l.settings().MaxBytes/2) {
		err = l.finishRemoval()
	}
	if err != nil {
		return RetentionResult{}, err
	}
	v := l.retentionView()
	facts := l.retentionFacts(v)
	facts.Groups = l.groupHolds()
	chosen, chooseErr := facts.Choose(ctx, func(s retention.Segment) (bool, error) {
		remove := size+int64(n) > l.settings().MaxBytes && facts.Passed(s, size)
		size -= s.Size
		return remove, nil
	})
	removed, err := l.detach(v.Set, chosen)
	removed.Start = l.logStart()
	if removed.Segments > 0 {
		l.holds.Lose(l.set().First().Base())
	}
	l.startRemoval()
	return removed, errors.Join(chooseErr, err)
}

// spaceCheckInterval is how often a writer that waits for space checks whether a compaction or a new
// limit has made space available.
const spaceCheckInterval = 250 * time.Millisecond

// WaitForRoom blocks until a batch of the given size fits within Options.MaxBytes. It does not
// reserve the space. If ctx ends first, the error matches both ErrFull and ctx.Err(). AppendContext
// calls WaitForRoom for you.
func (l logHooks) WaitForRoom(ctx context.Context, bytes int) error {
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
