// Package index maps record offsets to positions in one segment's .log file.
//
//	x, err := index.Create("00000000000000000251.index", 251, index.Options{})
//	err = x.Append(266, 4120) // the batch that ends with offset 266 starts at byte 4120
//	e := x.Lookup(268)        // {266, 4120}: scan the .log from there
//	err = x.Close()
//
// [OpenReadOnly] opens a file of seglog or Kafka. A segment.File keeps its index for you.
//
// An index is sparse: it holds one entry for every few kilobytes of log. The methods take and return absolute
// offsets. docs/reference/format/offset-index.md describes the file, which is Kafka's.
//
// A look-up is a binary search of the entries: [github.com/seglog/seglog/internal/files/mapped.View.Floor].
// A log keeps its segments in a skip list: [github.com/seglog/seglog/internal/engine/segmentset].
//
// The file is memory-mapped, and can always be rebuilt from the log. Unlike in Kafka, an index that is opened
// for appending can grow to MaxBytes, and Append refuses a position below the one before it.
package index

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"

	"github.com/seglog/seglog/internal/files/mapped"
	"github.com/seglog/seglog/internal/vfs"
)

// entrySize is written to disk and never changes.
const entrySize = 8

var (
	offsetField   = mapped.Field{At: 0, Size: 4}
	positionField = mapped.Field{At: 4, Size: 4}
)

// Categories of errors. Those of opening are the file system's.
var (
	// ErrFull means that the index cannot take another entry.
	ErrFull = mapped.ErrFull
	// ErrOrder means that an entry is not above the last one.
	ErrOrder = mapped.ErrOrder
	// ErrOverflow means that an offset is below base or more than 2^31-1 above
	// it, or that a position is not in that range.
	ErrOverflow = mapped.ErrOverflow
	// ErrReadOnly means that the index was opened for reading.
	ErrReadOnly = mapped.ErrReadOnly
	// ErrFault means that the mapped memory of the index failed: its file was
	// truncated by another process, or its disk could not be read. See Faulted.
	ErrFault = mapped.ErrFault
)

// CorruptError names a file, an entry and the rule it breaks.
type CorruptError = mapped.CorruptError

// FaultError names a file and the position where its mapping failed. It matches
// ErrFault.
type FaultError = mapped.FaultError

// Entry says that a record with a greater offset than Offset is not found
// before Position, and one with this offset not after it.
type Entry struct {
	Offset   int64
	Position int64
}

// Options are useful when zero.
type Options struct {
	// FS is the file system; nil is the operating system's.
	FS vfs.FS

	// MaxBytes bounds the file: Kafka's segment.index.bytes. 0 means 10 MiB,
	// which is 1 310 720 entries.
	MaxBytes int

	// CopyBelow has OpenReadOnly copy a file of fewer bytes, instead of mapping it.
	CopyBelow int
}

// Index is an open index. One goroutine at a time may change it: Append,
// Reserve, TruncateTo, Reset, Trim, Grow, Close, Drop. Beside it any number may
// read without locks, TruncateTo included: an answer is one that was true at
// some moment of the call. Sync may run beside both.
//
// Close and Drop unmap the memory, so they come after every reader and every
// Sync. A Trim that follows a TruncateTo comes after every reader that began
// before the TruncateTo.
//
// If the mapped memory fails, because another process truncated the file or its
// disk cannot be read, the call says so and the index is Faulted for good: calls
// with an error result fail with a *FaultError, and look-ups answer as those of
// an empty index do, which is slow and right.
type Index struct{ shared }

type shared = mapped.Index[Entry]

var kind = mapped.Kind[Entry]{
	Name:   "index",
	Layout: mapped.Layout{EntrySize: entrySize, Key: offsetField, Broken: broken},
	Offset: offsetField,
	Entry:  entry,
	None:   none,
}

func (x *Index) table() *mapped.Table { return mapped.TableOf(&x.shared) }

// Create makes an empty index at path, or empties the one that is there.
func Create(path string, base int64, o Options) (*Index, error) {
	return open(mapped.Create, path, base, o)
}

// Open opens an existing index for appending. Zeros after the entries are
// truncated. An index that cannot be right is reported as a *CorruptError and left as
// it is: an odd length, a first or last entry below base or out of order. What
// lies between is left to Check.
func Open(path string, base int64, o Options) (*Index, error) {
	return open(mapped.Open, path, base, o)
}

// OpenReadOnly opens an existing index for reading. It never creates, grows or
// touches the file, and opens whatever it holds; Check tells whether it is
// sound.
func OpenReadOnly(path string, base int64, o Options) (*Index, error) {
	return open(mapped.OpenReadOnly, path, base, o)
}

func open(how mapped.Opener, path string, base int64, o Options) (*Index, error) {
	x, err := mapped.OpenIndex(how, &kind, path, base, mapped.Options(o))
	if err != nil {
		return nil, err
	}
	return &Index{x}, nil
}

