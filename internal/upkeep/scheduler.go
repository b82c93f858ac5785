// Package upkeep runs the small tasks of a log directory, each at its time, and removes
// files after a delay.
package upkeep

import (
	"context"
	"math"
	"sync"
	"time"
)

// Task is work that is done in small steps, so that it keeps no other task waiting.
type Task struct {
	Name string
	// At says when the next step is due. Zero means never.
	At func() time.Time
	// Step does a little of the work. After a failure the task goes on at its next time.
	Step func(ctx context.Context, now time.Time) error
}

// Every returns a task of one step, done at intervals from now on.
func Every(name string, interval time.Duration, do func() error) Task {
	next := time.Now().Add(interval)
	return Task{
		Name: name,
		At:   func() time.Time { return next },
		Step: func(_ context.Context, now time.Time) error {
			next = now.Add(interval)
			return do()
		},
	}
}

// Scheduler does one step at a time.
type Scheduler struct {
	report func(name string, err error) error
	turn   sync.Mutex // held during a step
	wake   chan struct{}
}

// NewScheduler returns a scheduler that passes the result of each step through report.
func NewScheduler(report func(name string, err error) error) *Scheduler {
	return &Scheduler{report: report, wake: make(chan struct{}, 1)}
}

// Run does the steps of the tasks in the order in which they are due, until ctx ends.
func (s *Scheduler) Run(ctx context.Context, tasks []Task) {
	for ctx.Err() == nil {
		now := time.Now()
		wait := time.Duration(math.MaxInt64)
		if t, at := first(tasks); !at.IsZero() {
			if wait = at.Sub(now); wait <= 0 {
				_ = s.Do(t.Name, func() error { return t.Step(ctx, now) })
				continue
			}
		}
		select {
		case <-time.After(wait):
		case <-s.wake:
		case <-ctx.Done():
		}
	}
}

func first(tasks []Task) (task Task, at time.Time) {
	for _, t := range tasks {
		if due := t.At(); !due.IsZero() && (at.IsZero() || due.Before(at)) {
			task, at = t, due
		}
	}
	return task, at
}

// Do runs a step while no other runs.
func (s *Scheduler) Do(name string, step func() error) error {
	s.turn.Lock()
	defer s.turn.Unlock()
	return s.report(name, step())
}

// Wake notifies Run that a task may be due earlier than it last reported.
func (s *Scheduler) Wake() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Alarm keeps the earliest of the times that it is given.
type Alarm struct {
	mu sync.Mutex
	at time.Time
}

// Set reports whether at is the earliest time now.
func (a *Alarm) Set(at time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	earlier := a.at.IsZero() || at.Before(a.at)
	if earlier {
		a.at = at
	}
	return earlier
}

// At returns the time, or zero if there is none.
func (a *Alarm) At() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.at
}

// Clear forgets the time.
func (a *Alarm) Clear() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.at = time.Time{}
}
