// Package workers spreads the work of one goroutine over the cores, and returns the results in order. The process has one
// limit for all workers, and one for the queues that hold memory while nobody waits for them. Both follow GOMAXPROCS.
//
// A worker exists only while its queue has jobs, and the owner of a queue runs jobs itself when it would have to wait. So
// no job depends on a worker, and a queue whose owner has paused or gone has none. Nothing here has a channel, which would
// tie it to a bubble of testing/synctest.
package workers

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
)

// Job is a piece of work that takes tens of microseconds or more.
type Job interface {
	// Begin is called for one job of a queue at a time, in their order.
	Begin()
	// Run follows Begin, beside other jobs.
	Run()
}

const (
	// capacity is the most jobs that a queue can have.
	capacity = 16
	// spins is how often a goroutine looks for a change before it sleeps. That takes about as long as waking it would.
	spins = 50_000
)

// running is the number of workers in the process.
var running atomic.Int32

// Running returns the number of workers in the process.
func Running() int { return int(running.Load()) }

// Share says how many cores a queue leaves to other work.
type Share int8

const (
	All        Share = iota
	Background       // one core stays free
)

type backgroundKey struct{}

// InBackground marks the work that ctx governs as one that no caller waits for.
func InBackground(ctx context.Context) context.Context {
	return context.WithValue(ctx, backgroundKey{}, true)
}

// ShareOf returns the share of the work that ctx governs.
func ShareOf(ctx context.Context) Share {
	if ctx.Value(backgroundKey{}) != nil {
		return Background
	}
	return All
}

// Limit returns the number of workers in the process at which a queue with this share starts no more. Its owner has a core too.
func (s Share) Limit() int {
	return max(runtime.GOMAXPROCS(0)-1-int(s), 0)
}

// Depth returns the number of jobs that keep the workers of a queue busy.
func (s Share) Depth() int {
	if n := s.Limit(); n > 0 {
		return min(2*n+4, capacity)
	}
	return 0
}

// Queue runs jobs, and returns them in the order in which they were added. Only one goroutine, its owner, may call its
// methods. The zero value is ready for use.
type Queue struct {
	Share Share

	mu      sync.Mutex
	changed sync.Cond
	changes atomic.Uint32 // counts the broadcasts of `changed`
	work    func()        // q.runAll, as a value that a go statement need not allocate

	slots [capacity]struct {
		job  Job
		done bool
	}
	head, next, tail uint // count the jobs that were taken, begun and added
	beginning        bool // a job is in Begin
	workers          int

	lease
}

// Len returns the number of jobs that were added and not taken.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return int(q.tail - q.head)
}

// Add appends a job. Len must be 0, or below a result of Share.Depth.
func (q *Queue) Add(j Job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.work == nil {
		q.work, q.changed.L = q.runAll, &q.mu
	}
	s := &q.slots[q.tail%capacity]
	s.job, s.done = j, false
	q.tail++
}

// Start starts workers, as far as the limit allows. It waits until half of the jobs need one, because a start is costly.
func (q *Queue) Start() {
	q.mu.Lock()
	defer q.mu.Unlock()
	waiting := int(q.tail - q.next)
	if 2*waiting < int(q.tail-q.head) {
		return
	}
	for limit := int32(q.Share.Limit()); 2*q.workers < waiting; {
		n := running.Load()
		if n >= limit {
			return
		}
		if running.CompareAndSwap(n, n+1) {
			q.workers++
			go q.work()
		}
	}
}

// Take returns the oldest job once it has run, or nil if there is none.
func (q *Queue) Take() Job {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.head == q.tail {
		return nil
	}
	q.busy = true
	s := &q.slots[q.head%capacity]
	for !s.done {
		q.runOrWait()
	}
	j := s.job
	s.job, q.busy = nil, false
	q.head++
	return j
}

// Stop empties the queue, waits until its workers have ended, and ends its lease. It passes each job to discard, whether
// or not that has run.
func (q *Queue) Stop(discard func(Job)) {
	q.endLease()
	q.mu.Lock()
	defer q.mu.Unlock()
	added := q.tail
	q.tail = q.next
	q.broadcast()
	for q.workers > 0 {
		q.wait()
	}
	for i := q.head; i != added; i++ {
		discard(q.slots[i%capacity].job)
	}
	q.empty()
}

func (q *Queue) empty() {
	clear(q.slots[:])
	q.head, q.next, q.tail, q.beginning, q.busy = 0, 0, 0, false, false
}

// runAll is a worker.
func (q *Queue) runAll() {
	q.mu.Lock()
	defer func() {
		running.Add(-1)
		q.workers--
		q.broadcast()
		q.mu.Unlock()
	}()
	for q.next != q.tail {
		q.runOrWait()
	}
}

// runOrWait runs the next job. If there is none, or another one is in Begin, it waits for a change.
func (q *Queue) runOrWait() {
	if q.next == q.tail || q.beginning {
		q.wait()
		return
	}
	s := &q.slots[q.next%capacity]
	q.next++
	q.beginning = true
	q.unlocked(s.job, Job.Begin)
	q.beginning = false
	q.broadcast()
	q.unlocked(s.job, Job.Run)
	s.done = true
	q.broadcast()
}

func (q *Queue) unlocked(j Job, step func(Job)) {
	q.mu.Unlock()
	defer q.mu.Lock()
	step(j)
}

func (q *Queue) broadcast() {
	q.changes.Add(1)
	q.changed.Broadcast()
}

// wait returns after the next broadcast.
func (q *Queue) wait() {
	seen := q.changes.Load()
	q.mu.Unlock()
	for i := 0; i < spins && q.changes.Load() == seen; i++ {
	}
	q.mu.Lock()
	if q.changes.Load() == seen {
		q.changed.Wait()
	}
}

// Func is a job without a first step.
type Func func()

// Begin does nothing.
func (Func) Begin() {}

// Run calls f.
func (f Func) Run() { f() }

// Each calls do for 0 to n-1, on several goroutines, and returns when all calls have.
func Each(n int, do func(i int)) {
	var q Queue
	defer q.Stop(func(Job) {})
	var next atomic.Int64
	for range min(n, q.Share.Depth()+1, capacity) {
		q.Add(Func(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				do(i)
			}
		}))
	}
	if n > 1 {
		q.Start()
	}
	for q.Take() != nil {
	}
}
