package manifest

import (
	"math"
	"math/rand/v2"
	"slices"
	"sort"

	"github.com/seglog/seglog/internal/base/cuts"
	"github.com/seglog/seglog/segment"
)

// Range is the offsets [First, Next).
type Range = segment.OffsetRange

// Segment is a sealed segment. Its batches end at End, and the next segment begins at Next. The offsets
// [End, Next) are a recorded gap.
type Segment struct {
	Base, End, Next, Size int64
	Content
	// Changed is 0, or the vfs.ChangeTime at which the file had this content. It saves reading the file.
	Changed int64
}

// Content tells the versions of a segment apart, together with its Size and End. It has the checksums of the first
// and the last batch, and the position of the last. A compaction that keeps the last batch changes the size, and
// a merge or a truncation changes the last batch.
type Content struct {
	First, Last uint32
	Position    int64
}

// Known is false for an empty segment, a damaged one, and one that version 0.5.0 has listed.
func (c Content) Known() bool { return c != Content{} }

func (s Segment) args() Args {
	return Args{s.Base, s.End, s.Next, s.Size, int64(s.First), int64(s.Last), s.Position, s.Changed}
}

func (a Args) segment() Segment {
	return Segment{a[0], a[1], a[2], a[3], Content{uint32(a[4]), uint32(a[5]), a[6]}, a[7]}
}

// AnySize is the Size of a segment whose file is being fetched or repaired, or is lost.
const AnySize = -1

// Anywhere is the From of a Lost change that stands for the unknown repairs and compactions before a rebuild.
const Anywhere = -1

// Change is an event that makes the log differ from its earlier copies.
type Change struct {
	Kind     Op
	Number   int64
	From, To int64
	Crashed  bool // a Resumed log had not been closed
	Swapped  bool // the offsets were Rewritten by a swap, which loses nothing by accident
}

// Manifest is what a log has recorded. A Manifest is immutable once it is shared.
type Manifest struct {
	// ID is random. Rebuilt says that the log is older than this manifest, which was made from its files.
	ID      int64
	Rebuilt bool
	// origin is 0 unless it comes from an earlier manifest; see Origin.
	origin  int64
	created bool
	// Number is that of the last change. The remote store has the changes up to Shipped.
	Number, Shipped int64
	Truncations     int64
	// Start and Offloaded are as in checkpoint.State.
	Start     int64
	Offloaded bool
	// Deleted is the log start offset of a log that has remote segments. It may lie below Start.
	Deleted int64

	Segments    []Segment
	Swap        []Segment // the new segments of a swap that may or may not have happened
	Changes     []Change
	Writers     []Writer     // the latest, in order
	AbortedSums []AbortedSum // in order; also of the active segment
	Times       []Times      // of sealed segments in both tiers, in order; some may have none

	// Cuts has the truncations, numbered by their count. Those up to the count Inexact may have too low an offset.
	Cuts    cuts.List
	Inexact int64

	// NewEnd is the last truncation, or roll after a gap, until it is recorded as completed.
	NewEnd NewEnd
}

// Point identifies a state of a log, such as that of its copy in a store. End is the log end offset, and a
// power loss could have taken the last Unsynced offsets.
type Point struct{ ID, Number, Truncations, End, Unsynced int64 }

// Now returns the current point, without its End.
func (m *Manifest) Now() Point { return Point{ID: m.ID, Number: m.Number, Truncations: m.Truncations} }

// MayHaveRemoved is false only if the log has never lost a record, or replaced a segment.
func (m *Manifest) MayHaveRemoved() bool {
	return m.Rebuilt || m.Start > 0 || m.Deleted > 0 || m.Truncations > 0 || len(m.Changes) > 0
}

// End returns the base offset of the segment after the listed ones, or 0. That segment must exist too.
func (m *Manifest) End() int64 {
	if len(m.Segments) == 0 {
		return 0
	}
	return m.Segments[len(m.Segments)-1].Next
}

