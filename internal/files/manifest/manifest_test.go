package manifest

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

const id, otherID = 7, 8

// built returns the manifest of a new log, whose number is 1, after the edits.
func built(edits ...Edit) *Manifest {
	return new(Manifest).With(edit(opLog, id, 1)).With(edits...)
}

func span(first, next int64) Range { return Range{First: first, Next: next} }

// spans returns a range for each two offsets.
func spans(offsets ...int64) (all []Range) {
	for pair := range slices.Chunk(offsets, 2) {
		all = append(all, span(pair[0], pair[1]))
	}
	return all
}

// copyOf returns a deep copy in which empty lists are nil.
func copyOf(m *Manifest) Manifest {
	c := *m
	c.Segments, c.Swap, c.Changes = append([]Segment(nil), m.Segments...), append([]Segment(nil), m.Swap...), append([]Change(nil), m.Changes...)
	return c
}

func TestWithout(t *testing.T) {
	for name, c := range map[string]struct {
		ranges []Range
		gone   Range
		want   []Range
	}{
		"no ranges":           {nil, span(0, 5), nil},
		"nothing is gone":     {spans(0, 10), Range{}, spans(0, 10)},
		"just below":          {spans(10, 20), span(0, 10), spans(10, 20)},
		"just above":          {spans(10, 20), span(20, 30), spans(10, 20)},
		"the first offset":    {spans(10, 20), span(5, 11), spans(11, 20)},
		"the last offset":     {spans(10, 20), span(19, 25), spans(10, 19)},
		"the middle":          {spans(10, 20), span(12, 15), spans(10, 12, 15, 20)},
		"exactly all":         {spans(10, 20), span(10, 20), nil},
		"more than all":       {spans(10, 20), span(Anywhere, math.MaxInt64), nil},
		"across three ranges": {spans(0, 10, 20, 30, 40, 50), span(5, 45), spans(0, 5, 45, 50)},
		"empty ranges":        {spans(5, 5, 9, 7), Range{}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			before := slices.Clone(c.ranges)
			require.Equal(t, c.want, Without(c.ranges, c.gone))
			require.Equal(t, before, c.ranges)
		})
	}
}

func TestExplain(t *testing.T) {
	first, second := Point{ID: id, Number: 1}, Point{ID: id, Number: 2}
	for name, c := range map[string]struct {
		edits   []Edit
		since   Point
		lost    []Range // of the offsets 10 to 19
		changed bool
	}{
		"nothing is recorded":      {nil, first, spans(10, 20), false},
		"a listed segment":         {[]Edit{List(sealed(10, 20, 20, 500))}, first, spans(10, 20), false},
		"a segment of any size":    {[]Edit{List(sealed(10, 20, 20, AnySize))}, first, spans(10, 20), false},
		"just above the start":     {[]Edit{Start(10, false)}, first, spans(10, 20), false},
		"partly below the start":   {[]Edit{Start(14, false)}, first, spans(14, 20), false},
		"below the start":          {[]Edit{Start(20, false)}, first, nil, false},
		"offloaded":                {[]Edit{Start(30, true)}, first, nil, false},
		"a gap":                    {[]Edit{List(sealed(0, 10, 20, 500))}, first, nil, false},
		"a segment between gaps":   {[]Edit{List(sealed(0, 8, 12, 500)), List(sealed(12, 17, 25, 500))}, first, spans(12, 17), false},
		"a gap that was filled":    {[]Edit{List(sealed(0, 10, 20, 500)), List(sealed(0, 20, 20, 900))}, first, spans(10, 20), false},
		"a gap of a pending swap":  {[]Edit{Swap(sealed(0, 10, 20, 500))}, first, spans(10, 20), false},
		"a gap of an undone swap":  {[]Edit{Swap(sealed(0, 10, 20, 500)), Swapped(false)}, first, spans(10, 20), false},
		"a gap of a finished swap": {[]Edit{Swap(sealed(0, 10, 20, 500)), Swapped(true)}, first, nil, false},

		"a later rewrite":           {[]Edit{edit(Rewritten, 2, 12, 15)}, first, spans(10, 12, 15, 20), true},
		"an earlier rewrite":        {[]Edit{edit(Rewritten, 2, 12, 15)}, second, spans(10, 20), false},
		"rewrites on both sides":    {[]Edit{edit(Rewritten, 2, 0, 10), edit(Rewritten, 3, 20, 30)}, first, spans(10, 20), false},
		"a rewrite below the start": {[]Edit{edit(Rewritten, 2, 10, 14), Start(14, false)}, first, spans(14, 20), false},
		"only the later of two":     {[]Edit{edit(Rewritten, 2, 10, 15), edit(Rewritten, 3, 15, 20)}, second, spans(10, 15), true},
		"another manifest's point":  {[]Edit{edit(Rewritten, 2, 0, 20)}, Point{ID: otherID, Number: 9}, nil, true},
		"a later repair":            {[]Edit{edit(Lost, 2, 15, 30)}, first, spans(10, 15), true},
		"an earlier repair":         {[]Edit{edit(Lost, 2, 15, 30)}, second, spans(10, 20), false},
		"unknown repairs":           {[]Edit{edit(Lost, 2, Anywhere, 15)}, first, spans(15, 20), true},

		"a later truncation":       {[]Edit{edit(Truncated, 2, 15, 1)}, first, spans(10, 15), true},
		"a truncation below":       {[]Edit{edit(Truncated, 2, 5, 1)}, first, nil, true},
		"a truncation just above":  {[]Edit{edit(Truncated, 2, 20, 1)}, first, spans(10, 20), false},
		"an earlier truncation":    {[]Edit{edit(Truncated, 2, 15, 1)}, Point{ID: id, Number: 2, Truncations: 1}, spans(10, 20), false},
		"a broker":                 {[]Edit{edit(Adopted, 2, 15)}, first, spans(10, 15), true},
		"an open without a store":  {[]Edit{edit(Resumed, 900, 10, 1)}, first, spans(10, 20), false},
		"a conflict":               {[]Edit{edit(Conflict, 2, 10, 20)}, first, spans(10, 20), false},
		"each kind removes a part": {[]Edit{Start(11, false), List(sealed(0, 12, 13, 9)), edit(Rewritten, 2, 14, 16), edit(Truncated, 3, 18, 1)}, first, spans(11, 12, 13, 14, 16, 18), true},
	} {
		t.Run(name, func(t *testing.T) {
			lost, changed := built(c.edits...).Explain(c.since, span(10, 20))
			require.Equal(t, c.lost, lost)
			require.Equal(t, c.changed, changed)
		})
	}
}

