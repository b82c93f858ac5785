package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/leaderepoch"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/replay"
	"github.com/seglog/seglog/internal/resume"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/internal/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file has what a log knows about its writers: producers, leader epochs, and the copy of both that
// shipments read.

// producers is a log's state for idempotent and transactional producers. The append lock guards it.
type producers struct {
	*producerstate.Manager      // nil in a read-only log until first use
	any                    bool // a producer with an id has written to this log
	// The log has had transactions, so segments keep a transaction index even if it is empty.
	transactional         bool
	closedWithoutSnapshot bool
	snapshots             []*producerstate.Snapshot // queued; the next flush writes them
	// First offset of the last transaction reported as late, or -1.
	late    int64
	control record.Iterator        // scratch space, reused by each append
	one     [1]producerstate.Batch // scratch space, reused by each append
}

// Producer identifies the writer of a batch, so that a batch sent twice is stored once (KIP-98). A
// producer gives its records consecutive sequence numbers, and may have five batches in flight. If
// you do not know whether a batch was stored, send it again.
type Producer struct {
	// ID must be 0 or above. Give each writer its own ID.
	ID int64
	// Epoch distinguishes the instances of one producer, and must be 0 or above. An instance with a
	// higher epoch fences the older instances, and starts again at sequence 0.
	Epoch int16
	// Sequence is the sequence number of the batch's first record. It ranges from 0 to 2147483647,
	// and then wraps to 0.
	Sequence int32
	// Transactional makes the batch part of the producer's transaction. A transaction begins with the
	// producer's first transactional batch, and ends with EndTransaction.
	Transactional bool
}

func transactionOf(t producerstate.OpenTxn) Transaction {
	return Transaction{t.ProducerID, t.ProducerEpoch, t.FirstOffset, t.StartTimestamp, t.LastTimestamp}
}

// ExpireProducers forgets producers that have no open transaction and have been idle for
// Options.ProducerIDExpiration. It returns the number of expired producers. It blocks appends only
// briefly.
//
// Producers also expire automatically: after each roll and, in a Dir, periodically. Automatic expiry
// keeps any producer that has appended in the last 15 minutes, even if its records have old
// timestamps.
func (l *Log) ExpireProducers() (int, error) {
	return l.removeProducers((*producerstate.Manager).RemoveExpired)
}

// expireIdleProducers is the automatic form of ExpireProducers, which keeps recently active
// producers.
func (l *Log) expireIdleProducers() (int, error) {
	return l.removeProducers((*producerstate.Manager).RemoveIdle)
}

func (l *Log) removeProducers(sweep func(m *producerstate.Manager, now int64, limit int) (int, bool)) (int, error) {
	for expired := 0; ; {
		l.append.Lock()
		if err := l.writableLocked(); err != nil {
			l.append.Unlock()
			return expired, fmt.Errorf("expire producers: %w", err)
		}
		n, done := sweep(l.producers.Manager, time.Now().UnixMilli(), 1000)
		l.append.Unlock()
		expired += n
		if done {
			return expired, nil
		}
	}
}

// applyLocked applies a written set of batches to the producer and transaction state, and publishes
// the first unstable offset. The argument `end` is the new log end. applyLocked must run before that
// offset is stored in l.end.
func (l *Log) applyLocked(set []producerstate.Batch, end int64) {
	m := l.producers.Manager
	for _, b := range set {
		m.Apply(b)
		l.producers.any = l.producers.any || b.ProducerID >= 0
		l.producers.transactional = l.producers.transactional || b.Transactional
	}
	m.Advance(end)
	if !l.producers.any {
		return
	}
	watermark := end
	if l.opts.Replicated {
		watermark = l.HighWatermark()
	}
	l.publishStableLocked(watermark)
}

// publishStableLocked publishes the first unstable offset: the start of the oldest transaction that
// is open, or whose marker is not yet below the high watermark.
func (l *Log) publishStableLocked(watermark int64) {
	l.producers.OnHighWatermark(watermark)
	l.unstable.Store(l.firstUnstableLocked())
	l.warnOfLateTransactionLocked()
}