// GapsBelow returns the end of the last recorded gap, or 0.
func (m *Manifest) GapsBelow() int64 {
	for _, s := range slices.Backward(m.Segments) {
		if s.End < s.Next {
			return s.Next
		}
	}
	return 0
}

// overlapping returns the indexes [i, j) of the segments that have offsets in r.
func (m *Manifest) overlapping(r Range) (i, j int) {
	i = sort.Search(len(m.Segments), func(i int) bool { return m.Segments[i].Next > r.First })
	return i, i + sort.Search(len(m.Segments)-i, func(n int) bool { return m.Segments[i+n].Base >= r.Next })
}

// Within returns the segments that have offsets in r.
func (m *Manifest) Within(r Range) []Segment {
	i, j := m.overlapping(r)
	return m.Segments[i:j]
}

// At returns the segment with a base offset.
func (m *Manifest) At(base int64) (_ Segment, listed bool) {
	if found := m.Within(Range{First: base, Next: base + 1}); len(found) > 0 && found[0].Base == base {
		return found[0], true
	}
	return Segment{}, false
}

// Explain returns the parts of r that the log had at the point `since` and must still have. The result
// `changed` says that a recorded change since that point has removed or replaced some offsets of r.
func (m *Manifest) Explain(since Point, r Range) (unexplained []Range, changed bool) {
	r.First = max(r.First, m.Start)
	if at := m.TruncatedAt(since); at < r.Next {
		r.Next, changed = at, true
	}
	unexplained = Without([]Range{r}, Range{})
	for _, c := range m.Changes {
		if (c.Kind == Rewritten || c.Kind == Lost) && m.after(since, c) && c.From < r.Next && r.First < c.To {
			unexplained, changed = Without(unexplained, Range{First: c.From, Next: c.To}), true
		}
	}
	for _, s := range m.Within(r) {
		if s.End < s.Next {
			unexplained = Without(unexplained, Range{First: s.End, Next: s.Next})
		}
	}
	return unexplained, changed
}

// OnlySwapped reports whether swaps have rewritten all offsets of r, and no repair or fetch has changed any.
func (m *Manifest) OnlySwapped(r Range) bool {
	left := []Range{r}
	for _, c := range m.Changes {
		if (c.Kind == Rewritten || c.Kind == Lost) && c.From < r.Next && r.First < c.To {
			if !c.Swapped {
				return false
			}
			left = Without(left, Range{First: c.From, Next: c.To})
		}
	}
	return len(left) == 0
}

// Without returns the offsets of the ranges that are not in `gone`.
func Without(ranges []Range, gone Range) (left []Range) {
	for _, r := range ranges {
		for _, part := range []Range{{First: r.First, Next: min(r.Next, gone.First)}, {First: max(r.First, gone.Next), Next: r.Next}} {
			if part.First < part.Next {
				left = append(left, part)
			}
		}
	}
	return left
}

// after reports whether the change came after p. Truncations are counted also by the releases that have no
// manifest, so their order is known for any point.
func (m *Manifest) after(p Point, c Change) bool {
	if c.Kind == Truncated {
		return c.To > p.Truncations
	}
	return p.ID != m.ID || c.Number > p.Number
}

// TruncatedAt returns the offset from which the records of p may have been replaced, or math.MaxInt64.
func (m *Manifest) TruncatedAt(p Point) int64 {
	at := int64(math.MaxInt64)
	for _, c := range m.Changes {
		if (c.Kind == Truncated || c.Kind == Adopted) && m.after(p, c) {
			at = min(at, c.From)
		}
	}
	return at
}

// Follows reports whether p is an earlier state of this log. If it is not, the log is an older copy or another
// log, and its changes explain nothing about p. The two may then have different records from the offset `from` on.
func (m *Manifest) Follows(p Point) (from int64, ok bool) {
	from, ok = p.End, p.Truncations <= m.Truncations && (p.ID == m.ID && p.Number <= m.Number || p.ID != m.ID && m.Rebuilt)
	end, counted := p.End, int64(0)
	for _, c := range m.Changes {
		switch {
		case c.Kind == Truncated:
			if counted >= p.Truncations { // or its offset may be that of a truncation before p, merged into it
				end = min(end, c.From)
			}
			counted = c.To
		case !m.after(p, c):
		case c.Kind == Adopted:
			end = min(end, c.From)
		case c.Kind == Resumed && (c.From < end || p.ID == m.ID && p.Number > c.To):
			from, ok = min(from, c.From), false
		}
	}
	return from, ok
}

