package seglog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"time"

	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// producers is what a log knows of producers with an id. The append lock guards it.
type producers struct {
	*producerstate.Manager      // nil in a read-only log until someone asks
	any                    bool // one has written to this log
	transactional          bool // so segments keep a list of aborted transactions, even an empty one
	closedWithoutSnapshot  bool
	snapshots              []*producerstate.Snapshot // for the next flush to write
	late                   int64                     // first offset of the transaction that was warned of, or -1
	control                record.Iterator           // memory for an append
	one                    [1]producerstate.Batch    // memory for an append
}

// Producer identifies the writer of a batch, so that a batch sent twice is stored once
// (KIP-98). A producer numbers its records in sequence, and may have five batches in
// flight. If you do not know whether one arrived, send it again.
type Producer struct {
	// ID is given to a producer by whoever coordinates producers; 0 or above.
	ID int64
	// Epoch tells apart the instances of one producer: a newer one, which begins
	// at sequence 0 again, fences those before it. 0 or above.
	Epoch int16
	// Sequence is the number of the batch's first record, 0 to 2147483647, where
	// it wraps.
	Sequence int32
	// Transactional puts the batch in the producer's transaction, which begins
	// with its first such batch and ends with EndTransaction.
	Transactional bool
}

const (
	// Abort has readers of committed records leave out what the transaction wrote.
	Abort TransactionResult = iota
	// Commit shows it to them.
	Commit
)

// Transaction is a transaction that has not ended.
type Transaction struct {
	ProducerID    int64
	ProducerEpoch int16
	FirstOffset   int64
	// Started is the timestamp of its first batch, LastWrite that of its last, in
	// milliseconds since the epoch; -1 where it is not known.
	Started, LastWrite int64
}

func transactionOf(t producerstate.OpenTxn) Transaction {
	return Transaction{t.ProducerID, t.ProducerEpoch, t.FirstOffset, t.StartTimestamp, t.LastTimestamp}
}

// ExpireProducers forgets producers that have no open transaction and have been idle for
// Options.ProducerIDExpiration. It returns their number. A log does this itself after each
// roll. It blocks appends only briefly.
func (l *Log) ExpireProducers() (int, error) {
	for expired := 0; ; {
		l.append.Lock()
		if err := l.writableLocked(); err != nil {
			l.append.Unlock()
			return expired, fmt.Errorf("expire producers: %w", err)
		}
		n, done := l.producers.RemoveExpired(time.Now().UnixMilli(), 1000)
		l.append.Unlock()
		expired += n
		if done {
			return expired, nil
		}
	}
}

// applyLocked takes in what a written set of batches does to producers and
// transactions, and publishes what readers of committed records may see. append is
// held. It comes before the log end is moved behind the set, to end.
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

// noTransaction is the first unstable offset when every transaction has ended.
const noTransaction = math.MaxInt64

// publishStableLocked tells readers where the first transaction begins that has not
// ended below the high watermark.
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

// abortedIn returns the transactions that are aborted by markers in a set.
func abortedIn(m *producerstate.Manager, set []producerstate.Batch) []segment.AbortedTxn {
	var aborted []segment.AbortedTxn
	for _, t := range m.Completes(set) {
		if t.Aborted {
			aborted = append(aborted, segment.AbortedTxn{
				ProducerID: t.ProducerID, FirstOffset: t.FirstOffset, LastOffset: t.LastOffset, LastStableOffset: t.LastStableOffset,
			})
		}
	}
	return aborted
}

func (l *Log) newProducers() error {
	var entries []fs.DirEntry
	if l.files.Listed != nil {
		entries = l.files.Listed.All
	}
	m, err := producerstate.New(l.files.Path, producerstate.Options{
		FS: l.opts.FS, ReadOnly: l.opts.ReadOnly, Entries: entries,
		ProducerIDExpiration:  l.opts.ProducerIDExpiration.Milliseconds(),
		MaxTransactionTimeout: l.opts.TransactionMaxTimeout.Milliseconds(),
	})
	l.producers.Manager = m
	return err
}

// noProducers reports whether it is known that nobody with a producer id ever wrote
// to this log, unless there are snapshots. Kafka assumes as much of any log without
// snapshots after a clean stop (UnifiedLog.rebuildProducerState).
func (l *Log) noProducers() bool {
	if l.files.HasOwnState() {
		return !l.files.StateNow().Producers
	}
	return l.files.BrokerClosed()
}

