package manifest

import (
	"math"
	"math/rand/v2"
	"slices"
	"sort"
)

// This file says which open of the log has appended a record. An older copy that is put back can give the same offset
// the same leader epoch, but not the same writer. Unlike a record's checksum, that fact outlasts compaction.

// Writer is an open of the log, from its first append or from a truncation on. Its ID is random, and above 0.
type Writer struct{ Offset, ID int64 }

// maxWriters limits the list. The writers of older offsets are unknown.
const maxWriters = 256

// BeginWriter records a new writer.
func BeginWriter(offset int64) Edit {
	return listWriter(Writer{offset, 1 + rand.Int64N(math.MaxInt32)})
}

func listWriter(w Writer) Edit { return edit(opWriter, w.Offset, w.ID) }

// WriterOf returns the writer of an offset, or the zero Writer if that is unknown.
func (m *Manifest) WriterOf(offset int64) Writer {
	if n := m.writersUpTo(offset); n > 0 {
		return m.Writers[n-1]
	}
	return Writer{}
}

func (m *Manifest) writersUpTo(offset int64) int {
	return sort.Search(len(m.Writers), func(i int) bool { return m.Writers[i].Offset > offset })
}

// applyToWriters is the part of apply for m.Writers.
func (m *Manifest) applyToWriters(e Edit) {
	if a := e.Args; e.Op == opWriter {
		earlier := m.Writers
		if n := m.writersUpTo(a[0] - 1); n < len(earlier) { // earlier manifests share the others
			earlier = slices.Clip(earlier[:n])
		}
		m.Writers = append(earlier[max(0, len(earlier)+1-maxWriters):], Writer{a[0], a[1]})
	}
}
