package share

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/record"
)

// This file writes the dead letters of KIP-1191. When a record is rejected or reaches the delivery limit, the
// Coordinator appends a new record to the group's dead-letter topic. The new record describes the failed
// record, and is called the dead letter, or letter for short. The names and values of its headers are the same
// as in Kafka 4.4.

// enableDeadLetters is the topic setting that allows a topic to receive dead letters.
const enableDeadLetters = "errors.deadletterqueue.group.enable"

const (
	// maxLetters is how many dead letters are written for one partition before the next partition has its
	// turn.
	maxLetters = 500
	// letterBytes is the size in bytes at which a batch of dead letters is appended.
	letterBytes = 256 << 10
	// letterPause is the pause after a failure that may be temporary, such as a full disk.
	letterPause = time.Second
)

// deadLetters lists the share-partitions that have records in the state "archiving".
type deadLetters struct {
	mu      sync.Mutex
	pending []*partition
	ready   chan struct{}

	written, dropped atomic.Int64
}

func (d *deadLetters) add(p *partition) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Contains(d.pending, p) {
		d.pending = append(d.pending, p)
	}
	select {
	case d.ready <- struct{}{}:
	default:
	}
}

func (d *deadLetters) take() (all []*partition) {
	d.mu.Lock()
	defer d.mu.Unlock()
	all, d.pending = d.pending, nil
	return all
}

// DeadLetters returns two counts since Open. The result `written` counts the dead letters that were written.
// The result `dropped` counts the records that were archived without a dead letter, because their group's
// dead-letter topic was missing or refused the letter.
func (c *Coordinator) DeadLetters() (written, dropped int64) {
	return c.deadLetters.written.Load(), c.deadLetters.dropped.Load()
}

// GivenUp counts the records that have reached their group's delivery limit since Open, with or without a dead letter.
func (c *Coordinator) GivenUp() int64 { return c.givenUp.Load() }

// writeDeadLetters runs in the background until the Coordinator is closed. It calls Coordinator.archive for
// each partition in c.deadLetters.
func (c *Coordinator) writeDeadLetters() {
	for failing := false; ; {
		select {
		case <-c.running.Done():
			return
		case <-c.deadLetters.ready:
		}
		var failed error
		progressed := false
		for _, p := range c.deadLetters.take() {
			if err := c.archive(p); err != nil {
				failed = err
				c.deadLetters.add(p)
			} else {
				progressed = true
			}
		}
		stuck := condition.Condition{Cause: condition.Logged, Subject: "dead letters", Level: slog.LevelError}
		if failed == nil {
			stuck.Clear(c.opts.Logger)
		} else if !failing && c.running.Err() == nil {
			stuck.Raise(c.opts.Logger, "cannot write dead letters, and keeps trying", "cause", failed)
		}
		if failing = failed != nil; failing && !progressed {
			_ = waiting.Sleep(c.running, letterPause)
		}
	}
}

// errUndeliverable marks a failure that a retry cannot fix. Like Kafka, the coordinator then archives the
// records without dead letters, so that the group can continue.
var errUndeliverable = errors.New("the dead-letter topic cannot be used")

// archive writes dead letters for up to maxLetters records of p that are in the state "archiving". It archives
// those records once the letters are on disk. After a crash between these two steps, the letters are written
// again.
func (c *Coordinator) archive(p *partition) error {
	if p.lock() != nil {
		return nil
	}
	var due []span
	n, resets := int64(0), p.resets
	for _, s := range p.spans {
		if s.state == archiving && n < maxLetters {
			s.last = min(s.last, s.first+maxLetters-n-1)
			due, n = append(due, s), n+s.len()
		}
	}
	p.mu.Unlock()
	if n == 0 {
		return nil
	}
	written, err := c.send(p, due)
	switch c.deadLetters.written.Add(written); {
	case errors.Is(err, errUndeliverable):
		c.deadLetters.dropped.Add(n - written)
		c.opts.Logger.Error("archived records without dead letters", "group", p.group, "topic", c.topics.Name(p.TopicID), "partition", p.Number,
			"first_offset", due[0].first, "records", n-written, "cause", err)
	case err != nil:
		return err
	}
	if p.lock() != nil {
		return nil
	}
	defer p.mu.Unlock()
	for i := 0; i < len(due) && p.resets == resets; i++ {
		spans := p.between(due[i].first, due[i].last)
		for j := range spans {
			spans[j].become(archived)
		}
	}
	if p.saveOrLog(); slices.ContainsFunc(p.spans, func(s span) bool { return s.state == archiving }) {
		c.deadLetters.add(p)
	}
	return nil
}

