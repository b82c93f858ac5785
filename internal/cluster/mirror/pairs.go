package mirror

import (
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"sort"
)

const (
	// pageBytes is the encoded size in bytes at which a page of the offset mapping is full; see the type
	// `page`.
	pageBytes = 256
	// keptPages is how many of the newest full pages are kept even if every group has read past them. They
	// are needed again if a group's offset is reset to an earlier record.
	keptPages = 256
)

// offsetRun maps `count` consecutive source offsets to as many consecutive target offsets. The fields
// `source` and `target` are the first offset on each side. A source offset and its target offset are called a
// pair. In this file, "run" means an offsetRun, not a call of Copier.Run.
type offsetRun struct{ source, target, count int64 }

// page is an encoded list of offsetRuns. Each run is three varints: its distance from the end of the previous
// run in the source, the same distance in the target, and its count. The distances of the first run are from
// 0.
type page struct {
	Runs []byte `json:"runs"`
	// The offsets after the last run.
	sourceEnd, targetEnd int64
}

func (p *page) add(r offsetRun) {
	for _, n := range []int64{r.source - p.sourceEnd, r.target - p.targetEnd, r.count} {
		p.Runs = binary.AppendUvarint(p.Runs, uint64(n))
	}
	p.sourceEnd, p.targetEnd = r.source+r.count, r.target+r.count
}

// all yields the runs in order. If the page is malformed, the last run that it yields has a count of 0.
func (p *page) all() iter.Seq[offsetRun] {
	return func(yield func(offsetRun) bool) {
		var r offsetRun
		for rest := p.Runs; len(rest) > 0; {
			var fields [3]int64
			for i := range fields {
				n, size := binary.Uvarint(rest)
				if size <= 0 || n > math.MaxInt64 {
					yield(offsetRun{})
					return
				}
				fields[i], rest = int64(n), rest[size:]
			}
			if r = (offsetRun{r.source + r.count + fields[0], r.target + r.count + fields[1], fields[2]}); !yield(r) {
				return
			}
		}
	}
}

// validate checks a page that was read from the state topic, and sets sourceEnd and targetEnd.
func (p *page) validate() error {
	for r := range p.all() {
		if r.count == 0 || min(r.source, r.target, r.source+r.count, r.target+r.count) < 0 {
			return errors.New("its pairs of offsets are malformed")
		}
		p.sourceEnd, p.targetEnd = r.source+r.count, r.target+r.count
	}
	return nil
}

// position is what a target cluster stores about a partition: the cursor in the source, and the mapping from
// source offsets to target offsets.
type position struct {
	Version int `json:"version"`
	cursor
	TargetID string `json:"target_id,omitempty"`
	// Origins lists topic ids. Other copies had brought the copied records from those topics into the source.
	// The list is empty if no other copy wrote those records. See the type `inflows`.
	Origins []string `json:"origins,omitempty"`
	// The copied records lie within the target offsets [TargetStart, TargetEnd).
	TargetStart int64 `json:"target_start"`
	TargetEnd   int64 `json:"target_end"`
	// Foreign is the lowest target offset that may hold a record of another writer. It is -1 if there is none.
	Foreign int64 `json:"foreign"`
	// Forgotten is a source offset. The method forget has deleted the mapping for all offsets below it.
	Forgotten int64 `json:"forgotten"`
	page            // the newest page, which is not full

	// full holds the full pages, oldest first. Each is stored in its own record of the state topic.
	full []page
	// aborted is the newest position that an aborted transaction has written after this one, or nil.
	aborted *position
}

// pair adds a run to the mapping. It reports whether the run has filled a page. That page is then the last
// element of p.full.
func (p *position) pair(r offsetRun) (filled bool) {
	p.add(r)
	p.TargetEnd = r.target + r.count
	if len(p.Runs) < pageBytes {
		return false
	}
	p.full, p.page = append(p.full, p.page), page{}
	return true
}

// translate returns the target offset of the first copied record at or after a source offset. If no such
// record is copied yet, it returns TargetEnd. If the exact offset is unknown, it returns a lower offset, so
// that a group repeats records rather than skipping them.
func (p *position) translate(offset int64) int64 {
	at := p.TargetEnd
	last := &p.page
	if i := sort.Search(len(p.full), func(i int) bool { return p.full[i].sourceEnd > offset }); i < len(p.full) {
		last = &p.full[i]
	}
	for r := range last.all() {
		if offset < r.source+r.count {
			at = r.target + max(0, offset-r.source)
			break
		}
	}
	if offset < p.Forgotten {
		at = p.TargetStart
	}
	// Never move a group past the records of other writers, because the group has not read those records.
	if p.Foreign >= 0 {
		at = min(at, p.Foreign)
	}
	return at
}

// forget removes and returns the full pages that no group needs. `start` is the source's log start, and
// `oldestGroup` is the lowest offset of any group. A page is removed if it lies below `start`. A page is also
// removed if it lies below `oldestGroup` and is not among the newest keptPages pages.
func (p *position) forget(start, oldestGroup int64) []page {
	n := 0
	for ; n < len(p.full); n++ {
		end := p.full[n].sourceEnd
		if end > start && (end > oldestGroup || len(p.full)-n <= keptPages) {
			break
		}
		p.Forgotten = end
	}
	gone := p.full[:n]
	p.full = p.full[n:]
	return gone
}
