package manifest

import (
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/vfs"
)

// This file passes on what readers know a log by: its origin, its writers and its truncations. That is called the
// lineage. A new manifest takes it from the file that it replaces, and a copy of a log gets a file with nothing else.

// The further arguments of the edit that begins a manifest.
const (
	argOrigin  = 4
	argCreated = 5
)

// copiedEntries is how many writers, and how many truncations, a copy gets.
const copiedEntries = 64

// Origin returns the id of the log's first known manifest, and whether the log was created with that one. The
// argument `own` is m.ID, or 0 for a manifest that exists only in memory.
func (m *Manifest) Origin(own int64) (id int64, created bool) {
	if m.origin != 0 {
		return m.origin, m.created
	}
	return own, own != 0 && !m.Rebuilt
}

// withOrigin adds an origin to the edit that begins a manifest.
func (e Edit) withOrigin(id int64, created bool) Edit {
	e.Args[argOrigin], e.Args[argCreated] = id, flag(created)
	return e
}

// Succeed returns the first edits of a manifest that is rebuilt in place of m, for a log that has had a number of
// truncations. Unless `current` is true, m may lack some of the log's writers and truncations.
func (m *Manifest) Succeed(number, truncations int64, current bool) []Edit {
	edits := []Edit{Begin(number, true).withOrigin(m.Origin(m.ID))}
	if current {
		edits = append(edits, m.history(truncations, maxWriters)...)
	}
	return edits
}

// history returns the edits for the latest writers and truncations. It leaves out the truncations after a count.
func (m *Manifest) history(truncations int64, limit int) (edits []Edit) {
	for _, w := range m.Writers[max(0, len(m.Writers)-limit):] {
		edits = append(edits, listWriter(w))
	}
	all, inexact := slices.Clone(m.Cuts), m.Inexact
	if len(all) == 0 || all.Last().Number > truncations {
		return edits
	}
	if merged := len(all) - limit; merged > 0 {
		all[merged].Offset, inexact = all[0].Offset, max(inexact, all[merged].Number)
		all = all[merged:]
	}
	for _, c := range all {
		edits = append(edits, edit(Truncated, 0, c.Offset, c.Number, 0, 0, inexact))
	}
	return edits
}

// Lineage is one line of a manifest without an id.
type Lineage string

// Lineage returns the lineage for a copy of the log. See Origin for the argument.
func (m *Manifest) Lineage(own int64) Lineage {
	edits := append([]Edit{edit(opLog).withOrigin(m.Origin(own))}, m.history(m.Cuts.Last().Number, copiedEntries)...)
	return Lineage(strings.TrimSuffix(string(appendLine(nil, edits...)), "\n"))
}

// LineageOf returns the lineage of a log of which only the id of a manifest is known.
func LineageOf(id int64) Lineage { return (&Manifest{Rebuilt: true}).Lineage(id) }

// Encode returns the content of a file that has only the lineage.
func (l Lineage) Encode() []byte { return []byte(header + string(l) + "\n") }

// Write replaces the manifest of a closed log. Call it after writing a state that names no manifest.
func (l Lineage) Write(fsys vfs.FS, path string) error {
	return vfs.WriteFileAtomic(fsys, path, l.Encode())
}
