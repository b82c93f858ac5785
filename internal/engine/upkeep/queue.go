package upkeep

import (
	"sync"
)

// Queue runs the background tasks of one log. One goroutine runs them, and exits when no task is pending.
// The zero value is an empty queue.
type Queue struct {
	mu      sync.Mutex
	due     []func() // by kind
	running bool
}

// Add runs a task soon. Kinds are small numbers, and pending tasks run in their order. Requests of one kind coalesce
// until the task starts. If no goroutine is running, Add calls `start` to begin one.
func (q *Queue) Add(kind int, do func(), start func(func())) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.due) <= kind {
		q.due = append(q.due, nil)
	}
	q.due[kind] = do
	if !q.running {
		q.running = true
		start(q.run)
	}
}

func (q *Queue) run() {
	for more := true; more; {
		q.mu.Lock()
		due := q.due
		q.due = nil
		more = len(due) > 0
		q.running = more
		q.mu.Unlock()
		for _, do := range due {
			if do != nil {
				do()
			}
		}
	}
}