func TestTruncatedAt(t *testing.T) {
	m := built(edit(Truncated, 2, 30, 1), edit(Truncated, 3, 10, 2), edit(Rewritten, 4, 0, 5), edit(Truncated, 5, 50, 3))
	adopted := built(edit(Adopted, 2, 40))
	for name, c := range map[string]struct {
		m    *Manifest
		p    Point
		want int64
	}{
		"no truncation":                  {built(), Point{ID: id, Number: 1}, math.MaxInt64},
		"the lowest of all":              {m, Point{ID: id, Number: 1}, 10},
		"the lowest of the later ones":   {m, Point{ID: id, Number: 3, Truncations: 2}, 50},
		"after the last":                 {m, m.Now(), math.MaxInt64},
		"no manifest, before the last":   {m, Point{Truncations: 2}, 50},
		"no manifest, after the last":    {m, Point{Truncations: 3}, math.MaxInt64},
		"before a broker":                {adopted, Point{ID: id, Number: 1}, 40},
		"after a broker":                 {adopted, adopted.Now(), math.MaxInt64},
		"another manifest, and a broker": {adopted, Point{ID: otherID, Number: 9}, 40},
	} {
		t.Run(name, func(t *testing.T) { require.Equal(t, c.want, c.m.TruncatedAt(c.p)) })
	}
}

func TestOverwrites(t *testing.T) {
	crashedAt := func(end int64) Edit { return edit(Resumed, 900, end, 1, 1) }
	for name, c := range map[string]struct {
		edits []Edit
		end   int64
		ok    bool
	}{
		"unsynced offsets are used again": {[]Edit{crashedAt(90)}, 95, true},
		"and more":                        {[]Edit{crashedAt(95)}, 120, true},
		"after a second start":            {[]Edit{crashedAt(90), edit(Resumed, 1800, 90, 900)}, 95, true},
		"nothing was appended":            {[]Edit{crashedAt(90)}, 90, false},
		"nothing is lost":                 {[]Edit{crashedAt(100)}, 120, false},
		"a synced record is lost":         {[]Edit{crashedAt(89)}, 95, false},
		"an older, closed copy":           {[]Edit{edit(Resumed, 900, 90, 1)}, 95, false},
		"an older copy lacks a change":    {[]Edit{edit(Resumed, 900, 90, 0, 1)}, 95, false},
	} {
		t.Run(name, func(t *testing.T) {
			m, p := built(c.edits...), Point{ID: id, Number: 1, End: 100, Unsynced: 10}
			e, ok := m.Overwrites(p, c.end)
			require.Equal(t, c.ok, ok)
			if ok {
				require.Equal(t, c.edits[0].Args[1], m.With(e).TruncatedAt(p))
			}
		})
	}
}

