package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/offsetslog"
)

// Queue works through a topic as a work queue. A job that fails is retried after a delay,
// without holding up the others. After the last attempt it goes to DeadLetterTopic.
//
// Retries wait on disk, in the topics "<Topic>.<Group>.retry.<n>", so attempts and delays
// survive a restart. Each job runs at least once: a crash repeats the attempts that were
// not committed yet, and does not count them.
//
// Once [seglog.Log.Erase] has removed a job's record, no attempt begins, and a running attempt leaves no retry and no
// dead letter. A truncation or the deletion of Topic does the same to first attempts.
// The retries and dead letters that exist stay on disk until you erase them too. If Topic is compacted,
// or has deleted the original record, a waiting retry is stopped only by an erasure in its retry topic.
// Erase waits for a retry or a dead letter that is being written. A job in memory whose record was deleted before an
// erasure in its partition is dropped too, and Events.Overtaken reports it.
//
// The retention of the Dir applies to jobs and dead letters, and to retries only until Run is called. From then on Run
// removes a segment of retries when all of them have finished, and starts new segments often enough that finished
// retries do not stay longer than that retention.
type Queue struct {
	// Topic holds the jobs. Create it before Run, and append a record to add a job.
	Topic string
	// Group names the progress of this queue. Each group gets every job.
	Group string
	// Delays has one entry for each retry. With none, the first failure is final.
	Delays []time.Duration
	// Workers is how many jobs run at a time. Default: 1.
	Workers int
	// MaxInFlight is how many jobs of a partition may start after its oldest unfinished one.
	// They are held in memory. Default: 256, or twice Workers if that is more.
	MaxInFlight int
	// Events are those of the queue's consumer. Overtaken reports jobs that were deleted before they ran.
	// Reset reports a tombstone that expired before it ran; no job runs again because of that.
	Events Events
}

// Job is one attempt at a record. Partition, offset and timestamp are those of the original
// record in every attempt.
type Job struct {
	offsetslog.TopicPartition
	seglog.Record
	// Attempt counts from 1.
	Attempt int
}

// ErrPermanent, wrapped in the error of a job, sends it to the dead letters without a retry.
var ErrPermanent = errors.New("permanent failure")

// RetryAfter returns an error for a job that chooses the delay of its retry, as HTTP's Retry-After does. The delay takes the
// place of the one in Queue.Delays, which still says how many retries there are. No delay holds up a shorter one.
func RetryAfter(delay time.Duration, cause error) error {
	return &retryAfter{min(max(delay, 0), 1<<lastStage*time.Millisecond), cmp.Or(cause, errRetryAfter)}
}

type retryAfter struct {
	delay time.Duration
	error
}

func (e *retryAfter) Unwrap() error { return e.error }

var errRetryAfter = errors.New("the job has asked for a retry")

// DeadLetterTopic returns "<Topic>.<Group>.dead". Its partition 0 gets the jobs that were
// given up, with their key, value and headers, plus HeaderError and the headers beside it.
func (q Queue) DeadLetterTopic() string { return q.Topic + "." + q.Group + ".dead" }

// Run calls work for each job until ctx ends. It then waits for the running jobs, commits,
// and returns nil. An error or a panic of work fails the attempt, unless ctx has ended.
// If the disk is full, Run returns the error of that last commit at once.
//
// Run returns an error if it cannot read a job or store an outcome; the next Run goes on
// there. A second Run of the same queue at the same time returns ErrConcurrent.
//
// Stop the queue before you reset or delete its group. While it runs, that fails with offsetslog.ErrAssigned.
func (q Queue) Run(ctx context.Context, dir *seglog.Dir, store Coordinator, work func(context.Context, Job) error) error {
	r := &queueRun{Queue: q, dir: dir, work: work, finished: make(chan struct{}, 1), created: make(chan struct{}, 1)}
	return q.failure(r.run(ctx, store))
}

