package seglog

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/store/backup"
)

// This file tracks how much of a log the remote store has, and has the ways to wait for the store.

// shipping is a log's state for uploads to the remote store.
type shipping struct {
	to      *backup.Shipper // nil without a remote store
	sync    bool            // RemoteOptions.Sync
	timeout time.Duration

	holdsBack atomic.Bool           // the last retention run kept a segment only because the segment was not shipped
	byTime    atomic.Bool           // a retention run kept an unshipped segment while applying the time limit
	overtake  atomic.Bool           // the disk is full, so retention must not wait for uploads
	overtaken atomic.Bool           // retention has removed unshipped records since the last shipment
	refused   atomic.Pointer[error] // why the log must not be shipped; see withhold

	// syncFirst is the offset after the last batch with AppendOptions.ShipAfterSync. The append lock guards it.
	syncFirst int64

	// The settled lock guards the remaining fields.
	ordered int64 // later writes to other logs depend on the records below this offset; see OrderShipment
	refusal error // why no write may wait for a shipment of this log, or nil
	lacking error // why the last shipment lacks changes of this log, or nil

	lastEnd, lastGeneration int64 // the arguments of the last call of noteShipped
	untruncated             *view // the view before a truncation that has failed, or nil
}

// hasUnshipped reports whether the log has records that the store is not known to have.
func (l *Log) hasUnshipped() bool {
	return max(l.writes.Shipped(), l.view.Load().LocalStart()) < l.writes.End()
}

// commitDurably is like commit, but with RemoteOptions.Sync it also waits for the remote store.
func (l *Log) commitDurably(offset int64) error {
	if err := l.commit(offset); err != nil || !l.shipping.sync {
		return err
	}
	return l.awaitShipped(offset)
}

// SyncLocal returns once all records below `offset` are on the local disk. An offset beyond the log end
// is clamped to the log end. Unlike WaitDurable, SyncLocal never waits for the remote store. Use it
// between two writes that must become durable in order. The order also holds in the remote store; see
// [Log.OrderShipment], which SyncLocal calls.
func (l *Log) SyncLocal(offset int64) error {
	at := l.Offsets()
	if offset = min(offset, at.End); offset > at.Durable {
		if err := l.commitLocally(offset); err != nil {
			return err
		}
	}
	return l.Hooks().OrderShipment(offset)
}

// OrderShipment declares that a later write of a coordinator, such as the commit of a transaction, depends on
// the records below offset. It does not wait, and does nothing without a remote store.
//
// Each shipment is a point-in-time snapshot of the whole Dir, so the store gets all writes in order. The
// exception is a partition whose files cannot be read, which shipments leave out. OrderShipment then returns
// ErrNotShipped. If the files become unreadable after the call, shipments leave out the dependent logs too.
func (l logHooks) OrderShipment(offset int64) error {
	if l.shipping.to == nil {
		return nil
	}
	l.settled.Lock()
	defer l.settled.Unlock()
	if next := l.life.next.Load(); next != nil {
		return next.Hooks().OrderShipment(offset)
	}
	if offset = min(offset, l.writes.End()); offset <= l.writes.Shipped() {
		return nil
	}
	if l.shipping.refusal == nil {
		l.shipping.ordered = max(l.shipping.ordered, offset)
	}
	return l.shipping.refusal
}

// waitRefusal returns an error if the durability of the records below offset needs a shipment that will not come.
func (l *Log) waitRefusal(offset int64) error {
	if err := l.storeRefusal(); err != nil || !l.shipping.sync {
		return err
	}
	return l.leftOut(offset)
}

// leftOut returns an error if the store lacks records below offset, and shipments leave the log out.
func (l *Log) leftOut(offset int64) error {
	l.settled.Lock()
	defer l.settled.Unlock()
	if min(offset, l.writes.End()) <= l.writes.Shipped() || l.life.next.Load() != nil {
		return nil
	}
	return l.shipping.refusal
}

// lackingInStore returns an error if the last shipment lacks changes of the log. That includes a healthy log which is
// held back because of another one, and a log of which only the new records could be read.
func (l *Log) lackingInStore() error {
	l.settled.Lock()
	defer l.settled.Unlock()
	if next := l.life.next.Load(); next != nil {
		return next.lackingInStore()
	}
	return cmp.Or(l.shipping.lacking, l.shipping.refusal)
}

