package compaction

import (
	"context"
	"errors"
	"slices"

	"github.com/seglog/seglog/record"
)

// Erase rewrites Round.Sources[i] without some records. The function `choose` gets each batch, and returns the
// sorted offsets of its records that must go. A *record.Error from it is returned as damage.
//
// A batch that loses nothing is copied byte for byte, and any other keeps its header and codec. A batch that loses
// all records stays as an empty batch if it has a producer or ends the segment. So the state of producers and
// transactions, and the offset at which the segment ends, do not change.
func (p *Packer) Erase(ctx context.Context, i int, choose func(record.Batch) ([]int64, error)) (Group, error) {
	var r rewriter
	defer r.it.Close()
	return p.rewrite(i, func(out *packed) error {
		var ending []byte // an empty batch, which is written only if no batch follows
		err := p.eachBatch(ctx, i, func(b record.Batch) error {
			before := out.Before.Bytes
			out.Before.add(Volume{int64(max(0, b.Count())), 1, int64(b.Size())})
			if p.Progress != nil && out.Before.Bytes/progressBytes > before/progressBytes {
				p.Progress(out.Before.Bytes)
			}
			ending = ending[:0]
			gone, err := choose(b)
			if errors.As(err, new(*record.Error)) {
				return asUnreadable(err)
			} else if err != nil {
				return err
			}
			if len(gone) == 0 {
				return out.put(b.Bytes())
			}
			o, err := r.without(b, gone)
			if err != nil {
				return asUnreadable(err)
			}
			if o.last < b.LastOffset() {
				ending = record.AppendEmptyBatch(ending, emptied(b))
			}
			return out.put(o.bytes)
		})
		if err != nil {
			return err
		}
		return out.put(ending)
	})
}

// without returns what is left of b without the records at the sorted offsets `gone`. If nothing is, o.last is -1.
func (r *rewriter) without(b record.Batch, gone []int64) (o outcome, err error) {
	if err := r.it.Reset(b); err != nil {
		return o, err
	}
	r.fates = r.fates[:0]
	for r.it.Next() {
		fate := Kept
		if _, found := slices.BinarySearch(gone, r.it.Record().Offset); found {
			fate = Superseded
		}
		r.fates = append(r.fates, fate)
	}
	empty := !slices.Contains(r.fates, Kept)
	switch {
	case r.it.Err() != nil:
		err = r.it.Err()
	case empty && b.HasProducerID():
		o.bytes, o.last = record.AppendEmptyBatch(nil, b.Header()), b.LastOffset()
	case empty:
		o.last = -1
	case b.Magic() < record.MagicV2:
		err = r.rewrap(b, &o)
	default:
		err = r.rebuild(b, false, &o)
	}
	return o, err
}
