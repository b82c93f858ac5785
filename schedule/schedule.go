package schedule

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/latest"
)

// This file has the calls on jobs.

// Put schedules jobs, all or none. A job replaces the one that waits under its id. An id that was delivered or cancelled
// may be used again. When Put returns, the jobs are as durable as an append with the Dir's options. If the error matches
// seglog.ErrUnconfirmed, they may be stored.
//
// Put refuses a job that its target would refuse now: the partition is missing or internal, the record is too large
// before compression, or it has no key for a compacted topic. The jobs of one call may have 16 MiB together.
func (s *Scheduler) Put(ctx context.Context, jobs ...Job) error {
	if len(jobs) == 0 {
		return nil
	}
	var target *batch
	for i := range jobs {
		j := &jobs[i]
		err := checkTime(j.At)
		if j.ID == "" {
			err = &seglog.OptionError{Field: "Job.ID", Value: "empty", Want: "an id"}
		}
		if err == nil && (i == 0 || j.target() != jobs[i-1].target()) {
			target, err = batchTo(s.dir, j.target())
		}
		if err == nil {
			err = target.check(j.delivered())
		}
		if err != nil {
			return failure("schedule", j.ID, err)
		}
	}
	w, err := s.waiting(ctx, true)
	if err != nil {
		return failure("schedule", jobs[0].ID, err)
	}
	_, err = w.view.Change(ctx, func(reads *latest.Reads[struct{}]) (records []seglog.Record, _ error) {
		given := make(map[string]bool, len(jobs))
		for i := range jobs {
			id := jobs[i].ID
			if reads.Get(id) != nil || given[id] { // see the package comment
				records = append(records, tombstone(id))
			}
			records, given[id] = append(records, jobs[i].stored()), true
		}
		return records, nil
	})
	return failure("schedule", jobs[0].ID, err)
}

func checkTime(at time.Time) error {
	if at.IsZero() {
		return &seglog.OptionError{Field: "Job.At", Value: "zero", Want: "a time; pass time.Now() for a job that is due at once"}
	}
	return nil
}

// Move gives a job another time. It returns false, and changes nothing, if no job waits under the id.
func (s *Scheduler) Move(ctx context.Context, id string, at time.Time) (waiting bool, err error) {
	if err := checkTime(at); err != nil {
		return false, failure("move", id, err)
	}
	w, err := s.waiting(ctx, false)
	if w == nil {
		return false, failure("move", id, err)
	}
	end, err := w.excludeErasures(ctx)
	if err != nil {
		return false, failure("move", id, err)
	}
	defer end()
	offset, err := w.view.Change(ctx, func(reads *latest.Reads[struct{}]) ([]seglog.Record, error) {
		r := reads.Get(id)
		if r == nil {
			return nil, nil
		}
		j, err := read(w.log, r)
		j.At = at
		return []seglog.Record{j.stored()}, err
	})
	return offset >= 0, failure("move", id, err)
}

// Cancel removes a job. If it returns true, the job is never delivered. It returns false if no job waits under the id,
// as after its delivery.
func (s *Scheduler) Cancel(ctx context.Context, id string) (waiting bool, err error) {
	w, err := s.waiting(ctx, false)
	if w == nil {
		return false, failure("cancel", id, err)
	}
	offset, err := w.view.Change(ctx, func(reads *latest.Reads[struct{}]) ([]seglog.Record, error) {
		if reads.Get(id) == nil {
			return nil, nil
		}
		return []seglog.Record{tombstone(id)}, nil
	})
	return offset >= 0, failure("cancel", id, err)
}

// Get returns the job that waits under an id. The caller owns its bytes.
func (s *Scheduler) Get(ctx context.Context, id string) (j Job, waiting bool, err error) {
	w, err := s.waiting(ctx, false)
	if w == nil {
		return Job{}, false, failure("get", id, err)
	}
	for tried := (*row)(nil); ; {
		state, err := w.view.CatchUp(ctx)
		if err != nil {
			return Job{}, false, failure("get", id, err)
		}
		r := state.Get(id)
		if r == nil {
			return Job{}, false, nil
		}
		if j, err = read(w.log, r); err != errGone || r == tried {
			return j, err == nil, failure("get", id, err)
		}
		tried = r
	}
}

// List yields the jobs that wait when the loop begins, earliest first. It delays no other call, so the loop may take long,
// and may change jobs. A job that changes meanwhile may come as it was or as it is.
//
// The loop continues after an error that matches ErrMalformed or seglog.ErrCorrupt, whose job has only the id. Jobs
// without a valid time come last. Any other error ends the loop.
func (s *Scheduler) List(ctx context.Context) iter.Seq2[Job, error] {
	return func(yield func(Job, error) bool) {
		state, w, err := s.caughtUp(ctx)
		if state == nil {
			if err != nil {
				yield(Job{}, err)
			}
			return
		}
		began := w.state.Load()
		visit := func(r *row) bool {
			if err := ctx.Err(); err != nil {
				yield(Job{}, err)
				return false
			}
			if now := w.state.Load(); now != began && now != nil { // the search for a record that is gone reads its whole batch
				if r = now.Get(r.Key); r == nil {
					return true
				}
			}
			j, err := read(w.log, r)
			if err == errGone {
				var waiting bool
				if j, waiting, err = s.Get(ctx, r.Key); !waiting && err == nil {
					return true
				}
			}
			return yield(j, err) && (err == nil || isOfOneJob(err))
		}
		inOrder(state)(visit)
	}
}

// inOrder yields the rows by their times, and then those without one.
func inOrder(state *latest.State[struct{}]) iter.Seq[*row] {
	return func(yield func(*row) bool) {
		for _, rows := range []iter.Seq[*row]{state.ByTime(), state.Untimed()} {
			for r := range rows {
				if !yield(r) {
					return
				}
			}
		}
	}
}

func isOfOneJob(err error) bool {
	return errors.Is(err, ErrMalformed) || errors.Is(err, seglog.ErrCorrupt)
}

// Len returns the number of jobs that wait.
func (s *Scheduler) Len(ctx context.Context) (int, error) {
	state, _, err := s.caughtUp(ctx)
	if state == nil {
		return 0, err
	}
	return state.Len(), nil
}

// caughtUp returns no state and no error if the directory lacks Topic.
func (s *Scheduler) caughtUp(ctx context.Context) (state *latest.State[struct{}], w *waitingJobs, err error) {
	w, err = s.waiting(ctx, false)
	if w != nil {
		state, err = w.view.CatchUp(ctx)
	}
	if err != nil {
		err = fmt.Errorf("list jobs: %w", public(err))
	}
	return state, w, err
}

func failure(verb, id string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s job %.100q: %w", verb, id, public(err))
}

// public replaces the error of a closed view, which speaks of a table.
func public(err error) error {
	switch {
	case !errors.Is(err, latest.ErrClosed):
		return err
	case errors.Is(err, seglog.ErrUnconfirmed):
		return fmt.Errorf("%w: %w", seglog.ErrUnconfirmed, seglog.ErrClosed)
	}
	return seglog.ErrClosed
}
