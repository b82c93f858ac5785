package offsetslog

import (
	"iter"
	"slices"
)

// table maps partitions to offsets. A small table uses a slice instead of a map to save memory: most
// groups read only a few partitions, and a Go map allocates eight slots for its first entry. The zero
// value is empty. A table must not be modified while table.all is iterating over it.
type table struct {
	few  []row
	many map[TopicPartition]entry // replaces the slice once there are more than maxFew entries
}

type row struct {
	tp TopicPartition
	entry
}

// maxFew is the largest size at which a linear search is as fast as a map.
const maxFew = 8

func (t *table) len() int { return len(t.few) + len(t.many) }

func (t *table) index(tp TopicPartition) int {
	return slices.IndexFunc(t.few, func(r row) bool { return r.tp == tp })
}

func (t *table) get(tp TopicPartition) (e entry, ok bool) {
	if t.many != nil {
		e, ok = t.many[tp]
		return e, ok
	}
	if i := t.index(tp); i >= 0 {
		return t.few[i].entry, true
	}
	return e, false
}

func (t *table) has(tp TopicPartition) bool {
	_, ok := t.get(tp)
	return ok
}

func (t *table) put(tp TopicPartition, e entry) {
	if t.many != nil {
		t.many[tp] = e
		return
	}
	if i := t.index(tp); i >= 0 {
		t.few[i].entry = e
		return
	}
	if len(t.few) < maxFew {
		t.few = append(t.few, row{tp, e})
		return
	}
	t.many = make(map[TopicPartition]entry, 2*maxFew)
	for _, r := range t.few {
		t.many[r.tp] = r.entry
	}
	t.many[tp] = e
	t.few = nil
}

func (t *table) delete(tp TopicPartition) (had bool) {
	if t.many != nil {
		_, had = t.many[tp]
		delete(t.many, tp)
		return had
	}
	i := t.index(tp)
	if i >= 0 {
		t.few = slices.Delete(t.few, i, i+1)
	}
	return i >= 0
}

// all yields every entry, in unspecified order.
func (t *table) all() iter.Seq2[TopicPartition, entry] {
	return func(yield func(TopicPartition, entry) bool) {
		for _, r := range t.few {
			if !yield(r.tp, r.entry) {
				return
			}
		}
		for tp, e := range t.many {
			if !yield(tp, e) {
				return
			}
		}
	}
}
