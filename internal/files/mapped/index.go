package mapped

import "fmt"

// Kind describes one kind of index, whose entries have the type E.
type Kind[E any] struct {
	Name   string // the package of the index, for panics
	Layout Layout
	Offset Field // the offset of an entry, relative to the base offset

	// Entry decodes the entry in a slot.
	Entry func(v View, slot int, base int64) E

	// None returns the answer of an index that is empty, damaged or unreadable.
	None func(base int64) E
}

// Index has what the offset index and the time index share. Both embed it, so its exported methods are
// part of the public API. What only they may call is a function.
type Index[E any] struct {
	kind  *Kind[E]
	base  int64
	table *Table
}

// Opener is Create, Open or OpenReadOnly.
type Opener func(path string, layout Layout, o Options) (*Table, error)

// OpenIndex opens an index of the segment with the given base offset.
func OpenIndex[E any](open Opener, kind *Kind[E], path string, base int64, o Options) (Index[E], error) {
	if base < 0 {
		return Index[E]{}, fmt.Errorf("open %s: negative base offset %d", path, base)
	}
	t, err := open(path, kind.Layout, o)
	return Index[E]{kind, base, t}, err
}

// Indexed is an Index, or a type that embeds one.
type Indexed interface{ entries() *Table }

func (x *Index[E]) entries() *Table { return x.table }

// TableOf returns the table of x.
func TableOf[E any](x *Index[E]) *Table { return x.table }

// EntryAt returns entry i. It returns Kind.None and false if there is no such entry, or if x is faulted.
func EntryAt[E any](x *Index[E], i int) (e E, found bool) {
	err := x.table.Read(func(v View) {
		if found = 0 <= i && i < v.Len; found {
			e = x.kind.Entry(v, i, x.base)
		}
	})
	if err != nil || !found {
		return x.kind.None(x.base), false
	}
	return e, true
}

// At returns entry i. It panics unless 0 <= i < Len. A faulted index answers as an empty one does to a look-up.
func (x *Index[E]) At(i int) E {
	e, found := EntryAt(x, i)
	if !found && !x.Faulted() {
		panic(fmt.Sprintf("%s: entry %d of %d", x.kind.Name, i, x.Len()))
	}
	return e
}

// Base returns the base offset.
func (x *Index[E]) Base() int64 { return x.base }

// Len returns the number of entries.
func (x *Index[E]) Len() int { return x.table.Len() }

// Cap returns the maximum number of entries. That is Len for an index that is trimmed or read-only.
func (x *Index[E]) Cap() int { return x.table.Cap() }

// Padding returns the number of zero slots that followed the entries when the file was opened.
func (x *Index[E]) Padding() int { return x.table.Padding() }

// Faulted reports whether the mapped memory has failed. To recover, reopen or rebuild the file.
func (x *Index[E]) Faulted() bool { return x.table.Faulted() }

// Reserve preallocates one more entry and touches its mapped page, so that the next append fails
// neither with ENOSPC nor with a memory fault. Call it before the batch is written to the log, so that
// a full disk cannot make the two disagree.
func (x *Index[E]) Reserve() error { return x.table.Reserve() }

// TruncateTo removes all entries whose offset is at or above offset. The index keeps its capacity;
// one that was trimmed needs Grow before the next append.
func (x *Index[E]) TruncateTo(offset int64) error {
	keep := 0
	if offset > x.base {
		err := x.table.Read(func(v View) { keep = v.Below(x.kind.Offset, offset-x.base) })
		if err != nil {
			return err
		}
	}
	return x.table.TruncateTo(keep)
}

// Reset removes all entries and makes the index usable up to MaxBytes.
func (x *Index[E]) Reset() error { return x.table.Reset() }

// Trim truncates the file after its last entry, as when a segment is sealed. The index is then full.
func (x *Index[E]) Trim() error { return x.table.Trim() }

// Grow makes a trimmed index usable up to MaxBytes again.
func (x *Index[E]) Grow() error { return x.table.Grow() }

// Check reads the whole index, but not the log. It returns a *CorruptError for the first broken rule, or
// a *FaultError if the index cannot be read.
func (x *Index[E]) Check() error { return x.table.Check() }

// Sync makes all entries durable. It costs an fsync, and may run beside an append.
func (x *Index[E]) Sync() error { return x.table.Sync() }

// Close trims the index, if it is open for appending, and releases its memory and its file. It does not
// sync. A closed index is empty, and closing it again does nothing.
func (x *Index[E]) Close() error { return x.table.Close() }

// Drop is Close without trimming, for an index that is about to be removed.
func (x *Index[E]) Drop() error { return x.table.Drop() }
