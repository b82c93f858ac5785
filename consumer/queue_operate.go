package consumer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/txn"
)

// This file has an operator's calls on a Queue. They need only its Topic and Group, and it may be running.

// QueueStats are the counts of a Queue. They leave out transaction markers, and the aborted records before the first open
// transaction.
type QueueStats struct {
	// Depth counts the jobs from the committed offsets on, including those that wait for a retry.
	Depth int64
	// DeadLetters counts those that SendBack has not sent back.
	DeadLetters int64
}

// Stats counts the jobs and the dead letters of the queue.
func (q Queue) Stats(ctx context.Context, dir *seglog.Dir, store Coordinator) (stats QueueStats, err error) {
	jobs, retries := (&queueRun{Queue: q, dir: dir}).partitions()
	stats.Depth, err = countUnread(ctx, dir, store, q.Group, append(jobs, retries...))
	if err == nil {
		stats.DeadLetters, err = countUnread(ctx, dir, store, q.DeadLetterTopic(), []offsetslog.TopicPartition{{Topic: q.DeadLetterTopic()}})
	}
	return stats, q.failure(err)
}

func countUnread(ctx context.Context, dir *seglog.Dir, store Coordinator, group string, of []offsetslog.TopicPartition) (sum int64, _ error) {
	if len(of) == 0 {
		return 0, seglog.ErrNoPartition
	}
	committed, err := store.Fetch(ctx, offsetslog.FetchRequest{Group: group, Partitions: of})
	if err != nil {
		return 0, err
	}
	for _, c := range committed {
		log, err := dir.Hooks().Partition(c.Topic, c.Partition)
		if err != nil {
			return 0, err
		}
		n, err := countFrom(ctx, log, c.Offset)
		if errors.Is(err, seglog.ErrOffsetOutOfRange) { // the queue has just deleted finished retries
			n, err = countFrom(ctx, log, c.Offset)
		}
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// countFrom also counts the records that wait for an open transaction.
func countFrom(ctx context.Context, log *seglog.Log, from int64) (int64, error) {
	stable, err := log.LastStableOffset()
	if err != nil {
		return 0, err
	}
	var decided int64
	if from = within(log, from); from < stable {
		if decided, err = log.Count(ctx, from, &seglog.IterOptions{To: stable}); err != nil {
			return 0, err
		}
	}
	undecided, err := log.Count(ctx, max(from, stable), &seglog.IterOptions{Isolation: seglog.ReadUncommitted})
	return decided + undecided, err
}

func within(log *seglog.Log, offset int64) int64 {
	at := log.Offsets()
	return min(max(offset, at.Start), at.End)
}

// SendBack makes the present dead letters jobs of the queue again, with all their attempts, and returns their number.
// Other groups of Topic do not get them. Each is sent back once, also across crashes: it stays in DeadLetterTopic, and the
// group of the same name commits it.
func (q Queue) SendBack(ctx context.Context, transactions *txn.Coordinator) (sent int64, err error) {
	defer func() { err = q.failure(err) }()
	dir, from := transactions.Dir(), offsetslog.TopicPartition{Topic: q.DeadLetterTopic()}
	dead, err := dir.Hooks().Partition(from.Topic, 0)
	if err != nil {
		return 0, err
	}
	producer, err := transactions.Init(ctx, from.Topic, 0) // it ends the transaction of an earlier call
	if err != nil {
		return 0, err
	}
	committed, err := transactions.Store().Fetch(ctx, offsetslog.FetchRequest{Group: from.Topic, Partitions: []offsetslog.TopicPartition{from}, RequireStable: true})
	if err != nil {
		return 0, err
	} else if committed[0].Err != nil {
		return 0, committed[0].Err
	}
	r := &queueRun{Queue: q, dir: dir, created: make(chan struct{}, 1)}
	if running, found := runningQueues.Load([2]any{dir, from.Topic}); found {
		r = running.(*queueRun)
	}
	for next, end := committed[0].Offset, dead.HighWatermark(); within(dead, next) < end; {
		var n int
		if n, next, err = r.sendBack(ctx, producer, dead, within(dead, next), end); err != nil || n == 0 {
			break
		}
		sent += int64(n)
		waiting.Nudge(r.created)
	}
	return sent, err
}

// sendBack runs one transaction for the first dead letters of a range, and returns their number and the next offset.
func (r *queueRun) sendBack(ctx context.Context, producer *txn.Producer, dead *seglog.Log, from, end int64) (n int, next int64, _ error) {
	const enough = 256 << 10
	defer dead.Hooks().Invalidations().DelayErasures()()
	var jobs []seglog.Record
	size, now := 0, time.Now().UnixMilli()
	for letter, err := range dead.Records(ctx, from, &seglog.IterOptions{To: end}) {
		if err != nil {
			return 0, 0, err
		}
		letter = letter.Clone()
		headers := slices.DeleteFunc(letter.Headers, func(h seglog.Header) bool { return h.Key == HeaderAttempts || h.Key == HeaderError })
		headers = append(headers, seglog.Header{Key: HeaderAttempts, Value: []byte("0")})
		jobs, next = append(jobs, seglog.Record{Timestamp: now, Key: letter.Key, Value: letter.Value, Headers: headers}), letter.Offset+1
		if size += record.SizeUpperBound(jobs[len(jobs)-1:]); size >= enough {
			break
		}
	}
	if len(jobs) == 0 {
		return 0, end, nil
	}
	topic := r.retryPrefix() + strconv.Itoa(maxRetries+firstStage)
	for _, bytes := range []int{0, size} {
		if _, err := r.logFor(topic, bytes); err != nil {
			return 0, 0, err
		}
	}
	tx, err := producer.Begin(ctx)
	if err != nil {
		return 0, 0, err
	}
	if _, err = tx.Append(ctx, topic, 0, jobs...); err == nil {
		done := offsetslog.Commit{TopicPartition: offsetslog.TopicPartition{Topic: r.DeadLetterTopic()}, Offset: next, LeaderEpoch: dead.LeaderEpochAt(next - 1)}
		err = tx.SendOffsets(ctx, r.DeadLetterTopic(), nil, done)
	}
	if err != nil {
		return 0, 0, errors.Join(err, tx.Abort(context.WithoutCancel(ctx)))
	}
	return len(jobs), next, tx.Commit(context.WithoutCancel(ctx))
}

func (q Queue) failure(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("queue %.249s: %w", q.Topic, err)
}
