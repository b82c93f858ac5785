package producerstate

import (
	"iter"
	"time"

	"github.com/seglog/seglog/record"
)

// A CompletedTxn is a transaction that has ended (CompletedTxn.java). An aborted transaction belongs
// in the transaction index of the segment that holds its marker.
type CompletedTxn struct {
	ProducerID  int64
	FirstOffset int64
	LastOffset  int64 // offset of the marker
	Aborted     bool
	// LastStableOffset is the last stable offset right after the marker, ignoring the high
	// watermark: the first offset of the oldest open transaction, or else the offset after the
	// marker.
	LastStableOffset int64
}

// Ends returns the transaction that b completes. It returns false if b is not a marker, or if b's
// producer has no open transaction. Ends changes nothing. For each batch in turn, call Ends before
// Apply.
func (m *Manager) Ends(b Batch) (CompletedTxn, bool) {
	if !b.marker() {
		return CompletedTxn{}, false
	}
	p := m.producers[b.ProducerID]
	if p == nil || !p.open() {
		return CompletedTxn{}, false
	}
	stable := b.BaseOffset + 1
	if other := m.oldest; other != p {
		stable = other.txnFirst
	} else if p.after != nil {
		stable = p.after.txnFirst
	}
	return CompletedTxn{p.id, p.txnFirst, b.BaseOffset, b.Kind == Abort, stable}, true
}

// FirstUnstableOffset returns the first offset of the earliest unstable transaction, or false if
// there is no such transaction. A transaction is unstable while it is open or its marker is at or
// above the high watermark. The result may be below the log start offset.
func (m *Manager) FirstUnstableOffset() (int64, bool) {
	first, ok := m.unreplicated.first()
	if m.oldest != nil && (!ok || m.oldest.txnFirst < first) {
		return m.oldest.txnFirst, true
	}
	return first, ok
}

// OnHighWatermark drops the completed transactions whose markers are below the high watermark. A
// later call with a lower high watermark does not restore them.
func (m *Manager) OnHighWatermark(highWatermark int64) { m.unreplicated.below(highWatermark) }

// AdoptUnreplicated replaces the completed transactions that wait for the high watermark with those of another Manager,
// which has replayed the same log from a lower offset. The other Manager must not be used afterwards.
func (m *Manager) AdoptUnreplicated(other *Manager) { m.unreplicated = other.unreplicated }

// An OpenTxn is a transaction without a marker.
type OpenTxn struct {
	ProducerID    int64
	ProducerEpoch int16
	FirstOffset   int64
	// StartTimestamp is the timestamp of the transaction's first batch, or record.NoTimestamp if that
	// batch precedes the loaded snapshot.
	StartTimestamp int64
	LastTimestamp  int64 // timestamp of the last batch
}

// OpenTransactions yields the open transactions in order of first offset. The Manager must not be
// modified during the iteration.
func (m *Manager) OpenTransactions() iter.Seq[OpenTxn] {
	return func(yield func(OpenTxn) bool) {
		for p := m.oldest; p != nil; p = p.after {
			if !yield(OpenTxn{p.id, p.epoch, p.txnFirst, p.txnStart, p.lastTimestamp}) {
				return
			}
		}
	}
}

// HasLateTransaction reports whether the oldest open transaction has been idle for five minutes
// longer than the maximum transaction timeout. No coordinator will end such a transaction.
// A record may be much older than its append, so its timestamp is enough only for a producer from a snapshot.
func (m *Manager) HasLateTransaction(now int64) bool {
	p, limit := m.oldest, m.opts.MaxTransactionTimeout+lateBuffer
	if p == nil || p.lastTimestamp <= 0 || p.lastTimestamp >= now-limit {
		return false
	}
	applied := p.safeUntil - m.retryWindow()
	return p.safeUntil == 0 || (time.Since(m.began)-applied).Milliseconds() > limit
}

// complete ends the transaction of p with the marker at offset.
func (m *Manager) complete(p *producer, offset int64) {
	m.unlink(p)
	m.unreplicated.add(p.txnFirst, offset)
	p.txnFirst, p.txnStart = NoOffset, record.NoTimestamp
}

// link appends p to the list of open transactions. Transactions begin in offset order, so the list
// stays sorted.
func (m *Manager) link(p *producer) {
	p.before = m.newest
	if m.newest == nil {
		m.oldest = p
	} else {
		m.newest.after = p
	}
	m.newest = p
}

func (m *Manager) unlink(p *producer) {
	if p.before == nil {
		m.oldest = p.after
	} else {
		p.before.after = p.after
	}
	if p.after == nil {
		m.newest = p.before
	} else {
		p.after.before = p.before
	}
	p.before, p.after = nil, nil
}

// completed holds the transactions whose markers are not yet below the high watermark. Only the
// lowest first offset matters, so a transaction is dropped as soon as another transaction is added
// that has a lower first offset and a later marker.
type completed struct {
	// txns[gone:] is sorted by first offset, and also by last offset.
	txns []span
	gone int
}

type span struct{ first, last int64 }

func (c *completed) empty() bool { return c.gone == len(c.txns) }

func (c *completed) first() (int64, bool) {
	if c.empty() {
		return 0, false
	}
	return c.txns[c.gone].first, true
}

// add records a completed transaction. Markers arrive in offset order.
func (c *completed) add(first, last int64) {
	for !c.empty() && c.txns[len(c.txns)-1].first >= first {
		c.txns = c.txns[:len(c.txns)-1]
	}
	if len(c.txns) == cap(c.txns) && c.gone > len(c.txns)/2 {
		// Reuse the free space at the front of the slice instead of growing it.
		c.txns = c.txns[:copy(c.txns, c.txns[c.gone:])]
		c.gone = 0
	}
	c.txns = append(c.txns, span{first, last})
}

// before returns the transactions whose markers are below offset.
func (c *completed) before(offset int64) completed {
	var kept completed
	for _, t := range c.txns[c.gone:] {
		if t.last < offset {
			kept.txns = append(kept.txns, t)
		}
	}
	return kept
}

func (c *completed) below(offset int64) {
	for !c.empty() && c.txns[c.gone].last < offset {
		c.gone++
	}
	if c.empty() {
		c.txns, c.gone = c.txns[:0], 0
	}
}
