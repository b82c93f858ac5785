package consumer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/topicconfig"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
)

// The headers that a Queue adds to a retry or a dead letter. Numbers are decimal text.
const (
	HeaderError     = headerPrefix + "error"     // why the last attempt failed; at most 2,000 characters
	HeaderAttempts  = headerPrefix + "attempts"  // how many attempts failed
	HeaderTopic     = headerPrefix + "topic"     // of the original record
	HeaderPartition = headerPrefix + "partition" // of the original record
	HeaderOffset    = headerPrefix + "offset"    // of the original record
	HeaderTimestamp = headerPrefix + "timestamp" // of the original record

	headerDue      = headerPrefix + "due"      // of a retry, in milliseconds since the epoch
	headerRest     = headerPrefix + "rest"     // of a retry: the milliseconds that it must wait after that, if any
	headerRevision = headerPrefix + "revision" // of the original partition, at which it had the original record
	headerVersion  = headerPrefix + "version"
	headerPrefix   = "seglog.queue."
)

func (q Queue) retryPrefix() string { return topicconfig.RetryPrefix(q.Topic, q.Group) }

// partitions lists those of Topic and of the retry topics. The latter include what a run with
// more Delays has left.
func (r *queueRun) partitions() (jobs, retries []offsetslog.TopicPartition) {
	for _, tp := range partitionsOf(r.dir) {
		if n, ok := strings.CutPrefix(tp.Topic, r.retryPrefix()); ok && strings.Trim(n, "0123456789") == "" {
			retries = append(retries, tp)
		} else if tp.Topic == r.Topic {
			jobs = append(jobs, tp)
		}
	}
	return jobs, retries
}

func (r *queueRun) prepareTopics() error {
	topics := []string{r.DeadLetterTopic()}
	for n := range r.Delays {
		topics = append(topics, r.retryPrefix()+strconv.Itoa(n+1))
	}
	_, retries := r.partitions()
	for _, tp := range retries {
		topics = append(topics, tp.Topic)
	}
	for _, topic := range topics {
		if _, err := r.logFor(topic, 0); err != nil {
			return err
		}
	}
	return nil
}

// prepareStage creates the retry topic of a stage at its first use, and has the consumer read it.
func (r *queueRun) prepareStage(topic string) error {
	if r.dir.Incarnation(topic, 0).Serial != 0 {
		return nil
	}
	_, err := r.logFor(topic, 0)
	waiting.Nudge(r.created)
	return err
}

// logFor returns the log of a retry or dead-letter topic, set up so that it loses no job and
// takes a batch of so many bytes. A job that just fitted its topic grows by the headers.
func (r *queueRun) logFor(topic string, bytes int) (*seglog.Log, error) {
	r.resizing.Lock()
	defer r.resizing.Unlock()
	o := r.dir.TopicOptions(topic)
	if bytes == 0 || int64(bytes) > min(int64(o.MaxMessageBytes), o.SegmentBytes) {
		if topic != r.DeadLetterTopic() || o.CleanupPolicy.Compacts() {
			o.CleanupPolicy = seglog.CleanupNone
		}
		if topic != r.DeadLetterTopic() {
			o.SegmentAge = r.retrySegmentAge(o)
		}
		o.MaxBytes, o.Compression, o.CompressionLevel = 0, record.None, 0
		o.MaxMessageBytes = max(o.MaxMessageBytes, bytes)
		o.SegmentBytes = max(min(o.SegmentBytes, seglog.AppOptions().SegmentBytes), int64(o.MaxMessageBytes))
		if err := r.dir.SetTopicOptions(topic, o); err != nil {
			return nil, err
		}
	}
	return r.dir.EnsurePartition(topic, 0)
}

// retrySegmentAge returns the SegmentAge for a retry topic with the options o. A finished retry stays on the disk
// until all in its segment have finished. They have the same delay, so that takes about the segment's age.
func (r *queueRun) retrySegmentAge(o seglog.Options) time.Duration {
	age := o.SegmentAge
	for _, retention := range []time.Duration{o.RetentionTime, r.dir.TopicOptions(r.Topic).RetentionTime} {
		if retention >= 0 {
			age = min(age, max(retention/4, queueUpkeep))
		}
	}
	return age
}

// upkeep takes on new partitions and deletes the retries that are committed.
func (r *queueRun) upkeep(ctx context.Context) error {
	jobs, retries := r.partitions()
	if err := r.consumer.Assign(ctx, append(jobs, retries...)...); err != nil || len(retries) == 0 {
		return err
	}
	committed, err := r.consumer.Committed(ctx, retries...)
	if err != nil {
		return err
	}
	return r.deleteFinished(committed)
}

// deleteLastFinished deletes the retries that have finished since the last upkeep, when the consumer is closed.
// After a failure the next Run deletes them.
func (r *queueRun) deleteLastFinished(ctx context.Context, store Coordinator) {
	_, retries := r.partitions()
	if len(retries) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), queueUpkeep)
	defer cancel()
	if committed, err := store.Fetch(ctx, offsetslog.FetchRequest{Group: r.Group, Partitions: retries, RequireStable: true}); err == nil {
		_ = r.deleteFinished(committed)
	}
}

