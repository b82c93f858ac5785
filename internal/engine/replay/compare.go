package replay

import (
	"cmp"
	"slices"

	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/segment"
)

// This file compares a transaction index with the result of FindAborted. The two differ in a healthy log too: retention
// and compaction remove batches that an entry or a producer snapshot still describes, and the last stable offset of an
// entry depends on the broker's state. So a difference counts only if it concerns a batch that still exists.

// dispute is a range of offsets [from, to) for which the index and the replay disagree about one producer.
type dispute struct {
	from, to int64
	marker   int64 // the producer's abort marker at this offset ends the range early; -1 for none
}

// Contradicts reports whether a reader could get a wrong outcome from `listed`, the index of a segment that ends at the
// offset `end`. The list `found` and the state m come from FindAborted for that segment. `start` is the log start offset.
// If Contradicts meets damage, which may explain the difference, the error matches segment.ErrCorrupt.
func (l Log) Contradicts(listed, found []segment.AbortedTxn, m *producerstate.Manager, start, end int64) (bool, error) {
	if slices.ContainsFunc(listed, func(t segment.AbortedTxn) bool { return t.LastOffset >= end || t.LastStableOffset > end }) {
		return true, nil
	}
	all := disputesOf(listed, found, m, end)
	from, to, local := end, int64(0), l.Segments[0].Base()
	for _, list := range all {
		slices.SortFunc(list, func(a, b dispute) int { return cmp.Compare(a.from, b.from) })
		for _, d := range list {
			if max(d.from, start) < min(d.to, local) { // offloaded batches; the replay knows them from a snapshot
				return true, nil
			}
			from, to = min(from, d.from), max(to, d.to)
		}
	}
	var concerned bool
	var damage error
	l.OnDamage = func(err error) { damage = err }
	for i, s := range l.Segments {
		if concerned || from >= to || s.Base() >= to {
			break
		} else if i+1 < len(l.Segments) && l.Segments[i+1].Base() <= from {
			continue
		}
		if err := l.runSegment(s, from, end, func(b producerstate.Batch) { concerned = concerned || all.concern(b) }); err != nil {
			return false, err
		}
	}
	if concerned {
		return true, damage
	}
	return false, nil
}

// disputes has the disputes of each producer.
type disputes map[int64][]dispute

func disputesOf(listed, found []segment.AbortedTxn, m *producerstate.Manager, end int64) disputes {
	all := disputes{}
	add := func(producer, from, to, marker int64) {
		if from < to {
			all[producer] = append(all[producer], dispute{from, to, marker})
		}
	}
	// A search ends at an entry's last stable offset, so no transaction that is aborted later may begin below it.
	var stable int64
	takeBelow := func(offset int64) {
		for ; len(listed) > 0 && listed[0].LastOffset < offset; listed = listed[1:] {
			t := listed[0]
			add(t.ProducerID, t.FirstOffset, end, t.LastOffset) // a Kafka client skips batches until it sees the marker
			stable = max(stable, t.LastStableOffset)
		}
	}
	for _, t := range found {
		takeBelow(t.LastOffset)
		add(t.ProducerID, t.FirstOffset, min(stable, t.LastOffset), -1)
		if len(listed) == 0 || listed[0].LastOffset != t.LastOffset || listed[0].ProducerID != t.ProducerID {
			add(t.ProducerID, t.FirstOffset, t.LastOffset, -1)
			continue
		}
		first := listed[0].FirstOffset
		add(t.ProducerID, min(first, t.FirstOffset), max(first, t.FirstOffset), -1)
		stable, listed = max(stable, listed[0].LastStableOffset), listed[1:]
	}
	takeBelow(end)
	for t := range m.OpenTransactions() {
		add(t.ProducerID, t.FirstOffset, stable, -1)
	}
	return all
}

// concern reports whether b is in a dispute. Batches must come in order, and each producer's disputes must be sorted.
func (all disputes) concern(b producerstate.Batch) bool {
	list := all[b.ProducerID]
	if len(list) == 0 || !b.Transactional || b.Kind == producerstate.Neutral {
		return false
	}
	for len(list) > 0 && (list[0].to <= b.BaseOffset || b.Kind == producerstate.Abort && list[0].marker == b.BaseOffset) {
		list = list[1:]
	}
	all[b.ProducerID] = list
	return len(list) > 0 && list[0].from <= b.LastOffset
}
