// Package timeindex maps timestamps to record offsets in one segment.
//
//	x, err := timeindex.Create("00000000000000000251.timeindex", 251, timeindex.Options{})
//	err = x.MaybeAppend(noon, 266, false) // no record up to offset 266 is later than noon
//	e := x.Lookup(noon + 1)               // the scan for that time starts at e.Offset
//	err = x.Close()
//
// Package index then gives the position of that offset. [OpenReadOnly] opens a file of seglog or Kafka.
// A segment.File keeps both indexes for you.
//
// A time index is sparse. An entry (T, O) says that in this segment every record
// up to offset O has a timestamp of at most T, in milliseconds since 1970.
// docs/reference/format/time-index.md describes the file, which is Kafka's.
//
// A look-up is a binary search of the entries: [github.com/seglog/seglog/internal/files/mapped.View.Floor].
// A log keeps its segments in a skip list: [github.com/seglog/seglog/internal/engine/segmentset].
//
// The file is memory-mapped, and can always be rebuilt from the log. Unlike in Kafka, an index that is opened
// for appending can grow to MaxBytes.
package timeindex

import (
	"encoding/binary"
	"fmt"
	"io/fs"
	"iter"
	"math"

	"github.com/seglog/seglog/internal/files/mapped"
	"github.com/seglog/seglog/internal/vfs"
)

// These values are written to disk and never change.
const (
	entrySize   = 12
	noTimestamp = -1 // of a record without one; never in an entry
)

var (
	timestampField = mapped.Field{At: 0, Size: 8}
	offsetField    = mapped.Field{At: 8, Size: 4}
)

// Categories of errors. Those of opening are the file system's.
var (
	// ErrFull means that the index cannot take another entry.
	ErrFull = mapped.ErrFull
	// ErrOrder means that an entry is below the last one.
	ErrOrder = mapped.ErrOrder
	// ErrOverflow means that an offset is below base or more than 2^31-1 above
	// it.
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

// Entry says that no record up to Offset is later than Timestamp.
type Entry struct {
	Timestamp int64
	Offset    int64
}

// Options are useful when zero.
type Options struct {
	// FS is the file system; nil is the operating system's.
	FS vfs.FS

	// MaxBytes bounds the file: Kafka's segment.index.bytes. 0 means 10 MiB,
	// which is 873 813 entries.
	MaxBytes int

	// CopyBelow has OpenReadOnly copy a file of fewer bytes, instead of mapping it.
	CopyBelow int
}

// Index is an open time index. One goroutine at a time may change it:
// MaybeAppend, Reserve, TruncateTo, Reset, Trim, Grow, Close, Drop. Beside it
// any number may read without locks, TruncateTo included: an answer is one that
// was true at some moment of the call. Sync may run beside both.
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
	Name:   "timeindex",
	Layout: mapped.Layout{EntrySize: entrySize, Key: timestampField, Broken: broken},
	Offset: offsetField,
	Entry:  entry,
	None:   none,
}

func (x *Index) table() *mapped.Table { return mapped.TableOf(&x.shared) }

// Create makes an empty time index at path, or empties the one that is there.
func Create(path string, base int64, o Options) (*Index, error) {
	return open(mapped.Create, path, base, o)
}

// Open opens an existing time index for appending. Zeros after the entries are
// truncated. An index that cannot be right is reported as a *CorruptError and left
// as it is: an odd length, a first or last entry that is negative or out of
// order. What lies between is left to Check.
func Open(path string, base int64, o Options) (*Index, error) {
	return open(mapped.Open, path, base, o)
}

// OpenReadOnly opens an existing time index for reading. It never creates, grows
// or touches the file, and opens whatever it holds; Check tells whether it is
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

// MaybeAppend adds an entry if timestamp is later than the last one's, and does
// nothing if it is equal, or -1 in an empty index. It fails with ErrOrder if
// timestamp or offset is below the last one's, with ErrOverflow, with ErrFault,
// or with the file system's error if the file cannot grow.
//
// The last slot is reserved for the entry made when the segment is closed, with
// closing set, so that the index always ends with the segment's largest
// timestamp. Without it MaybeAppend fails with ErrFull already when Full, even
// if there is nothing to add.
func (x *Index) MaybeAppend(timestamp, offset int64, closing bool) error {
	if !closing && x.table().Closed() {
		return fmt.Errorf("%s: append: %w", x.table().Path(), fs.ErrClosed)
	}
	if !closing && x.Full() {
		return fmt.Errorf("%s: append: %w: %d entries", x.table().Path(), ErrFull, x.Len())
	}
	e := Entry{timestamp, offset}
	last, some := x.Last()
	add, err := admit(e, last, some, x.Base())
	if err != nil {
		return fmt.Errorf("%s: append: %w", x.table().Path(), err)
	}
	if !add {
		return nil
	}
	return x.table().Append(e.words(x.Base()))
}

