package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
)

// This file has reads by offset, the high watermark and the last stable offset that limit them, and the retry of a read
// during which the log has changed. Package reading does the work.

// Get returns the record at offset. The caller owns the record. A record of an aborted transaction gives
// ErrAborted, and one of an open transaction gives ErrTransactionOpen. Other transactions and the high watermark
// hide nothing.
//
// An offset outside the log, or at the log end, gives an *OffsetError. An offset without a record,
// because it was compacted away or holds a transaction marker, gives a *GapError with the offset of
// the next stored record. Damage gives a *CorruptionError. The batch is
// checked and, if compressed, decompressed: the cost is at most that of one batch, and one allocation,
// or two if the record has headers. Repeated gets in a large or compressed batch cost less; see Options.LookupBytes.
func (l *Log) Get(offset int64) (Record, error) {
	rec, _, err := l.reader.Get(offset, nil, true)
	if err != nil {
		err = l.explained(err, offset)
	}
	return rec, err
}

// GetUncommitted is like Get, but also returns the records of open and aborted transactions.
func (l *Log) GetUncommitted(offset int64) (Record, error) {
	rec, _, err := l.reader.Get(offset, nil, false)
	return rec, err
}

// GetBuffer is like Get, but reuses your buffer. It stores the key, the value and the header values
// in buf, or in a new buffer if buf is too small, and returns the buffer that it used. You can pass
// that buffer to another call once you are done with the record.
func (l *Log) GetBuffer(offset int64, buf []byte) (Record, []byte, error) {
	rec, buf, err := l.reader.Get(offset, buf, true)
	if err != nil {
		err = l.explained(err, offset)
	}
	return rec, buf, err
}

// ReadOptions are choices for Read. nil means none.
type ReadOptions struct {
	// Buffer receives the batches if it is large enough.
	Buffer []byte
	// Isolation says how far to read, and whether the batches of aborted transactions are left out.
	// Default: ReadCommitted.
	Isolation Isolation
	// KeepAborted makes ReadCommitted return the batches of aborted transactions too, as a broker does. The receiver
	// must skip them by ReadResult.Aborted. Like a broker, Read then gives no *HangingTransactionError either.
	KeepAborted bool
	// Durable excludes records that are not durable yet.
	Durable bool
	// HardLimit enforces maxBytes even if the first batch is larger. The read then returns no
	// batches, and sets ReadResult.Needed. By default a read returns at least one batch, so that a
	// large batch cannot block a reader for ever.
	HardLimit bool
	// SectionBytes, if above 0, enables zero-copy reads. If the batches total at least this many
	// bytes, Read may return them as ReadResult.Section instead of copying them. The option is
	// ignored on systems without sendfile.
	SectionBytes int
	// NoWait keeps Read from waiting for the remote store. If offloaded records are not in the cache,
	// Read starts their download, and returns no batches and ReadResult.Pending. The channels of
	// [Log.Notify] get a signal when the download ends. A Read after that returns the records or the error.
	NoWait bool
	// SkipChecksums returns local batches without verifying them, for a receiver that does so itself.
	SkipChecksums bool
}

// Section is a byte range of a segment file. Its method WriteTo sends the range to a socket with
// sendfile, and Len returns the size. A Section stays readable when retention or compaction removes
// the segment, and does not delay the removal. A truncation invalidates it. Close it exactly once.
type Section = vfs.Section

// ReadResult is what Read found.
type ReadResult struct {
	// Batches holds whole batches as they are stored, back to back. The first batch may begin below
	// the requested offset. The caller owns the slice, which uses ReadOptions.Buffer if that buffer
	// was large enough.
	Batches []byte
	// Section takes the place of Batches if its Len is above 0. See
	// ReadOptions.SectionBytes.
	Section Section
	// NextOffset is the offset for the next read.
	NextOffset int64
	// Aborted lists, with ReadCommitted, the aborted transactions that have records below
	// NextOffset, in the order of their markers. With KeepAborted, skip a producer's transactional batches from
	// FirstOffset up to its next ABORT marker.
	Aborted []AbortedTransaction
	// Needed is the size of the first batch if HardLimit prevented returning it, and otherwise 0.
	Needed int
	// Pending is true if there are no batches only because of ReadOptions.NoWait.
	Pending bool
	// Offsets are the bounds of the log at the time of the read.
	Offsets
}

