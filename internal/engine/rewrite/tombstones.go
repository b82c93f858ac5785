package rewrite

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"github.com/seglog/seglog/internal/base/wallclock"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// tombstones tracks when the tombstones and transaction markers in the clean part of a log expire. An
// idle log never becomes dirty, so an expired tombstone or marker must itself trigger a compaction.
// Times are in milliseconds since the epoch.
type tombstones struct {
	lookAt  int64 // when to scan the log for its latest delete horizon
	horizon int64 // the latest delete horizon; 0 for none
	swept   int64 // the latest horizon whose expiry has been handled by a compaction
	held    int64 // 0, or an offset below which a hold may have kept expired tombstones
}

// noteHeld records that holds may keep tombstones below an offset. They get another look when the holds have passed it.
func (w *Rewriter) noteHeld(below int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tombstones.held = cmp.Or(w.tombstones.held, below)
}

// noteCleaned is called after a compaction, which may have set new delete horizons. It schedules a
// scan for the time at which those horizons expire, so no scan is needed if the log is compacted
// again before then.
func (w *Rewriter) noteCleaned(horizon time.Time, swept int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.idle.since = time.Now()
	t := &w.tombstones
	*t = tombstones{lookAt: horizon.UnixMilli(), swept: max(t.swept, swept), held: t.held}
}

// holdsTombstones reports whether no tombstone or marker may expire. While the store has records that the log
// has removed, a fetch may bring them back, and must find what deletes or aborts them.
func (w *Rewriter) holdsTombstones() bool { return w.files.Ships && w.files.Manifest().StoreHasMore() }

// expiredHorizon returns the latest delete horizon of the log if that horizon has passed and has not
// yet been handled by a compaction. Otherwise it returns 0.
func (w *Rewriter) expiredHorizon(ctx context.Context, now time.Time) int64 {
	if w.holdsTombstones() {
		return 0
	}
	w.mu.Lock()
	t := w.tombstones
	w.mu.Unlock()
	if t.held > 0 && w.log.HeldFrom() >= t.held {
		t = tombstones{}
		w.mu.Lock()
		w.tombstones = t
		w.mu.Unlock()
	}
	if !w.log.Settings().ReadOnly && now.UnixMilli() >= t.lookAt {
		horizon, err := w.latestHorizon(ctx)
		if err != nil && !errors.Is(err, segment.ErrCorrupt) {
			return 0 // the next call scans again
		}
		w.mu.Lock()
		if w.tombstones == t {
			w.tombstones = tombstones{lookAt: math.MaxInt64, horizon: horizon, swept: t.swept, held: t.held}
		}
		t = w.tombstones
		w.mu.Unlock()
	}
	if step, _ := wallclock.Step(w.log.Settings().DeleteRetention); t.horizon <= t.swept || t.horizon > now.Add(-step).UnixMilli() {
		return 0
	}
	return t.horizon
}

// latestHorizon scans the clean part of the log for the latest delete horizon. A batch keeps its
// horizon after its tombstones have been removed, so a batch counts only if it still contains a
// tombstone or a marker.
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
			if r := it.Record(); b.IsControl() || r.Key != nil && r.Value == nil {
				latest = horizon
			}
		}
	}
	return latest, nil
}
