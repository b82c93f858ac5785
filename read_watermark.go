package seglog

import (
	"context"
	"fmt"

	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/segment"
)

// This file has the high watermark and the last stable offset, which limit reads, and the waiting for them.

// SetHighWatermark sets the high watermark of a log with Options.Replicated, and wakes readers. It
// clamps offset to the range from the log start to the log end, and returns the new high watermark.
// Only a Dir stores high watermarks on disk. A standalone log opens with its high watermark at the
// log start.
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
	}
	if l.producers.any {
		l.publishStableLocked(offset)
	}
	l.advanced()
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

// Notify sends to ch whenever the log may have more to read, was truncated or was closed, until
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
