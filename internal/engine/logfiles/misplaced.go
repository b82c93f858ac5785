package logfiles

// This file judges the end of a log by what its last writer has left beside the segments. No checksum covers the base
// offset of a batch, and the last batch has no successor that would contradict it.

// Misplaced reports whether a batch of the last segment has a wrong base offset. The batch has the offsets [first,
// next), and directly follows one that ends at `want`.
func (d *Dir) Misplaced(want, first, next int64) bool {
	if first <= want {
		return false
	}
	if d.Foreign() && !d.NotedByFile() {
		// A broker may also have left a checkpoint in a gap, unless that is the end at which it has stopped.
		end, stopped := d.brokersEnd()
		return want+next-first == end || stopped && want < end && end < next
	}
	note := d.found.note
	if note == nil || want < note.Segment { // an earlier segment may have been compacted
		return false
	}
	// The durable end is the end of a batch, except that it may be the log start, or a batch's last offset after a recovery.
	crosses := max(want, d.State.LogStartOffset) < note.End && note.End < next-1
	if want < note.Contiguous && !crosses {
		return false
	}
	if !d.readOnly {
		return true
	}
	later := New(d.FS, d.Path, true) // a writer may have truncated the log, or skipped offsets, since the note was read
	later.Host = d.Host
	if later.ReadState() != nil || later.found.note == nil {
		return false
	}
	return later.found.note.Contiguous == note.Contiguous && later.found.note.Truncations == note.Truncations
}

// brokersEnd returns the highest offset at which a broker is known to have ended a batch, or 0. A broker saves a
// producer snapshot and its recovery point at the log end when it stops. The result `stopped` says that both agree.
func (d *Dir) brokersEnd() (end int64, stopped bool) {
	if d.broker == nil {
		snapshot, _ := d.lastSnapshot() // an unreadable one shows nothing
		point := d.BrokerState().RecoveryPoint
		d.broker = &brokerEnd{offset: snapshot, stopped: snapshot == point && d.BrokerClosed()}
		if point < UnknownOffset {
			d.broker.offset = max(snapshot, point)
		}
	}
	return d.broker.offset, d.broker.stopped
}

type brokerEnd struct {
	offset  int64
	stopped bool
}

// WrittenEnd returns an offset below which the last writer has completed its batches, or 0. Unlike State.DurableEnd,
// it does not say that this directory ever had them all: it may be a copy of a running log.
func (d *Dir) WrittenEnd() (end int64) {
	if d.found.note != nil {
		return d.found.note.End
	}
	if d.Foreign() && d.State.RecoveryPoint >= UnknownOffset {
		end, _ = d.brokersEnd()
	}
	return end
}