const (
	maxRetries = 100 // each takes a partition
	maxWorkers = 1 << 16
	// queueUpkeep is how often a queue looks for new partitions and deletes finished retries.
	queueUpkeep = 5 * time.Second
)

func (r *queueRun) complete() error {
	refuse := func(field string, value any, want string) error {
		return &seglog.OptionError{Field: field, Value: fmt.Sprintf("%.100s", fmt.Sprint(value)), Want: want}
	}
	switch {
	case r.work == nil:
		return refuse("work", nil, "a function")
	case r.Group == "":
		return ErrNoGroup
	case len(r.Delays) > maxRetries:
		return refuse("Delays", fmt.Sprint("a list of ", len(r.Delays)), fmt.Sprint("at most ", maxRetries))
	case len(r.Delays) > 0 && slices.Min(r.Delays) < 0:
		return refuse("Delays", slices.Min(r.Delays), "0 or above")
	case r.Workers < 0 || r.Workers > maxWorkers:
		return refuse("Workers", r.Workers, fmt.Sprintf("0 to %d", maxWorkers))
	case r.MaxInFlight < 0 || r.MaxInFlight > 2*maxWorkers:
		return refuse("MaxInFlight", r.MaxInFlight, fmt.Sprintf("0 to %d", 2*maxWorkers))
	case partitionCounts(r.dir)[r.Topic] == 0:
		return fmt.Errorf("%w: create the topic first", seglog.ErrNoPartition)
	}
	r.Workers, r.MaxInFlight = max(1, r.Workers), cmp.Or(r.MaxInFlight, max(256, 2*r.Workers))
	return nil
}

// runningQueues has the *queueRun of each Run under way. Two would both do every job.
var runningQueues sync.Map

// queueRun is one call of Run. One goroutine polls, the workers take the jobs that are due, and one goroutine commits.
type queueRun struct {
	Queue
	dir      *seglog.Dir
	work     func(context.Context, Job) error
	consumer *Consumer
	waiting  *lanes
	finished chan struct{} // there is something to commit
	created  chan struct{} // there is a new retry topic
	resizing sync.Mutex    // held while the options of a topic are changed
	running  sync.WaitGroup
}

// task is a job, and the record in Topic or in a retry topic that it came from.
type task struct {
	Job
	due      time.Time
	rest     time.Duration // of a chosen delay, after `due`
	failure  string        // of the last attempt
	revision string        // see headerRevision
	from     *Batch        // without its records
	offset   int64
}

func (r *queueRun) run(outer context.Context, store Coordinator) (err error) {
	if err := r.complete(); err != nil {
		return err
	}
	key := [2]any{r.dir, r.DeadLetterTopic()}
	if _, taken := runningQueues.LoadOrStore(key, r); taken {
		return fmt.Errorf("%w: the queue is running already; raise Workers instead", ErrConcurrent)
	}
	defer runningQueues.Delete(key)
	opts := AppOptions(r.Group, store)
	opts.Events = r.Events
	opts.MaxInFlight, opts.AutoCommitInterval = r.MaxInFlight, time.Hour
	r.consumer, err = New(r.dir, opts)
	if err != nil {
		return err
	}
	r.consumer.ownsCommits, r.consumer.owner = true, "queue of "+r.Topic
	defer func() {
		if err = errors.Join(err, r.consumer.Close()); err == nil {
			r.deleteLastFinished(outer, store)
		}
	}()
	if err := r.prepareTopics(); err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(outer)
	r.waiting = newLanes(ctx, r.MaxInFlight)
	for range r.Workers {
		r.running.Go(func() { stop(r.serve(ctx)) })
	}
	r.running.Go(func() { stop(r.keepUp(ctx)) })
	stop(r.poll(ctx))
	r.running.Wait()
	if cause := context.Cause(ctx); !errors.Is(cause, context.Cause(outer)) && !errors.Is(cause, outer.Err()) {
		return cause
	}
	return nil
}

