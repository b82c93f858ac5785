package share

import (
	"slices"
	"sort"
	"time"
)

// state is the state of a record. The values are stored, and are those of Kafka's RecordState.
type state int8

const (
	available state = iota
	acquired
	acknowledged
	archiving // the record is archived once its dead letter is on disk
	archived
)

func (s state) finished() bool { return s == acknowledged || s == archived }

// span is a range of offsets with the same status. The offsets `first` and `last` are part of the range.
type span struct {
	first, last int64
	status
}

// status is the state of a record together with the details of its delivery.
type status struct {
	state state
	count int16 // the delivery count
	// unsaved marks a change that the state topic does not have yet.
	unsaved bool
	// rejected says why a record is in the state "archiving". It is true if a member rejected the record, and
	// false if the record reached the delivery limit.
	rejected bool
	// If the record is acquired, `member` holds its lock, and the lock expires at `deadline`.
	member   string
	deadline time.Time
}

func (s *span) len() int64 { return s.last - s.first + 1 }

// absent reports whether the span's offsets were never delivered and never will be. That is the case for
// gaps, transaction markers and aborted records.
func (s *span) absent() bool { return s.state == archived && s.count == 0 }

// become sets the state of the span's records, and drops any member's lock on them.
func (s *span) become(next state) {
	s.status = status{state: next, count: s.count, unsaved: true}
}

// noStart is the start offset of a partition that the group has not read yet.
const noStart = -1

// window holds the states of a partition's records. All records below the offset window.start are finished. The
// spans cover the offsets from window.start to window.end() in order, without gaps. All records after the last
// span are available.
//
// The memory for a span does not depend on its length. A long range of offsets without records is a single
// span, so it needs no more memory than the state of one record.
type window struct {
	start int64
	spans []span
}

func (w *window) end() int64 {
	if len(w.spans) == 0 {
		return w.start
	}
	return w.spans[len(w.spans)-1].last + 1
}

// index returns the index of the span that contains the offset, or len(w.spans) if the offset is after the
// last span.
func (w *window) index(offset int64) int {
	return sort.Search(len(w.spans), func(i int) bool { return w.spans[i].last >= offset })
}

// splitAt splits the span that contains the offset, if necessary, so that a span begins at the offset. It
// returns the index of that span.
func (w *window) splitAt(offset int64) int {
	i := w.index(offset)
	if i == len(w.spans) || w.spans[i].first >= offset {
		return i
	}
	w.spans = slices.Insert(w.spans, i, w.spans[i])
	w.spans[i].last, w.spans[i+1].first = offset-1, offset
	return i + 1
}

// between returns spans that cover exactly the offsets [first, last], leaving out offsets below w.start. It
// splits spans and extends the window as needed. The result is a subslice of w.spans, so the caller can change
// the status of the spans in place. The result is valid until the next call of a method of w.
func (w *window) between(first, last int64) []span {
	if first = max(first, w.start); first > last {
		return nil
	}
	if end := w.end(); last >= end {
		w.spans = append(w.spans, span{first: end, last: last})
	}
	i := w.splitAt(first)
	j := w.splitAt(last + 1)
	return w.spans[i:j]
}

// nextAvailable returns the first range of available offsets at or after `from`. If that range lies beyond
// the end of the window, its last offset is `endless`.
func (w *window) nextAvailable(from int64) span {
	for _, s := range w.spans[w.index(from):] {
		if s.state == available {
			s.first = max(s.first, from)
			return s
		}
	}
	return span{first: max(from, w.end()), last: endless}
}

// endless is the last offset of a span that has no end. It is higher than any valid offset.
const endless = 1<<63 - 2

// skip archives the available offsets in the range [first, last], and returns how many it has archived.
func (w *window) skip(first, last int64) (n int64) {
	spans := w.between(first, last)
	for i := range spans {
		if spans[i].state == available {
			spans[i].become(archived)
			n += spans[i].len()
		}
	}
	return n
}

// count returns how many offsets lie in the spans that the function `matches` selects.
func (w *window) count(matches func(*span) bool) (n int64) {
	for i := range w.spans {
		if matches(&w.spans[i]) {
			n += w.spans[i].len()
		}
	}
	return n
}

// locks returns the number of records that count against Settings.MaxLocks. It counts both the locked and the
// unlocked offsets in the window. It leaves out the spans for which span.absent is true.
func (w *window) locks() int64 { return w.count(func(s *span) bool { return !s.absent() }) }

func (w *window) finished() int64 { return w.count(func(s *span) bool { return s.state.finished() }) }

// normalize advances w.start past the finished records at the front, and merges adjacent spans that have the
// same status.
func (w *window) normalize() {
	kept := w.spans[:0]
	for _, s := range w.spans {
		switch n := len(kept); {
		case n == 0 && s.state.finished():
			w.start = s.last + 1
		case n > 0 && kept[n-1].status == s.status:
			kept[n-1].last = s.last
		default:
			kept = append(kept, s)
		}
	}
	clear(w.spans[len(kept):])
	w.spans = kept
	if len(kept) == 0 && cap(kept) > 64 {
		w.spans = nil
	}
}

// truncate forgets the offsets from `end` on, and reports whether there were any.
func (w *window) truncate(end int64) bool {
	if w.end() <= end {
		return false
	}
	i := w.splitAt(end)
	w.spans, w.start = w.spans[:i], min(w.start, end)
	return true
}

// apply merges the start offset and the state batches of a snapshot or an update into the window. Where
// batches overlap, the higher delivery count wins. With equal counts, the record state with the higher
// numeric value wins. Kafka's PersisterStateBatchCombiner does the same.
func (w *window) apply(start int64, batches []span) {
	if w.start == noStart && start == noStart && len(batches) > 0 {
		start = slices.MinFunc(batches, func(a, b span) int { return int(min(max(a.first-b.first, -1), 1)) }).first
	}
	if start > w.start {
		i := w.splitAt(start)
		w.spans, w.start = slices.Delete(w.spans, 0, i), start
	}
	for _, b := range batches {
		if b.state == acquired {
			b.state = available
		}
		spans := w.between(b.first, b.last)
		for i, s := range spans {
			if b.count > s.count || b.count == s.count && b.state > s.state {
				spans[i].status = b.status
			}
		}
	}
	w.normalize()
}
