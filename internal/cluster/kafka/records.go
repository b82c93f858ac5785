package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/bound"
	"github.com/seglog/seglog/record"
)

const (
	// The first fetch of an iteration is small, because a caller may want one record. A broker always
	// sends at least one whole batch.
	minFetchBytes = 64 << 10
	maxFetchBytes = 4 << 20
)

// Batches yields the batches from the one that holds the offset from, up to opts.To or the end. Those of
// aborted and open transactions are included, whatever opts.Isolation is. A batch with a wrong checksum gives an
// error that matches seglog.ErrCorrupt, and the iteration continues. Any other error ends it, such as
// seglog.ErrTruncated if records have been replaced since Refresh.
//
// With opts.Since it begins where the broker finds that time. As in a log, it may yield batches without a record in
// the range. A broker cannot tell where a range ends, so opts.Until skips nothing.
func (p *Partition) Batches(ctx context.Context, from int64, opts *seglog.IterOptions) iter.Seq2[record.Batch, error] {
	end := p.end
	if opts != nil {
		end = min(end, bound.End(opts.To))
	}
	if opts == nil || bound.Timestamp(opts.Since) <= 0 || from >= end {
		return p.batches(ctx, from, end, false)
	}
	return func(yield func(record.Batch, error) bool) {
		if first, err := p.skipTo(ctx, from, bound.Timestamp(opts.Since)); err != nil {
			yield(record.Batch{}, fmt.Errorf("find the start of a range by time: %w", err))
		} else {
			p.batches(ctx, first, end, false)(yield)
		}
	}
}

// skipTo returns an offset from `from` on, below which the records are older than a time.
//
// A broker finds no record in a batch that lacks its largest timestamp. Sarama wrote such batches until 2025. Kafka
// corrects them, but Redpanda did not before 25.2. If the first or the last skipped batch is one, nothing is skipped.
func (p *Partition) skipTo(ctx context.Context, from, timestamp int64) (int64, error) {
	at, found, err := p.OffsetForTime(ctx, timestamp)
	if !found {
		at.Offset = p.end
	}
	if err != nil || at.Offset <= from {
		return from, err
	}
	if !p.untimed && at.Offset != p.sampled {
		for _, offset := range []int64{from, at.Offset - 1} {
			for b, err := range p.batches(ctx, offset, at.Offset, false) {
				if err != nil && !errors.Is(err, seglog.ErrCorrupt) && !errors.Is(err, seglog.ErrOffsetOutOfRange) {
					return from, err
				}
				if err == nil && !b.IsControl() && b.Count() > 0 {
					p.untimed = p.untimed || b.Magic() == record.MagicV2 && b.MaxTimestamp() == record.NoTimestamp && b.BaseTimestamp() >= 0
					break
				}
			}
		}
		p.sampled = at.Offset
	}
	if p.untimed {
		return from, nil
	}
	return at.Offset, nil
}

// CommittedBatches yields the batches in [from, to) without those of aborted transactions. It stops at the
// last stable offset.
func (p *Partition) CommittedBatches(ctx context.Context, from, to int64) iter.Seq2[record.Batch, error] {
	return p.batches(ctx, from, min(to, p.stable), true)
}

func (p *Partition) batches(ctx context.Context, from, end int64, committed bool) iter.Seq2[record.Batch, error] {
	return func(yield func(record.Batch, error) bool) {
		checked := p.epoch
		for next, size := from, int32(minFetchBytes); next < end; size = min(4*size, maxFetchBytes) {
			got, err := p.fetch(ctx, Read{p, next, size}, committed)
			if err != nil {
				yield(record.Batch{}, fmt.Errorf("read offset %d: %w", next, err))
				return
			}
			for _, b := range got.batches {
				if next >= end || b.Magic() >= 2 && b.BaseOffset() >= end {
					return
				}
				if p.epoch >= 0 && b.LeaderEpoch() > checked {
					if err := p.checkUntruncated(ctx, next); err != nil {
						yield(record.Batch{}, err)
						return
					}
					checked = b.LeaderEpoch()
				}
				if err := b.Check(); err != nil {
					if !yield(record.Batch{}, fmt.Errorf("%w: the batch at offset %d: %v", seglog.ErrCorrupt, b.BaseOffset(), err)) {
						return
					}
					next = max(next, b.BaseOffset()) + 1 // the checksum covers the batch's last offset
					continue
				}
				if next = b.NextOffset(); !got.aborted.covers(b) && !yield(b, nil) {
					return
				}
			}
		}
	}
}