// reloadProducers makes the producer state that of the log below offset: from the
// newest snapshot that holds, and from the log behind it. segments are those of the
// log. With none, and without a snapshot, it is not searched.
func (l *Log) reloadProducers(segments []*segment.Segment, offset int64, none bool) error {
	m := l.producers.Manager
	r, err := m.TruncateAndReload(below(segments, offset), offset, time.Now().UnixMilli())
	if err != nil {
		return err
	}
	for _, damaged := range r.Damaged {
		l.recovery.Damaged = append(l.recovery.Damaged, damaged)
	}
	_, snapshot := m.LatestSnapshot()
	if r.From < offset && (snapshot || len(r.Damaged) > 0 || !none) {
		err = l.replay(segments, r.From, offset, func(b producerstate.Batch) {
			m.Apply(b)
			l.producers.transactional = l.producers.transactional || b.Transactional
		})
	}
	m.Advance(offset)
	_, open := m.FirstUnstableOffset()
	l.producers.transactional = l.producers.transactional || open
	l.producers.any = l.producers.any || l.files.HasOwnState() && l.files.StateNow().Producers || !m.IsEmpty() || snapshot
	return err
}

// below is an offset that the snapshots lie above that a log of these segments may use
// for its state at offset. What lies below the log start in the first segment is still
// there, and counts; and the snapshot at its base is all that is left of producers
// whose records are gone. Kafka does without that one.
func below(segments []*segment.Segment, offset int64) int64 {
	return max(0, min(segments[0].Base(), offset)-1)
}

// reloadForRecovery makes the producer state that of the base of segment i, which is
// about to be recovered; first was the first to be.
func (l *Log) reloadForRecovery(segments []*segment.Segment, i, first int) error {
	m, base := l.producers.Manager, segments[i].Base()
	if i > first {
		m.Advance(max(m.End(), base)) // over a gap; what lies before is in it
	}
	if err := l.reloadProducers(segments, base, i == first && l.noProducers()); err != nil {
		return err
	}
	if !l.producers.any {
		return nil
	}
	_, err := m.Take(base, false) // it need not be made again the next time
	if vfs.IsNoSpace(err) {
		return nil
	}
	return err
}

// forgetProducers is for a log that is emptied and goes on at offset.
func (l *Log) forgetProducers(offset int64) error {
	if err := l.files.CheckPath(); err != nil {
		return err
	}
	if l.producers.Manager == nil {
		if err := l.newProducers(); err != nil {
			return err
		}
	}
	l.producers.snapshots, l.producers.any, l.producers.transactional = nil, false, false
	return l.producers.TruncateFullyAndStartAt(offset)
}

