package manifest

import (
	"math"
	"slices"
	"sort"
)

// This file keeps the checksums of transaction indexes, which have none of their own. An outdated one is harmless,
// because the index is then rebuilt.

// AbortedSum has the CRC-32C of the first entries of a segment's transaction index.
type AbortedSum struct {
	Base, Entries int64
	CRC           uint32
}

// ListAbortedSum records a checksum.
func ListAbortedSum(s AbortedSum) Edit { return edit(opAborted, s.Base, s.Entries, int64(s.CRC)) }

// AbortedSumOf returns the checksum for a segment. Without one, it covers no entries.
func (m *Manifest) AbortedSumOf(base int64) AbortedSum {
	if i := m.sumFrom(base); i < len(m.AbortedSums) && m.AbortedSums[i].Base == base {
		return m.AbortedSums[i]
	}
	return AbortedSum{Base: base}
}

func (m *Manifest) sumFrom(base int64) int {
	return sort.Search(len(m.AbortedSums), func(i int) bool { return m.AbortedSums[i].Base >= base })
}

// setSums replaces the checksums of the segments with a base offset in [first, next), like setTimes.
func (m *Manifest) setSums(first, next int64, with ...AbortedSum) {
	switch i, j := m.sumFrom(first), m.sumFrom(next); {
	case i == len(m.AbortedSums):
		m.AbortedSums = append(m.AbortedSums, with...)
	case i == 0 && len(with) == 0:
		m.AbortedSums = m.AbortedSums[j:]
	case i < j || len(with) > 0:
		m.AbortedSums = slices.Concat(m.AbortedSums[:i], with, m.AbortedSums[max(i, j):])
	}
}

// baseAround returns the base offset of the listed segment with an offset, or else that of the active segment.
func (m *Manifest) baseAround(offset int64) int64 {
	if i, _ := m.overlapping(Range{First: offset}); i < len(m.Segments) {
		return min(offset, m.Segments[i].Base)
	}
	return min(offset, m.End())
}

// applyToSums is the part of apply for m.AbortedSums. It comes first.
func (m *Manifest) applyToSums(e Edit) {
	switch a := e.Args; e.Op {
	case opAborted:
		m.setSums(a[0], a[0]+1, AbortedSum{a[0], a[1], uint32(a[2])})
	case opStart:
		m.setSums(0, m.baseAround(a[0]))
	case opSwapped:
		for _, s := range m.Swap[:len(m.Swap)*int(a[0]&1)] {
			m.setSums(s.Base, s.Next)
		}
	case opUnlist:
		m.setSums(m.baseAround(a[0]), math.MaxInt64)
	case Truncated, Adopted:
		m.setSums(m.baseAround(a[1]), math.MaxInt64)
	case Rewritten, Lost:
		if len(m.Swap) == 0 {
			m.setSums(m.baseAround(a[1]), a[2])
		}
	}
}