func (l *Log) firstUnstableLocked() int64 {
	if first, ok := l.producers.FirstUnstableOffset(); ok {
		return first
	}
	return noTransaction
}

// newProducers creates an empty producer state. entries is the listing of the log's directory, or
// nil.
func (l *Log) newProducers(entries []fs.DirEntry) error {
	m, err := producerstate.New(l.files.Path, producerstate.Options{
		FS: l.opts.FS, ReadOnly: l.opts.ReadOnly, Entries: entries,
		ProducerIDExpiration:  l.opts.ProducerIDExpiration.Milliseconds(),
		MaxTransactionTimeout: l.opts.TransactionMaxTimeout.Milliseconds(),
	})
	l.producers.Manager = m
	return err
}

// noProducers reports whether the log is known to have had no idempotent or transactional producer.
// If snapshot files exist, they take precedence over this result. Kafka makes the same assumption for
// a log that has no snapshots after a clean shutdown (UnifiedLog.rebuildProducerState).
func (l *Log) noProducers() bool {
	if l.files.HasOwnState() {
		return !l.files.StateNow().Producers
	}
	return l.files.BrokerClosed()
}

// reloadProducers rebuilds the producer state from the records below offset. See replay.Log.Reload.
func (l *Log) reloadProducers(segments []*segment.Segment, offset int64, none bool) error {
	p := &l.producers
	damaged, transactional, err := l.replay(segments).Reload(p.Manager, offset, none)
	l.recovery.Damaged = append(l.recovery.Damaged, damaged...)
	_, snapshot := p.LatestSnapshot()
	p.transactional = p.transactional || transactional
	p.any = p.any || l.files.HasOwnState() && l.files.StateNow().Producers || !p.IsEmpty() || snapshot
	return err
}

func (l *Log) replay(segments []*segment.Segment) replay.Log {
	return replay.Log{Segments: segments, Acquire: l.acquireHere, Offloaded: l.offloadedProducers}
}

// offloadedProducers implements replay.Log.Offloaded. It sends a request only if there are producers.
func (l *Log) offloadedProducers(base int64) ([]byte, error) {
	var last *tier.Segment
	for s := range cmp.Or(l.view.Load().remote, l.tiers.opening).Between(0, base) {
		last = s
	}
	if last == nil || last.Next > base || int(last.Sections[tier.ProducerSnapshot].Size) <= len(producerstate.Append(nil, nil)) || l.tiers.cache == nil {
		return nil, nil
	}
	return l.tiers.cache.Section(tier.Access{Closed: l.life.stop}, last, tier.ProducerSnapshot)
}

// producersAt returns a separate copy of the producer state at the base of a segment.
func (l *Log) producersAt(segments []*segment.Segment, base int64) (*producerstate.Manager, error) {
	m, err := producerstate.New(l.files.Path, producerstate.Options{
		FS: l.opts.FS, ReadOnly: true, ProducerIDExpiration: l.opts.ProducerIDExpiration.Milliseconds(),
	})
	if err == nil {
		_, _, err = l.replay(segments).Reload(m, base, false)
	}
	return m, err
}

// reloadForRecovery loads the producer state at the base of segment i, which is recovered next. The
// argument `first` is the index of the first recovered segment.
func (l *Log) reloadForRecovery(segments []*segment.Segment, i, first int) error {
	m, base := l.producers.Manager, segments[i].Base()
	if i > first {
		m.Advance(max(m.End(), base)) // skip a gap; m already covers the earlier segments
	}
	if err := l.reloadProducers(segments, base, i == first && l.noProducers()); err != nil {
		return err
	}
	if !l.producers.any {
		return nil
	}
	_, err := m.Take(base, true) // sync the snapshot, because the recovery point is about to move past it
	if vfs.IsNoSpace(err) {
		return nil
	}
	return err
}

// forgetProducers clears the producer state of a log that is emptied and restarts at offset.
func (l *Log) forgetProducers(offset int64) error {
	if err := l.files.CheckPath(); err != nil {
		return err
	}
	if l.producers.Manager == nil {
		if err := l.newProducers(nil); err != nil {
			return err
		}
	}
	l.producers.snapshots, l.producers.any, l.producers.transactional = nil, false, false
	return l.producers.TruncateFullyAndStartAt(offset)
}