func TestFollows(t *testing.T) {
	rebuilt := edit(opLog, id, 1, 1)
	first := Point{ID: id, Number: 1}
	for name, c := range map[string]struct {
		edits []Edit
		p     Point // ends at 100
		ok    bool
		from  int64 // matters only if ok is false
	}{
		"the same state":              {nil, first, true, 0},
		"an earlier state":            {[]Edit{edit(Rewritten, 2, 0, 50), edit(Truncated, 3, 60, 1)}, first, true, 0},
		"a later change":              {nil, Point{ID: id, Number: 2}, false, 100},
		"a later truncation":          {[]Edit{edit(Rewritten, 2, 0, 50)}, Point{ID: id, Number: 2, Truncations: 1}, false, 100},
		"a new log":                   {nil, Point{ID: otherID, Number: 1}, false, 100},
		"a new log, an old release":   {nil, Point{}, false, 100},
		"rebuilt":                     {[]Edit{rebuilt}, Point{ID: otherID, Number: 9}, true, 0},
		"rebuilt, an old release":     {[]Edit{rebuilt}, Point{}, true, 0},
		"rebuilt, a later truncation": {[]Edit{rebuilt}, Point{Truncations: 1}, false, 100},
		"rebuilt, its own later one":  {[]Edit{rebuilt}, Point{ID: id, Number: 2}, false, 100},

		"resumed at the end":             {[]Edit{edit(Resumed, 900, 100, 1)}, first, true, 0},
		"resumed beyond the end":         {[]Edit{edit(Resumed, 900, 120, 1)}, first, true, 0},
		"resumed below the end":          {[]Edit{edit(Resumed, 900, 99, 1)}, first, false, 99},
		"resumed twice below the end":    {[]Edit{edit(Resumed, 900, 60, 1), edit(Resumed, 1800, 80, 900)}, first, false, 60},
		"resumed without a change":       {[]Edit{edit(Resumed, 900, 100, 1)}, Point{ID: id, Number: 2}, false, 100},
		"resumed before the point":       {[]Edit{edit(Resumed, 900, 60, 1)}, Point{ID: id, Number: 900}, true, 0},
		"rebuilt, resumed at the end":    {[]Edit{rebuilt, edit(Resumed, 900, 100, 1)}, Point{ID: otherID, Number: 9}, true, 0},
		"rebuilt, resumed below the end": {[]Edit{rebuilt, edit(Resumed, 900, 60, 1)}, Point{ID: otherID, Number: 9}, false, 60},
		"truncated, then resumed":        {[]Edit{edit(Truncated, 2, 60, 1), edit(Resumed, 900, 60, 2)}, first, true, 0},
		"truncated, then resumed lower":  {[]Edit{edit(Truncated, 2, 60, 1), edit(Resumed, 900, 50, 2)}, first, false, 50},
		"resumed, then truncated":        {[]Edit{edit(Resumed, 900, 60, 1), edit(Truncated, 901, 50, 1)}, first, false, 60},
		"truncated before the point":     {[]Edit{edit(Truncated, 2, 50, 1), edit(Resumed, 900, 60, 2)}, Point{ID: id, Number: 2, Truncations: 1}, false, 60},
		"adopted, then resumed":          {[]Edit{rebuilt, edit(Adopted, 1, 60), edit(Resumed, 900, 70, 1)}, Point{ID: otherID}, true, 0},
		"checked":                        {[]Edit{edit(Resumed, 900, 60, 1), Checked(1)}, first, true, 0},
		"checked with a later change":    {[]Edit{Checked(5)}, Point{ID: id, Number: 5}, true, 0},
		"checked with another manifest":  {[]Edit{Checked(0)}, Point{ID: otherID, Number: 5}, true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c.p.End = 100
			from, ok := built(c.edits...).Follows(c.p)
			require.Equal(t, c.ok, ok)
			if !ok {
				require.Equal(t, c.from, from)
			}
		})
	}
}