func (r *queueRun) poll(ctx context.Context) error {
	var tasks []task
	var buf recordBuffer
	for {
		batches, err := r.consumer.pollInto(ctx, &buf)
		if err != nil {
			return err
		}
		for _, b := range batches {
			records := b.Records
			b.Records = nil // so that a waiting job keeps no others in memory
			tasks = slices.Grow(tasks[:0], len(records))[:len(records)]
			for i := range records {
				r.fill(&tasks[i], &b, &records[i])
			}
			r.waiting.add(b.TopicPartition, tasks)
			clear(tasks)
		}
	}
}

func (r *queueRun) serve(ctx context.Context) error {
	for t := new(task); r.waiting.take(t) && ctx.Err() == nil; *t = (task{}) {
		if removed, err := r.isRemoved(ctx, t); err != nil {
			return err
		} else if !removed && !r.comesAgain(t) {
			if err := r.do(ctx, t); err == errInterrupted {
				return nil
			} else if err != nil {
				return err
			}
		}
		if err := t.from.complete(t.offset); err != nil && !errors.Is(err, ErrStale) {
			return err
		}
		waiting.Nudge(r.finished)
	}
	return nil
}

var errInterrupted = errors.New("the queue has stopped during the attempt")

// do runs a job and stores its outcome, or passes it on to wait for the rest of its delay.
func (r *queueRun) do(ctx context.Context, t *task) error {
	if t.rest > 0 {
		if left := time.Until(t.due.Add(t.rest)); left > 0 {
			return r.putBack(ctx, t, t.Attempt-1, stageFor(left))
		}
	}
	failure := r.attempt(ctx, &t.Job)
	switch {
	case failure == nil:
		return nil
	case ctx.Err() != nil:
		return errInterrupted
	}
	t.failure = fmt.Sprintf("%.2000v", failure)
	return r.putBack(ctx, t, t.Attempt, r.placeFor(t.Attempt, failure))
}

// comesAgain reports whether the consumer reads the task's record once more. A reset of its position forgets the jobs in
// flight, and goes back to the first unfinished one that the log has.
func (r *queueRun) comesAgain(t *task) bool {
	if t.from.safe.Generation() == t.from.generation {
		return false
	}
	log := r.consumer.current(t.from.TopicPartition, nil).Log
	return log != nil && t.offset >= log.Start()
}

// isRemoved reports whether the task's record was erased or replaced, or the original record of a retry was erased.
func (r *queueRun) isRemoved(ctx context.Context, t *task) (bool, error) {
	removed, deleted, err := r.consumer.isRemoved(ctx, t.from.TopicPartition, t.from.origin, t.offset)
	if deleted {
		r.consumer.reportOvertaken(t.from.TopicPartition, t.offset, t.offset+1)
	}
	if removed || err != nil || t.from.Topic == r.Topic {
		return removed, err
	}
	original, err := r.consumer.awaitLog(ctx, t.TopicPartition)
	if err != nil { // a retry does not need its original partition
		return false, waiting.Err(ctx)
	}
	if !original.Hooks().Invalidations().HasErased(t.Offset) {
		return false, nil
	}
	replaced, recreated := original.ReplacedSince(t.revision) // then another record has had that offset
	return !recreated && t.Offset < replaced, nil
}

func (r *queueRun) attempt(ctx context.Context, job *Job) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return r.work(ctx, Job{job.TopicPartition, job.Clone(), job.Attempt}) // a retry gets the record as it was
}

// keepUp commits as fast as the disk allows, so that a crash repeats little.
func (r *queueRun) keepUp(ctx context.Context) error {
	tick := time.NewTicker(queueUpkeep)
	defer tick.Stop()
	err := r.upkeep(ctx)
	for err == nil || errors.Is(err, ErrStale) {
		select {
		case <-r.finished:
			err = r.consumer.CommitSync(ctx, nil)
		case <-tick.C:
			err = r.upkeep(ctx)
		case <-r.created:
			err = r.upkeep(ctx)
		case <-ctx.Done():
			return nil
		}
	}
	return err
}
