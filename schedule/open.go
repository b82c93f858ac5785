package schedule

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/latest"
	"github.com/seglog/seglog/txn"
)

// This file has the life of a Scheduler, and follows its topic through repairs and deletions.

const (
	// openWait limits how long Open waits for the jobs that are due.
	openWait = 5 * time.Second
	// afterError is the pause before the topic is read again.
	afterError = time.Second
)

// Scheduler keeps the jobs of a Dir, and delivers them. All methods may be called from any goroutine.
type Scheduler struct {
	dir          *seglog.Dir
	transactions *txn.Coordinator
	logger       *slog.Logger

	life    context.Context
	close   func()
	turn    chan struct{} // is full while `current` changes
	current atomic.Pointer[waitingJobs]
	opened  chan struct{} // `current` has a new value
}

// inUse has a key for each Dir with an open Scheduler. A second one would fence the first.
var inUse sync.Map

// Open returns the scheduler of a coordinator's Dir, which can have only one: a second gets seglog.ErrLocked. It reads the
// jobs that wait, and delivers those that are due. If that takes more than five seconds, it continues in the background.
//
// Open creates nothing. Damage to Topic does not fail it, so that Dir.Repair can run: the Dir's logger and health report that,
// and the calls return the error. Close the Scheduler before the coordinator.
func Open(transactions *txn.Coordinator) (*Scheduler, error) {
	if transactions == nil {
		return nil, &seglog.OptionError{Field: "transactions", Value: "nil", Want: "an open coordinator"}
	}
	dir := transactions.Dir()
	if _, taken := inUse.LoadOrStore(weak.Make(dir), nil); taken {
		return nil, fmt.Errorf("open the scheduler: %w: the Dir has a Scheduler already; share that one, or close it first", seglog.ErrLocked)
	}
	life, stop := context.WithCancel(context.Background())
	s := &Scheduler{
		dir: dir, transactions: transactions, life: life, turn: make(chan struct{}, 1), opened: make(chan struct{}, 1),
		logger: dir.Hooks().ReportingLogger(dir.Options().Logger).With("dir", dir.Path()),
	}
	var supervising sync.WaitGroup
	s.close = sync.OnceFunc(func() {
		stop()
		supervising.Wait()
		s.turn <- struct{}{}
		s.drop()
		<-s.turn
		inUse.Delete(weak.Make(dir))
	})
	w, err := s.waiting(life, false)
	s.reportTopic(err)
	if w != nil {
		w.view.AwaitOverdue(openWait)
	}
	supervising.Go(s.supervise)
	return s, nil
}

// Close waits for a running delivery. The jobs stay in the directory. Later calls return seglog.ErrClosed, and a second
// Close does nothing.
func (s *Scheduler) Close() error {
	s.close()
	return nil
}

// waitingJobs is the view of one Log of Topic. A repair gives the partition another Log.
type waitingJobs struct {
	*Scheduler
	log  *seglog.Log
	view *latest.View[struct{}]
	// state is the view's latest, for health checks, which must not wait.
	state    atomic.Pointer[latest.State[struct{}]]
	untimed  *row          // the job without a time that is reported, or nil
	producer *txn.Producer // nil until the first delivery, and after an error
}

func (w *waitingJobs) isOpen() bool { return w != nil && !w.log.Hooks().Invalidations().Closed() }

// waiting returns the view of the topic's present Log. If there is no such topic, it returns nil or creates it.
func (s *Scheduler) waiting(ctx context.Context, create bool) (*waitingJobs, error) {
	if w := s.current.Load(); w.isOpen() {
		return w, nil
	}
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if s.life.Err() != nil {
		return nil, seglog.ErrClosed
	} else if w := s.current.Load(); w.isOpen() {
		return w, nil
	}
	s.drop()
	log, err := s.openLog(create)
	if log == nil {
		return nil, err
	}
	w := &waitingJobs{Scheduler: s, log: log}
	w.view, err = latest.Open(ctx, log, latest.Options[struct{}]{
		Name: "scheduler", Interval: afterError, Logger: s.logger, OnChange: w.note, OnDue: w.deliver, MaxDue: jobsAtOnce,
	})
	if err != nil {
		return nil, err
	}
	s.current.Store(w)
	select {
	case s.opened <- struct{}{}:
	default:
	}
	return w, nil
}

func (s *Scheduler) drop() {
	if w := s.current.Swap(nil); w != nil {
		_ = w.view.Close() // only a snapshot can fail
		w.state.Store(nil)
	}
}

// openLog first stores the topic's settings in the directory, so that they outrank the defaults of every later start.
func (s *Scheduler) openLog(create bool) (*seglog.Log, error) {
	if _, err := s.dir.Partition(Topic, 0); errors.Is(err, seglog.ErrNoPartition) && !create {
		return nil, nil
	}
	settings := map[string]string{
		"retention.ms": "-1", "retention.bytes": "-1", "seglog.max.bytes": "-1", "segment.bytes": "16777216", "max.message.bytes": "16777216",
	}
	stored := s.dir.TopicSettings(Topic)
	maps.DeleteFunc(settings, func(key, _ string) bool { return stored[key] != "" }) // an operator may have changed them
	compacts := s.dir.TopicOptions(Topic).CleanupPolicy == seglog.CleanupCompact
	if _, fixed := s.dir.Options().Topics[Topic]; fixed && !compacts {
		return nil, &seglog.OptionError{Field: "DirOptions.Topics", Value: "set for " + Topic, Want: "no such entry, or one with CleanupCompact"}
	} else if !fixed && (len(settings) > 0 || !compacts) {
		settings["cleanup.policy"] = "compact"
		if err := s.dir.UpdateTopicSettings(Topic, settings); err != nil {
			return nil, err
		}
	}
	if create {
		return s.dir.EnsurePartition(Topic, 0)
	}
	return s.dir.Partition(Topic, 0)
}

// supervise opens the view again after its Log was closed, and reports while it cannot be read.
func (s *Scheduler) supervise() {
	for s.life.Err() == nil {
		var failed <-chan struct{}
		w, err := s.waiting(s.life, false)
		if w != nil {
			failed = w.view.Failed()
			_, err = w.view.State(s.life)
		}
		s.reportTopic(err)
		if err != nil {
			_ = waiting.Sleep(s.life, afterError)
			continue
		}
		select {
		case <-failed:
		case <-s.opened:
		case <-s.life.Done():
		}
	}
}

// reportTopic reports why the topic cannot be read, or ends that report.
func (s *Scheduler) reportTopic(err error) {
	c := condition.Condition{Cause: condition.Logged, Subject: Topic, Level: slog.LevelError, Lasts: func() bool { return s.life.Err() == nil }}
	if err == nil {
		c.Clear(s.logger)
	} else if s.life.Err() == nil && !errors.Is(public(err), seglog.ErrClosed) { // a repair closes it only for a while
		c.Raise(s.logger, "no job is delivered, because the topic "+Topic+" cannot be read", "cause", err)
	}
}

// excludeErasures waits until no erasure runs in the topic, and keeps the next from starting until `end` is called. A caller
// that copies a job needs that, because an erasure ignores the records that are appended while it runs.
func (w *waitingJobs) excludeErasures(ctx context.Context) (end func(), err error) {
	for log := w.log.Hooks().Invalidations(); err == nil; err = waiting.Sleep(ctx, 5*time.Millisecond) {
		end = log.DelayErasures()
		if !log.Erasing() {
			return end, nil
		}
		end()
	}
	return nil, err
}