// AbortedTransaction identifies an aborted transaction by its producer and first offset.
type AbortedTransaction struct {
	ProducerID  int64
	FirstOffset int64
}

// Read returns up to maxBytes of whole batches as they are stored. It begins with the batch that
// contains offset or, if offset is in a gap, with the next batch. If a truncation or an erasure by release 0.9.0
// has left the log ending in that gap, it returns an empty batch that is not stored. At the log end it returns no
// batches. An offset outside the log gives an *OffsetError. Checksums are verified: the result ends before a
// damaged batch, and a Read that begins at that batch returns a *CorruptionError. One that a hanging transaction
// holds up returns a *HangingTransactionError.
func (l *Log) Read(offset int64, maxBytes int, opts *ReadOptions) (ReadResult, error) {
	if opts == nil {
		opts = &ReadOptions{}
	}
	got, err := l.reader.Read(offset, maxBytes, &reading.ReadOptions{
		Limit:  reading.Limit{Isolation: reading.Isolation(opts.Isolation), Durable: opts.Durable},
		Buffer: opts.Buffer, SectionBytes: opts.SectionBytes, HardLimit: opts.HardLimit, NoWait: opts.NoWait,
		KeepAborted: opts.KeepAborted, SkipChecksums: opts.SkipChecksums,
	})
	res := ReadResult{
		Batches: got.Batches, Section: got.Section, NextOffset: got.NextOffset,
		Needed: got.Needed, Pending: got.Pending, Offsets: Offsets(got.Offsets),
	}
	if got.GapEnd > got.NextOffset && !l.hasLost(got.NextOffset, got.GapEnd) {
		l.coverGap(&res, got.GapEnd, maxBytes, opts)
	}
	for _, t := range got.Aborted {
		res.Aborted = append(res.Aborted, AbortedTransaction{t.ProducerID, t.FirstOffset})
	}
	return res, err
}

// hasLost reports whether a read-only log was opened without some of the offsets [first, next).
func (l *Log) hasLost(first, next int64) bool {
	l.append.Lock()
	defer l.append.Unlock()
	return slices.ContainsFunc(l.recovery.Missing, func(r OffsetRange) bool { return r.First < next && r.Next > first })
}

// coverGap gives res an empty batch that ends at the offset `end`.
func (l *Log) coverGap(res *ReadResult, end int64, maxBytes int, opts *ReadOptions) {
	if opts.HardLimit && maxBytes < record.HeaderSize {
		res.Needed = record.HeaderSize
		return
	}
	res.NextOffset = end
	res.Batches = record.AppendEmptyBatch(opts.Buffer[:0], record.BatchHeader{
		BaseOffset: end - 1, LeaderEpoch: l.LeaderEpochAt(end - 1), MaxTimestamp: record.NoTimestamp,
		ProducerID: record.NoProducerID, ProducerEpoch: record.NoProducerEpoch, BaseSequence: record.NoSequence,
	})
}

// SetHighWatermark sets the high watermark of a log with Options.Replicated, and wakes readers. It
// clamps offset to the range from the log start to the log end, and returns the new high watermark.
// The value is stored at Close and every five seconds, so it may be lower after a crash.
//
// In a log that has had producers, the first call and each call that lowers the high watermark read the batches above
// offset. If those include a transaction marker, the call also reads the segment of offset from its start.
func (l *Log) SetHighWatermark(offset int64) (int64, error) {
	if !l.opts.Replicated {
		return l.writes.End(), fmt.Errorf("set high watermark: %w", &OptionError{Field: "Replicated", Value: "false", Want: "true"})
	}
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.writableLocked(); err != nil {
		return l.HighWatermark(), fmt.Errorf("set high watermark: %w", err)
	}
	offset = max(l.logStart(), min(offset, l.writes.End()))
	if err := l.findUnreplicatedLocked(offset); err != nil {
		return l.HighWatermark(), fmt.Errorf("set high watermark: %w", err)
	}
	if before := l.watermark.Swap(offset); offset < before {
		l.lowered.Add(1)
		defer l.publish(func(*view) {}) // readers then drop what they have read ahead
	}
	if l.producers.any {
		l.publishStableLocked(offset)
	}
	l.advanced()
	if err := l.lowerStoredWatermark(); err != nil {
		return offset, fmt.Errorf("set high watermark: %w", err)
	}
	return offset, nil
}

