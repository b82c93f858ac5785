package manifest

import (
	"slices"

	"github.com/seglog/seglog/internal/base/cuts"
)

// This file keeps the offsets of all truncations for readers. Manifest.Changes cannot do that, because it merges them.

// The further arguments of a Truncated edit.
const (
	argKept    = 4
	argInexact = 5
)

// Truncate returns the edit for the next truncation, after which the files end at `from`. No record below the offset
// `kept` is removed. That offset is the higher one if the truncation ends in a gap.
func (m *Manifest) Truncate(from, kept int64) Edit {
	e := m.Change(Truncated, from, m.Truncations+1)
	if kept > from {
		e.Args[argKept] = kept
	}
	return e
}

// UnknownTruncations returns the edit for the first `count` truncations of a log, whose offsets are lost.
func UnknownTruncations(number, count int64) Edit {
	e := edit(Truncated, number, 0, count)
	e.Args[argInexact] = count
	return e
}

// LowerLastCut returns the edit for a log that ends below the offset of its last truncation, as after a crash that has
// interrupted it.
func (m *Manifest) LowerLastCut(end int64) Edit { return edit(Truncated, 0, end, m.Truncations) }

// addCut applies a Truncated edit to m.Cuts. An edit without a number is no change, and has no other effect.
func (m *Manifest) addCut(a Args) {
	isChange, count, known := a[0] != 0, a[2], m.Cuts.Last().Number
	if isChange && count <= known {
		return
	}
	if isChange && count > known+1 { // a release before 0.8.0 has merged it
		m.Inexact = count
	}
	m.Inexact = max(m.Inexact, a[argInexact])
	start := m.Start
	if m.Offloaded {
		start = m.Deleted
	}
	m.Cuts.Add(cuts.Cut{Number: count, Offset: max(a[1], a[argKept])}, start)
}

// cutEdits returns the edits that build m.Cuts, unless the changes alone do that.
func (m *Manifest) cutEdits() (all []Edit) {
	var implied Manifest
	for _, c := range m.Changes {
		if c.Kind == Truncated {
			implied.addCut(Args{c.Number, c.From, c.To})
		}
	}
	if implied.Inexact == m.Inexact && slices.Equal(implied.Cuts, m.Cuts) {
		return nil
	}
	for _, c := range m.Cuts {
		all = append(all, edit(Truncated, 0, c.Offset, c.Number))
	}
	if len(all) > 0 {
		all[0].Args[argInexact] = m.Inexact
	}
	return all
}
