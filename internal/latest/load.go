package latest

import (
	"bytes"
	"maps"
	"runtime"
	"slices"
	"strings"
	"unsafe"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/workers"
)

// This file builds the first State of a view that has read its log from the start, or its snapshot.

// rowToApply is like rowOf. While the view loads, a row is only needed until loadTrees copies it, so it takes two allocations
// in place of four. The garbage collector is the largest cost of a load.
func (v *View[V]) rowToApply(r *seglog.Record) *Row[V] {
	if v.rows != nil || v.opts.Decode == nil || r.Value == nil || len(r.Headers) > 0 {
		return v.rowOf(r)
	}
	both, n := append(append(make([]byte, 0, len(r.Key)+len(r.Value)), r.Key...), r.Value...), len(r.Key)
	row := &struct {
		Row[V]
		m more
	}{m: more{encoded: both[n:], undecoded: true}}
	row.Key, row.Offset, row.more = unsafe.String(unsafe.SliceData(both), n), r.Offset, &row.m // nothing changes these bytes
	return &row.Row
}

// makeRoom enlarges the map of a view that loads, for the keys that the rest of the log probably has. A map that grows by
// itself reads every key again each time that it doubles.
func (v *View[V]) makeRoom(offset int64) {
	const step = 16
	n := len(v.changes)
	if n < v.room || n < 1<<12 {
		return
	}
	at := v.log.Offsets()
	v.room = int(float64(n) * min(max(float64(at.End-at.Start)/float64(max(offset-at.Start, 1)), 2), step))
	if at.End-offset > int64(n) {
		larger := make(map[string]*Row[V], v.room)
		maps.Copy(larger, v.changes)
		v.changes = larger
	}
}

// loadRows is the number of rows in one job.
const loadRows = 1024

// loadTrees sorts the rows, which is faster than inserting them. Workers copy and decode them, while this goroutine puts
// the finished ones into the trees and the map.
func (v *View[V]) loadTrees() {
	all := make([]keyed[V], 0, len(v.changes))
	for key, r := range v.changes {
		all = append(all, keyed[V]{key: key, row: r})
	}
	sortByKey(all)
	v.rows, v.timed, v.changes = byKey[V](), byTime[V](), nil
	if v.opts.Hashed {
		v.changes = make(map[string]*Row[V], len(all))
	}
	var timed []*Row[V]
	var q workers.Queue
	defer q.Stop(func(workers.Job) {})
	depth := max(q.Share.Depth(), 1)
	for rest := all; len(rest) > 0 || q.Len() > 0; {
		for len(rest) > 0 && q.Len() < depth {
			n := min(len(rest), loadRows)
			q.Add(&loadJob[V]{v, rest[:n]})
			rest = rest[n:]
		}
		if len(all) > loadRows {
			q.Start()
		}
		rows := q.Take().(*loadJob[V]).rows
		for _, k := range rows {
			if v.rows.Load(v.decodeLoaded(k.row)); k.row.Due != 0 {
				timed = append(timed, k.row)
			}
		}
		if v.opts.Hashed {
			for _, k := range rows {
				v.changes[k.key] = k.row
			}
		}
	}
	slices.SortFunc(timed, compareTimes)
	for _, r := range timed {
		v.timed.Load(r)
	}
}

// loadJob copies the rows that are not decoded yet. That puts them into memory in the order in which a scan reads them.
type loadJob[V any] struct {
	view *View[V]
	rows []keyed[V]
}

func (*loadJob[V]) Begin() {}

func (j *loadJob[V]) Run() {
	var pending []more
	if j.view.opts.Decode != nil {
		pending = make([]more, 0, len(j.rows))
	}
	for group := range slices.Chunk(j.rows, 64) {
		touch(group)
		for i, k := range group {
			r := k.row
			if r.more == nil || !r.more.undecoded {
				continue
			}
			pending = append(pending, *r.more)
			r = &Row[V]{Key: strings.Clone(r.Key), Offset: r.Offset, Due: r.Due, delay: r.delay, more: &pending[len(pending)-1]}
			r.more.encoded = bytes.Clone(r.more.encoded)
			if j.view.opts.Concurrent {
				j.view.decodeLoaded(r)
			}
			group[i] = keyed[V]{key: r.Key, row: r}
		}
	}
}

// decodeLoaded is like decode, for a row whose field `more` shares its allocation with those of other rows.
func (v *View[V]) decodeLoaded(r *Row[V]) *Row[V] {
	if r.more != nil && r.more.undecoded && v.decode(r).more != nil {
		r.more = new(*r.more)
	}
	return r
}

// touch reads rows that lie all over the heap. In these short loops the processor waits for many cache lines together.
func touch[V any](group []keyed[V]) {
	read := 0
	for _, k := range group {
		if read += int(k.row.Offset); k.key != "" {
			read += int(k.key[0])
		}
	}
	for _, k := range group {
		if m := k.row.more; m != nil {
			read += len(m.encoded)
		}
	}
	for _, k := range group {
		if m := k.row.more; m != nil && len(m.encoded) > 0 {
			read += int(m.encoded[0]) + int(m.encoded[len(m.encoded)-1])
		}
	}
	runtime.KeepAlive(read)
}