func undeliverable(format string, args ...any) error {
	return fmt.Errorf("%w: %s", errUndeliverable, fmt.Sprintf(format, args...))
}

// CheckDeadLetterTopic returns an error that explains why the topic cannot receive dead letters now, or nil
// if it can. A missing topic is not an error if Options.CreateTopic is set.
func (c *Coordinator) CheckDeadLetterTopic(name string) error {
	_, partitions := c.topics.Lookup(name)
	switch {
	case name == "":
		return undeliverable("the group has none any more")
	case strings.HasPrefix(name, "__"):
		return undeliverable("the name %.249q begins with __", name)
	case !c.opts.AnyDeadLetterName && !strings.HasPrefix(name, c.opts.DeadLetterPrefix):
		return undeliverable("the name %.249q does not begin with %q (errors.deadletterqueue.topic.name.prefix)", name, c.opts.DeadLetterPrefix)
	case partitions == 0 && c.opts.CreateTopic == nil:
		return undeliverable("topic %.249q does not exist", name)
	case partitions > 0 && !strings.EqualFold(strings.TrimSpace(c.dir.TopicSettings(name)[enableDeadLetters]), "true"):
		return undeliverable("topic %q lacks the setting %s=true", name, enableDeadLetters)
	}
	return nil
}

// target returns the log that gets the dead letters for the source partition with the number `source`. The
// log is a partition of the dead-letter topic `name`.
func (c *Coordinator) target(name string, source int32) (*seglog.Log, error) {
	_, partitions := c.topics.Lookup(name)
	if err := c.CheckDeadLetterTopic(name); err != nil {
		return nil, err
	}
	if partitions == 0 {
		var err error
		// CreateTopic can be nil here only if the topic was created between the call of Lookup and the check
		// above.
		if c.opts.CreateTopic != nil {
			err = c.opts.CreateTopic(name, map[string]string{enableDeadLetters: "true"})
		}
		if _, partitions = c.topics.Lookup(name); partitions == 0 && (seglog.KafkaErrorOf(err).Retriable || errors.As(err, new(*fs.PathError))) {
			return nil, err
		} else if partitions == 0 {
			return nil, undeliverable("topic %.249q cannot be created: %v", name, err)
		}
	}
	log, err := c.dir.Hooks().Partition(name, source%partitions)
	if errors.Is(err, seglog.ErrNoPartition) {
		return nil, undeliverable("%v", err)
	}
	return log, err
}

// send writes the dead letters of the spans, and returns how many of them are on disk.
func (c *Coordinator) send(p *partition, due []span) (written int64, err error) {
	set := c.Settings(p.group)
	target, err := c.target(set.DeadLetterTopic, p.Number)
	if err != nil {
		return 0, err
	}
	src, err := c.source(p.Partition)
	if src.topic == "" || errors.Is(err, seglog.ErrNoPartition) {
		return 0, fmt.Errorf("%w: the source is deleted", errUndeliverable)
	} else if err != nil {
		return 0, err
	}
	endDelay := src.log.Hooks().Invalidations().DelayErasures()
	defer endDelay()
	w := letterWriter{log: target}
	for _, s := range due {
		next := s.first
		if set.CopyRecords {
			if next, err = c.copyRecords(&w, p, src, s); err != nil {
				return 0, err
			}
		}
		for ; next <= s.last; next++ {
			w.add(p.letter(src.topic, s, next))
		}
	}
	w.flush()
	endDelay()
	// Sync even with SyncNever. Without this sync, a power loss could keep the archived state of the records
	// and lose their letters.
	if w.err == nil {
		w.err = target.SyncLocal(w.end)
	}
	if w.err != nil {
		return 0, w.err
	}
	return w.written, w.refusal
}