// findUnreplicatedLocked prepares for a new high watermark. It finds the transactions whose markers are at or above it.
// The producer state lacks those that ended before the log was opened, or below an earlier high watermark.
func (l *Log) findUnreplicatedLocked(watermark int64) error {
	p := &l.producers
	if !p.any || (p.knowsUnreplicated && watermark >= l.watermark.Load()) {
		p.knowsUnreplicated = true
		return nil
	}
	if watermark == l.logStart() { // nothing can be read, so the search can wait
		p.knowsUnreplicated = false
		return nil
	}
	for {
		set := l.set()
		err := l.replayUnreplicatedLocked(set.Slice(), max(watermark, set.First().Base()))
		if err == nil {
			break
		}
		// The maintain lock is not held, so a segment may have been removed during the replay.
		if l.set() == set {
			return err
		}
	}
	p.knowsUnreplicated = true
	l.unstable.Store(l.firstUnstableLocked()) // before readers see the new high watermark
	return nil
}

func (l *Log) replayUnreplicatedLocked(segments []*segment.Segment, from int64) error {
	end, hasMarker := l.writes.End(), false
	if from >= end {
		return nil
	}
	err := l.replay(segments).Run(from, end, func(b producerstate.Batch) {
		hasMarker = hasMarker || b.Kind == producerstate.Commit || b.Kind == producerstate.Abort
	})
	if err != nil || !hasMarker {
		return err
	}
	m, err := l.producersAt(segments, from)
	if err != nil {
		return err
	}
	m.OnHighWatermark(from)
	if err := l.replay(segments).Run(from, end, m.Apply); err != nil {
		return err
	}
	l.producers.AdoptUnreplicated(m)
	return nil
}

// LastStableOffset returns the offset at which ReadCommitted readers stop. It is the smaller of the
// high watermark and the first offset of the oldest unfinished transaction. A transaction is
// unfinished until its marker is below the high watermark. A marker in an offloaded segment
// always counts as below it.
func (l *Log) LastStableOffset() (int64, error) {
	if l.opts.ReadOnly {
		if err := l.lockProducers(); err != nil {
			return 0, fmt.Errorf("last stable offset: %w", err)
		}
		l.append.Unlock()
	}
	return l.lastStable(), nil
}

// stableAsIs is like LastStableOffset, but never calls Refresh. It is for callers that hold the
// maintain lock, because Refresh takes that lock.
func (l *Log) stableAsIs() (int64, error) {
	if l.opts.ReadOnly {
		l.append.Lock()
		defer l.append.Unlock()
		if err := l.knowProducersLocked(); err != nil {
			return 0, err
		}
	}
	return l.lastStable(), nil
}

// Notify sends to ch whenever the log may have more to read, has a new start, was truncated, has had an erasure or was closed, until
// StopNotify is called. The send never blocks, so give ch a buffer of size 1. One goroutine can wait
// for many logs by passing the same channel to each.
func (l *Log) Notify(ch chan<- struct{}) { l.arrivals.Watch(ch, true) }

// StopNotify undoes Notify.
func (l *Log) StopNotify(ch chan<- struct{}) { l.arrivals.Watch(ch, false) }

// Wait returns once the log end is above offset, or with ctx's error or ErrClosed. It keeps
// waiting through a truncation.
func (l *Log) Wait(ctx context.Context, offset int64) error {
	_, err := l.waitFor(ctx, offset, -1, reading.Limit{Isolation: reading.LogEnd})
	return err
}

