package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// This file decides which batches of Client.Append may be sent again after an attempt with an unknown outcome.
//
// A broker cannot be trusted to recognize them. Kafka forgets a producer whose last batch has timestamps older than
// producer.id.expiration.ms, at each start and every ten minutes, and then stores a repeated batch again. Its snapshot
// also keeps only the last batch of a producer (ProducerStateManager.java). So the client looks for the batches in the
// log, and sends only those that are not there.

// rememberedAge is the age of a batch's timestamps up to which a broker is taken to know its producer, if the log
// cannot be read. Kafka's default is a day, but operators lower it.
const rememberedAge = 30 * time.Minute

// reviewBytes limits the response with which the logs of many partitions are read at once.
const reviewBytes = 16 << 20

// review is what is known of a partition's log since the last attempt to send to it.
type review struct {
	// logEnd includes the records that are not replicated yet. It is nil until the leader has told it.
	logEnd *seglog.EpochEnd
	// endEpoch is the leader epoch for which logEnd was asked.
	endEpoch int32
	// unverified is true if the log could not be read, so that the broker must recognize the batches that it has.
	unverified bool
}

// prepare returns the deliveries whose batches can be sent now. The others are complete, or have an error.
func (c *Client) prepare(ctx context.Context, all []*delivery) (ready []*delivery) {
	failed := c.askOnce(ctx, partitionsOf(those(all, func(d *delivery) bool { return d.doubtful || d.from == unasked })), c.offsetSeries(
		offsetQuery{seglog.EarliestTimestamp, false, func(p *Partition, at listedOffset) { p.start = at.Offset }},
		offsetQuery{seglog.LatestTimestamp, false, func(p *Partition, at listedOffset) { p.end, p.epoch = at.Offset, at.epoch }},
	))
	var doubtful []*delivery
	for _, d := range all {
		switch err := failed[d.Partition]; {
		case err != nil && repeatable(err):
			d.err = err
		case d.doubtful && err == nil:
			doubtful = append(doubtful, d)
		case d.doubtful:
			if d.relyOnBroker(err) {
				ready = append(ready, d)
			}
		default:
			if d.from == unasked && err == nil {
				d.from = d.end
			}
			d.from = max(d.from, -1)
			ready = append(ready, d)
		}
	}
	return append(ready, c.searchLogs(ctx, c.replicated(ctx, doubtful))...)
}

// replicated returns the deliveries in whose partitions a consumer can read all that the leader had after the failure.
func (c *Client) replicated(ctx context.Context, all []*delivery) []*delivery {
	epochs, ends := map[*Partition]int32{}, map[*Partition]*seglog.EpochEnd{}
	asked := those(all, func(d *delivery) bool { return d.epoch >= 0 && (d.logEnd == nil || d.endEpoch != d.epoch) })
	for _, d := range asked {
		epochs[d.Partition] = d.epoch
	}
	failed := c.askOnce(ctx, partitionsOf(asked), epochEndSeries(epochs, func(p *Partition, end seglog.EpochEnd) { ends[p] = &end }))
	for _, d := range asked {
		d.logEnd, d.endEpoch = ends[d.Partition], d.epoch
	}
	return those(all, func(d *delivery) bool {
		if err := failed[d.Partition]; err != nil && repeatable(err) {
			d.err = err
			return false
		}
		return d.logEnd == nil || d.logEnd.EndOffset <= d.end
	})
}

// searchLogs notes the batches that are in the logs, and returns the deliveries whose other batches can be sent.
func (c *Client) searchLogs(ctx context.Context, all []*delivery) []*delivery {
	var reads []Read
	for _, d := range all {
		if d.start <= d.from && d.from < d.end {
			size := minFetchBytes
			for _, b := range d.batches {
				size += b.Size()
			}
			reads = append(reads, Read{d.Partition, d.from, int32(min(size, reviewBytes))})
		}
	}
	if len(reads) > 1 {
		c.Prefetch(ctx, reads, reviewBytes, false)
		defer c.DropPrefetched()
	}
	denied := map[string]error{} // by topic
	return those(all, func(d *delivery) bool {
		err := denied[d.Topic]
		if err == nil || d.end <= d.from {
			err = d.search(ctx)
		}
		switch {
		case err == nil:
			return len(d.batches) > 0
		case errors.Is(err, errLostRecords), errors.Is(err, errOvertaken):
			d.err = err
			return false
		case ctx.Err() != nil || errors.Is(err, ErrUnreachable) || repeatable(err):
			return false
		case IsDenied(err):
			denied[d.Topic] = err
		}
		return d.relyOnBroker(err)
	})
}

var (
	errLostRecords = errors.New("the broker has lost records")
	errOvertaken   = errors.New("the broker has stored a batch without the one before it")
)

// search reads the log from d.from on, and notes the batches that it finds. Without an error, the others are not there.
func (d *delivery) search(ctx context.Context) error {
	switch {
	case d.from < 0:
		return errors.New("the broker has not told where the log ended")
	case d.end < d.from:
		return fmt.Errorf("%w: the partition ends at offset %d, but had those below %d", errLostRecords, d.end, d.from)
	case d.from < d.start:
		return fmt.Errorf("the offsets from %d to %d are deleted", d.from, d.start-1)
	}
	for b, err := range d.Partition.batches(ctx, d.from, d.end, false) {
		if err != nil {
			return err
		}
		i := slices.IndexFunc(d.batches, func(own record.Batch) bool {
			return b.Magic() == record.MagicV2 && b.ProducerID() == own.ProducerID() && b.BaseSequence() == own.BaseSequence()
		})
		switch {
		case i == 0:
			d.stored(b.BaseOffset())
			d.appended.at = time.Time{} // the partition may not know the producer
			if len(d.batches) == 0 {
				return nil
			}
		case b.BaseOffset() > d.from:
			return fmt.Errorf("the offsets from %d to %d are compacted", d.from, b.BaseOffset()-1)
		case i > 0:
			return fmt.Errorf("%w, at offset %d", errOvertaken, b.BaseOffset())
		default:
			d.from = b.NextOffset()
		}
	}
	if d.from < d.end {
		return fmt.Errorf("the offsets from %d to %d are compacted", d.from, d.end-1)
	}
	return nil
}

// relyOnBroker is for a log that cannot be searched because of `cause`. It reports whether the batches are so new that
// the broker recognizes them. If not, the delivery fails.
func (d *delivery) relyOnBroker(cause error) bool {
	oldest := time.Now().Add(-rememberedAge).UnixMilli()
	// A broker that had forgotten the producer before may have stored a batch without the one before it.
	inOrder := len(d.batches) == 1 || d.appended.timestamp >= oldest
	d.unverified = inOrder && !slices.ContainsFunc(d.batches, func(b record.Batch) bool { return b.MaxTimestamp() < oldest })
	if !d.unverified {
		d.err = fmt.Errorf("records with old timestamps were not acknowledged, and a retry could store them twice, because the log cannot be searched: %v", cause)
	}
	return d.unverified
}
