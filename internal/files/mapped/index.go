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

// Index has what the offset index and the time index share. Both embed it, which makes them Indexed.
// It has functions in place of exported methods, because those would become part of the public API
// without appearing in its documentation.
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

// BaseOf returns the base offset of x.
func BaseOf[E any](x *Index[E]) int64 { return x.base }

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

// MustEntryAt is like EntryAt, but panics if x is not faulted and has no entry i.
func MustEntryAt[E any](x *Index[E], i int) E {
	e, found := EntryAt(x, i)
	if !found && !x.table.Faulted() {
		panic(fmt.Sprintf("%s: entry %d of %d", x.kind.Name, i, x.table.Len()))
	}
	return e
}

// TruncateTo removes all entries whose offset is at or above offset.
func TruncateTo[E any](x *Index[E], offset int64) error {
	keep := 0
	if offset > x.base {
		err := x.table.Read(func(v View) { keep = v.Below(x.kind.Offset, offset-x.base) })
		if err != nil {
			return err
		}
	}
	return x.table.TruncateTo(keep)
}
