package mirror

import (
	"cmp"
	"errors"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// This file lets the small batches of a copy to a directory share a write.

const (
	maxSetBytes = 256 << 10
	// setsInSegment limits a set to this part of a segment's size and age, because a log rolls only between two sets.
	setsInSegment = 64
)

// setWriter appends batches to a replica, and moves its cursor.Next past those that are appended.
type setWriter struct {
	to       *replica
	from     int64 // the records below this offset are not counted
	maxBytes int
	maxSpan  int64 // between the timestamps of a set's first batch and of another

	set                []byte
	timestamp          int64 // of its first batch
	gathered, appended extent
}

// extent describes consecutive batches.
type extent struct {
	batches, bytes int
	records, next  int64
}

func (e extent) plus(more extent) extent {
	return extent{e.batches + more.batches, e.bytes + more.bytes, e.records + more.records, more.next}
}

func (w *setWriter) reset(to *replica, from int64, topic seglog.Options) {
	age := min(topic.SegmentAge, cmp.Or(topic.MaxCompactionLag, topic.SegmentAge))
	*w = setWriter{
		to: to, from: from, set: w.set[:0],
		maxBytes: int(min(maxSetBytes, topic.SegmentBytes/setsInSegment)), maxSpan: age.Milliseconds() / setsInSegment,
	}
}

func (w *setWriter) extentOf(b record.Batch) extent {
	e := extent{batches: 1, bytes: b.Size(), next: b.NextOffset()}
	if !b.IsControl() {
		e.records = min(int64(b.Count()), e.next-w.from) // the first batch may begin below `from`
	}
	return e
}

// add gathers a copy of a batch, or appends a large one.
func (w *setWriter) add(b record.Batch) error {
	large, timestamp := b.Size() > w.maxBytes/4, b.MaxTimestamp()
	if large || len(w.set)+b.Size() > w.maxBytes || timestamp > w.timestamp+w.maxSpan || timestamp < w.timestamp-w.maxSpan {
		if err := w.flush(); err != nil {
			return err
		}
	}
	if large {
		w.gathered.next = b.NextOffset()
		return w.write(b.Bytes(), w.extentOf(b))
	}
	if len(w.set) == 0 {
		w.timestamp = timestamp
	}
	w.set, w.gathered = append(w.set, b.Bytes()...), w.gathered.plus(w.extentOf(b))
	return nil
}

// flush appends the gathered batches. If the log refuses them, it appends one at a time, so that the copy reaches the batch
// that is the cause.
func (w *setWriter) flush() error {
	set, all := w.set, w.gathered
	if len(set) == 0 {
		return nil
	}
	w.set, w.gathered = set[:0], extent{next: all.next}
	if err := w.write(set, all); err == nil || all.batches == 1 || errors.Is(err, seglog.ErrUnconfirmed) {
		return err
	}
	for len(set) > 0 {
		b, err := record.Parse(set)
		if err == nil {
			err = w.write(b.Bytes(), w.extentOf(b))
		}
		if err != nil {
			return err
		}
		set = set[b.Size():]
	}
	return nil
}

func (w *setWriter) write(batches []byte, e extent) error {
	never := seglog.SyncNever
	if _, err := w.to.AppendReplicated(batches, &seglog.AppendOptions{Sync: &never}); err != nil {
		return err
	}
	w.to.Next, w.appended = e.next, w.appended.plus(e)
	return nil
}