// waitFor waits until the read limit b is above offset. If generation >= 0, waitFor also returns when
// the log has been truncated since that generation, and sets the result `truncated`.
func (l *Log) waitFor(ctx context.Context, offset, generation int64, b reading.Limit) (truncated bool, err error) {
	for {
		w := l.arrivals.offsets.Add(b, offset)
		switch {
		case l.closed():
			err = l.errClosed()
		case generation >= 0 && l.generation() != generation:
			truncated = true
		case l.limit(b) > offset:
		default:
			if err := l.arrivals.offsets.Sleep(ctx, w); err != nil {
				return false, err
			}
			continue
		}
		l.arrivals.offsets.Remove(w)
		return truncated, err
	}
}

// maxRetries is how many times in a row a reader retries the same error while the log keeps
// changing.
const maxRetries = 10

// retrying calls read until it succeeds, or fails with an error that no concurrent change explains.
func (l *Log) retrying(read func() error) error { return l.reader.Retrying(read) }

// retry returns nil if the read should be tried again. Otherwise it returns the error to report. The
// caller holds no lock and no segment.
func (l *Log) retry(a *reading.Attempt, err error) error {
	var lost *replay.UnlistedError
	if errors.As(err, &lost) {
		err = l.txnIndexes.Settle(lost.Segment)
	}
	if l.tiers.cache != nil {
		err = l.judgeRemote(a, err)
	}
	damaged := errors.Is(err, ErrCorrupt)
	if damaged && !l.opts.ReadOnly {
		readLog{l}.SettledEnd() // a truncation lowers the log end before it cuts the batch that reaches past it
	}
	switch {
	case errors.Is(err, errStale):
		err = nil
	case errors.Is(err, errErased):
		err = l.refreshAfterErasure()
	case errors.Is(err, segment.ErrRetired):
		err = l.awaitOtherSet(a.Set)
	case (damaged || errors.Is(err, ErrNoRecord)) && l.generation() != a.Generation:
		err = nil
	case l.opts.ReadOnly && (damaged || fileWentAway(err)):
		err = l.refreshAfter(a, err)
	}
	v := l.view.Load()
	a.Set, a.Generation = v.Set, v.Generation
	return err
}

// judgeRemote returns the error to report for a read of a log that has a store. It returns errStale if
// another attempt may find the damage gone.
func (l *Log) judgeRemote(a *reading.Attempt, err error) error {
	err = tier.Reported(err)
	var damage *CorruptionError
	if !errors.As(err, &damage) || a.Distrusted {
		return err
	}
	// Retention may have dropped the segment, and the clean-up its objects, since the read began.
	if l.tiers.cache.Distrust(damage) || errors.Is(err, remote.ErrNotFound) && damage.BaseOffset < l.logStart() {
		a.Distrusted = true
		return errStale
	}
	return err
}

// awaitOtherSet waits until set, which contains a retired segment, has been replaced. Taking the
// append lock is enough: code that retires a segment has either already published a new set, or holds
// the append lock until it has published the new set.
func (l *Log) awaitOtherSet(set *segmentset.Set) error {
	if l.set() == set {
		l.append.Lock()
		defer l.append.Unlock()
		if l.set() == set {
			return cmp.Or(l.failureLocked(), l.errClosed())
		}
	}
	if l.closed() {
		return l.errClosed()
	}
	return nil
}

// refreshAfter refreshes a read-only log after a failed read, if the log's files have changed. If the
// files are unchanged, it returns the original error, cause.
func (l *Log) refreshAfter(a *reading.Attempt, cause error) error {
	if text := cause.Error(); text != a.Cause {
		a.Cause, a.Retries = text, 0
	}
	var damage *CorruptionError
	concerns, limit := int64(math.MaxInt64), maxRetries
	if errors.As(cause, &damage) {
		concerns = damage.BaseOffset
	}
	var err error
	gone := errors.Is(cause, fs.ErrNotExist)
	if gone {
		limit *= maxRetries // a writer may replace the same segment repeatedly
	}
	a.Retries++
	switch {
	case a.Retries > limit:
		return cause
	case !gone:
		_, err = l.refreshIfChanged(concerns)
	case l.set() == a.Set:
		err = l.Refresh()
	}
	if err != nil {
		return errors.Join(cause, err)
	}
	if l.set() == a.Set {
		return cause
	}
	return nil
}

func (l *Log) currentFileSet() (now fileSet, err error) {
	if l.opts.ReadOnly {
		now.files, err = l.files.Stamps(l.set())
	}
	now.swaps, now.generation, now.start = l.view.Load().Swaps, l.generation(), l.logStart()
	return now, err
}

