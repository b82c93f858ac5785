package logfiles

import (
	"fmt"
	"math"

	"github.com/seglog/seglog/record"
)

// This file rebuilds batches. A truncation and a fetch from the store must split a batch into the same bytes, because
// the manifest lists the size and the checksums of a segment.

// SliceBatch implements compaction.Slice.
func SliceBatch(b record.Batch, from, to int64) (record.Batch, error) {
	if b.Size() == 0 || b.Magic() != record.MagicV2 || from < b.BaseOffset() || from >= to || to > b.NextOffset() {
		return record.Batch{}, fmt.Errorf("slice [%d, %d): want a range of offsets within a batch of magic 2", from, to)
	}
	o := BatchOptions(b, new(record.Producer))
	o.BaseOffset = from
	if b.BaseSequence() >= 0 {
		o.Producer.BaseSequence = int32((int64(b.BaseSequence()) + from - b.BaseOffset()) & math.MaxInt32)
	}
	var it record.Iterator
	defer it.Close()
	builder := record.NewBuilder(o)
	if err := CopyRecords(builder, &it, b, from, to); err != nil {
		return record.Batch{}, err
	}
	if builder.Len() == 0 {
		h := b.Header()
		h.BaseOffset, h.LastOffsetDelta, h.BaseSequence = from, int32(to-1-from), o.Producer.BaseSequence
		return record.Parse(record.AppendEmptyBatch(nil, h))
	}
	bytes, err := builder.Build()
	if err != nil {
		return record.Batch{}, err
	}
	return record.Parse(bytes)
}

// BatchOptions returns the options for building a batch with the same header as b. It stores the producer
// in *p, and the options point to p.
func BatchOptions(b record.Batch, p *record.Producer) record.BuilderOptions {
	// Copy the sequence number even if there is no producer id, because some clients set it anyway.
	*p = record.Producer{ID: b.ProducerID(), Epoch: b.ProducerEpoch(), BaseSequence: b.BaseSequence()}
	o := record.BuilderOptions{
		BaseOffset: b.BaseOffset(), LeaderEpoch: b.LeaderEpoch(), Codec: b.Codec(),
		TimestampType: b.TimestampType(), LogAppendTime: b.MaxTimestamp(),
		Transactional: b.IsTransactional(), Control: b.IsControl(), Producer: p,
	}
	o.DeleteHorizon, o.HasDeleteHorizon = b.DeleteHorizon()
	return o
}

// CopyRecords appends the records of b in the offset range [from, to) to the builder `into`.
func CopyRecords(into *record.Builder, it *record.Iterator, b record.Batch, from, to int64) error {
	if err := it.Reset(b); err != nil {
		return err
	}
	for it.Next() {
		if r := it.Record(); r.Offset >= from && r.Offset < to {
			if err := into.AppendAt(r.Offset, *r); err != nil {
				return err
			}
		}
	}
	if err := it.Err(); err != nil {
		return err
	}
	return into.SetLastOffset(to - 1)
}