// checkUntruncated fails if the log has lost offsets below the end that Refresh has found. It is for a reader that
// meets a newer leader epoch below that end. No checksum covers the epoch of a batch, so the broker must confirm it.
func (p *Partition) checkUntruncated(ctx context.Context, position int64) error {
	shared, err := p.EndOffsetForEpoch(ctx, p.epoch)
	if err != nil {
		return fmt.Errorf("check the leader epoch at offset %d: %w", position, err)
	}
	if shared.EndOffset >= 0 && shared.EndOffset < p.end {
		return fmt.Errorf("%w: the offsets from %d on were replaced before offset %d could be read", seglog.ErrTruncated, shared.EndOffset, position)
	}
	return nil
}

// AbortedAcross reports whether an aborted transaction begins below `offset` and has its marker at or after it.
// It fetches about `bytes` bytes. The offset must be below the last stable offset.
func (p *Partition) AbortedAcross(ctx context.Context, offset int64, bytes int32) (bool, error) {
	got, err := p.fetch(ctx, Read{p, offset, bytes}, true)
	for _, firsts := range got.aborted {
		if firsts[0] < offset {
			return true, err
		}
	}
	return false, err
}

// abortedIn has the first offsets of the aborted transactions in one response, ascending, by producer.
type abortedIn map[int64][]int64

// covers reports whether a batch belongs to an aborted transaction. Call it for each batch, in order.
func (a abortedIn) covers(b record.Batch) bool {
	firsts := a[b.ProducerID()]
	if !b.IsTransactional() || len(firsts) == 0 || b.LastOffset() < firsts[0] {
		return false
	}
	if b.IsControl() && Marker(b) == record.Abort {
		a[b.ProducerID()] = firsts[1:]
	}
	return !b.IsControl()
}

// Marker returns the type of a control batch, or record.UnknownControl if compaction has emptied it.
func Marker(b record.Batch) record.ControlType {
	for r, err := range b.Records(nil) {
		if err == nil {
			if kind, _, err := record.ParseControl(r.Key); err == nil {
				return kind
			}
		}
	}
	return record.UnknownControl
}

// EndsTransaction reports whether b is a commit or abort marker. Redpanda also begins a transaction with a
// control batch.
func EndsTransaction(b record.Batch) bool {
	return b.IsControl() && (Marker(b) == record.Commit || Marker(b) == record.Abort)
}

// FirstTime returns the timestamp of the first record at or after an offset that is no control record, or
// record.NoTimestamp if it cannot be read.
func (p *Partition) FirstTime(ctx context.Context, offset int64) int64 {
	var it record.Iterator
	defer it.Close()
	for b, err := range p.Batches(ctx, offset, nil) {
		if err != nil || b.IsControl() {
			continue
		}
		for r, err := range b.Records(&it) {
			if err == nil && r.Offset >= offset {
				return r.Timestamp
			}
		}
	}
	return record.NoTimestamp
}

// producer is the identity with which a client appends.
type producer struct {
	id    int64
	epoch int16
}

// The positions of fields in a batch of magic 2.
const crcAt, producerIDAt, producerEpochAt, baseSequenceAt = 17, 43, 51, 53

// sign writes the producer and a sequence number into a batch.
func (p *producer) sign(b record.Batch, sequence int32) {
	batch := b.Bytes()
	binary.BigEndian.PutUint64(batch[producerIDAt:], uint64(p.id))
	binary.BigEndian.PutUint16(batch[producerEpochAt:], uint16(p.epoch))
	binary.BigEndian.PutUint32(batch[baseSequenceAt:], uint32(sequence))
	binary.BigEndian.PutUint32(batch[crcAt:], b.ComputeCRC())
}

// produceError returns the error in a partition's response, with the most exact message.
func produceError(out *kmsg.ProduceResponseTopicPartition) error {
	if len(out.ErrorRecords) > 0 && out.ErrorRecords[0].ErrorMessage != nil {
		return refused(out.ErrorCode, out.ErrorRecords[0].ErrorMessage)
	}
	return refused(out.ErrorCode, out.ErrorMessage)
}

func (c *Client) initProducer(ctx context.Context) error {
	resp, err := ask(ctx, c, kmsg.NewPtrInitProducerIDRequest(), func(resp *kmsg.InitProducerIDResponse) error { return refused(resp.ErrorCode, nil) })
	if IsDenied(err) {
		return fmt.Errorf("the user may write to no topic: %w", err)
	} else if err == nil {
		c.producer = &producer{resp.ProducerID, resp.ProducerEpoch}
	}
	return err
}