// Overwrites reports whether the log, which now ends at `end`, has used offsets of p again after a power loss took
// their unsynced records. The edit records that, after which the log follows p.
func (m *Manifest) Overwrites(p Point, end int64) (_ Edit, ok bool) {
	from, follows := m.Follows(p)
	e := m.Change(Adopted, from, 0)
	crash := func(c Change) bool { return c.Crashed && c.From == from && c.Number > p.Number && c.To >= p.Number }
	if !follows && p.ID == m.ID && p.End-p.Unsynced <= from && from < min(end, p.End) && slices.ContainsFunc(m.Changes, crash) {
		_, ok = m.With(e).Follows(p)
	}
	return e, ok
}

// Ranges returns the offsets of the changes of one kind.
func (m *Manifest) Ranges(kind Op) (all []Range) {
	for _, c := range m.Changes {
		if c.Kind == kind {
			all = append(all, Range{First: c.From, Next: c.To})
		}
	}
	return all
}

// StoreHasMore reports whether the remote store may have records that a rewrite or a repair has removed.
func (m *Manifest) StoreHasMore() bool {
	return slices.ContainsFunc(m.Changes, func(c Change) bool { return c.Kind == Lost || c.Kind == Rewritten && c.Number > m.Shipped })
}

// Op is the kind of an Edit. These words are written to disk and never change.
type Op string

// These edits are changes. Their arguments are those of Change: number, from, to.
const (
	// Truncated: the log was truncated at `from`, for the to-th time.
	Truncated Op = "truncated"
	// Rewritten: compaction, packing, a repair or a fetch has changed the offsets [from, to).
	Rewritten Op = "rewritten"
	// Lost is like Rewritten, for a repair of a log that ships. The store's copy must be used first.
	Lost Op = "lost"
	// Adopted: the log may have other records from `from` on, because a Kafka broker has had it, or see Overwrites.
	Adopted Op = "adopted"
	// Resumed: the log was opened without a comparison with its store, and ended at `from`. `to` is the
	// previous number. The new number is higher by a random amount, so no other copy of the log has it. A fourth
	// argument is Change.Crashed.
	Resumed Op = "resumed"
	// Conflict: the log and its copy in the store differ in [from, to), and an operator must decide.
	Conflict Op = "conflict"
)

const (
	opLog     Op = "log"     // id, number, rebuilt, shipped, origin, created
	opStart   Op = "start"   // offset, offloaded
	opDeleted Op = "deleted" // offset
	opSegment Op = "segment" // the fields of Segment
	opUnlist  Op = "unlist"  // offset
	opSwap    Op = "swap"    // as opSegment
	opSwapped Op = "swapped" // 1 if the swap has happened
	opShipped Op = "shipped" // number
	opChecked Op = "checked" // number

	opTimes     Op = "times"     // the fields of Times
	opAborted   Op = "aborted"   // the fields of AbortedSum
	opWriter    Op = "writer"    // the fields of Writer
	opEnd       Op = "end"       // the fields of NewEnd
	opCompleted Op = "completed" // no numbers
)

// Edit is one step from a manifest to the next.
type Edit struct {
	Op   Op
	Args Args
}

// Args are the numbers of an Edit.
type Args [8]int64

func edit(op Op, args ...int64) Edit {
	e := Edit{Op: op}
	copy(e.Args[:], args)
	return e
}

func flag(set bool) int64 {
	if set {
		return 1
	}
	return 0
}

