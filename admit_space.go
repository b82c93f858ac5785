package seglog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seglog/seglog/internal/retention"
	"github.com/seglog/seglog/internal/waiting"
)

// admitSizeLocked enforces MaxBytes for a batch of n bytes.
func (l *Log) admitSizeLocked(n int, limit int64) error {
	if _, err := l.checkSpaceLocked(n); err != nil {
		return err
	}
	if l.set().Active.End() > limit/8 { // keep segments small, since space is freed a segment at a time
		return l.rollLocked(l.end.Load())
	}
	return nil
}

// checkSpaceLocked returns the size of the log, and ErrFull if n more bytes exceed MaxBytes.
func (l *Log) checkSpaceLocked(n int) (size int64, err error) {
	a, set, limit := &l.admission, l.set(), l.settings().MaxBytes
	if a.counted != set {
		if size, err = l.size(); err != nil {
			return 0, err
		}
		a.counted, a.sealedBytes = set, size-set.Active.End()
	}
	switch size = a.sealedBytes + set.Active.End(); {
	case limit == 0 || int64(n) <= limit-size:
		return size, nil
	case int64(n) > limit:
		return size, tooLarge(int64(n), limit, "MaxBytes")
	}
	return size, fmt.Errorf("%w: the log has %d bytes, the batch has %d, and Options.MaxBytes is %d", ErrFull, size, n, limit)
}

// reclaimSpace removes the oldest segments until n more bytes fit. It removes only segments that
// every hold has moved past.
func (l *Log) reclaimSpace(ctx context.Context, n int) error {
	for progress := true; ; {
		l.append.Lock()
		size, set, err := int64(0), l.set(), l.writableLocked()
		if err == nil {
			size, err = l.checkSpaceLocked(n)
		}
		l.append.Unlock()
		if !errors.Is(err, ErrFull) {
			return err
		}
		facts := l.retentionFacts(set)
		first, _ := l.plannerSegment(set, set.First()) // removePassed reports the error
		switch {
		case !l.settings().CleanupPolicy.Deletes():
			return fmt.Errorf("%w; its CleanupPolicy deletes nothing, so call Compact or DeleteBefore", err)
		case !progress || !facts.Passed(first, size):
			return fmt.Errorf("%w; %s", err, facts.Remedy(first, size))
		}
		removed, err := l.removePassed(ctx, n)
		l.notifyRemoved(removed)
		if err != nil {
			return err
		}
		progress = l.set() != set
	}
}

// removePassed detaches segments for reclaimSpace, and removes their files in the background. A
// removal costs two fsyncs regardless of the number of segments, so it pays to let removals
// accumulate. removePassed waits for the queued removals only if they exceed MaxBytes/2 or are
// urgent.
func (l *Log) removePassed(ctx context.Context, n int) (RetentionResult, error) {
	l.maintain.Lock()
	defer l.maintain.Unlock()
	size, err := l.size()
	if err = errors.Join(err, l.mayMaintain()); err == nil && (l.removalIsUrgent() || l.queuedBytes() > l.settings().MaxBytes/2) {
		err = l.finishRemoval()
	}
	if err != nil {
		return RetentionResult{}, err
	}
	set := l.set()
	facts := l.retentionFacts(set)
	chosen, chooseErr := facts.Choose(ctx, func(s retention.Segment) (bool, error) {
		remove := size+int64(n) > l.settings().MaxBytes && facts.Passed(s, size)
		size -= s.Size
		return remove, nil
	})
	removed, err := l.detach(set, chosen)
	if removed.Start = l.logStart(); removed.Segments > 0 {
		l.holds.Lose(l.set().First().Base())
	}
	l.startRemoval()
	return removed, errors.Join(chooseErr, err)
}

// spaceCheckInterval is how often a writer that waits for space checks whether a compaction or a new
// limit has made space available.
const spaceCheckInterval = 250 * time.Millisecond

// WaitForRoom blocks until a batch of the given size fits within Options.MaxBytes. It does not
// reserve the space. If ctx ends first, the error matches both ErrFull and ctx.Err(). AppendContext
// calls WaitForRoom for you.
func (l *Log) WaitForRoom(ctx context.Context, bytes int) error {
	a := &l.admission
	a.makeQueue.Do(func() { a.queue = make(chan struct{}, 1) })
	err := l.reclaimSpace(ctx, bytes)
	if !errors.Is(err, ErrFull) {
		return err
	}
	select {
	case a.queue <- struct{}{}:
		defer func() { <-a.queue }()
	case <-ctx.Done():
	}
	for ctx.Err() == nil && errors.Is(err, ErrFull) {
		changed, moved := l.arrivals.Subscribe(), l.holds.Moved.Subscribe()
		if err = l.reclaimSpace(context.WithoutCancel(ctx), bytes); errors.Is(err, ErrFull) {
			select {
			case <-changed:
			case <-moved:
			case <-time.After(spaceCheckInterval):
			case <-ctx.Done():
			}
		}
		l.arrivals.Unsubscribe()
		l.holds.Moved.Unsubscribe()
	}
	if errors.Is(err, ErrFull) {
		return fmt.Errorf("%w: %w", waiting.Err(ctx), err)
	}
	return err
}
