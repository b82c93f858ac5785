package rewrite

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// tombstones tracks the expiry of tombstones and transaction markers in the clean part of a log. An
// idle log never becomes dirty, so their expiry must trigger compaction. Times are in milliseconds
// since the epoch.
type tombstones struct {
	lookAt  int64 // when to read the log for horizon
	horizon int64 // the latest delete horizon; 0 for none
	swept   int64 // the horizon that the log was last cleaned for
}

// noteCleaned is called after a compaction, which may have set new delete horizons. If the log is
// compacted again before they expire, it is never scanned for them.
func (w *Rewriter) noteCleaned(now time.Time, swept int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	t := &w.tombstones
	*t = tombstones{lookAt: now.Add(w.log.Settings().DeleteRetention).UnixMilli(), swept: max(t.swept, swept)}
}

// expiredHorizon returns the latest delete horizon of the log, if it has passed and the log was
// not cleaned for it yet; else 0.
func (w *Rewriter) expiredHorizon(ctx context.Context, now time.Time) int64 {
	w.mu.Lock()
	t := w.tombstones
	w.mu.Unlock()
	if !w.log.Settings().ReadOnly && now.UnixMilli() >= t.lookAt {
		horizon, err := w.latestHorizon(ctx)
		if err != nil && !errors.Is(err, segment.ErrCorrupt) {
			return 0 // the next call looks again
		}
		w.mu.Lock()
		if w.tombstones == t {
			w.tombstones = tombstones{lookAt: math.MaxInt64, horizon: horizon, swept: t.swept}
		}
		t = w.tombstones
		w.mu.Unlock()
	}
	if t.horizon <= t.swept || t.horizon > now.UnixMilli() {
		return 0
	}
	return t.horizon
}

// latestHorizon reads the clean part. A batch keeps its horizon after its tombstones have gone,
// so the records decide.
func (w *Rewriter) latestHorizon(ctx context.Context) (latest int64, err error) {
	start, clean := w.log.Look().Start, w.files.StateNow().FirstDirty
	if clean <= start {
		return 0, nil
	}
	var it record.Iterator
	defer it.Close()
	for b, err := range w.log.Stored(ctx, start, clean) {
		if err != nil {
			return latest, err
		}
		horizon, ok := b.DeleteHorizon()
		if !ok || horizon <= latest || it.Reset(b) != nil {
			continue
		}
		for horizon > latest && it.Next() {
			if b.IsControl() || it.Record().Value == nil {
				latest = horizon
			}
		}
	}
	return latest, nil
}