// Append adds an entry. Offset must be above the last one's, or at or above
// base if there is none; position must not be below the last one's. It fails
// with ErrFull, ErrOrder, ErrOverflow or ErrFault, or with the file system's
// error if the file cannot grow, and then nothing has changed.
func (x *Index) Append(offset, position int64) error {
	e := Entry{offset, position}
	last, some := x.Last()
	if err := admit(e, last, some, x.Base()); err != nil {
		return fmt.Errorf("%s: append: %w", x.table().Path(), err)
	}
	return x.table().Append(e.words(x.Base()))
}

// admit decides whether e may follow last, or be the first if there is none.
func admit(e, last Entry, some bool, base int64) error {
	switch {
	case e.Offset < base || e.Offset-base > math.MaxInt32:
		return fmt.Errorf("%w: offset %d, base offset %d", ErrOverflow, e.Offset, base)
	case e.Position < 0 || e.Position > math.MaxInt32:
		return fmt.Errorf("%w: position %d", ErrOverflow, e.Position)
	case some && (e.Offset <= last.Offset || e.Position < last.Position):
		return fmt.Errorf("%w: offset %d at position %d after offset %d at position %d",
			ErrOrder, e.Offset, e.Position, last.Offset, last.Position)
	}
	return nil
}

// words returns e as it is written. It has been admitted.
func (e Entry) words(base int64) (offset, position uint32) {
	return uint32(e.Offset - base), uint32(e.Position)
}

// Lookup returns the last entry at or below offset. If there is none it returns
// {base, 0}, from where a scan will still find the record. It does not allocate
// and takes no lock.
func (x *Index) Lookup(offset int64) Entry {
	var e Entry
	if err := x.table().Read(func(v mapped.View) { e = x.floor(v, offset) }); err != nil {
		return none(x.Base())
	}
	return e
}

// none is what an empty index answers, and one that cannot be read or is
// damaged: the scan from the beginning is always right.
func none(base int64) Entry { return Entry{Offset: base} }

func (x *Index) floor(v mapped.View, offset int64) Entry {
	if offset < x.Base() {
		return none(x.Base())
	}
	slot := v.Floor(offsetField, offset-x.Base())
	if slot < 0 {
		return none(x.Base())
	}
	if e := entry(v, slot, x.Base()); e.Offset >= x.Base() && e.Position >= 0 {
		return e
	}
	return none(x.Base())
}

// SlotAbove returns the slot of the first entry at or above offset; Len if there is
// none, or if the index is faulted. first is the least offset with the same answer. It
// does not allocate and takes no lock.
func (x *Index) SlotAbove(offset int64) (slot int, first int64) {
	err := x.table().Read(func(v mapped.View) {
		slot, first = v.Below(offsetField, max(offset, x.Base())-x.Base()), x.Base()
		if slot > 0 {
			first += v.Int(slot-1, offsetField) + 1
		}
	})
	if err != nil {
		return x.Len(), offset
	}
	return slot, first
}

// Around returns the last entry below offset and the two entries after it, from one search. In place of an
// entry that does not exist it returns {base, 0}. It does not allocate and takes no lock.
func (x *Index) Around(offset int64) (below, first, second Entry) {
	base := x.Base()
	err := x.table().Read(func(v mapped.View) {
		at := func(slot int) Entry {
			if slot < 0 || slot >= v.Len {
				return none(base)
			}
			return Entry{Offset: base + v.Int(slot, offsetField), Position: v.Int(slot, positionField)}
		}
		slot := v.Below(offsetField, max(offset, base)-base)
		below, first, second = at(slot-1), at(slot), at(slot+1)
	})
	if err != nil {
		return none(base), none(base), none(base)
	}
	return below, first, second
}

// UpperBound returns the first entry whose position is at or above position. It
// is Kafka's fetchUpperBoundOffset, which bounds the search for aborted
// transactions: the caller adds the fetch size to the position it starts at.
//
// One quirk is Kafka's and kept: if position is exactly that of the first entry,
// the second is returned, or none. Since the answer only has to lie after the
// fetched range, too late is as good.
func (x *Index) UpperBound(position int64) (Entry, bool) {
	var e Entry
	var found bool
	if err := x.table().Read(func(v mapped.View) { e, found = x.ceiling(v, position) }); err != nil {
		return Entry{}, false
	}
	return e, found
}

func (x *Index) ceiling(v mapped.View, position int64) (Entry, bool) {
	slot := v.Below(positionField, position)
	if slot == 0 && v.Len > 0 && v.Int(0, positionField) == position {
		slot = 1
	}
	if slot == v.Len {
		return Entry{}, false
	}
	return entry(v, slot, x.Base()), true
}

// At returns entry i. It panics unless 0 <= i < Len. A faulted index returns {base, 0}, and does not panic.
func (x *Index) At(i int) Entry { return mapped.MustEntryAt(&x.shared, i) }