// copyRecords adds to w the letters for the span's records, with each record's key and value. A record that
// is deleted or damaged gets a letter with only the headers. copyRecords may stop before the end of the span.
// It returns the first offset for which it has added no letter, and the caller adds the rest.
func (c *Coordinator) copyRecords(w *letterWriter, p *partition, src source, s span) (next int64, err error) {
	next = s.first
	from := max(s.first, src.log.Offsets().Start)
	if from > s.last {
		return next, nil
	}
	for r, err := range src.log.Records(c.running, from, &seglog.IterOptions{To: s.last + 1, Isolation: seglog.ReadLogEnd, SkipDamaged: true}) {
		if err != nil && !errors.Is(err, seglog.ErrCorrupt) && !errors.Is(err, seglog.ErrOffsetOutOfRange) {
			return next, err
		} else if err != nil || r.Offset < next {
			continue
		}
		for ; next < r.Offset; next++ {
			w.add(p.letter(src.topic, s, next))
		}
		letter := p.letter(src.topic, s, next)
		letter.Key, letter.Value = slices.Clone(r.Key), slices.Clone(r.Value)
		w.add(letter)
		next++
	}
	return next, nil
}

func (p *partition) letter(topic string, s span, offset int64) seglog.Record {
	header := func(name, value string) record.Header {
		return record.Header{Key: "__dlq.errors." + name, Value: []byte(value)}
	}
	message := "Offset delivery count exceeded the threshold."
	if s.rejected {
		message = "Offset rejected by client."
	}
	return seglog.Record{Timestamp: time.Now().UnixMilli(), Headers: []record.Header{
		header("topic", topic), header("partition", strconv.Itoa(int(p.Number))), header("offset", strconv.FormatInt(offset, 10)),
		header("group", p.group), header("delivery.count", strconv.Itoa(int(s.count))), header("message", message),
	}}
}

// letterWriter appends letters in batches. After an error it does nothing.
type letterWriter struct {
	log     *seglog.Log
	letters []seglog.Record
	bytes   int

	end, written int64
	err, refusal error
}

func (w *letterWriter) add(letter seglog.Record) {
	w.letters = append(w.letters, letter)
	w.bytes += len(letter.Key) + len(letter.Value)
	if w.bytes >= letterBytes {
		w.flush()
	}
}

func (w *letterWriter) flush() {
	w.append(w.letters)
	clear(w.letters)
	w.letters, w.bytes = w.letters[:0], 0
}

// append appends the letters as one batch. If the topic refuses the batch, this method tries each half
// separately, to find the letters that the topic accepts. A single letter that is too large is retried without
// its key and value.
func (w *letterWriter) append(letters []seglog.Record) {
	if len(letters) == 0 || w.err != nil {
		return
	}
	at, err := w.log.Append(letters, &seglog.AppendOptions{Sync: &never})
	tooLarge := errors.Is(err, seglog.ErrMessageTooLarge) || errors.Is(err, seglog.ErrSetTooLarge)
	switch {
	case err == nil:
		w.end, w.written = at.LastOffset+1, w.written+int64(len(letters))
	case !tooLarge && !errors.Is(err, seglog.ErrInvalidBatch) && !errors.Is(err, seglog.ErrInvalidTimestamp):
		w.err = err
	case len(letters) > 1:
		w.append(letters[:len(letters)/2])
		w.append(letters[len(letters)/2:])
	case tooLarge && (letters[0].Key != nil || letters[0].Value != nil):
		letters[0].Key, letters[0].Value = nil, nil
		w.append(letters)
	default:
		w.refusal = fmt.Errorf("%w: %w", errUndeliverable, err)
	}
}
