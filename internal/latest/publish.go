package latest

import (
	"math"
	"slices"
)

// This file collects the changes of a round, and makes the next State of them.

// published returns the row of a key in the last State, or nil.
func (v *View[V]) published(key string) (r *Row[V]) {
	if v.opts.Hashed || v.rows == nil {
		return v.hashed[key]
	}
	r, _ = v.rows.Get(&Row[V]{Key: key})
	return r
}

// hasLater reports whether the record at an offset was applied, or a later one of its key.
func (v *View[V]) hasLater(key string, offset int64) bool {
	if deleted, found := v.deleted[key]; found && deleted >= offset {
		return true
	} else if offset > v.newest { // saves a search of the tree for each tombstone of a delivery
		return false
	}
	r, changed := v.changes[key]
	if !changed {
		r = v.published(key)
	}
	return r != nil && r.Offset >= offset
}

// apply makes a row the latest of its key. If `early` is true, an earlier record of the key may yet be committed.
func (v *View[V]) apply(r *Row[V], early bool) {
	if r.more != tombstone {
		if v.rows != nil { // loadTrees decodes only the latest value of a key
			v.decode(r)
		}
		v.oldest, v.newest = min(v.oldest, r.Offset), max(v.newest, r.Offset)
		v.change(r.Key, r)
		return
	}
	if early {
		v.deleted[r.Key] = r.Offset
	}
	v.change(r.Key, nil)
}

func (v *View[V]) change(key string, r *Row[V]) {
	if v.rows == nil && r == nil {
		delete(v.changes, key)
		return
	}
	known := len(v.changes)
	v.changes[key] = r
	if v.rows == nil && len(v.changes) > known {
		v.makeRoom(r.Offset)
	}
	if v.rows != nil && len(v.changes) > known {
		v.changed = append(v.changed, key)
	}
}

// dropDeleted removes the rows whose records are below the log start.
func (v *View[V]) dropDeleted(start int64) {
	if start <= v.oldest {
		return
	}
	v.oldest = math.MaxInt64
	visit := func(r *Row[V]) {
		if r.Offset < start {
			v.change(r.Key, nil)
		} else {
			v.oldest = min(v.oldest, r.Offset)
		}
	}
	for _, r := range v.changes {
		if r != nil {
			visit(r)
		}
	}
	if v.rows == nil {
		return
	}
	for r := range v.rows.Scan {
		if _, changed := v.changes[r.Key]; !changed {
			visit(r)
		}
	}
}

// smallRound is the number of changes up to which their map is kept for the next round.
const smallRound = 256

func (v *View[V]) publish(lowerings int64) {
	v.start = v.log.Offsets().Start
	v.dropDeleted(v.start)
	loaded := v.rows == nil
	if loaded {
		v.loadTrees()
	} else {
		v.changeTrees()
	}
	s := &State[V]{rows: v.rows.Copy(), timed: v.timed.Copy(), decided: v.decided, read: v.read, start: v.start, lowerings: lowerings, void: v.void}
	for _, t := range v.open {
		s.open = append(s.open, transaction[V]{rows: t.rows.Copy(), batches: t.batches})
	}
	if v.opts.OnChange != nil && loaded { // before any caller has a State
		v.opts.OnChange(s, nil)
	}
	v.show(s, loaded)
	if v.opts.OnChange != nil && len(v.changed) > 0 {
		v.opts.OnChange(s, v.changed)
	}
	if s.timed.Len() > 0 {
		signal(v.hasTimes)
	}
	if loaded || len(v.changes) > smallRound {
		v.changes = map[string]*Row[V]{}
	}
	clear(v.changes)
	v.changed = nil
}

// changeTrees changes each tree in its own order, so that one search finds in the processor's cache what the last has read.
func (v *View[V]) changeTrees() {
	all := make([]keyed[V], len(v.changed))
	for i, key := range v.changed {
		all[i] = keyed[V]{key: key, row: v.changes[key]}
	}
	sortByKey(all)
	var removed, added []*Row[V]
	for _, k := range all {
		var old *Row[V]
		if k.row == nil {
			old, _ = v.rows.Delete(&Row[V]{Key: k.key})
		} else {
			old, _ = v.rows.Set(k.row)
		}
		if old != nil && old.Due != 0 {
			removed = append(removed, old)
		}
		if k.row != nil && k.row.Due != 0 {
			added = append(added, k.row)
		}
	}
	slices.SortFunc(removed, compareTimes)
	slices.SortFunc(added, compareTimes)
	for _, r := range removed {
		v.timed.Delete(r)
	}
	for _, r := range added {
		v.timed.Set(r)
	}
}

// show makes s the latest State.
func (v *View[V]) show(s *State[V], loaded bool) {
	if !v.opts.Hashed || !loaded && len(v.changed) == 0 {
		v.setStatus(s, nil)
		return
	}
	v.hashedMu.Lock()
	defer v.hashedMu.Unlock()
	v.setStatus(s, nil) // first, for the readers that find the lock taken
	if loaded {
		v.hashed = v.changes
	}
	for _, key := range v.changed {
		if r := v.changes[key]; r == nil {
			delete(v.hashed, key)
		} else {
			v.hashed[r.Key] = r
		}
	}
}
