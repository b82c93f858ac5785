package tier

import (
	"errors"
	"fmt"
	"io"
	"sort"

	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// table is one sparse index in the cached indexes object.
type table struct {
	from      io.ReaderAt
	at, width int64
	len       int
	err       error
}

func (f *File) table(from io.ReaderAt, section int, width int64) *table {
	x := f.Sections[section]
	return &table{from: from, at: int64(x.At), width: width, len: int(int64(x.Size) / width)}
}

// entry returns the two fields of entry i. In the offset index, they are a relative offset and a position. In
// the time index, they are a timestamp and a relative offset. The second field has four bytes in both
// indexes.
func (t *table) entry(i int) (key, value int64) {
	var buf [timeEntrySize]byte
	b := buf[:t.width]
	if _, err := vfs.ReadFull(t.from, b, t.at+int64(i)*t.width); err != nil {
		t.err = err
	}
	if value = int64(be.Uint32(b[t.width-4:])); t.width == timeEntrySize {
		return int64(be.Uint64(b)), value
	}
	return int64(be.Uint32(b)), value
}

// ceiling returns the number of the first entry whose key is at or above the given key, or t.len.
func (t *table) ceiling(key int64) int {
	return sort.Search(t.len, func(i int) bool {
		k, _ := t.entry(i)
		return k >= key
	})
}

// target is the result of a search of the indexes: the range of the .log file in which to look for a batch.
type target struct {
	// The wanted batch begins in the range [from, to). The range also includes the header of the batch that
	// follows the wanted batch.
	from, to int64
	last     int64 // the last offset of the batch at `from` according to the index, or -1
}

// locate searches the offset index for the batch that holds an offset. The resulting range normally begins at
// the last index entry below that offset, so it may include earlier batches. But a wide gap between two index
// entries can show that the wanted batch is large, or directly follows a large batch; see indexInterval. The
// index then identifies the wanted batch exactly, and the range begins at the wanted batch.
func (f *File) locate(indexes io.ReaderAt, offset int64) (target, error) {
	x := f.table(indexes, OffsetIndex, offsetEntrySize)
	position := func(i int) int64 {
		if i < 0 {
			return 0
		} else if i >= x.len {
			return f.Size
		}
		_, at := x.entry(i)
		return min(at, f.Size)
	}
	slot := x.ceiling(offset - f.BaseOffset)
	before, at, end := position(slot-1), position(slot), position(slot+1)
	first := slot - 1
	switch large := int64(2 * indexInterval); {
	case f.Foreign:
	case offset <= f.BaseOffset && at > 0: // the first batch, which has no entry
		end = at
	case slot < x.len && (at-before >= large || end-at >= large):
		first = slot
	}
	t := target{position(first), end + record.HeaderSize, -1}
	step := trace.Step{Kind: trace.OffsetIndex, Entry: trace.None, Entries: x.len, Target: offset, Offset: f.BaseOffset, Position: t.from}
	if first >= 0 {
		relative, _ := x.entry(first)
		t.last = f.BaseOffset + relative
		step.Entry, step.Offset = first, t.last
	}
	if f.access.Trace != nil {
		f.access.Trace.Add(step)
	}
	return t, x.err
}

// locateTime is like locate, but searches by time. It looks for the first batch that has a timestamp at or
// above the given timestamp, and whose last offset is at or above the offset `start`.
//
// locateTime finds the first entry of the time index whose timestamp is high enough, and calls locate with
// that entry's offset. This skips no matching record. The time index is updated whenever the offset index
// gets an entry, so all records up to the previous entry of the offset index have lower timestamps. The range
// from locate begins no later than the batch after those records. A broker's two indexes may have
// different intervals, so there the range begins at the previous entry of the time index.
func (f *File) locateTime(indexes io.ReaderAt, timestamp, start int64) (target, error) {
	x := f.table(indexes, TimeIndex, timeEntrySize)
	step := trace.Step{Kind: trace.TimeIndex, Entry: min(x.ceiling(timestamp), x.len-1), Entries: x.len, Offset: f.BaseOffset}
	if step.Entry >= 0 {
		at, relative := x.entry(step.Entry)
		step.Timestamp, step.Offset = at, f.BaseOffset+relative
	}
	if f.access.Trace != nil {
		f.access.Trace.Add(step)
	}
	t, err := f.locate(indexes, max(step.Offset, start))
	if err == nil && f.Foreign {
		var older int64
		if step.Entry > 0 {
			_, older = x.entry(step.Entry - 1)
		}
		end := t.to
		t, err = f.locate(indexes, max(f.BaseOffset+older, start))
		t.to = max(t.to, end)
	}
	return t, errors.Join(x.err, err)
}

// search calls `find` with the indexes object.
func (f *File) search(find func(io.ReaderAt) (target, error)) (t target, err error) {
	if f.IndexesSize() == 0 {
		return find(nil)
	}
	err = f.use(IndexesSuffix, 0, 1, func(_ *piece, r io.ReaderAt) (err error) {
		t, err = find(r)
		return err
	})
	return t, err
}

// SeekOffset positions c at the first batch whose last offset is at or above offset. It returns io.EOF if
// there is none. The segment.Segment that c then reads is private to this reader, so the caller need not call
// Acquire on it.
func (f *File) SeekOffset(c *segment.Scanner, offset int64) error {
	t, err := target{last: -1}, error(nil)
	if offset > f.BaseOffset || f.access.Scan == 0 {
		t, err = f.search(func(r io.ReaderAt) (target, error) { return f.locate(r, offset) })
	}
	return f.scan(c, t, offset, err)
}

// SeekTime positions c at the first batch whose largest timestamp is at or above timestamp, and whose
// last offset is at or above the offset `start`. It returns io.EOF if there is none.
func (f *File) SeekTime(c *segment.Scanner, timestamp, start int64) error {
	t, err := f.search(func(r io.ReaderAt) (target, error) { return f.locateTime(r, timestamp, start) })
	if err := f.scan(c, t, start, err); err != nil {
		return err
	}
	return c.SkipOlder(timestamp)
}

// scan positions c at the start of the target, and advances it to the batch that holds the offset. `failed`
// is the error of the index search. If it is not nil, scan returns it without advancing.
func (f *File) scan(c *segment.Scanner, t target, offset int64, failed error) error {
	s, bound := segment.OpenSource(f, f.BaseOffset, f.Size), segment.Bound{Upper: f.Next, Sealed: true}
	reset := func(position int64) {
		c.Reset(s, position, f.Size)
		if c.Bound(bound); c.Trace != nil && failed == nil {
			c.Trace.Scan(position)
		}
	}
	f.from, f.to = t.from, t.to
	if reset(t.from); failed != nil {
		return failed
	}
	switch h, err := c.Header(); {
	case t.last < 0:
	case f.Foreign && (errors.Is(err, segment.ErrCorrupt) || errors.Is(err, io.EOF) || err == nil && h.BaseOffset > t.last):
		// Kafka's index has no checksum, so the entry may be wrong. Scan from the start of the segment.
		if c.Trace != nil {
			c.Trace.RejectOffsetEntry()
		}
		reset(0)
	case !f.Foreign && err == nil && h.LastOffset != t.last:
		// The batch's CRC does not cover its base offset, so only the index can reveal this damage.
		return &segment.CorruptionError{
			File: f.Name(), BaseOffset: f.BaseOffset, Position: t.from, Length: int64(h.Size), FirstOffset: -1, LastOffset: t.last,
			Err: fmt.Errorf("the batch ends at offset %d, but at %d according to the index", h.LastOffset, t.last),
		}
	}
	return c.SkipTo(offset)
}

// Section returns one section of the indexes object of s.
func (c *Cache) Section(a Access, s *Segment, section int) ([]byte, error) {
	return c.section(a, nil, s, section)
}

func (c *Cache) section(a Access, list *List, s *Segment, section int) (data []byte, err error) {
	x := s.Sections[section]
	if x.Size == 0 {
		return nil, nil
	}
	err = c.File(a, list, s).use(IndexesSuffix, 0, 1, func(_ *piece, r io.ReaderAt) error {
		data = make([]byte, x.Size) // the download has shown that the object has this size
		_, err := vfs.ReadFull(r, data, int64(x.At))
		return err
	})
	return data, Reported(err)
}

// Aborted appends to dst the aborted transactions that have records in the offsets [from, to). It searches
// only the segments of the list that begin below the offset `until`, so it misses a transaction whose ABORT
// marker is in a later segment. The result `complete` is false if it may have missed one.
func (c *Cache) Aborted(a Access, dst []txnindex.Entry, list *List, from, to, until int64) (_ []txnindex.Entry, complete bool, _ error) {
	for s := range list.Between(from, until) {
		if s.AbortedFrom >= to {
			continue
		}
		data, err := c.section(a, list, s, TxnIndex)
		if err != nil {
			return dst, false, err
		}
		for at := 0; at < len(data); at += txnindex.EntrySize {
			t, err := txnindex.ParseEntry(data[at:min(at+txnindex.EntrySize, len(data))])
			if err != nil {
				return dst, false, s.damage(IndexesSuffix, int64(s.Sections[TxnIndex].At)+int64(at), errors.New(err.Error()))
			}
			if t.LastOffset >= from && t.FirstOffset < to {
				dst = append(dst, t)
			}
			if t.LastStableOffset >= to {
				return dst, true, nil
			}
		}
	}
	return dst, false, nil
}