// same reports whether s differs from the earlier file set `before` only by appends.
func (s *fileSet) same(before *fileSet) bool {
	return s.swaps == before.swaps && s.generation == before.generation && s.start == before.start && s.files.Extends(before.files)
}

// refreshIfChanged refreshes a read-only log if its files have changed since the last check. The
// argument `concerns` is the base offset of a segment. Appends count as a change only if they can
// affect that segment.
func (l *Log) refreshIfChanged(concerns int64) (fileSet, error) {
	now, err := l.currentFileSet()
	if !l.opts.ReadOnly || err != nil {
		return now, err
	}
	if before := l.lastFileSet.Load(); before != nil && now.same(before) && !now.files.GrewAt(concerns, before.files) {
		return now, nil
	}
	if err := l.Refresh(); err != nil {
		return now, err
	}
	now.generation, now.start = l.generation(), l.logStart()
	l.lastFileSet.Store(&now)
	return now, nil
}

// A read-only log may have the old file open after another process has erased records, so it watches
// checkpoint.State.Erasures. Consumers, which keep records in memory, watch the same value.

// erasureCheckInterval is how old the last check may be when a read begins.
const erasureCheckInterval = 10 * time.Millisecond

// erasureWait is how long Erase waits before it returns. The steps of a running iteration check less often, and by a
// timer, which may be late.
const erasureWait = 2 * (erasureCheckInterval + reading.StepCheckInterval)

// errErased makes a read refresh the log, and try again.
var errErased = fmt.Errorf("another process has erased records: %w", segment.ErrRetired)

// watchErasures is called when a read-only log has been opened.
func (l *Log) watchErasures() {
	l.erasureWatch.began = time.Now()
	l.erasureWatch.seen.Store(l.files.StateNow().Erasures)
	l.erasureWatch.directory.Store(vfs.BirthID(l.opts.FS, l.files.Path))
}

// storedErasures returns the current values for erasureWatch, and whether they differ from it. The directory counts because an
// erasure also removes deleted partitions, in which it cannot record that.
func (l *Log) storedErasures() (erasures int64, directory uint64, changed bool) {
	w := &l.erasureWatch
	erasures, directory = w.seen.Load(), vfs.BirthID(l.opts.FS, l.files.Path)
	if st, ok := l.files.StoredState(); ok {
		erasures = st.Erasures
	}
	return erasures, directory, erasures != w.seen.Load() || directory != w.directory.Load()
}

// noticeErasure returns errErased if a read-only log must be refreshed.
func (l *Log) noticeErasure() error {
	w := &l.erasureWatch
	now := time.Since(w.began)
	if now < time.Duration(w.validUntil.Load()) {
		return nil
	}
	if _, _, changed := l.storedErasures(); changed {
		return errErased
	}
	w.validUntil.Store(int64(now + erasureCheckInterval))
	return nil
}

// refreshAfterErasure refreshes the log, unless another read has just done so.
func (l *Log) refreshAfterErasure() error {
	erasures, directory, changed := l.storedErasures()
	if !changed {
		return nil
	}
	if err := l.Refresh(); err != nil {
		if !l.erasureWatch.failed.Swap(true) { // only once, because a cursor repeats a read after each new generation
			l.publish(func(v *view) { // iterations drop what they have read ahead, and then meet the error
				v.Swaps++
				v.Generation++
			})
		}
		return err
	}
	l.publish(func(v *view) { v.Swaps++ })
	l.erasureWatch.seen.Store(erasures)
	l.erasureWatch.directory.Store(directory)
	l.erasureWatch.failed.Store(false)
	return nil
}

// Invalidations is a hook for consumers, which keep records in memory. An application does not need it, and its result
// may change in any release.
func (l logHooks) Invalidations() reading.Invalidations { return invalidations(l) }

// invalidations implements reading.Invalidations, which has the comments of its methods.
type invalidations struct{ *Log }

func (l invalidations) Lowerings() int64 { return l.lowered.Load() + l.generation() }

