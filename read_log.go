package seglog

import (
	"context"

	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/segment"
)

// readLog implements reading.Log.
type readLog struct{ l *Log }

func (r readLog) Closed() error {
	if r.l.closed() {
		return r.l.errClosed()
	}
	return nil
}

func (r readLog) Limit(b reading.Limit) int64 { return r.l.limit(b) }
func (r readLog) MaxDecompressed() int64      { return r.l.settings().MaxDecompressedBytes }
func (r readLog) Store() *tier.Cache          { return r.l.tiers.cache }
func (r readLog) Damaged(err error) error     { return r.l.notifyDamaged(err) }

func (r readLog) LoadProducers() error {
	_, err := r.l.LastStableOffset()
	return err
}

func (r readLog) Wait(ctx context.Context, offset, generation int64, b reading.Limit) (truncated bool, err error) {
	return r.l.waitFor(ctx, offset, generation, b)
}

func (r readLog) SettledEnd() int64 {
	r.l.append.Lock()
	defer r.l.append.Unlock()
	return r.l.writes.End()
}

func (r readLog) Acquire(s *segment.Segment, mayWait bool) error {
	if !mayWait {
		return r.l.acquireHere(s)
	}
	if r.l.opts.ReadOnly {
		if err := r.l.noticeErasure(); err != nil {
			return err
		}
	}
	return r.l.acquire(s)
}

func (r readLog) Retry(a reading.Attempt, err error) (reading.Attempt, error) {
	err = r.l.retry(&a, err)
	return a, err
}

// acquire calls s.Acquire and enforces the limit on open segments.
func (l *Log) acquire(s *segment.Segment) error {
	err := s.Acquire()
	if err == nil && l.tryCloseExcessFiles() {
		// Release the segment first: closeExcessFiles may block.
		s.Release()
		l.closeExcessFiles()
		return s.Acquire()
	}
	return err
}