// knowProducersLocked loads the producers of a read-only log on first use.
func (l *Log) knowProducersLocked() error {
	if l.closed() {
		return l.errClosed()
	}
	if !l.opts.ReadOnly || l.producers.Manager != nil {
		return nil
	}
	if err := l.newProducers(nil); err != nil {
		return err
	}
	set, end := l.set(), l.end.Load()
	// noProducers is reliable only below the recovery point.
	from := l.untrusted(set, end)
	err := l.reloadProducers(set.Slice(), from, l.noProducers())
	if err == nil && from < end {
		err = l.replay(set.Slice()).Run(from, end, l.producers.Apply)
	}
	if err != nil {
		l.producers.Manager = nil
		return err
	}
	l.producers.Advance(end)
	l.publishStableLocked(end)
	return nil
}

// untrusted returns the base offset of the first segment of a read-only log that recovery would
// check, or the log end if the log was closed cleanly.
func (l *Log) untrusted(set *segmentset.Set, end int64) int64 {
	if l.writerClosed {
		return end
	}
	if l.files.State.RecoveryPoint < logfiles.UnknownOffset {
		if s := set.Floor(l.files.State.RecoveryPoint); s != nil {
			return s.Base()
		}
	}
	return set.First().Base()
}

// warnOfLateTransactionLocked reports the oldest open transaction, once, if it is late.
func (l *Log) warnOfLateTransactionLocked() {
	if _, unstable := l.producers.FirstUnstableOffset(); !unstable {
		return // the common case, which avoids reading the clock
	}
	if l.closed() || !l.producers.HasLateTransaction(time.Now().UnixMilli()) {
		return
	}
	for t := range l.producers.OpenTransactions() {
		if l.producers.late != t.FirstOffset {
			l.producers.late = t.FirstOffset
			l.start(func() { l.notifyLate(transactionOf(t)) })
		}
		return
	}
}

func (l *Log) notifyLate(t Transaction) {
	l.logger().Warn("transaction is still open after the maximum timeout", "producer", t.ProducerID, "epoch", t.ProducerEpoch, "first_offset", t.FirstOffset)
	if f := l.opts.Events.LateTransaction; f != nil {
		f(t)
	}
	if l.owner != nil {
		l.owner.reportLate(t)
	}
}

// transactionCheckInterval is how often logs are checked for hanging transactions.
const transactionCheckInterval = time.Minute

// watchForLateTransactions periodically checks for a late transaction, in a log without a Dir.
func (l *Log) watchForLateTransactions() {
	ticker := time.NewTicker(transactionCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			l.watchTransactions()
		case <-l.life.stop:
			return
		}
	}
}

// watchTransactions reports a late transaction in an idle log, where no append triggers the check.
func (l *Log) watchTransactions() {
	l.append.Lock()
	defer l.append.Unlock()
	if l.producers.Manager != nil {
		l.warnOfLateTransactionLocked()
	}
}

// hasLateTransaction reports whether a hanging transaction blocks readers of committed records.
func (l *Log) hasLateTransaction() bool {
	l.append.Lock()
	defer l.append.Unlock()
	return l.producers.Manager != nil && l.producers.HasLateTransaction(time.Now().UnixMilli())
}

// checkProducerLocked validates a batch, whose offsets are assigned, against the producer state.
func (l *Log) checkProducerLocked(b record.Batch, origin producerstate.Origin, first *int32) (producerstate.Batch, producerstate.Verdict, error) {
	d, err := producerstate.Describe(b, &l.producers.control)
	if err != nil {
		return d, producerstate.Verdict{}, invalid(err)
	}
	if first != nil {
		d.HasFirstSequence, d.FirstSequence = true, *first
	}
	verdict, err := l.producers.Check(d, origin)
	if errors.Is(err, producerstate.ErrInvalidRecord) {
		err = invalid(err)
	}
	return d, verdict, err
}