// admit decides whether e is to follow last, which is {-1, base} if there is
// none. Kafka checks in this order too.
func admit(e, last Entry, some bool, base int64) (bool, error) {
	switch {
	case some && (e.Offset < last.Offset || e.Timestamp < last.Timestamp):
		return false, fmt.Errorf("%w: timestamp %d, offset %d after timestamp %d, offset %d",
			ErrOrder, e.Timestamp, e.Offset, last.Timestamp, last.Offset)
	case e.Timestamp <= last.Timestamp:
		return false, nil
	case e.Offset < base || e.Offset-base > math.MaxInt32:
		return false, fmt.Errorf("%w: offset %d, base offset %d", ErrOverflow, e.Offset, base)
	}
	return true, nil
}

// words returns e as it is written. It has been admitted.
func (e Entry) words(base int64) (high, low, offset uint32) {
	return uint32(e.Timestamp >> 32), uint32(e.Timestamp), uint32(e.Offset - base)
}

// Lookup returns the last entry at or below timestamp, or {-1, base}. Records up
// to its offset are not later than timestamp, so a scan for a record at or after
// a timestamp t may start at the offset Lookup(t) returns: if the entry's
// timestamp is t, the first such record may be anywhere in the batch that ends
// there. It does not allocate and takes no lock.
func (x *Index) Lookup(timestamp int64) Entry { return x.floor(timestampField, timestamp) }

// After returns the first entry that is later than timestamp, or {-1, base} and false.
func (x *Index) After(timestamp int64) (e Entry, found bool) {
	err := x.table().Read(func(v mapped.View) {
		slot := v.Floor(timestampField, timestamp) + 1
		if found = slot < v.Len; found {
			e = entry(v, slot, x.Base())
		}
	})
	if err != nil || !found {
		return none(x.Base()), false
	}
	return e, true
}

// LookupOffset returns the last entry whose offset is at or below offset, or
// {-1, base}.
func (x *Index) LookupOffset(offset int64) Entry {
	if offset < x.Base() {
		return none(x.Base())
	}
	return x.floor(offsetField, offset-x.Base())
}

func (x *Index) floor(f mapped.Field, target int64) Entry {
	e := none(x.Base())
	err := x.table().Read(func(v mapped.View) {
		e = none(x.Base())
		if slot := v.Floor(f, target); slot >= 0 {
			e = entry(v, slot, x.Base())
		}
	})
	if err != nil || e.Offset < x.Base() || e.Timestamp < 0 {
		return none(x.Base())
	}
	return e
}

// none is what an empty index answers, and one that cannot be read or is
// damaged: the scan from base is always right.
func none(base int64) Entry { return Entry{Timestamp: noTimestamp, Offset: base} }

// At returns entry i. It panics unless 0 <= i < Len. A faulted index returns {-1, base}, and does not panic.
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

// Full reports whether only the reserved slot is left, or none.
func (x *Index) Full() bool { return x.Len() >= x.Cap()-1 }

// Last returns the last entry, which after closing holds the segment's largest
// timestamp, or {-1, base} and false.
func (x *Index) Last() (Entry, bool) {
	e, length := none(x.Base()), 0
	err := x.table().Read(func(v mapped.View) {
		if length = v.Len; length > 0 {
			e = entry(v, length-1, x.Base())
		}
	})
	switch {
	case err != nil || length == 0:
		return none(x.Base()), false
	case length > 1 && e.Timestamp == 0:
		// Zeros after the new end of a file that another process truncated. They must
		// not make 1970 the newest time of the segment.
		return none(x.Base()), false
	}
	return e, true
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
		Timestamp: v.Int(slot, timestampField),
		Offset:    base + v.Int(slot, offsetField),
	}
}

// Rebuild replaces the time index at path, which no one may have open, with one
// of these entries, durably and in one step. Entries that MaybeAppend would
// ignore are left out. The old file stays if an entry is refused or if writing
// fails. MaxBytes does not apply: a rebuilt index may be larger, and is then
// full.
func Rebuild(path string, base int64, entries iter.Seq[Entry], o Options) error {
	if base < 0 || entries == nil {
		return fmt.Errorf("rebuild %s: want entries, and a base offset of 0 or above", path)
	}
	var data []byte
	last := Entry{Timestamp: noTimestamp, Offset: base}
	for e := range entries {
		add, err := admit(e, last, len(data) > 0, base)
		if err != nil {
			return fmt.Errorf("rebuild %s: %w", path, err)
		}
		if !add {
			continue
		}
		data = binary.BigEndian.AppendUint64(data, uint64(e.Timestamp))
		data = binary.BigEndian.AppendUint32(data, uint32(e.Offset-base))
		last = e
	}
	if o.FS == nil {
		o.FS = vfs.OS
	}
	return vfs.WriteFileAtomic(o.FS, path, data)
}

// broken has the rules of Check, for mapped.Layout.
func broken(v mapped.View, slot, before int) string {
	timestamp, offset := v.Int(slot, timestampField), v.Int(slot, offsetField)
	switch {
	case timestamp < 0:
		return fmt.Sprintf("timestamp %d is negative", timestamp)
	case offset < 0:
		return fmt.Sprintf("relative offset %d is negative", offset)
	case before < 0:
		return ""
	}
	if previous := v.Int(before, timestampField); timestamp <= previous {
		return fmt.Sprintf("timestamp %d is not above %d of entry %d", timestamp, previous, before)
	}
	if previous := v.Int(before, offsetField); offset < previous {
		return fmt.Sprintf("relative offset %d is below %d of entry %d", offset, previous, before)
	}
	return ""
}