func (r *queueRun) deleteFinished(committed []offsetslog.Fetched) error {
	for _, c := range committed {
		log, err := r.dir.Partition(c.Topic, c.Partition)
		if err == nil && c.Err == nil {
			err = deleteUnheld(log, c.Offset)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// deleteUnheld deletes the records below an offset, except those that a group holds.
func deleteUnheld(log *seglog.Log, offset int64) error {
	for _, h := range log.Holds() {
		if h.Group {
			offset = min(offset, h.Offset)
		}
	}
	at := log.Offsets()
	if offset == at.End { // DeleteBefore keeps the active segment, unless the disk is full
		if _, err := log.Roll(); err != nil && !errors.Is(err, seglog.ErrNoSpace) {
			return err
		}
	}
	if offset <= at.Start {
		return nil
	}
	return log.DeleteBefore(offset)
}

// wait says where a job waits, and for how long. It is zero for a dead letter.
type wait struct {
	lane        int // the number of the retry topic
	delay, rest time.Duration
}

// All jobs of a retry topic have the same delay, so none holds up a shorter one. A chosen delay is therefore waited out in
// stages. The retry topic maxRetries+n has the delay of 2^n milliseconds.
const firstStage, lastStage = 4, 40

// stageFor returns the longest stage within a delay, or the first.
func stageFor(delay time.Duration) wait {
	n := min(max(bits.Len64(uint64(delay.Milliseconds()))-1, firstStage), lastStage)
	stage := time.Millisecond << n
	return wait{maxRetries + n, stage, max(delay-stage, 0)}
}

// placeFor returns where a job goes after a failed attempt.
func (r *queueRun) placeFor(attempt int, failure error) wait {
	var chosen *retryAfter
	switch {
	case attempt > len(r.Delays) || errors.Is(failure, ErrPermanent):
		return wait{}
	case errors.As(failure, &chosen):
		return stageFor(chosen.delay)
	}
	return wait{lane: attempt, delay: r.Delays[attempt-1]}
}

// putBack stores a job that has failed some attempts for its next one, or as a dead letter. It is on disk before the task
// is committed. It stores nothing for a job that was removed while it ran.
func (r *queueRun) putBack(ctx context.Context, t *task, attempts int, w wait) error {
	endDelay := r.consumer.delayErasuresOf(t.from.TopicPartition, t.TopicPartition)
	defer endDelay()
	if removed, err := r.isRemoved(ctx, t); removed || err != nil {
		return err
	}
	job := t.Job
	rec := seglog.Record{Key: job.Key, Value: job.Value, Headers: slices.Clip(job.Headers)}
	add := func(key string, value any) {
		rec.Headers = append(rec.Headers, seglog.Header{Key: key, Value: fmt.Append(nil, value)})
	}
	add(HeaderError, t.failure)
	add(HeaderAttempts, attempts)
	add(HeaderTopic, job.Topic)
	add(HeaderPartition, job.Partition)
	add(HeaderOffset, job.Offset)
	add(HeaderTimestamp, job.Timestamp)
	if log, err := r.dir.Partition(t.Topic, t.Partition); err == nil && t.from.Topic == r.Topic {
		t.revision = log.Revision(t.Offset + 1)
	}
	add(headerRevision, t.revision)
	add(headerVersion, 1)
	topic := r.DeadLetterTopic()
	if w.lane > 0 {
		topic = r.retryPrefix() + strconv.Itoa(w.lane)
		now := time.Now()
		rec.Timestamp = now.UnixMilli()
		add(headerDue, now.Add(w.delay).Add(time.Millisecond-1).UnixMilli())
	}
	if w.rest > 0 {
		add(headerRest, (w.rest + time.Millisecond - 1).Milliseconds())
	}
	if w.lane > maxRetries {
		if err := r.prepareStage(topic); err != nil {
			return err
		}
	}
	records := []seglog.Record{rec}
	log, err := r.logFor(topic, record.SizeUpperBound(records))
	if err == nil {
		always := seglog.SyncAlways // an operator can change the topic's policy at any time
		_, err = log.Append(records, &seglog.AppendOptions{Sync: &always})
	}
	var written *seglog.UnconfirmedError
	if errors.As(err, &written) { // if Run ended here, the next one would store the job a second time
		endDelay()
		return written.Wait(ctx)
	}
	return err
}

// fill makes the zero task t that of a record, which undoes putBack. A dead letter that is appended to Topic again starts afresh.
func (r *queueRun) fill(t *task, b *Batch, rec *seglog.Record) {
	t.from, t.offset = b, rec.Offset
	t.Topic, t.Partition, t.Attempt = r.Topic, b.Partition, 1
	t.Record = *rec
	t.Headers = nil
	for _, h := range rec.Headers {
		if !strings.HasPrefix(h.Key, headerPrefix) {
			t.Headers = append(t.Headers, h)
			continue
		}
		if h.Key == HeaderError {
			t.failure = string(h.Value)
		} else if h.Key == headerRevision && b.Topic != r.Topic {
			t.revision = string(h.Value)
		}
		n, err := strconv.ParseInt(string(h.Value), 10, 64)
		if err != nil || b.Topic == r.Topic {
			continue
		}
		switch h.Key {
		case HeaderAttempts:
			t.Attempt = int(min(max(n, 0), math.MaxInt16)) + 1
		case HeaderPartition:
			t.Partition = int32(n)
		case HeaderOffset:
			t.Offset = n
		case HeaderTimestamp:
			t.Timestamp = n
		case headerRest:
			t.rest = time.Duration(min(n, 1<<lastStage)) * time.Millisecond
		case headerDue:
			// If the clock has stepped back since, the job waits for its delay once more at most.
			due, now := time.UnixMilli(n), time.Now()
			t.due = now.Add(min(due.Sub(now), due.Sub(time.UnixMilli(rec.Timestamp))))
		}
	}
}
