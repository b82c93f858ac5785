package segment

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/record"
)

// Records yields the records whose offset is `from` or above, in order, up to the end that the segment had
// when the iteration began. A record is valid until the next step; use Record.Clone to keep it.
//
// Every batch's checksum is verified, and damage ends the iteration with a *CorruptionError. Transaction
// markers are left out. The records of aborted transactions are not, because only the whole log knows them.
func (f *File) Records(from int64) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		seek := func(c *Scanner) error { return f.seekOffset(c, from) }
		err := f.each(seek, func(r *record.Record) bool { return r.Offset < from || yield(*r, nil) })
		if err != nil {
			yield(record.Record{}, err)
		}
	}
}

// Get returns the record at offset, or ErrNotFound. The caller owns the record.
func (f *File) Get(offset int64) (record.Record, error) {
	var q request
	if f.lookUp(func(c *cursor) bool {
		s := f.seg.Hooks()
		return s.FromCache(&q, &c.records, offset) || f.seekOffset(&c.scan, offset) == nil && s.Take(&q, &c.scan, &c.records, offset)
	}) {
		return q.Record, nil
	}
	seek := func(c *Scanner) error { return f.seekOffset(c, offset) }
	r, err := f.first(seek, func(r *record.Record) bool { return r.Offset >= offset })
	if err == nil && r.Offset != offset {
		err = ErrNotFound
	}
	if err != nil {
		return record.Record{}, fmt.Errorf("get offset %d: %w", offset, err)
	}
	return r, nil
}

// GetByTime returns the first record whose timestamp is at or after the given one, in milliseconds since
// 1970, or ErrNotFound. Timestamps need not be in order. The caller owns the record.
func (f *File) GetByTime(timestamp int64) (record.Record, error) {
	var q request
	if timestamp >= 0 && f.lookUp(func(c *cursor) bool {
		return f.seg.Hooks().LookUpTime(&q, &c.scan, &c.records, timestamp, f.Base(), f.bound)
	}) {
		return q.Record, nil
	}
	seek := func(c *Scanner) error { return f.seg.SeekTime(c, timestamp, f.Base(), f.bound) }
	r, err := f.first(seek, func(r *record.Record) bool {
		return r.Timestamp >= timestamp && r.Timestamp != record.NoTimestamp
	})
	if err != nil {
		return record.Record{}, fmt.Errorf("get time %d: %w", timestamp, err)
	}
	return r, nil
}

// lookUp runs the steps of a look-up, and reports whether they have found the record. If not, `first` finds out why.
func (f *File) lookUp(steps func(*cursor) bool) bool {
	if f.seg.Acquire() != nil {
		return false
	}
	defer f.seg.Release()
	c := newCursor(0)
	defer cursors.Put(c)
	return steps(c)
}

// Location shows how an offset is found in a segment.
type Location struct {
	// RelativeOffset is the offset minus the base offset. The indexes store offsets in this form.
	RelativeOffset int64
	// Entry is the last index entry at or below the offset, or the start of the segment. The scan
	// begins at its position.
	Entry index.Entry
	// Position is where the scan ends: at the batch that has the offset.
	Position int64
}

// Locate returns the steps that lead to the batch of an offset, or ErrNotFound.
func (f *File) Locate(offset int64) (Location, error) {
	var at Location
	err := f.acquired(func() error {
		var c Scanner
		if err := f.seekOffset(&c, offset); err != nil {
			return err
		}
		at = Location{RelativeOffset: offset - f.Base(), Entry: f.seg.floor(offset), Position: c.Position()}
		return c.beginsAbove(offset)
	})
	if err == io.EOF {
		err = ErrNotFound
	}
	if err != nil {
		return Location{}, fmt.Errorf("locate offset %d: %w", offset, err)
	}
	return at, nil
}

// seekOffset is SeekBatch. If no batch has the offset, it checks that no damaged header has hidden it.
func (f *File) seekOffset(c *Scanner, offset int64) error {
	err := f.seg.SeekBatch(c, max(offset, f.Base()), f.bound)
	if err == io.EOF || err == nil && c.head.BaseOffset > offset {
		if damage := c.CheckPassed(); damage != nil {
			return damage
		}
	}
	return err
}

// first returns a copy of the first record that matches, from the batch that seek finds.
func (f *File) first(seek func(*Scanner) error, matches func(*record.Record) bool) (record.Record, error) {
	var match record.Record
	found := false
	err := f.each(seek, func(r *record.Record) bool {
		found = matches(r)
		if found {
			match = r.Clone()
		}
		return !found
	})
	if err == nil && !found {
		err = ErrNotFound
	}
	return match, err
}

// each visits the records from the batch that seek finds, until visit returns false. The segment is not
// acquired during a visit, so visit may use or close the File.
func (f *File) each(seek func(*Scanner) error, visit func(*record.Record) bool) error {
	c := newCursor(0)
	defer cursors.Put(c)
	defer c.records.Release()
	c.scan.Ahead().Begin(ahead.Options{Decode: true})
	defer c.scan.Ahead().End()
	err := f.acquired(func() error { return seek(&c.scan) })
	for more := true; more && err == nil; c.scan.Advance() {
		var b record.Batch
		err = f.acquired(func() (err error) {
			b, err = c.scan.Checked()
			return err
		})
		if err == nil && !b.IsControl() {
			more, err = c.visitBatch(b, visit)
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}

func (c *cursor) visitBatch(b record.Batch, visit func(*record.Record) bool) (more bool, err error) {
	if r, i, _ := c.scan.Ahead().Decoded(); r != nil {
		records := r.RecordsOf(i, i+1)
		for k := range records {
			if !visit(&records[k]) {
				return false, nil
			}
		}
		return true, nil
	}
	damaged := func(cause error) error { return c.scan.damage(int64(b.Size()), b.BaseOffset(), b.LastOffset(), cause) }
	if err := c.records.Reset(b); err != nil {
		return false, damaged(err)
	}
	for last := c.scan.Before(); c.records.Next(); {
		r := c.records.Record()
		if r.Offset <= last || r.Offset > b.LastOffset() && b.Magic() == record.MagicV2 {
			return false, damaged(fmt.Errorf("record at offset %d is out of order: %w", r.Offset, record.ErrInvalid))
		}
		last = r.Offset
		if !visit(r) {
			return false, nil
		}
	}
	if err := c.records.Err(); err != nil {
		return false, damaged(err)
	}
	return true, nil
}

// acquired calls read while the segment is acquired.
func (f *File) acquired(read func() error) error {
	if err := f.seg.Acquire(); errors.Is(err, ErrRetired) {
		return fs.ErrClosed
	} else if err != nil {
		return err
	}
	defer f.seg.Release()
	return read()
}
