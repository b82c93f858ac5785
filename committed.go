package seglog

import (
	"context"
	"fmt"
)

// SetHighWatermark moves the high watermark of a log with Options.Replicated to
// offset, or to the nearest one inside the log, and returns where it is then. It
// wakes readers. It is not kept on disk: a log is opened with the high watermark at
// its start, unless it lies in a Dir.
func (l *Log) SetHighWatermark(offset int64) (int64, error) {
	if !l.opts.Replicated {
		return l.end.Load(), fmt.Errorf("set high watermark: %w", &OptionError{Field: "Replicated", Value: "false", Want: "true"})
	}
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.writableLocked(); err != nil {
		return l.HighWatermark(), fmt.Errorf("set high watermark: %w", err)
	}
	offset = max(l.logStart(), min(offset, l.end.Load()))
	l.watermark.Store(offset)
	if l.producers.any {
		l.publishStableLocked(offset)
	}
	l.advanced()
	return offset, nil
}

// LastStableOffset is the offset that readers of committed records stop at: the
// high watermark, or the start of the oldest transaction that has not ended below
// it.
func (l *Log) LastStableOffset() (int64, error) {
	if l.opts.ReadOnly {
		if err := l.lockProducers(); err != nil {
			return 0, fmt.Errorf("last stable offset: %w", err)
		}
		l.append.Unlock()
	}
	return l.lastStable(), nil
}

// stableAsIs is LastStableOffset without a refresh, for a caller that holds maintain, which Refresh
// takes.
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

// Notify sends to ch whenever the log may have more to read, was truncated or was closed,
// until StopNotify. It never blocks, so give ch a buffer of one. One goroutine can wait
// for many logs this way.
func (l *Log) Notify(ch chan<- struct{}) { l.arrivals.Watch(ch, true) }

// StopNotify undoes Notify.
func (l *Log) StopNotify(ch chan<- struct{}) { l.arrivals.Watch(ch, false) }

// Wait returns once the log end is above offset, or with ctx's error or ErrClosed. It keeps
// waiting through a truncation.
func (l *Log) Wait(ctx context.Context, offset int64) error {
	_, err := l.waitFor(ctx, offset, -1, readLimit{isolation: ReadLogEnd})
	return err
}

// waitFor waits until the limit lies above offset. With a generation of 0 or
// above it also returns when the log was truncated since, and says so.
func (l *Log) waitFor(ctx context.Context, offset, generation int64, b readLimit) (truncated bool, err error) {
	for {
		w := l.arrivals.offsets.Add(b, offset)
		switch {
		case l.closed():
			err = ErrClosed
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
