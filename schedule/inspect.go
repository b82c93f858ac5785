package schedule

import (
	"context"
	"log/slog"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/latest"
)

// This file shows the jobs to an operator.

// Hooks returns the methods that only seglog's own packages call. A program does not need them, and they may change in
// any release.
func (s *Scheduler) Hooks() schedulerHooks { return schedulerHooks{s} }

type schedulerHooks struct{ s *Scheduler }

// Count returns the number of jobs that wait, and of those that were due before a time. It does not wait.
func (h schedulerHooks) Count(before time.Time) (waiting, overdue int) {
	w := h.s.current.Load()
	if w == nil {
		return 0, 0
	}
	state := w.state.Load()
	for r := range state.ByTime() {
		if r.Due >= before.UnixMilli() {
			break
		}
		overdue++
	}
	return state.Len(), overdue
}

// Visit is Scheduler.List for partition 0 of Topic, which may be read-only. It calls visit with each job, or with the id and
// the error of one that cannot be read, and ends at the first error that visit returns.
func Visit(ctx context.Context, log *seglog.Log, visit func(Job, error) error) error {
	view, err := latest.Open(ctx, log, latest.Options[struct{}]{Name: "scheduler", Interval: afterError, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	state, err := view.State(ctx)
	_ = view.Close() // it has no snapshot to save
	if err != nil {
		return err
	}
	for r := range inOrder(state) {
		j, err := read(log, r)
		if err == nil || isOfOneJob(err) {
			err = visit(j, err)
		}
		if err != nil && err != errGone {
			return err
		}
	}
	return nil
}