// Begin starts a manifest. Its number is above those of all earlier manifests of the log.
func Begin(number int64, rebuilt bool) Edit {
	return edit(opLog, 1+rand.Int64N(math.MaxInt64), number, flag(rebuilt))
}

// Start records the first local offset.
func Start(offset int64, offloaded bool) Edit { return edit(opStart, offset, flag(offloaded)) }

// Delete records the log start offset of a log that has remote segments.
func Delete(offset int64) Edit { return edit(opDeleted, offset) }

// List records a segment, in place of those that have any of its offsets.
func List(s Segment) Edit { return Edit{opSegment, s.args()} }

// Unlist forgets the segments that reach beyond an offset.
func Unlist(offset int64) Edit { return edit(opUnlist, offset) }

// Swap announces a segment that is about to replace others. Swapped follows.
func Swap(s Segment) Edit { return Edit{opSwap, s.args()} }

// Swapped lists the announced segments, or discards them.
func Swapped(happened bool) Edit { return edit(opSwapped, flag(happened)) }

// Shipped records that the store has the changes up to a number.
func Shipped(number int64) Edit { return edit(opShipped, number) }

// Checked records that the log has taken what it lacked from the store's point with that number, and follows it.
func Checked(number int64) Edit { return edit(opChecked, number) }

// Change returns the edit for the next change.
func (m *Manifest) Change(kind Op, from, to int64) Edit { return edit(kind, m.Number+1, from, to) }

// SwapChange returns the edit for the next change, if that is a swap of the offsets [from, to).
func (m *Manifest) SwapChange(from, to int64) Edit {
	return edit(Rewritten, m.Number+1, from, to, 0, 1)
}

// Resume returns the edit for a log that continues at `end` without knowing its store.
func (m *Manifest) Resume(end int64, crashed bool) Edit {
	return edit(Resumed, m.Number+1+rand.Int64N(1<<32), end, m.Number, flag(crashed))
}

// With returns the manifest after the edits. A roll and retention copy nothing.
func (m Manifest) With(edits ...Edit) *Manifest {
	if slices.ContainsFunc(edits, m.changesLists) {
		m.Segments, m.Swap, m.Changes = slices.Clone(m.Segments), slices.Clone(m.Swap), slices.Clone(m.Changes)
	}
	if slices.ContainsFunc(edits, func(e Edit) bool { return e.Op == Truncated }) {
		m.Cuts = slices.Clone(m.Cuts)
	}
	for _, e := range edits {
		m.apply(e)
	}
	return &m
}

// changesLists reports whether an edit may overwrite elements of Segments, Swap or Changes.
func (m *Manifest) changesLists(e Edit) bool {
	switch e.Op {
	case opStart, opDeleted, opTimes, opAborted, opWriter, opEnd, opCompleted:
		return false
	case opSegment:
		return e.Args[0] < m.End()
	}
	return true
}

// apply changes m in place. It returns false for an unknown edit.
func (m *Manifest) apply(e Edit) bool {
	m.applyToTimes(e)
	m.applyToSums(e)
	m.applyToWriters(e)
	a := e.Args
	switch e.Op {
	case opLog:
		*m = Manifest{ID: a[0], Number: a[1], Rebuilt: a[2] != 0, Shipped: a[3], origin: a[argOrigin], created: a[argCreated] != 0}
	case opStart:
		first, _ := m.overlapping(Range{First: a[0]})
		m.Start, m.Offloaded, m.Segments = a[0], a[1] != 0, m.Segments[first:]
	case opDeleted:
		m.Deleted = a[0]
	case opTimes, opAborted, opWriter:
	case opEnd:
		m.NewEnd, m.Number = a.newEnd(), max(m.Number, a[0])
	case opCompleted:
		m.NewEnd = NewEnd{}
	case opSegment:
		m.list(a.segment())
	case opUnlist:
		m.unlist(a[0])
	case opSwap:
		m.Swap = append(m.Swap, a.segment())
	case opSwapped:
		for _, s := range m.Swap[:len(m.Swap)*int(a[0]&1)] {
			m.list(s)
		}
		m.Swap = nil
	case opShipped:
		m.Shipped = a[0]
		m.settle(a[0])
		m.Changes = slices.DeleteFunc(m.Changes, func(c Change) bool { return c.Kind == Resumed && c.Number <= a[0] })
	case opChecked:
		m.Number, m.Rebuilt, m.created = max(m.Number, a[0]), true, false
		m.settle(m.Number)
		m.Changes = slices.DeleteFunc(m.Changes, func(c Change) bool { return c.Kind == Conflict || c.Kind == Resumed })
	case Truncated:
		m.addCut(a)
		if a[0] == 0 {
			break
		}
		m.Truncations, m.Deleted = a[2], min(m.Deleted, a[1])
		fallthrough
	case Rewritten, Lost, Resumed, Conflict:
		m.add(Change{e.Op, a[0], a[1], a[2], a[3] != 0, a[4] != 0})
	case Adopted:
		m.Changes = slices.DeleteFunc(m.Changes, func(c Change) bool { return c.Kind == Resumed && c.From >= a[1] })
		m.add(Change{Kind: Adopted, Number: a[0], From: a[1]})
	default:
		return false
	}
	return true
}

