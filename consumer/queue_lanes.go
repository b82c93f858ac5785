package consumer

import (
	"context"
	"sync"
	"time"

	"github.com/seglog/seglog/offsetslog"
)

// lanes has the jobs of a Queue that wait for a worker. The partitions take turns, so a retry that is due does not wait
// for the backlog of another partition.
type lanes struct {
	limit int // add waits while a lane has so many jobs

	mu      sync.Mutex
	isReady sync.Cond // `ready` has grown
	hasRoom sync.Cond // a lane has fallen below the limit
	all     map[offsetslog.TopicPartition]*lane
	ready   fifo[*lane] // those whose first job is due
	closed  bool
}

// lane has the jobs of one partition. They all have the same delay, so the first is due first. Unless the lane is empty,
// it is in lanes.ready, or its timer is running.
type lane struct {
	tasks fifo[task]
	timer *time.Timer
}

// newLanes returns lanes that close when ctx ends.
func newLanes(ctx context.Context, limit int) *lanes {
	s := &lanes{limit: limit, all: map[offsetslog.TopicPartition]*lane{}}
	s.isReady.L, s.hasRoom.L = &s.mu, &s.mu
	context.AfterFunc(ctx, s.close)
	return s
}

func (s *lanes) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, l := range s.all {
		if l.timer != nil {
			l.timer.Stop()
		}
	}
	s.isReady.Broadcast()
	s.hasRoom.Broadcast()
}

// add appends copies of a partition's tasks. The consumer has the same limit, so add waits only if a reset of the
// position has made the consumer forget what is in flight.
func (s *lanes) add(tp offsetslog.TopicPartition, tasks []task) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.all[tp]
	if l == nil {
		l = &lane{}
		s.all[tp] = l
	}
	for l.tasks.len() >= s.limit && !s.closed {
		s.hasRoom.Wait()
	}
	if s.closed {
		return
	}
	l.tasks.push(tasks...)
	if l.tasks.len() == len(tasks) {
		s.scheduleLocked(l)
	}
}

// take waits for a job that is due, and moves it to t. It reports false once the lanes are closed.
func (s *lanes) take(t *task) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.ready.len() == 0 && !s.closed {
		s.isReady.Wait()
	}
	if s.closed {
		return false
	}
	var l *lane
	s.ready.pop(&l)
	l.tasks.pop(t)
	s.scheduleLocked(l)
	s.hasRoom.Signal()
	return true
}

// scheduleLocked follows each change of a lane's first job.
func (s *lanes) scheduleLocked(l *lane) {
	if l.tasks.len() == 0 {
		return
	}
	if due := l.tasks.first().due; due.IsZero() || time.Until(due) <= 0 {
		s.readyLocked(l)
	} else {
		l.timer = time.AfterFunc(time.Until(due), func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.readyLocked(l)
		})
	}
}

func (s *lanes) readyLocked(l *lane) {
	s.ready.push(l)
	s.isReady.Signal()
}

// fifo is a queue that reuses its memory.
type fifo[T any] struct {
	items []T // those below head are zero
	head  int
}

func (q *fifo[T]) len() int { return len(q.items) - q.head }

func (q *fifo[T]) first() *T { return &q.items[q.head] }

func (q *fifo[T]) push(items ...T) {
	if q.head >= q.len() {
		n := copy(q.items, q.items[q.head:])
		clear(q.items[q.head:])
		q.items, q.head = q.items[:n], 0
	}
	q.items = append(q.items, items...)
}

func (q *fifo[T]) pop(to *T) {
	var zero T
	*to, *q.first() = *q.first(), zero
	q.head++
}