func (l invalidations) Erasures() int64 {
	if !l.opts.ReadOnly {
		return l.files.LastState().Erasures
	}
	if l.noticeErasure() != nil && l.refreshAfterErasure() != nil {
		return -1 // the next read reports the error
	}
	return l.erasureWatch.seen.Load()
}

func (l invalidations) Closed() bool { return l.closed() }

func (l invalidations) HasErased(offset int64) bool {
	if l.Erasures() == 0 || l.settings().CleanupPolicy.Compacts() || offset < l.files.LastState().FirstDirty {
		return false
	}
	_, err := l.GetUncommitted(offset)
	return errors.Is(err, ErrNoRecord)
}

func (l invalidations) DelayErasures() (end func()) { return l.copying.Begin() }

func (l invalidations) Erasing() bool { return l.tiers.erasures.Load() > 0 }

// readLog implements reading.Log.
type readLog struct{ l *Log }

func (r readLog) Manifest() *manifest.Manifest { return r.l.files.Manifest() }

// IsTimedFrom relies on a Kafka broker, which sets the largest timestamp of every batch.
func (r readLog) IsTimedFrom(offset int64) bool {
	return r.l.files.LastState().IsTimedFrom(offset) || r.l.opts.ReadOnly && r.l.files.OfBroker()
}

func (r readLog) ListTimes(truncations int64, t manifest.Times) { r.l.files.NoteTimes(truncations, t) }

func (r readLog) Closed() error {
	if r.l.closed() {
		return r.l.errClosed()
	}
	return nil
}

func (r readLog) Limit(b reading.Limit) int64 { return r.l.limit(b) }
func (r readLog) MaxDecompressed() int64      { return r.l.settings().MaxDecompressedBytes }
func (r readLog) Store() *tier.Cache          { return r.l.tiers.cache }
func (r readLog) Damaged(err error) error     { return r.l.notifyDamaged(err) }

func (r readLog) Hanging(to int64) error { return r.l.Hooks().CheckHanging(to) }

func (r readLog) LoadProducers() error {
	_, err := r.l.LastStableOffset()
	return err
}

func (r readLog) OpenSince(producerID int64) (first int64, open bool) {
	r.l.append.Lock()
	defer r.l.append.Unlock()
	p, known := r.l.producers.Producer(producerID)
	return p.CurrentTxnFirstOffset, known && p.CurrentTxnFirstOffset >= 0
}

func (r readLog) Wait(ctx context.Context, offset, generation int64, b reading.Limit) (truncated bool, err error) {
	return r.l.waitFor(ctx, offset, generation, b)
}

func (r readLog) SettledEnd() int64 {
	r.l.append.Lock()
	defer r.l.append.Unlock()
	return r.l.writes.End()
}

func (r readLog) Acquire(s *segment.Segment, mayWait bool) error {
	if !mayWait {
		return r.l.acquireHere(s)
	}
	if !r.l.opts.ReadOnly {
		return r.l.acquire(s)
	}
	if err := r.l.noticeErasure(); err != nil {
		return err
	}
	if err := r.l.acquire(s); err != nil {
		return err
	}
	if !s.Hooks().ConfirmRewrite(r.l.showsExpired) {
		s.Release()
		return errExpired
	}
	return nil
}

// errExpired makes a read refresh the log, and try again.
var errExpired = fmt.Errorf("another process has removed tombstones: %w", fs.ErrNotExist)

// showsExpired reports whether the view of a read-only log has the last expiry of a tombstone. Until it has, no reader may
// use a file that compaction has written, beside older files with the values that the tombstone deleted.
func (l *Log) showsExpired() bool {
	st, ok := l.files.StoredState()
	return !ok || st.Expired <= l.view.Load().Expired
}

func (r readLog) Retry(a reading.Attempt, err error) (reading.Attempt, error) {
	err = r.l.retry(&a, err)
	return a, err
}

// acquire calls s.Acquire and enforces the limit on open segments.
func (l *Log) acquire(s *segment.Segment) error {
	err := s.Acquire()
	if err == nil && l.tryCloseExcessFiles() {
		// Release the segment first: closeExcessFiles may block.
		s.Release()
		l.closeExcessFiles()
		return s.Acquire()
	}
	return err
}
