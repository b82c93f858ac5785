package seglog

import (
	"sync"

	"github.com/seglog/seglog/internal/keyindex"
	"github.com/seglog/seglog/internal/producerstate"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/record"
)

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
	if err := l.fenceLocked(opts.leaderEpoch(), false); err != nil {
		return AppendResult{}, err
	}
	base := l.end.Load()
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

// admitProducerLocked checks a batch against the state of its producer. It reports a duplicate in the
// same way as admitLocked.
func (l *Log) admitProducerLocked(w *write, b record.Batch, opts *AppendOptions) (AppendResult, error) {
	origin := producerstate.Client
	if b.IsControl() {
		origin = producerstate.Coordinator
	}
	d, verdict, err := l.checkProducerLocked(b, origin, opts.firstSequence())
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
