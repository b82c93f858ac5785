package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/seglog/seglog/record"
)

// producerMemory is how long after an append the partition is taken to know the producer. A broker forgets an idle one.
const producerMemory = 10 * time.Second

// MaxInFlight returns how many batches of the partition the next Client.Append may have. A partition that does not know
// the producer accepts any sequence number, so it would store the batch after one that it has refused.
func (p *Partition) MaxInFlight(now time.Time) int {
	if now.Sub(p.appended) > producerMemory {
		return 1
	}
	return maxInFlight
}

// Append sends batches of magic 2 to partitions, and waits until all in-sync replicas have them. It writes an idempotent
// producer's id into the batches, so that a retry stores nothing twice and keeps their order.
//
// It returns the base offsets of the batches that each partition has acknowledged, up to the first that it has not. The
// error names each partition that has failed, and says if its other batches may be stored. After an error, append no more.
func (c *Client) Append(ctx context.Context, batches map[*Partition][]record.Batch) (map[*Partition][]int64, error) {
	parts := slices.SortedFunc(maps.Keys(batches), func(a, b *Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number))
	})
	if c.producer == nil && len(parts) > 0 {
		if err := c.initProducer(ctx); err != nil {
			return nil, fmt.Errorf("append to %s: %w", parts[0], err)
		}
	}
	bases := map[*Partition][]int64{}
	for p, own := range batches {
		for _, b := range own {
			c.producer.sign(b, p.sequence)
			p.sequence = record.IncrementSequence(p.sequence, b.Count())
		}
		bases[p] = slices.Repeat([]int64{unacknowledged}, len(own))
	}
	s := c.produceSeries(nil, batches, 0, func(p *Partition, i int, base int64) { bases[p][i] = base })
	s.patient = true
	failed, err := c.askInOrder(ctx, parts, s)
	var errs []error
	for _, p := range parts {
		if n := slices.Index(bases[p], unacknowledged); n >= 0 {
			errs = append(errs, appendError(p, cmp.Or(err, failed[p]), batches[p][n:], bases[p][n:]))
			bases[p] = bases[p][:n]
		} else {
			p.appended = time.Now()
		}
	}
	return bases, errors.Join(errs...)
}

// unacknowledged takes the place of a base offset. It is not -1, which a broker may send.
const unacknowledged = math.MinInt64

// appendError returns the error for the batches of a partition from the first that it has not acknowledged.
func appendError(p *Partition, cause error, batches []record.Batch, bases []int64) error {
	if errors.Is(cause, context.Canceled) { // which callers do not print
		cause = errors.New("interrupted while waiting for the broker")
	}
	// A broker reports a failed sync as a storage error, when the batch is already in the log.
	refused := errors.As(cause, new(*MissingError)) || IsRefusal(cause) && !passing(cause) && !errors.Is(cause, kerr.KafkaStorageError)
	switch {
	case refused && slices.Max(bases) == unacknowledged:
		return fmt.Errorf("append to %s: %w", p, cause)
	case len(batches) == 1:
		return fmt.Errorf("append to %s: %w; the last batch may or may not be stored", p, cause)
	}
	var records int64
	for _, b := range batches {
		records += int64(b.Count())
	}
	return fmt.Errorf("append to %s: %w; the last %d batches, with %d records, may or may not be stored", p, cause, len(batches), records)
}