// listAborted rebuilds the lost transaction index of s. It replays the log starting at the newest
// producer snapshot below s. The caller must not have a segment acquired.
func (l *Log) listAborted(s *segment.Segment) error {
	l.maintain.Lock() // excludes truncation, retention and Refresh
	defer l.maintain.Unlock()
	set := l.set()
	if l.closed() || set.Floor(s.Base()) != s {
		return nil // the caller tries again
	}
	if s == set.Active && !l.opts.ReadOnly { // block appends only if s is the active segment
		l.append.Lock()
		defer l.append.Unlock()
	}
	if err := l.acquireHere(s); err != nil {
		return err
	}
	unlisted := s.Unlisted()
	s.Release()
	if !unlisted {
		return nil
	}
	return l.rebuildAborted(set, s)
}

// listActiveLocked rebuilds the active segment's list of aborted transactions, if it is missing,
// before an abort is appended. seglog's readers would rebuild it, but a broker treats a missing
// list as empty.
func (l *Log) listActiveLocked() error {
	for {
		set := l.set()
		if _, _, err := set.Active.Aborted(nil, 0, 0); !errors.Is(err, segment.ErrUnlisted) {
			return err
		}
		// The maintain lock is not held, so an older segment may be removed during the replay. Retry
		// if the segment set has changed.
		if err := l.rebuildAborted(set, set.Active); err == nil || l.set() == set {
			return err
		}
	}
}

func (l *Log) rebuildAborted(set *segmentset.Set, s *segment.Segment) error {
	segments := set.Slice()
	m, err := l.producersAt(segments, s.Base())
	if err != nil {
		return err
	}
	txns, err := l.replay(segments).FindAborted(m, s.Base(), l.upperOf(set.After(s.Base())))
	if err != nil {
		return err
	}
	if err := l.acquireHere(s); err != nil {
		// The replay may have closed s to stay within the limit on open segments.
		return err
	}
	s.Release()
	l.logger().Info("rebuilt the transaction index", "segment", s.Name(), "transactions", len(txns))
	if err = s.ListAborted(txns); err == nil && s == set.Active && !l.opts.ReadOnly {
		l.savePointLocked() // the previous resume point says that the segment has no transaction index
	}
	return err
}

// savePointLocked saves a resume point, so that recovery after a process kill can start at the
// current log end.
func (l *Log) savePointLocked() {
	if l.mayTakePointLocked() {
		l.files.Points.Save(l.pointLocked())
	}
}

// takePointLocked captures a resume point that survives a power cut. See resume.Files.Take.
func (l *Log) takePointLocked() (save func() error) {
	if !l.mayTakePointLocked() {
		return func() error { return nil }
	}
	return l.files.Points.Take(l.pointLocked())
}

// mayTakePointLocked is false if the log has failed, or if recovered bytes still await their rewrite
// (see the type unwritten). No fsync is sure to write such bytes, and recovery does not rewrite the
// bytes before a resume point.
func (l *Log) mayTakePointLocked() bool {
	return l.append.failed == nil && l.append.tail.segment == nil && len(l.append.unwritten) == 0
}

func (l *Log) pointLocked() resume.Source {
	p := &l.producers
	return resume.Source{
		Sealed: l.append.sealed, Active: l.set().Active, Producers: p.Manager, Snapshots: p.snapshots,
		Flags: resume.Flags{Any: p.any, Transactional: p.transactional},
	}
}

// EpochEnd is where the records of a leader epoch end.
type EpochEnd struct {
	// Epoch is the log's largest epoch <= the requested epoch. It is -1 if the requested epoch is
	// greater than every epoch in the log.
	Epoch int32
	// EndOffset is the start offset of the next epoch, or the log end. It is -1 if Epoch is -1.
	EndOffset int64
}

// LeaderEpoch returns the leader epoch that new batches get. On a follower it is the latest epoch in
// the log.
func (l *Log) LeaderEpoch() int32 {
	// A server asks all partitions for one Metadata response, which must not wait for a slow one.
	if s := l.settledNow(); s.view != nil {
		return s.epoch
	}
	l.append.Lock()
	defer l.append.Unlock()
	return l.epochs.Current()
}

