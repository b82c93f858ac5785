package compaction

import (
	"math"

	"github.com/seglog/seglog/record"
)

// Slice returns a new batch with the offsets [from, to) of b, a batch of magic 2 that covers
// them. The records keep their times and sequence numbers.
func Slice(b record.Batch, from, to int64) (record.Batch, error) {
	o := optionsOf(b, new(record.Producer))
	if o.BaseOffset = from; b.BaseSequence() >= 0 {
		o.Producer.BaseSequence = int32((int64(b.BaseSequence()) + from - b.BaseOffset()) & math.MaxInt32)
	}
	var it record.Iterator
	defer it.Close()
	builder := record.NewBuilder(o)
	if err := copyRecords(builder, &it, b, from, to); err != nil {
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

// optionsOf describes a batch with the header of b. p is memory for its producer.
func optionsOf(b record.Batch, p *record.Producer) record.BuilderOptions {
	// Some clients number a batch that has no producer, too.
	*p = record.Producer{ID: b.ProducerID(), Epoch: b.ProducerEpoch(), BaseSequence: b.BaseSequence()}
	o := record.BuilderOptions{
		BaseOffset: b.BaseOffset(), LeaderEpoch: b.LeaderEpoch(), Codec: b.Codec(),
		TimestampType: b.TimestampType(), LogAppendTime: b.MaxTimestamp(),
		Transactional: b.IsTransactional(), Control: b.IsControl(), Producer: p,
	}
	o.DeleteHorizon, o.HasDeleteHorizon = b.DeleteHorizon()
	return o
}

// copyRecords adds the offsets [from, to) of b to a new batch.
func copyRecords(into *record.Builder, it *record.Iterator, b record.Batch, from, to int64) error {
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
