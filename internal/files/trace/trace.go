// Package trace records the steps of one lookup, for the command "logtool lookup". The search code
// passes around a *Trace that is normally nil, and checks for nil before each call.
package trace

import (
	"slices"
	"sort"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/files/mapped"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/timeindex"
)

// Get and OffsetForTime run the same search as the seglog.Log methods with those names, and return the
// steps and the error of the search. The argument `log` must be a *seglog.Log. Package seglog sets
// these variables, so that tracing stays out of its public API.
var (
	Get           func(log any, offset int64) ([]Step, error)
	OffsetForTime func(log any, timestamp int64) ([]Step, error)
)

// Kind says what a Step did, and which of its fields are set.
type Kind int

const (
	// Segment means that the search entered the segment with the name File and the base offset Base.
	// In a search by offset, Target is the requested offset and Timestamp is record.NoTimestamp. In a
	// search by time, Timestamp is the segment's largest timestamp. All steps up to the next Segment
	// step take place in this segment.
	Segment Kind = iota
	// CacheHit means that the position cache had the answer.
	CacheHit
	// CacheMiss means that the index interval is not in the position cache. The search continues in the
	// files.
	CacheMiss
	// CacheUnusable means that the position cache cannot answer, so the search continues in the files.
	CacheUnusable
	// TimeIndex is a lookup in the time index. Entry is the number of the entry found, Entries is the
	// number of entries in the index, and Timestamp and Offset are the entry's values.
	TimeIndex
	// OffsetIndex is a lookup of the offset Target in the offset index. Entry and Entries are as for
	// TimeIndex, and Offset and Position are the entry's values.
	OffsetIndex
	// BadOffsetEntry and BadTimeEntry mean that the index entry numbered Entry does not match the log,
	// so the search ignores that entry.
	BadOffsetEntry
	BadTimeEntry
	// Scan means that the search read Count batch headers, starting at Position. Batches lists them.
	Scan
	// Found is the last step. The record found has the given Offset and Timestamp, and is in the batch
	// at Position. If the requested offset has no data record, the step describes the control record
	// at that offset or, if there is none, the next record.
	Found
	// Request means that the search asked the remote store for Count bytes at Position of the object
	// File.
	Request
	// Run means that the search by time skips batches that are not newer than Timestamp, up to Offset. It has
	// read Bytes of them, which no earlier search had checked.
	Run
)

// None marks a Step field without a value. Entry is None if no index entry applies, Entries is None if
// the index is missing or damaged, and Position is None if the search did not read the batch.
const None = -1

// Step is one step of a look-up.
type Step struct {
	Kind Kind

	File string
	Base int64

	Entry, Entries              int
	Target                      int64
	Offset, Position, Timestamp int64

	Probes []mapped.Probe // the offsets or timestamps that the search of a local index has read

	Count   int64
	Bytes   int64   // the size of the batches of a Scan
	Batches []Batch // the first maxBatches batches and the last batch

	Control *record.ControlType // nil for a data record
	Record  *record.Record      // of the Found step, if the search has returned that record
}

// Batch is a batch whose header a Scan has read.
type Batch struct{ Position, BaseOffset, LastOffset int64 }

// maxBatches limits the memory used to trace a scan without an index.
const maxBatches = 1 << 16

// Trace collects the steps of one look-up. It is not safe for concurrent use.
type Trace struct {
	Target int64 // the offset asked for, in a search by offset

	steps   []Step
	segment string // the File of the last Segment step
	found   []Step // the Found step, if there is one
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

// Restart drops the steps from the search of the offset index on, because the look-up repeats them.
func (t *Trace) Restart() {
	if i := slices.IndexFunc(t.steps, func(s Step) bool { return s.Kind == OffsetIndex }); i >= 0 {
		t.steps = t.steps[:i]
	}
}

// OffsetIndex records that the search for target uses entry e of the index x. x may be nil.
func (t *Trace) OffsetIndex(x *index.Index, target int64, e index.Entry) {
	s := Step{Kind: OffsetIndex, Entry: None, Entries: None, Target: target, Offset: e.Offset, Position: e.Position}
	if x != nil {
		s.Entries = x.Len()
		s.Probes = mapped.Probes(x, target-x.Base())
		for i := range s.Probes {
			s.Probes[i].Key += x.Base()
		}
		slot, _ := x.SlotAbove(e.Offset)
		if at, ok := x.IfAt(slot); ok && at == e {
			s.Entry = slot
		}
	}
	t.steps = append(t.steps, s)
}

// TimeIndex records that the time index x told the search for timestamp to start at offset. x may be
// nil.
func (t *Trace) TimeIndex(x *timeindex.Index, timestamp, offset int64) {
	s := Step{Kind: TimeIndex, Entry: None, Entries: None, Offset: offset}
	if x != nil {
		s.Entries = x.Len()
		s.Probes = mapped.Probes(x, timestamp-1)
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

// Run adds a Run step.
func (t *Trace) Run(timestamp, next, checked int64) {
	t.Add(Step{Kind: Run, Timestamp: timestamp, Offset: next, Bytes: checked})
}

// Add adds a step.
func (t *Trace) Add(s Step) { t.steps = append(t.steps, s) }

// Request adds a Request step. A request within a scan is listed before that scan.
func (t *Trace) Request(key string, position, bytes int64) {
	at := len(t.steps)
	if t.endsWith(Scan) {
		at--
	}
	t.steps = slices.Insert(t.steps, at, Step{Kind: Request, File: key, Position: position, Count: bytes})
}

// Scan begins a Scan step.
func (t *Trace) Scan(position int64) { t.steps = append(t.steps, Step{Kind: Scan, Position: position}) }

// Batch adds a batch to the current Scan step, unless that scan has already passed the position.
func (t *Trace) Batch(position int64, h record.Summary) {
	if !t.endsWith(Scan) {
		t.Scan(position)
	}
	s := t.last(Scan)
	if n := len(s.Batches); n > 0 && position <= s.Batches[n-1].Position {
		return
	}
	s.Count++
	s.Bytes += int64(h.Size)
	s.Batches = append(s.Batches[:min(len(s.Batches), maxBatches)], Batch{position, h.BaseOffset, h.LastOffset})
}

// Found records the result of the search. Calls after the first are ignored.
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

// Returned adds the record that the search returns to the Found step. The trace keeps r.
func (t *Trace) Returned(r record.Record) {
	if t.found != nil && t.found[0].Offset == r.Offset {
		t.found[0].Record = &r
	}
}