// replay passes on the batches of producers that end between two offsets. Damage is
// stepped over: reading it says so.
func (l *Log) replay(segments []*segment.Segment, from, to int64, apply func(producerstate.Batch)) error {
	for i, s := range segments {
		if s.Base() >= to {
			return nil
		}
		if i+1 < len(segments) && segments[i+1].Base() <= from {
			continue
		}
		if err := l.replaySegment(s, from, to, apply); err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) replaySegment(s *segment.Segment, from, to int64, apply func(producerstate.Batch)) error {
	if err := l.acquireHere(s); err != nil {
		return err
	}
	defer s.Release()
	var c segment.Scanner
	var it record.Iterator
	if err := s.SeekOffset(&c, from); err != nil && err != io.EOF && !errors.Is(err, ErrCorrupt) {
		return err
	}
	for h, err := range c.All() {
		if err == nil && h.LastOffset >= to {
			break
		}
		if err == nil && h.ProducerID >= 0 && h.LastOffset >= from {
			var b record.Batch
			if b, err = c.Checked(); err == nil {
				apply(described(b, &it))
			}
		}
		if err != nil && !errors.Is(err, ErrCorrupt) {
			return err
		}
	}
	return nil
}

// described is what the producer state needs to know of a batch that is in the
// log. A control record that nobody can read changes nothing.
func described(b record.Batch, it *record.Iterator) producerstate.Batch {
	d, err := producerstate.Describe(b, it)
	if err != nil {
		d.Kind = producerstate.Neutral
	}
	return d
}

// knowProducersLocked has a read-only log find out about producers, which it does
// not before someone asks.
func (l *Log) knowProducersLocked() error {
	if l.closed() {
		return ErrClosed
	}
	if !l.opts.ReadOnly || l.producers.Manager != nil {
		return nil
	}
	if err := l.newProducers(); err != nil {
		return err
	}
	set, end := l.set(), l.end.Load()
	// That nobody ever wrote is known of what lies below the recovery point.
	from := l.untrusted(set, end)
	err := l.reloadProducers(set.Slice(), from, l.noProducers())
	if err == nil && from < end {
		err = l.replay(set.Slice(), from, end, l.producers.Apply)
	}
	if err != nil {
		l.producers.Manager = nil
		return err
	}
	l.producers.Advance(end)
	l.publishStableLocked(end)
	return nil
}

// untrusted is where the segments of a read-only log begin that recovery would look
// at, or the log end if it was closed.
func (l *Log) untrusted(set *segmentset.Set, end int64) int64 {
	if l.files.Before.Closed {
		return end
	}
	if l.files.State.RecoveryPoint < logfiles.UnknownOffset {
		if s := set.Floor(l.files.State.RecoveryPoint); s != nil {
			return s.Base()
		}
	}
	return set.First().Base()
}

// warnOfLateTransactionLocked looks at the oldest transaction.
func (l *Log) warnOfLateTransactionLocked() {
	if _, unstable := l.producers.FirstUnstableOffset(); !unstable {
		return // as after most appends, which need not look at the clock
	}
	if l.closed() || !l.producers.HasLateTransaction(time.Now().UnixMilli()) {
		return
	}
	for t := range l.producers.OpenTransactions() {
		if l.producers.late != t.FirstOffset {
			l.producers.late = t.FirstOffset
			l.start(func() { l.tellLate(transactionOf(t)) })
		}
		return
	}
}

func (l *Log) tellLate(t Transaction) {
	l.logger().Warn("transaction is not being ended", "producer", t.ProducerID, "epoch", t.ProducerEpoch, "first_offset", t.FirstOffset)
	if f := l.opts.Events.LateTransaction; f != nil {
		f(t)
	}
	if l.owner != nil {
		l.owner.reportLate(t)
	}
}

// transactionCheckInterval is how often logs are looked at for transactions that
// nobody ends.
const transactionCheckInterval = time.Minute

// watchForLateTransactions is for a log that has no Dir to look for them.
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

// watchTransactions tells of a late transaction that nobody's appends bring to light.
func (l *Log) watchTransactions() {
	l.append.Lock()
	defer l.append.Unlock()
	if l.producers.Manager != nil {
		l.warnOfLateTransactionLocked()
	}
}

// hasLateTransaction reports whether readers of committed records wait for a
// transaction that nobody is going to end.
func (l *Log) hasLateTransaction() bool {
	l.append.Lock()
	defer l.append.Unlock()
	return l.producers.Manager != nil && l.producers.HasLateTransaction(time.Now().UnixMilli())
}

// checkProducerLocked judges a batch that is to be written at its offsets. append
// is held.
func (l *Log) checkProducerLocked(b record.Batch, origin producerstate.Origin) (producerstate.Batch, producerstate.Verdict, error) {
	d, err := producerstate.Describe(b, &l.producers.control)
	if err != nil {
		return d, producerstate.Verdict{}, invalid(err)
	}
	verdict, err := l.producers.Check(d, origin)
	if errors.Is(err, producerstate.ErrInvalidRecord) {
		err = invalid(err)
	}
	return d, verdict, err
}

// producersAt is what was known of producers at the base of one of the segments of the
// log: from the newest snapshot that is not above, and from the log behind it.
func (l *Log) producersAt(segments []*segment.Segment, base int64) (*producerstate.Manager, error) {
	m, err := producerstate.New(l.files.Path, producerstate.Options{
		FS: l.opts.FS, ReadOnly: true, ProducerIDExpiration: l.opts.ProducerIDExpiration.Milliseconds(),
	})
	if err != nil {
		return nil, err
	}
	r, err := m.TruncateAndReload(below(segments, base), base, time.Now().UnixMilli())
	if err != nil {
		return nil, err
	}
	if err := l.replay(segments, r.From, base, m.Apply); err != nil {
		return nil, err
	}
	m.Advance(base)
	return m, nil
}