// noteLacking follows a shipment that lacks changes of the log.
func (l *Log) noteLacking(cause error) {
	l.settled.Lock()
	defer l.settled.Unlock()
	l.shipping.lacking = fmt.Errorf("%w: %v", ErrNotShipped, cause)
}

// shipmentRefusal returns an error while no write may wait for a shipment of the log.
func (l *Log) shipmentRefusal() error {
	l.settled.Lock()
	defer l.settled.Unlock()
	if l.life.next.Load() != nil {
		return nil
	}
	return l.shipping.refusal
}

// leaveOut notes that shipments leave the log out, and ends the waits for them.
func (l *Log) leaveOut(cause error) {
	l.settled.Lock()
	l.shipping.refusal = fmt.Errorf("%w: %v", ErrNotShipped, cause)
	l.settled.Unlock()
	l.arrivals.announce()
}

// withhold keeps the log out of shipments and backups until it is opened again.
func (l *Log) withhold(cause error) { l.shipping.refused.Store(&cause) }

// beginUnshipping precedes a truncation. If that fails, call `abandon`, which withholds the log. The store then keeps the
// records from before the truncation, so the same ones count as shipped, and writes to other logs depend on the same ones.
func (l *Log) beginUnshipping() (abandon func(cause error)) {
	l.settled.Lock()
	shipped, ordered, before := l.writes.Shipped(), l.shipping.ordered, l.view.Load()
	l.settled.Unlock()
	return func(cause error) {
		l.withhold(cause)
		l.leaveOut(cause)
		l.settled.Lock()
		defer l.settled.Unlock()
		l.shipping.untruncated = before
		l.writes.SetShipped(max(l.lastShippedLocked(), shipped))
		l.shipping.ordered = max(l.shipping.ordered, ordered)
	}
}

// isAwaited reports whether writes to other logs may depend on unshipped records below offset.
func (l *Log) isAwaited(offset int64) bool {
	l.settled.Lock()
	defer l.settled.Unlock()
	return min(l.shipping.ordered, offset) > l.writes.Shipped()
}

// requestShipment requests the upload of the records below offset, so that the upload runs
// concurrently with their fsync. It does nothing without RemoteOptions.Sync.
func (l *Log) requestShipment(offset int64) {
	if l.shipping.sync && l.writes.Shipped() < offset {
		l.shipping.to.Request()
	}
}

// awaitShipped waits until the store has all records below offset. If the log is truncated meanwhile,
// it waits only for the remaining records.
func (l *Log) awaitShipped(offset int64) error {
	if l.writes.Shipped() >= offset {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), l.shipping.timeout)
	defer cancel()
	for {
		w := l.arrivals.offsets.Add(reading.Limit{Isolation: reading.LogEnd, Durable: true}, offset-1)
		shipped, err := l.writes.Shipped() >= min(offset, l.writes.End()), l.waitRefusal(offset)
		if !shipped && err == nil && l.closed() && !l.life.resumes.Load() {
			err = l.errClosed()
		}
		if shipped || err != nil {
			l.arrivals.offsets.Remove(w)
			return err
		}
		if next := l.life.next.Load(); next != nil {
			l.arrivals.offsets.Remove(w)
			l = next
			l.requestShipment(offset)
			continue
		}
		if l.arrivals.offsets.Sleep(ctx, w) != nil {
			return l.shipping.to.WithCause(fmt.Errorf("%w within %v", ErrNotShipped, l.shipping.timeout))
		}
	}
}

// lastShippedLocked returns the end of the last shipment, or the point of a successful truncation since its capture if
// that is lower. The caller holds the settled lock.
func (l *Log) lastShippedLocked() int64 {
	s := &l.shipping
	return min(s.lastEnd, cmp.Or(s.untruncated, l.view.Load()).TruncatedSince(s.lastGeneration))
}

// noteShipped updates the shipped offset after a shipment. The shipment covered the records below the
// offset `end`, and was captured when the log had the given generation.
func (l *Log) noteShipped(end, generation int64) {
	l.settled.Lock()
	s := &l.shipping
	s.lastEnd, s.lastGeneration = end, generation
	l.writes.SetShipped(l.lastShippedLocked())
	if s.untruncated == nil {
		s.refusal, s.lacking = nil, nil
	}
	l.settled.Unlock()
	if l.shipping.holdsBack.Load() {
		l.maintain.rolled.Store(true) // the next append applies RetentionBytes again
	}
	if l.shipping.sync {
		l.advanced()
	}
}
