package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/epochs"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file has what a log knows about its producers and their transactions, and the copy of that state which is read
// without the append lock.

// producers is a log's state for idempotent and transactional producers. The append lock guards it.
type producers struct {
	*producerstate.Manager      // nil in a read-only log until first use
	any                    bool // a producer with an id has written to this log
	// The log has had transactions, so segments keep a transaction index even if it is empty.
	transactional         bool
	closedWithoutSnapshot bool
	// knowsUnreplicated says that the Manager has every transaction whose marker is at or above the high watermark.
	knowsUnreplicated bool
	// doubtBelow is the offset below which an open transaction may have lost its marker; see checkDoubtLocked.
	doubtBelow int64
	snapshots  []*producerstate.Snapshot // queued; the next flush writes them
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
	if st := l.files.StateNow(); err == nil && l.files.HasManifest() && !l.files.Foreign() && l.files.HasOwnState() && !st.Producers {
		err = m.DeleteSnapshotsUpTo(st.RecoveryPoint) // an earlier copy into the directory has left them
	}
	return err
}

// noProducers reports whether the log is known to have had no idempotent or transactional producer.
// If snapshot files exist, they take precedence over this result. Kafka makes the same assumption for
// a log that has no snapshots after a clean shutdown (UnifiedLog.rebuildProducerState).
func (l *Log) noProducers() bool {
	if l.files.HasOwnState() {
		return !l.files.StateNow().Producers
	}
	return l.files.BrokerClosed() && !l.files.Findings.StateLost && l.files.InBrokersDirectory()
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
	for s := range cmp.Or(l.view.Load().Remote, l.tiers.opening).Between(0, base) {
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
func (l *Log) knowProducersLocked() error { return l.loadProducersLocked(nil, 0) }

// loadProducersLocked is knowProducersLocked. It reads only the batches after the newest state that it has: a snapshot,
// a resume point, or the image `known` of the state at the offset `at`, which may be nil.
func (l *Log) loadProducersLocked(known *producerstate.Image, at int64) (err error) {
	if l.closed() {
		return l.errClosed()
	}
	if !l.opts.ReadOnly || l.producers.Manager != nil {
		return nil
	}
	if err := l.newProducers(nil); err != nil {
		return err
	}
	set, end := l.set(), l.writes.End()
	// noProducers is reliable only below the recovery point.
	from := l.untrusted(set, end)
	if (known == nil || at <= from) && from < end && !l.files.Foreign() {
		if p := l.files.Points.Find(slices.Collect(set.From(from))); p != nil {
			known, at = p.Producers, p.Offset()
		}
	}
	if known != nil && from < at && at <= end {
		from, err = at, l.producers.Restore(known, at)
		l.producers.any = !l.noProducers() || !l.producers.IsEmpty()
	} else {
		err = l.reloadProducers(set.Slice(), from, l.noProducers())
	}
	var doubted []replay.Undecided
	if err == nil && from < end {
		doubted, err = l.replayTailLocked(from, end)
	}
	if err == nil {
		err = l.findUndecidedLocked(doubted)
	}
	if err != nil {
		l.producers.Manager = nil
		return err
	}
	l.producers.Advance(end)
	l.publishStableLocked(end)
	l.passUndecidedLocked()
	return nil
}

// replayTailLocked applies the batches in [from, end). It returns the transactions that seem to be open, but whose
// marker may be a damaged batch.
func (l *Log) replayTailLocked(from, end int64) (doubted []replay.Undecided, _ error) {
	set, m := l.set(), l.producers.Manager
	run := l.replay(set.Slice())
	run.OnDamage = func(error) {
		for t := range m.OpenTransactions() {
			lost := OffsetRange{First: max(m.End(), t.FirstOffset+1), Next: end}
			doubted = append(doubted, replay.Undecided{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset, Lost: lost, Segment: set.Floor(lost.First).Base()})
		}
	}
	err := run.Run(from, end, m.Apply)
	return slices.DeleteFunc(doubted, func(t replay.Undecided) bool {
		p, _ := m.Producer(t.ProducerID)
		return p.CurrentTxnFirstOffset != t.FirstOffset
	}), err
}

// passUndecidedLocked moves the last stable offset past the transactions whose marker may be lost. A reader then
// reaches them and gets an error, where it would end before them without one.
func (l *Log) passUndecidedLocked() {
	undecided := l.view.Load().Undecided
	if len(undecided) == 0 {
		return
	}
	first := int64(noTransaction)
	for t := range l.producers.OpenTransactions() {
		if !slices.ContainsFunc(undecided, func(u replay.Undecided) bool { return u.FirstOffset == t.FirstOffset }) {
			first = t.FirstOffset
			break
		}
	}
	l.unstable.Store(first)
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
	condition.Notice.Warn(l.logger(), "transaction is still open after the maximum timeout", "producer", t.ProducerID, "epoch", t.ProducerEpoch, "first_offset", t.FirstOffset)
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
func (l *Log) watchForLateTransactions() { l.every(transactionCheckInterval, l.watchTransactions) }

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

// txnIndexOwner implements replay.Owner.
type txnIndexOwner struct{ *Log }

func (l txnIndexOwner) Set() *segmentset.Set                     { return l.set() }
func (l txnIndexOwner) Start() int64                             { return l.logStart() }
func (l txnIndexOwner) UpperOf(next *segment.Segment) int64      { return l.upperOf(next) }
func (l txnIndexOwner) Generation() int64                        { return l.generation() }
func (l txnIndexOwner) IsClosed() bool                           { return l.closed() }
func (l txnIndexOwner) Logger() *slog.Logger                     { return l.logger() }
func (l txnIndexOwner) Acquire(s *segment.Segment) error         { return l.acquireHere(s) }
func (l txnIndexOwner) Replay(all []*segment.Segment) replay.Log { return l.replay(all) }
func (l txnIndexOwner) NoteSum(s *segment.Segment)               { l.files.NoteAbortedSums(s) }
func (l txnIndexOwner) SavePoint()                               { l.savePointLocked() }

func (l txnIndexOwner) ProducersAt(all []*segment.Segment, base int64) (*producerstate.Manager, error) {
	return l.producersAt(all, base)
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
	return l.writes.CanSync()
}

func (l *Log) pointLocked() resume.Source {
	p := &l.producers
	return resume.Source{
		Sealed: l.writes.Sealed(), Active: l.set().Active, Producers: p.Manager, Snapshots: p.snapshots,
		Flags: resume.Flags{Any: p.any, Transactional: p.transactional},
	}
}

// A transaction that was open when the log lost records is in doubt: it may have ended, and lost its marker. If its
// producer could go on, the marker of the next transaction would decide both. A coordinator ends such a transaction
// by itself. A program that runs transactions on the Log must do so.

// checkDoubtLocked refuses the records of a producer whose transaction is in doubt.
func (l *Log) checkDoubtLocked(b record.Batch) error {
	if l.producers.doubtBelow == 0 || b.IsControl() {
		return nil
	}
	p, known := l.producers.Producer(b.ProducerID())
	if first := p.CurrentTxnFirstOffset; known && 0 <= first && first < l.producers.doubtBelow {
		return fmt.Errorf("producer %d: %w since offset %d, and the log may have lost its marker or its records; end it first",
			b.ProducerID(), ErrInvalidTxnState, first)
	}
	return nil
}

// limitDoubtLocked sets the offset below which open transactions are in doubt. The log's seglog.rewound keeps it,
// and is removed if there is no such transaction.
func (l *Log) limitDoubtLocked(below int64) error {
	l.producers.doubtBelow = 0
	if l.firstUnstableLocked() < below {
		l.producers.doubtBelow = below
	}
	return l.files.Rewinds().Done(l.producers.doubtBelow, l.files.IsDetached())
}

// findUndecidedLocked publishes the transactions whose marker may be in a lost segment. No transaction index lists
// them, so they would be read as committed. It adds them to `found`.
func (l *Log) findUndecidedLocked(found []replay.Undecided) error {
	if l.noProducers() && l.producers.IsEmpty() {
		return nil
	}
	set := l.set()
	for _, lost := range l.recovery.Missing {
		if lost.First <= set.First().Base() || lost.Next > set.Active.Base() { // after a lost end they are open
			continue
		}
		m, err := l.producersAt(set.Slice(), lost.First)
		if err != nil {
			return err
		}
		base, _, _ := l.files.HolderOf(lost)
		for t := range m.OpenTransactions() {
			found = append(found, replay.Undecided{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset, Lost: lost, Segment: base})
		}
	}
	l.publish(func(v *view) { v.Undecided = found })
	return nil
}

// settled holds the settledState. Its lock is never held during I/O.
type settled struct {
	sync.Mutex
	settledState
}

// settledState is a copy of some state under the append lock, as of the last time that the lock was released.
// Work that covers many logs, such as a shipment, reads it instead of taking that lock, which is held during I/O.
type settledState struct {
	view       *view // nil until the log is observed
	end        int64
	activeSize int64
	sizeErr    error
	epochs     epochs.Status
	queued     []*producerstate.Snapshot // not yet on disk
	recent     []byte                    // see producerstate.RecentName; nil if the log has not read it
	syncFirst  int64                     // see shipping.syncFirst

	producers, transactional, closed, failed bool
}

// observe makes the log keep its settledState from now on.
func (l *Log) observe() {
	if l.settledNow().view == nil {
		l.append.Lock()
		l.append.beforeUnlock = func() { l.settleLocked(l.writes.End()) }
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
	s.view = l.view.Load()
	s.end = end
	s.activeSize, s.sizeErr = size, err
	s.producers, s.transactional, s.closed, s.failed = l.producers.any, l.producers.transactional, l.closed(), l.writes.Failure() != nil
	s.epochs = l.epochs.Status(end)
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