// SetLeaderEpoch begins a leader epoch at the log end (KIP-101), and returns when the new epoch is on
// disk. An epoch below the current epoch gives an *EpochError that matches ErrFencedLeaderEpoch.
func (l *Log) SetLeaderEpoch(epoch int32) error {
	l.append.Lock()
	defer l.append.Unlock()
	err := l.writableLocked()
	if err == nil {
		l.epochs.WithdrawLeast(epoch, l.end.Load())
		err = l.fenceLocked(&epoch, true)
	}
	if err == nil {
		err = l.epochs.Begin(epoch, l.end.Load())
	}
	if err != nil {
		return fmt.Errorf("leader epoch %d: %w", epoch, err)
	}
	return nil
}

// EndOffsetForEpoch returns the offset at which a leader epoch ended. A follower uses the answer to
// truncate its diverging records (KIP-101, KIP-279; OffsetsForLeaderEpoch).
func (l *Log) EndOffsetForEpoch(epoch int32) EpochEnd {
	l.append.Lock()
	epochs := l.epochs.Cache
	l.append.Unlock()
	e, offset := epochs.EndOffsetFor(epoch, l.end.Load())
	return EpochEnd{e, offset}
}

// fenceLocked returns an *EpochError if epoch is older than the log's epoch. A newer epoch is an
// error too, unless the argument `newer` is true. A nil epoch is always accepted.
func (l *Log) fenceLocked(epoch *int32, newer bool) error {
	switch {
	case epoch == nil || *epoch == l.epochs.Current():
		return nil
	case *epoch < l.epochs.Current():
		return &EpochError{Err: ErrFencedLeaderEpoch, Epoch: *epoch, Current: l.epochs.Current()}
	case !newer:
		return &EpochError{Err: ErrUnknownLeaderEpoch, Epoch: *epoch, Current: l.epochs.Current()}
	}
	return nil
}

// epochPolicy says which leader epochs a log may choose by itself.
type epochPolicy struct {
	root   string // the log directory, or "" for a standalone log that no server has served
	served bool   // Kafka clients read the log
}

func (l *Log) epochPolicy() (epochPolicy, error) {
	root, err := l.files.ServedDirectory()
	if l.owner != nil {
		return epochPolicy{l.owner.LogDirectory(), root != "" || l.owner.served()}, err
	}
	return epochPolicy{root, root != ""}, err
}

// epochLimit returns the highest epoch with which the directory's Kafka broker can still load the log.
func (l *Log) epochLimit(root string) int32 {
	if l.owner != nil {
		return l.owner.leaderEpochLimit()
	}
	return brokermeta.LeaderEpochLimit(l.opts.FS, root, filepath.Base(l.files.Path))
}

// beginEpochAfterCrash raises the leader epoch of a recovered or truncated log that Kafka clients read. The
// log may have lost records that clients have already fetched. The new epoch lets the clients detect the
// truncation, so that they do not skip the new records that reuse those offsets (KIP-320).
func (l *Log) beginEpochAfterCrash() error {
	if l.opts.Replicated {
		return nil
	}
	policy, err := l.epochPolicy()
	if err != nil || !policy.served {
		return err
	}
	if l.epochs.Current() >= l.epochLimit(policy.root) {
		l.logger().Warn("the leader epoch is not bumped after this crash, so that the original broker can still load the directory; "+
			"if records were lost in a power loss, running consumers may skip new ones", "epoch", l.epochs.Current())
		return nil
	}
	return l.epochs.Advance(l.end.Load())
}

// adoptEpochFloor makes a log of a restored directory continue above every epoch that the lost directory
// may have used. That includes a new log, because the lost directory may have had it too. A log that no
// server serves keeps the epochs that its program has chosen, which are below any floor.
func (l *Log) adoptEpochFloor() error {
	if l.opts.ReadOnly || l.opts.Replicated {
		return nil
	}
	policy, err := l.epochPolicy()
	if err != nil || policy.root == "" {
		return err
	}
	floor, err := checkpoint.ReadEpochFloor(l.opts.FS, policy.root)
	if err != nil || floor <= l.epochs.Least || floor > l.epochLimit(policy.root) {
		return err
	}
	latest, _ := l.epochs.Latest()
	if epoch := max(latest.Epoch, l.epochs.Least); policy.served || epoch == 0 || epoch >= backup.EpochsPerClaim {
		l.epochs.Least, l.epochs.Provisional = floor, !policy.served
	}
	return nil
}

