package keyindex

import (
	"context"
	"slices"
)

// Prune removes the entries for the offsets in [from, to) that have no record any more, so that the hash of an erased
// key leaves the files. It reads only those offsets.
func (x *Index) Prune(ctx context.Context, from, to int64) error {
	if err := x.lock(ctx); err != nil {
		return err
	}
	defer x.unlock()
	v, err := x.look()
	if err == nil && !x.checked {
		err = x.check()
	}
	if err != nil {
		return err
	}
	var unreadable []*run
	for _, r := range x.runs {
		if r.To <= from || r.From >= to {
			continue
		}
		readable, err := x.prune(ctx, r, v.Start, max(from, r.From), min(to, r.To))
		if err != nil {
			return err
		}
		if !readable {
			unreadable = append(unreadable, r)
		}
	}
	x.drop(func(r *run) bool { return slices.Contains(unreadable, r) })
	return nil
}

// prune is Prune for one run. `start` is the log start offset.
func (x *Index) prune(ctx context.Context, r *run, start, from, to int64) (readable bool, err error) {
	var present []int64
	if first := max(from, start); first < to {
		for rec, err := range x.log.Records(ctx, first, to) {
			if err != nil {
				return true, err
			}
			if rec.Key != nil {
				present = append(present, rec.Offset)
			}
		}
	}
	t := r.open
	if t == nil {
		t = x.readTable(r)
	}
	if t == nil {
		return false, nil
	}
	left := slices.DeleteFunc(slices.Clone(t.entries), func(e entry) bool {
		offset := r.Base + int64(uint32(e))
		_, found := slices.BinarySearch(present, offset)
		return from <= offset && offset < to && !found
	})
	if len(left) == len(t.entries) {
		return true, nil
	}
	x.unmap(r)
	x.remove(r.name())
	r.open, r.image, r.Entries = &table{entries: left}, nil, uint32(len(left))
	r.seal()
	x.save()
	return true, nil
}
