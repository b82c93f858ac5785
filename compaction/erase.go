package compaction

import (
	"context"
	"errors"
	"slices"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Erase rewrites Round.Sources[i] without some records. The function `choose` gets each batch, and returns the
// sorted offsets of its records that must go. A *record.Error from it is returned as damage.
//
// A batch with records that loses none is copied byte for byte. Any other keeps its producer, its first sequence
// number and its codec. A batch without records stays only if it has the state of an active producer, and takes the
// largest timestamp of the batches before it. If Round.Producers is nil, that applies to every batch of a producer.
// So the state of producers and transactions does not change, but the segment may end in a gap.
//
// A segment without records gets a modification time before 1970. Kafka takes that time for the segment's largest
// timestamp, and its look-up by time would otherwise end there.
func (p *Packer) Erase(ctx context.Context, i int, choose func(record.Batch) ([]int64, error)) (Group, error) {
	e := eraser{newest: record.NoTimestamp}
	defer e.it.Close()
	if p.Round.Producers != nil {
		e.producers, e.knowsProducers = p.Round.Producers(), true
	}
	return p.rewrite(i, func(out *packed) error {
		err := p.eachBatch(ctx, i, func(b record.Batch) error {
			before := out.Before.Bytes
			out.Before.add(Volume{int64(max(0, b.Count())), 1, int64(b.Size())})
			if p.Progress != nil && out.Before.Bytes/progressBytes > before/progressBytes {
				p.Progress(out.Before.Bytes)
			}
			gone, err := choose(b)
			if errors.As(err, new(*record.Error)) {
				return asUnreadable(err)
			} else if err != nil {
				return err
			}
			left, err := e.without(b, gone)
			if err == nil && left != nil {
				err = e.note(left)
			}
			if err != nil {
				return asUnreadable(err)
			}
			return out.put(left)
		})
		e.stall()
		out.Stalls, out.EndsInGap, out.writer.noRecords = e.stalls, e.end < out.Next, !e.hasRecords
		return err
	})
}

// eraser removes records from the batches of one segment.
type eraser struct {
	rewriter
	knowsProducers bool

	// These fields describe the batches that were kept so far.
	hasRecords bool
	newest     int64 // the largest timestamp
	end        int64
	stalls     []segment.OffsetRange
	// blank has the last offsets of the last batch, if a client that fetches them needs a later record to go on.
	blank      segment.OffsetRange
	blankBytes int // the size of that batch
}

// isNeeded reports whether the offsets of b must stay, because they hold the state of its producer.
func (e *eraser) isNeeded(b record.Batch) bool {
	last, active := e.producers[b.ProducerID()]
	return b.HasProducerID() && (!e.knowsProducers || active && last.isIn(b))
}

// without returns what is left of b without the records at the sorted offsets `gone`, or nil.
func (e *eraser) without(b record.Batch, gone []int64) ([]byte, error) {
	if len(gone) == 0 && b.Count() != 0 {
		return b.Bytes(), nil
	}
	if err := e.it.Reset(b); err != nil {
		return nil, err
	}
	e.fates = e.fates[:0]
	last := int64(-1) // the offset of the last record that stays
	for e.it.Next() {
		fate, offset := Superseded, e.it.Record().Offset
		if _, found := slices.BinarySearch(gone, offset); !found {
			fate, last = Kept, offset
		}
		e.fates = append(e.fates, fate)
	}
	var o outcome
	err := e.it.Err()
	switch {
	case err != nil:
	case last < 0 && e.isNeeded(b):
		h := b.Header()
		h.MaxTimestamp = e.newest
		o.bytes = record.AppendEmptyBatch(nil, h)
	case last < 0:
	case b.Magic() < record.MagicV2:
		err = e.rewrap(b, &o)
	case b.Codec() != record.None && !e.isNeeded(b): // kafka-go cannot pass the unused last offsets of such a batch
		err = e.rebuild(b, false, last, &o)
	default:
		err = e.rebuild(b, false, b.LastOffset(), &o)
	}
	return o.bytes, err
}

// clientFetchBytes is the default limit of a fetch in kafka-go. That of kafkajs is slightly higher.
const clientFetchBytes = 1_000_000

// note records a batch that is kept.
func (e *eraser) note(batch []byte) error {
	b, err := record.Parse(batch)
	if err != nil {
		return err
	}
	if b.Count() == 0 || e.blankBytes+b.Size() > clientFetchBytes {
		if e.stall() && b.Count() == 0 {
			e.stalls[len(e.stalls)-1].Next = b.NextOffset()
		}
	}
	e.hasRecords = e.hasRecords || b.Count() != 0
	e.newest, e.end = max(e.newest, b.MaxTimestamp()), b.NextOffset()
	e.blank, e.blankBytes = segment.OffsetRange{First: e.end, Next: e.end}, b.Size()
	switch {
	case b.Count() == 0:
		e.blank.First = b.BaseOffset()
	case b.Magic() == record.MagicV2 && b.Codec() != record.None && b.Count() <= b.LastOffsetDelta():
		for r, err := range b.Records(&e.it) {
			if err != nil {
				return err
			}
			e.blank.First = r.Offset + 1
		}
	}
	return nil
}

// stall records that a response of Kafka may have no record after e.blank. It reports whether there are such offsets.
func (e *eraser) stall() bool {
	if e.blank.First == e.blank.Next {
		return false
	}
	if n := len(e.stalls); n == 0 || e.stalls[n-1].Next < e.blank.Next {
		e.stalls = append(e.stalls, e.blank)
	}
	return true
}