func TestWhatAnEditDoes(t *testing.T) {
	a, b, c := sealed(0, 10, 10, 100), sealed(10, 18, 20, 200), sealed(20, 30, 30, 300)
	joined := sealed(0, 17, 20, 150)
	for name, x := range map[string]struct {
		edits    []Edit
		segments []Segment
		changes  []Change
	}{
		"a start in a segment":  {[]Edit{Start(19, false)}, []Segment{b, c}, nil},
		"a start at a segment":  {[]Edit{Start(20, false)}, []Segment{c}, nil},
		"a deleted segment":     {[]Edit{Start(10, false), List(a)}, []Segment{b, c}, nil},
		"one in place of two":   {[]Edit{List(joined)}, []Segment{joined, c}, nil},
		"unlist at a segment":   {[]Edit{Unlist(20)}, []Segment{a, b}, nil},
		"unlist in a segment":   {[]Edit{Unlist(19)}, []Segment{a}, nil},
		"a swap":                {[]Edit{Swap(joined), Swapped(true)}, []Segment{joined, c}, nil},
		"an undone swap":        {[]Edit{Swap(joined), Swapped(false), Swapped(true)}, []Segment{a, b, c}, nil},
		"a truncation":          {[]Edit{edit(Truncated, 2, 15, 1)}, []Segment{a, b, c}, []Change{{Truncated, 2, 15, 1, false, false}}},
		"a new manifest":        {[]Edit{edit(Lost, 2, 0, 5), Begin(3, true)}, nil, nil},
		"shipped settles some":  {[]Edit{edit(Lost, 2, 0, 5), edit(Resumed, 3, 30, 2), edit(Lost, 4, 5, 9), edit(Resumed, 5, 30, 4), Shipped(3)}, []Segment{a, b, c}, []Change{{Rewritten, 2, 0, 5, false, false}, {Lost, 4, 5, 9, false, false}, {Resumed, 5, 30, 4, false, false}}},
		"checked settles all":   {[]Edit{edit(Lost, 2, 0, 5), edit(Resumed, 3, 30, 2), edit(Conflict, 4, 5, 9), Checked(1)}, []Segment{a, b, c}, []Change{{Rewritten, 2, 0, 5, false, false}}},
		"shipped and conflicts": {[]Edit{edit(Conflict, 2, 5, 9), Shipped(2)}, []Segment{a, b, c}, []Change{{Conflict, 2, 5, 9, false, false}}},
	} {
		t.Run(name, func(t *testing.T) {
			m := copyOf(built(List(a), List(b), List(c)).With(x.edits...))
			require.Equal(t, x.segments, m.Segments)
			require.Equal(t, x.changes, m.Changes)
		})
	}
}

// randomEdit returns any edit but Begin, whether or not a log would make it.
func randomEdit(r *rand.Rand, m *Manifest) Edit {
	offset := m.Start + r.Int64N(max(0, m.End()-m.Start)+20)
	s := sealed(offset, offset+r.Int64N(10), offset+9, r.Int64N(50)-1)
	switch r.IntN(16) {
	case 0:
		return Start(max(0, m.Start+r.Int64N(12)-3), r.IntN(2) == 0)
	case 1:
		return Delete(offset)
	case 2:
		return List(s)
	case 3:
		return Unlist(offset)
	case 4:
		return Swap(s)
	case 5:
		return Swapped(r.IntN(2) == 0)
	case 6:
		return []Edit{Shipped(m.Number - r.Int64N(2)), Checked(m.Number + r.Int64N(3))}[r.IntN(2)]
	case 7:
		return m.Change(Truncated, offset, m.Truncations+1)
	case 8:
		return edit(Resumed, m.Number+1+r.Int64N(1000), offset, m.Number)
	case 9, 10, 11, 12:
		return m.Change([]Op{Rewritten, Rewritten, Lost, Adopted, Conflict}[r.IntN(5)], s.Base, s.Next)
	}
	return List(sealed(m.End(), m.End()+9+r.Int64N(2), m.End()+10, s.Size))
}

func TestEditsBuildTheSameManifest(t *testing.T) {
	for seed := range uint64(6) {
		r, m := rand.New(rand.NewPCG(seed, 1)), built()
		for step := range 600 {
			m = m.With(randomEdit(r, m))
			if step%5 == 0 {
				require.Equal(t, copyOf(m), copyOf(new(Manifest).With(m.edits()...)), "seed %d, step %d", seed, step)
			}
		}
		require.Greater(t, len(m.Changes), maxChanges-10, "changes were merged")
	}
}

func TestAnEditChangesNoSharedManifest(t *testing.T) {
	r, m := rand.New(rand.NewPCG(1, 2)), built()
	shared := map[*Manifest]Manifest{}
	for range 600 {
		shared[m] = copyOf(m)
		m = m.With([]Edit{randomEdit(r, m), randomEdit(r, m)}[:1+r.IntN(2)]...)
	}
	for m, want := range shared {
		require.Equal(t, want, copyOf(m))
	}
}

// sealed returns a segment as version 0.5.0 lists it.
func sealed(base, end, next, size int64) Segment {
	return Segment{Base: base, End: end, Next: next, Size: size}
}
