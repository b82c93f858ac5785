// Package upkeep schedules the small background tasks of a log directory and of each log, and removes
// files after a delay.
package upkeep

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"
)

// Task is background work that is split into small steps, so that it does not delay other tasks.
type Task struct {
	Name string
	// At returns the time at which the next step should run. The zero time means never.
	At func() time.Time
	// Step performs one step. If it fails, the task still runs again at the next time that At returns.
	Step func(ctx context.Context, now time.Time) error
}

// Every returns a task that calls the function `do` once per interval, starting one interval from now.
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

// Rounds returns a task that calls `do` for one item after the other, each in a step of its own. The first round begins
// after the delay, and each later one an interval after the one before it began. No step runs during a pause.
func Rounds[T any](name string, delay, interval time.Duration, paused func() bool, all func() []T, do func(context.Context, T) error) Task {
	next := time.Now().Add(delay)
	var began time.Time
	var left []T
	return Task{
		Name: name,
		At:   func() time.Time { return next },
		Step: func(ctx context.Context, now time.Time) error {
			if paused() {
				next = now.Add(time.Second)
				return nil
			}
			if left == nil {
				began, left = now, slices.Clone(all())
			}
			var err error
			if len(left) > 0 {
				err = do(ctx, left[0])
				left = left[1:]
			}
			next = now
			if len(left) == 0 {
				left, next = nil, began.Add(interval)
			}
			return err
		},
	}
}

// Urgent holds the names for which a task must run now.
type Urgent struct {
	Alarm
	namesMu sync.Mutex
	names   []string
}

// Add adds names, and sets the alarm.
func (u *Urgent) Add(names ...string) {
	u.namesMu.Lock()
	defer u.namesMu.Unlock()
	u.names = append(u.names, names...)
	u.Set(time.Now())
}

// Take removes and returns all names, and clears the alarm.
func (u *Urgent) Take() []string {
	u.namesMu.Lock()
	defer u.namesMu.Unlock()
	names := u.names
	u.names = nil
	u.Clear()
	return names
}

// Scheduler runs the steps of tasks, one step at a time.
type Scheduler struct {
	report func(name string, err error) error
	turn   sync.Mutex // held during a step
	wake   chan struct{}
}

// NewScheduler returns a scheduler that passes the result of each step through report.
func NewScheduler(report func(name string, err error) error) *Scheduler {
	return &Scheduler{report: report, wake: make(chan struct{}, 1)}
}

// Run runs the steps of the tasks in the order of their scheduled times, until ctx is done.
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

// Do runs one step, after waiting for any running step to finish.
func (s *Scheduler) Do(name string, step func() error) error {
	s.turn.Lock()
	defer s.turn.Unlock()
	return s.report(name, step())
}

// Wake notifies Run that a task's At function may now return an earlier time.
func (s *Scheduler) Wake() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Alarm remembers the earliest time that was passed to Set.
type Alarm struct {
	mu sync.Mutex
	at time.Time
}

// Set moves the alarm to the given time if the alarm is unset or set to a later time, and reports
// whether it did.
func (a *Alarm) Set(at time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	earlier := a.at.IsZero() || at.Before(a.at)
	if earlier {
		a.at = at
	}
	return earlier
}

// At returns the time of the alarm, or the zero time if the alarm is unset.
func (a *Alarm) At() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.at
}

// Clear unsets the alarm.
func (a *Alarm) Clear() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.at = time.Time{}
}