func (m *Manifest) list(s Segment) {
	switch {
	case s.Next <= max(m.Start, s.Base):
	case s.Base >= m.End():
		m.Segments = append(m.Segments, s)
	default:
		i, j := m.overlapping(Range{First: s.Base, Next: s.Next})
		m.Segments = slices.Replace(m.Segments, i, j, s)
	}
}

func (m *Manifest) unlist(offset int64) {
	kept, _ := m.overlapping(Range{First: offset})
	m.Segments = m.Segments[:kept]
}

// settle makes the losses up to a number final.
func (m *Manifest) settle(number int64) {
	for i, c := range m.Changes {
		if c.Kind == Lost && c.Number <= number {
			m.Changes[i].Kind = Rewritten
		}
	}
}

// maxChanges bounds the list. Beyond it the first two changes of one kind become one that covers both. They are
// among the oldest few, so a recent point loses no precision.
const maxChanges = 128

func (m *Manifest) add(c Change) {
	m.Number, m.Changes = max(m.Number, c.Number), append(m.Changes, c)
	for j := 1; len(m.Changes) > maxChanges; j++ {
		later := m.Changes[j]
		if i := slices.IndexFunc(m.Changes[:j], func(c Change) bool { return c.Kind == later.Kind }); i >= 0 {
			old := m.Changes[i]
			later.From, later.To, later.Crashed = min(later.From, old.From), max(later.To, old.To), later.Crashed && old.Crashed
			later.Swapped = later.Swapped && old.Swapped
			if later.Kind == Resumed { // Follows must still see the first open, and before any truncation since
				later.To, i, j = old.To, j, i
			}
			m.Changes[j] = later
			m.Changes = slices.Delete(m.Changes, i, i+1)
		}
	}
}

// edits returns the shortest list of edits that builds m.
func (m *Manifest) edits() []Edit {
	all := []Edit{edit(opLog, m.ID, m.Number, flag(m.Rebuilt), m.Shipped).withOrigin(m.origin, m.created), Start(m.Start, m.Offloaded)}
	all = append(all, m.cutEdits()...)
	for _, c := range m.Changes {
		all = append(all, edit(c.Kind, c.Number, c.From, c.To, flag(c.Crashed), flag(c.Swapped)))
	}
	all = append(all, Delete(m.Deleted))
	for _, s := range m.Segments {
		all = append(all, List(s))
	}
	for _, w := range m.Writers {
		all = append(all, listWriter(w))
	}
	for _, s := range m.AbortedSums {
		all = append(all, ListAbortedSum(s))
	}
	for _, t := range m.Times {
		all = append(all, ListTimes(t))
	}
	for _, s := range m.Swap {
		all = append(all, Swap(s))
	}
	if m.NewEnd.Number != 0 {
		all = append(all, m.NewEnd.Edit())
	}
	return all
}
