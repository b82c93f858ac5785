// Package trace records the steps of one look-up, for logtool lookup. The search code carries a
// *Trace that is normally nil, and checks it before each call.
package trace

import (
	"sort"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/timeindex"
)

// Get and OffsetForTime run the search of the Log method of that name on log, a *seglog.Log, and
// return its steps and its error. Package seglog sets them, which keeps tracing out of its API.
var (
	Get           func(log any, offset int64) ([]Step, error)
	OffsetForTime func(log any, timestamp int64) ([]Step, error)
)

// Kind says what a Step did, and which of its fields are set.
type Kind int

const (
	// Segment: the search entered the segment File at Base. In a search by offset, Target is that
	// offset and Timestamp is record.NoTimestamp. In a search by time, Timestamp is the segment's
	// largest. The steps up to the next Segment are in this segment.
	Segment Kind = iota
	// CacheHit: the position cache had the answer.
	CacheHit
	// CacheMiss: the position cache lacks the index interval. The next steps read it into the cache.
	CacheMiss
	// CacheUnusable: the position cache cannot answer, so the search continues in the files.
	CacheUnusable
	// TimeIndex: the time index gave Entry of Entries, with Timestamp and Offset.
	TimeIndex
	// OffsetIndex: for the offset Target, the offset index gave Entry of Entries, with Offset and
	// Position.
	OffsetIndex
	// BadOffsetEntry and BadTimeEntry: the log contradicts Entry, so the search ignores it.
	BadOffsetEntry
	BadTimeEntry
	// Scan: the search read Count batch headers from Position on. Batches lists them.
	Scan
	// Found: the record with Offset and Timestamp, in the batch at Position. It is the last step.
	// If the offset asked for has no record, this is its control record or else the next record.
	Found
)

// None is the Entry if no entry applies, the Entries of a missing or damaged index, and the Position
// of a batch that the search did not read.
const None = -1

// Step is one step of a look-up.
type Step struct {
	Kind Kind

	File string
	Base int64

	Entry, Entries              int
	Target                      int64
	Offset, Position, Timestamp int64

	Count   int64
	Batches []Batch // beyond maxBatches, only the last one is kept

	Control *record.ControlType // nil for a data record
}

// Batch is a batch whose header a Scan has read.
type Batch struct{ Position, BaseOffset, LastOffset int64 }

// maxBatches bounds the memory for a scan without an index. No interval of the position cache has
// more batches.
const maxBatches = 1 << 16

// Trace collects the steps of one look-up. It is not safe for concurrent use.
type Trace struct {
	Target int64 // the offset asked for, in a search by offset

	steps   []Step
	segment string // the File of the last Segment step
	found   []Step // at most one
}

// Steps returns the steps in order.
func (t *Trace) Steps() []Step { return append(t.steps, t.found...) }

// last returns the latest step of a kind, or nil.
func (t *Trace) last(kind Kind) *Step {
	for i := len(t.steps) - 1; i >= 0; i-- {
		if t.steps[i].Kind == kind {
			return &t.steps[i]
		}
	}
	return nil
}

func (t *Trace) endsWith(kind Kind) bool {
	return len(t.steps) > 0 && t.steps[len(t.steps)-1].Kind == kind
}

// Segment adds a Segment step, unless the search is in that segment already.
func (t *Trace) Segment(file string, base, largestTimestamp int64) {
	if file != t.segment {
		t.segment = file
		t.steps = append(t.steps, Step{Kind: Segment, File: file, Base: base, Target: t.Target, Timestamp: largestTimestamp})
	}
}

// Cache adds a step of the position cache. It replaces a CacheMiss after which nothing was read.
func (t *Trace) Cache(kind Kind) {
	if t.endsWith(CacheMiss) {
		t.steps = t.steps[:len(t.steps)-1]
	}
	t.steps = append(t.steps, Step{Kind: kind})
}

// OffsetIndex notes that the search for target uses the entry e of x, which may be nil.
func (t *Trace) OffsetIndex(x *index.Index, target int64, e index.Entry) {
	s := Step{Kind: OffsetIndex, Entry: None, Entries: None, Target: target, Offset: e.Offset, Position: e.Position}
	if x != nil {
		s.Entries = x.Len()
		slot, _ := x.SlotAbove(e.Offset)
		if at, ok := x.IfAt(slot); ok && at == e {
			s.Entry = slot
		}
	}
	t.steps = append(t.steps, s)
}

// TimeIndex notes that the search for timestamp starts at offset, according to x, which may be nil.
func (t *Trace) TimeIndex(x *timeindex.Index, timestamp, offset int64) {
	s := Step{Kind: TimeIndex, Entry: None, Entries: None, Offset: offset}
	if x != nil {
		s.Entries = x.Len()
		s.Entry = sort.Search(s.Entries, func(i int) bool { return x.At(i).Offset > offset || x.At(i).Timestamp >= timestamp }) - 1
	}
	if s.Entry != None {
		s.Timestamp, s.Offset = x.At(s.Entry).Timestamp, x.At(s.Entry).Offset
	}
	t.steps = append(t.steps, s)
}

// RejectOffsetEntry notes that the log contradicts the entry of the latest OffsetIndex step.
func (t *Trace) RejectOffsetEntry() {
	t.steps = append(t.steps, Step{Kind: BadOffsetEntry, Entry: t.last(OffsetIndex).Entry})
}

// RejectTimeEntry notes that the log contradicts the entry of the latest TimeIndex step.
func (t *Trace) RejectTimeEntry() {
	t.steps = append(t.steps, Step{Kind: BadTimeEntry, Entry: t.last(TimeIndex).Entry})
}

// Scan begins a Scan step.
func (t *Trace) Scan(position int64) { t.steps = append(t.steps, Step{Kind: Scan, Position: position}) }

// Batch adds a batch to the current Scan, unless the scan has passed it before.
func (t *Trace) Batch(position int64, h record.Summary) {
	if !t.endsWith(Scan) {
		t.Scan(position)
	}
	s := t.last(Scan)
	if n := len(s.Batches); n > 0 && position <= s.Batches[n-1].Position {
		return
	}
	s.Count++
	s.Batches = append(s.Batches[:min(len(s.Batches), maxBatches)], Batch{position, h.BaseOffset, h.LastOffset})
}

// Found notes the answer. Only the first call counts.
func (t *Trace) Found(offset, timestamp int64, control *record.ControlType) {
	if t.found != nil {
		return
	}
	s := Step{Kind: Found, Offset: offset, Timestamp: timestamp, Position: None, Control: control}
	if scan := t.last(Scan); scan != nil {
		if i := sort.Search(len(scan.Batches), func(i int) bool { return scan.Batches[i].LastOffset >= offset }); i < len(scan.Batches) {
			s.Position = scan.Batches[i].Position
		}
	}
	t.found = []Step{s}
}