// readEpochs reads the leader epoch checkpoint. If the file is lost or damaged, collectEpochs
// rebuilds it later.
func (l *Log) readEpochs() error {
	e := &l.epochs
	e.FS, e.Path = l.opts.FS, filepath.Join(l.files.Path, layout.LeaderEpochCheckpointName)
	e.ReadOnly, e.Replicated, e.Least = l.opts.ReadOnly, l.opts.Replicated, l.opts.LeaderEpoch
	if err := e.Read(l.files.PutAside); err != nil {
		return err
	}
	return l.adoptEpochFloor()
}

// collectEpochs rebuilds the leader epochs from the batch headers, if the checkpoint was lost.
func (l *Log) collectEpochs(segments []*segment.Segment) error {
	if !l.epochs.Lost() {
		return nil
	}
	l.epochs.Found = leaderepoch.Collector{}
	for _, s := range segments {
		if err := l.acquireHere(s); err != nil {
			return err
		}
		err := s.Headers(func(h record.Summary) { l.noteEpoch(h.LeaderEpoch, h.BaseOffset, h.LastOffset) })
		s.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

// noteEpoch records the epoch of a stored batch. It ignores a batch below the log start, because a
// log that was emptied forgets its epochs, and may have continued with a lower epoch.
func (l *Log) noteEpoch(epoch int32, first, last int64) {
	if last >= l.files.State.LogStartOffset {
		l.epochs.Found.Add(epoch, first)
	}
}

// LeaderEpochAt returns the leader epoch of the record at offset, or -1 if it is unknown.
func (l *Log) LeaderEpochAt(offset int64) int32 {
	l.append.Lock()
	defer l.append.Unlock()
	if epoch, ok := l.epochs.EpochForOffset(offset); ok {
		return epoch
	}
	return -1
}

// settled holds the settledState. Its lock is never held during I/O.
type settled struct {
	sync.Mutex
	settledState
}

// settledState is a copy of some state under the append lock, as of the last time that the lock was released.
// Work that covers many logs, such as a shipment, reads it instead of taking that lock, which is held during I/O.
type settledState struct {
	view        *view // nil until the log is observed
	end         int64
	activeSize  int64
	sizeErr     error
	epoch       int32
	queued      []*producerstate.Snapshot // not yet on disk
	recent      []byte                    // see producerstate.RecentName; nil if the log has not read it
	truncations int64
	syncFirst   int64 // see shipping.syncFirst

	producers, transactional, closed, failed bool
}

// observe makes the log keep its settledState from now on.
func (l *Log) observe() {
	if l.settledNow().view == nil {
		l.append.Lock()
		l.append.beforeUnlock = func() { l.settleLocked(l.end.Load()) }
		l.append.Unlock()
	}
}

// settledNow returns the settledState. It does not wait for the append lock.
func (l *Log) settledNow() settledState {
	l.settled.Lock()
	defer l.settled.Unlock()
	return l.settled.settledState
}

// settleLocked updates the settledState. The active segment ends at the offset `end`.
func (l *Log) settleLocked(end int64) {
	size, err := l.set().Active.Size()
	l.settled.Lock()
	defer l.settled.Unlock()
	s := &l.settled
	if s.view == nil || s.view.generation != l.generation() {
		s.truncations = l.files.StateNow().Truncations
	}
	s.view, s.end, s.activeSize, s.sizeErr, s.epoch = l.view.Load(), end, size, err, l.epochs.Current()
	s.producers, s.transactional, s.closed, s.failed = l.producers.any, l.producers.transactional, l.closed(), l.append.failed != nil
	s.syncFirst = min(l.shipping.syncFirst, end)
	if !slices.Equal(s.queued, l.producers.snapshots) {
		s.queued = slices.Clone(l.producers.snapshots)
	}
	s.recent = nil
	if l.producers.Manager != nil {
		s.recent = l.producers.Recent()
	}
	if l.opts.ReadOnly { // a read-only log may not have loaded its producers
		s.producers = !l.noProducers() || !l.writerClosed
	}
}
