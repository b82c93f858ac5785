package latest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/bound"
	"github.com/seglog/seglog/internal/base/wallclock"
)

// This file has the time of a record, and the goroutine that waits for it.

// DueKey is the key of the header with a record's time. It is written to disk and never changes.
const DueKey = "seglog.due.v1"

// DueHeader returns the header for a time. It rounds up, so that nothing happens early.
func DueHeader(at time.Time) seglog.Header {
	return dueHeader(max(bound.Timestamp(at.Add(time.Millisecond-1)), 1))
}

func dueHeader(millis int64) seglog.Header {
	return seglog.Header{Key: DueKey, Value: strconv.AppendInt(nil, millis, 10)}
}

// TimeOf returns the time in the header of a record, or zero if it has none that is valid.
func TimeOf(r *seglog.Record) (at time.Time) {
	var row Row[struct{}]
	row.readTime(r, new(more))
	if row.Due != 0 {
		at = time.UnixMilli(row.Due)
	}
	return at
}

// readTime sets the row's time from the headers of its record, or else m.err.
func (row *Row[V]) readTime(r *seglog.Record, m *more) {
	for i := len(r.Headers) - 1; i >= 0; i-- {
		h := r.Headers[i]
		if h.Key != DueKey {
			continue
		}
		if due, err := strconv.ParseInt(string(h.Value), 10, 64); err == nil && due > 0 {
			row.Due, row.delay = due, due-min(max(r.Timestamp, 0), due)
		} else {
			m.badDue = append([]byte{}, h.Value...)
			m.err = fmt.Errorf("its header %s is %.40q, want a time in milliseconds since 1970", DueKey, h.Value)
		}
		return
	}
}

func compareTimes[V any](a, b *Row[V]) int {
	return cmp.Or(cmp.Compare(a.Due, b.Due), cmp.Compare(a.Offset, b.Offset))
}

// IsDue reports whether the row has a time, and that has come.
func (row *Row[V]) IsDue() bool { return row.IsDueAt(time.Now()) }

// IsDueAt is IsDue for a caller that has just read the clock.
func (row *Row[V]) IsDueAt(now time.Time) bool { return row.Due != 0 && row.wait(now) <= 0 }

// longest limits a wait, so that it fits into a time.Duration.
const longest = int64(math.MaxInt64 / 2 / time.Millisecond)

// wait returns the time until a row with a time is due, at the least.
func (row *Row[V]) wait(now time.Time) time.Duration {
	millis := min(row.Due-now.UnixMilli(), longest)
	wait := time.Duration(millis)*time.Millisecond - time.Duration(now.Nanosecond())%time.Millisecond
	if wait > 0 {
		return wait
	}
	step, left := wallclock.Step(time.Duration(min(row.delay, longest)) * time.Millisecond)
	return min(wait+step, left)
}

const (
	// afterError is the pause after an error of OnDue, and afterFailure how long a row that it returns is left out.
	afterError, afterFailure = time.Second, 5 * time.Second
	// restFactor limits the share of the time that goes into passing over rows, which a step of the clock or a missing
	// target can make many.
	restFactor = 10
)

// keepTime calls OnDue until ctx ends.
func (v *View[V]) keepTime(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	failed := map[*Row[V]]bool{}
	var retryAt time.Time
	var logged string
	start, passed := time.Now().UnixMilli(), sync.OnceFunc(func() { close(v.overdue) })
	for known := 0; ; {
		// Not while rows keep failing, because so many may fail that those after them would never have their turn.
		if len(failed) == known && known > 0 && !time.Now().Before(retryAt) {
			clear(failed)
		}
		known = len(failed)
		first, wait, rest, err := v.handleDue(ctx, failed, &retryAt)
		if first == nil || first.Due > start || err != nil {
			passed()
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, seglog.ErrConflict) {
			if err.Error() != logged && !errors.Is(err, seglog.ErrClosed) {
				v.opts.Logger.Error("cannot act on the records that are due; trying again", "cause", err)
			}
			wait, rest, logged = afterError, afterError, err.Error()
		} else if len(failed) > 0 {
			wait = min(wait, time.Until(retryAt))
		}
		if !pause(ctx, timer, rest, nil) || !pause(ctx, timer, wait-rest, v.hasTimes) {
			return
		}
	}
}

// AwaitOverdue waits until OnDue has had the rows that were due when the view was opened, or has failed, or for a limited time.
func (v *View[V]) AwaitOverdue(limit time.Duration) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	pause(context.Background(), timer, limit, v.overdue)
}

// pause waits for a time, or for a signal. It reports false if ctx has ended.
func pause(ctx context.Context, timer *time.Timer, d time.Duration, wake <-chan struct{}) bool {
	if d > 0 {
		timer.Reset(d)
		select {
		case <-timer.C:
		case <-wake:
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// handleDue calls OnDue once, if any row is due. It returns the first of those rows, the time until the next call is needed
// unless the view changes, and how long to rest even if it does.
func (v *View[V]) handleDue(ctx context.Context, failed map[*Row[V]]bool, retryAt *time.Time) (first *Row[V], wait, rest time.Duration, _ error) {
	s, err := v.State(ctx)
	if err != nil {
		return nil, 0, 0, err
	}
	now := time.Now()
	rows, wait, passed := s.Due(now, v.opts.MaxDue, failed)
	if len(rows) == 0 {
		if passed > 0 {
			rest = time.Since(now) * restFactor
		}
		return nil, wait, rest, nil
	}
	left, err := v.opts.OnDue(ctx, v, s, rows)
	if len(failed) == 0 {
		*retryAt = time.Now().Add(afterFailure)
	}
	for _, r := range left {
		failed[r] = true
	}
	_, stale := v.CatchUp(ctx)
	return rows[0], 0, 0, cmp.Or(err, stale)
}

// Due returns the earliest rows that are due, apart from those in `except`, and those whose key is in an open transaction.
// It also returns the time until a further one may be due, and how many rows it has passed over.
func (s *State[V]) Due(now time.Time, most int, except map[*Row[V]]bool) (rows []*Row[V], wait time.Duration, passed int) {
	wait = math.MaxInt64
	for r := range s.timed.Scan {
		switch left := r.wait(now); {
		case len(rows) == most:
			return rows, 0, passed
		case r.Due > now.UnixMilli():
			return rows, min(wait, left), passed
		case left > 0:
			wait, passed = min(wait, left), passed+1
		case except[r], s.IsUndecided(r.Key):
			passed++
		default:
			rows = append(rows, r)
		}
	}
	return rows, wait, passed
}
