package work

import (
	"errors"
	"fmt"
	"time"
)

// Stepper has cursors.
type Stepper interface {
	Cursor() (Cursor, error)
}

// Cursor steps through a log. Each call reads a record into r, whose bytes are valid until the next call. It fails if
// there is none.
type Cursor interface {
	SeekTo(offset int64, r *Record) error
	Next(r *Record) error
	Prev(r *Record) error
	Close() error
}

// Counter counts the records from an offset on. It does not assume that each offset has one.
type Counter interface {
	CountFrom(offset int64) (int64, error)
}

// cursors adds the steps of a cursor, and counts.
func (all *works) cursors(log string, p Params, words string) {
	back := p
	back.Backward = true
	all.application(log, p, cursorScan, "cursor-next-"+log, "cursor forwards"+words)
	all.application(log, back, cursorScan, "cursor-prev-"+log, "cursor backwards"+words)
	all.application(log, back, cursorPages, "cursor-page-"+log, "cursor: seek, and 10 records backwards"+words)
	all.application(log, p, firstCount, "count-first-"+log, "first count of all records"+words)
	all.application(log, p, laterCounts, "count-later-"+log, "later count from a random offset"+words)
}

func cursorScan(t *task) error {
	first := int64(0)
	if t.Backward {
		first = t.Records - 1
	}
	return t.stepping(t.Records, func() int64 { return first })
}

func cursorPages(t *task) error {
	return t.stepping(pageRecords, func() int64 { return pageRecords + t.random.Int64N(t.Records-2*pageRecords) })
}

// stepping measures reads of n records with one cursor, each from an offset that `first` returns.
func (t *task) stepping(n int64, first func() int64) error {
	return t.reading(func(l Log) error {
		s, err := lacks[Stepper](l)
		if err != nil {
			return err
		}
		c, err := s.Cursor()
		if err != nil {
			return err
		}
		step, by := c.Next, int64(1)
		if t.Backward {
			step, by = c.Prev, -1
		}
		var r Record
		read := func(int64) error {
			offset := first()
			err := c.SeekTo(offset, &r)
			for left := n; err == nil; offset += by {
				err = t.source.Check(&r, offset)
				left--
				if err != nil || left == 0 {
					break
				}
				err = step(&r)
			}
			return err
		}
		if _, _, err := repeat(3*t.box(), 1<<62, read); err != nil { // warms the store's cache
			return errors.Join(err, c.Close())
		}
		ops, took, err := repeat(t.box(), 1<<62, read)
		t.figures["ns/op"], t.figures["rec/s"] = float64(took)/float64(ops), float64(n*ops)/took.Seconds()
		return errors.Join(err, c.Close())
	})
}

// firstCount measures one count in a store that was just opened.
func firstCount(t *task) error {
	return t.reading(func(l Log) error {
		start := time.Now()
		err := t.count(l, 0)
		t.figures["ns/op"] = float64(time.Since(start))
		return err
	})
}

func laterCounts(t *task) error {
	return t.reading(func(l Log) error {
		if err := t.count(l, 0); err != nil {
			return err
		}
		// A peer has time for only a few counts, so each pair of them covers the log once.
		pairs, took, err := repeat(t.box(), 1<<62, func(int64) error {
			from := t.random.Int64N(t.Records)
			return errors.Join(t.count(l, from), t.count(l, t.Records-from))
		})
		t.figures["ns/op"] = float64(took) / float64(2*pairs)
		return err
	})
}

func (t *task) count(l Log, from int64) error {
	c, err := lacks[Counter](l)
	if err != nil {
		return err
	}
	n, err := c.CountFrom(from)
	if err == nil && n != t.Records-from {
		return fmt.Errorf("%d records from offset %d, want %d", n, from, t.Records-from)
	}
	return err
}
