package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/seglog/seglog/record"
)

// idleAfter is how long after an append a partition counts as idle. It may then have forgotten the producer, and have
// many records of other writers.
const idleAfter = 10 * time.Second

// lastAppend is what a partition has last acknowledged to Client.Append.
type lastAppend struct {
	at        time.Time
	next      int64 // the offset after the batch, or -1 if the broker has not told it
	timestamp int64 // the largest of the batch
}

// MaxInFlight returns how many batches of the partition the next Client.Append may have. A partition that does not know
// the producer accepts any sequence number, so it would store the batch after one that it has refused.
func (p *Partition) MaxInFlight(now time.Time) int {
	if now.Sub(p.appended.at) > idleAfter {
		return 1
	}
	return maxInFlight
}

// Append sends batches of magic 2 to partitions, and waits until all in-sync replicas have them. It writes an idempotent
// producer's id into the batches. It stores none twice: see append_review.go.
//
// It returns the base offsets of the batches that each partition has stored, up to the first of which that is not known.
// An offset is -1 if the broker has not told it. The error joins an *AppendError for each partition that has failed.
// After an error, append no more.
func (c *Client) Append(ctx context.Context, batches map[*Partition][]record.Batch) (map[*Partition][]int64, error) {
	parts := slices.SortedFunc(maps.Keys(batches), func(a, b *Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number))
	})
	if c.producer == nil && len(parts) > 0 {
		if err := c.initProducer(ctx); err != nil {
			return nil, fmt.Errorf("append to %s: %w", parts[0], err)
		}
	}
	var all []*delivery
	for _, p := range parts {
		for _, b := range batches[p] {
			c.producer.sign(b, p.sequence)
			p.sequence = record.IncrementSequence(p.sequence, b.Count())
		}
		d := &delivery{Partition: p, batches: batches[p], from: unasked}
		if time.Since(p.appended.at) <= idleAfter {
			d.from = p.appended.next
		}
		all = append(all, d)
	}
	err := c.retry(ctx, func(ctx context.Context) error { return c.deliver(ctx, all) })
	bases := map[*Partition][]int64{}
	var errs []error
	for _, d := range all {
		bases[d.Partition] = d.bases
		if d.pending() {
			d.err = cmp.Or(err, d.err)
		}
		if len(d.batches) > 0 {
			errs = append(errs, d.failure())
		}
	}
	return bases, errors.Join(errs...)
}

// delivery is the state of one partition during a Client.Append.
type delivery struct {
	*Partition
	bases   []int64        // of the batches that are stored
	batches []record.Batch // the others
	err     error          // of the last attempt
	// from is an offset below which none of `batches` can be. It is -1 if the broker has not told one, or `unasked`.
	from int64
	// doubtful is true once the broker may have stored some of `batches`.
	doubtful bool
	review
}

const unasked = -2

// pending reports whether the partition needs another attempt.
func (d *delivery) pending() bool {
	return len(d.batches) > 0 && (d.err == nil || repeatable(d.err) && !d.Client.givesUpOn(d.Leader))
}

// stored notes that the first of d.batches is in the log.
func (d *delivery) stored(base int64) {
	b := d.batches[0]
	d.bases, d.batches = append(d.bases, base), d.batches[1:]
	if base >= 0 {
		d.from = base + int64(b.Count())
	}
	d.appended = lastAppend{time.Now(), d.from, b.MaxTimestamp()}
}

// those returns the deliveries for which keep is true.
func those(all []*delivery, keep func(*delivery) bool) []*delivery {
	return slices.DeleteFunc(slices.Clone(all), func(d *delivery) bool { return !keep(d) })
}

func partitionsOf(all []*delivery) (parts []*Partition) {
	for _, d := range all {
		parts = append(parts, d.Partition)
	}
	return parts
}

// deliver makes one attempt for the pending partitions. It returns the error of one that needs another.
func (c *Client) deliver(ctx context.Context, all []*delivery) error {
	if failed := those(all, func(d *delivery) bool { return d.pending() && d.err != nil }); len(failed) > 0 {
		gone := map[*Partition]error{}
		if err := c.relocate(ctx, partitionsOf(failed), gone); err != nil {
			return err
		}
		for _, d := range failed {
			d.err = cmp.Or(gone[d.Partition], d.err)
		}
	}
	ready := c.prepare(ctx, those(all, (*delivery).pending))
	for len(ready) > 0 {
		c.produce(ctx, ready)
		ready = those(ready, func(d *delivery) bool { return d.pending() && d.err == nil })
	}
	if i := slices.IndexFunc(all, (*delivery).pending); i >= 0 {
		return all[i].err
	}
	return nil
}