// Base returns the base offset.
func (x *Index) Base() int64 { return mapped.BaseOf(&x.shared) }

// Len returns the number of entries.
func (x *Index) Len() int { return x.table().Len() }

// Cap returns the maximum number of entries. That is Len for an index that is trimmed or read-only.
func (x *Index) Cap() int { return x.table().Cap() }

// Padding returns the number of zero slots that followed the entries when the file was opened.
func (x *Index) Padding() int { return x.table().Padding() }

// Faulted reports whether the mapped memory has failed. To recover, reopen or rebuild the file.
func (x *Index) Faulted() bool { return x.table().Faulted() }

// Full reports whether Append would fail with ErrFull.
func (x *Index) Full() bool { return x.Len() >= x.Cap() }

// IfAt is At for an index that may be truncated concurrently. It reports false, with
// {base, 0}, if there is no entry i, or the index is faulted.
func (x *Index) IfAt(i int) (e Entry, found bool) { return mapped.EntryAt(&x.shared, i) }

// Last returns the last entry, or {base, 0} and false.
func (x *Index) Last() (Entry, bool) {
	e, length := none(x.Base()), 0
	err := x.table().Read(func(v mapped.View) {
		if length = v.Len; length > 0 {
			e = entry(v, length-1, x.Base())
		}
	})
	if err != nil || length == 0 {
		return none(x.Base()), false
	}
	return e, true
}

// LastOffset returns the offset of the last entry, or base if there is none.
func (x *Index) LastOffset() int64 {
	last, _ := x.Last()
	return last.Offset
}

// Reserve preallocates one more entry and touches its mapped page, so that the next append fails
// neither with ENOSPC nor with a memory fault. Call it before the batch is written to the log, so that
// a full disk cannot make the two disagree.
func (x *Index) Reserve() error { return x.table().Reserve() }

// TruncateTo removes all entries whose offset is at or above offset. The index keeps its capacity;
// one that was trimmed needs Grow before the next append.
func (x *Index) TruncateTo(offset int64) error { return mapped.TruncateTo(&x.shared, offset) }

// Reset removes all entries and makes the index usable up to MaxBytes.
func (x *Index) Reset() error { return x.table().Reset() }

// Trim truncates the file after its last entry, as when a segment is sealed. The index is then full.
func (x *Index) Trim() error { return x.table().Trim() }

// Grow makes a trimmed index usable up to MaxBytes again.
func (x *Index) Grow() error { return x.table().Grow() }

// Check reads the whole index, but not the log. It returns a *CorruptError for the first broken rule, or
// a *FaultError if the index cannot be read.
func (x *Index) Check() error { return x.table().Check() }

// Sync makes all entries durable. It costs an fsync, and may run beside an append.
func (x *Index) Sync() error { return x.table().Sync() }

// Close trims the index, if it is open for appending, and releases its memory and its file. It does not
// sync. A closed index is empty, and closing it again does nothing.
func (x *Index) Close() error { return x.table().Close() }

// Drop is Close without trimming, for an index that is about to be removed.
func (x *Index) Drop() error { return x.table().Drop() }

func entry(v mapped.View, slot int, base int64) Entry {
	return Entry{
		Offset:   base + v.Int(slot, offsetField),
		Position: v.Int(slot, positionField),
	}
}

// Rebuild replaces the index at path, which no one may have open, with one of
// exactly these entries, durably and in one step. The old file stays if an entry
// is refused, as Append would, or if writing fails. MaxBytes does not apply: a
// rebuilt index may be larger, and is then full.
func Rebuild(path string, base int64, entries iter.Seq[Entry], o Options) error {
	if base < 0 || entries == nil {
		return fmt.Errorf("rebuild %s: want entries, and a base offset of 0 or above", path)
	}
	var data []byte
	var last Entry
	for e := range entries {
		if err := admit(e, last, len(data) > 0, base); err != nil {
			return fmt.Errorf("rebuild %s: %w", path, err)
		}
		offset, position := e.words(base)
		data = binary.BigEndian.AppendUint32(data, offset)
		data = binary.BigEndian.AppendUint32(data, position)
		last = e
	}
	if o.FS == nil {
		o.FS = vfs.OS
	}
	return vfs.WriteFileAtomic(o.FS, path, data)
}

// broken has the rules of Check, for mapped.Layout.
func broken(v mapped.View, slot, before int) string {
	offset, position := v.Int(slot, offsetField), v.Int(slot, positionField)
	switch {
	case offset < 0:
		return fmt.Sprintf("relative offset %d is negative", offset)
	case position < 0:
		return fmt.Sprintf("position %d is negative", position)
	case before < 0:
		return ""
	}
	if previous := v.Int(before, offsetField); offset <= previous {
		return fmt.Sprintf("relative offset %d is not above %d of entry %d", offset, previous, before)
	}
	if previous := v.Int(before, positionField); position < previous {
		return fmt.Sprintf("position %d is below %d of entry %d", position, previous, before)
	}
	return ""
}