// outcome is a leader's answer for one batch.
type outcome struct {
	base int64
	err  error
}

var errUnanswered = again{errors.New("the broker has not answered for all batches")}

// produce sends the batches of the partitions once. After a failure the first batch goes alone, because the partition
// may have forgotten the producer.
func (c *Client) produce(ctx context.Context, all []*delivery) {
	batches, outcomes := map[*Partition][]record.Batch{}, map[*Partition][]outcome{}
	for _, d := range all {
		n := min(len(d.batches), maxInFlight)
		if d.err != nil && !d.unverified {
			n = 1
		}
		batches[d.Partition], outcomes[d.Partition] = d.batches[:n], slices.Repeat([]outcome{{err: errUnanswered}}, n)
	}
	failed := c.askOnce(ctx, partitionsOf(all), c.produceSeries(nil, batches, 0, func(p *Partition, i int, o outcome) { outcomes[p][i] = o }))
	for _, d := range all {
		d.err = failed[d.Partition]
		if d.Leader >= 0 {
			d.conclude(outcomes[d.Partition])
		}
	}
}

// conclude applies the outcomes of the batches that were sent. d.err is the first of their errors.
func (d *delivery) conclude(outcomes []outcome) {
	// After a restart Kafka recognizes only the producer's last batch, and calls the earlier ones out of order. It has
	// stored that batch only after them.
	earlier := slices.IndexFunc(outcomes, func(o outcome) bool { return !errors.Is(o.err, kerr.OutOfOrderSequenceNumber) })
	if d.unverified && earlier > 0 {
		d.err = nil
		for _, o := range outcomes[earlier:] {
			d.err = cmp.Or(d.err, o.err)
		}
		if outcomes[earlier].err == nil {
			copy(outcomes, slices.Repeat([]outcome{{base: -1}}, earlier))
		}
	}
	for len(outcomes) > 0 && outcomes[0].err == nil {
		d.stored(outcomes[0].base)
		outcomes = outcomes[1:]
	}
	d.doubtful = d.doubtful || slices.ContainsFunc(outcomes, func(o outcome) bool { return !storedNothing(o.err) })
	d.review = review{}
}

// storedNothing reports whether a leader's answer proves that it has not stored the batch. A broker reports a failed
// sync as a storage error, and a lost leadership as NOT_LEADER_OR_FOLLOWER, when the batch is already in the log.
func storedNothing(err error) bool {
	return IsRefusal(err) && !passing(err) && !errors.Is(err, kerr.KafkaStorageError)
}

// AppendError is the failure of one partition in Client.Append.
type AppendError struct {
	Partition *Partition
	// InDoubt has the batches that may or may not be stored. They follow those that are.
	InDoubt []record.Batch
	Err     error
}

func (d *delivery) failure() *AppendError {
	e := &AppendError{Partition: d.Partition, Err: d.err}
	if errors.Is(d.err, context.Canceled) { // which callers do not print
		e.Err = errors.New("interrupted while waiting for the broker")
	}
	if d.doubtful && !errors.As(d.err, new(*MissingError)) {
		e.InDoubt = d.batches
	}
	return e
}

func (e *AppendError) Unwrap() error { return e.Err }

func (e *AppendError) Error() string {
	text := fmt.Sprintf("append to %s: %v", e.Partition, e.Err)
	var records int64
	for _, b := range e.InDoubt {
		records += int64(b.Count())
	}
	switch {
	case len(e.InDoubt) > 1:
		return fmt.Sprintf("%s; the last %d batches, with %d records, may or may not be stored", text, len(e.InDoubt), records)
	case records > 1:
		return fmt.Sprintf("%s; the last batch, with %d records, may or may not be stored", text, records)
	case records == 1:
		return text + "; the last batch may or may not be stored"
	}
	return text
}
