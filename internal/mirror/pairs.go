package mirror

import (
	"encoding/binary"
	"errors"
	"iter"
	"math"
	"sort"
)

const (
	// pageBytes is the size from which a page of pairs is full.
	pageBytes = 256
	// keptPages is how many pages a partition keeps below its oldest group, for groups that are reset.
	keptPages = 256
)

// run says that count records from a source offset on have consecutive offsets on both sides.
type run struct{ source, target, count int64 }

// page is a list of runs. Each is three varints: the distances from the end of the previous run in the
// source and in the target, and the count. The first run's distances are from 0.
type page struct {
	Runs []byte `json:"runs"`
	// The offsets after the last run.
	sourceEnd, targetEnd int64
}

func (p *page) add(r run) {
	for _, n := range []int64{r.source - p.sourceEnd, r.target - p.targetEnd, r.count} {
		p.Runs = binary.AppendUvarint(p.Runs, uint64(n))
	}
	p.sourceEnd, p.targetEnd = r.source+r.count, r.target+r.count
}

// all yields the runs. The last one has a count of 0 if the page is malformed.
func (p *page) all() iter.Seq[run] {
	return func(yield func(run) bool) {
		var r run
		for rest := p.Runs; len(rest) > 0; {
			var fields [3]int64
			for i := range fields {
				n, size := binary.Uvarint(rest)
				if size <= 0 || n > math.MaxInt64 {
					yield(run{})
					return
				}
				fields[i], rest = int64(n), rest[size:]
			}
			if r = (run{r.source + r.count + fields[0], r.target + r.count + fields[1], fields[2]}); !yield(r) {
				return
			}
		}
	}
}

// measure checks a page that was read, and finds its ends.
func (p *page) measure() error {
	for r := range p.all() {
		if r.count == 0 || min(r.source, r.target, r.source+r.count, r.target+r.count) < 0 {
			return errors.New("its pairs of offsets are malformed")
		}
		p.sourceEnd, p.targetEnd = r.source+r.count, r.target+r.count
	}
	return nil
}

// position is what the target stores about a partition.
type position struct {
	Version int `json:"version"`
	mark
	TargetID string `json:"target_id,omitempty"`
	// Origins has the ids of the topics from which other copies had brought records of this one into the source.
	Origins []string `json:"origins,omitempty"`
	// The copied records lie in [TargetStart, TargetEnd).
	TargetStart int64 `json:"target_start"`
	TargetEnd   int64 `json:"target_end"`
	// Foreign is the offset from which the target may have records of other writers, or -1.
	Foreign int64 `json:"foreign"`
	// Forgotten is the source offset below which the pairs were deleted.
	Forgotten int64 `json:"forgotten"`
	page            // the last one, which is not full

	full []page
}

// pair adds a run. It reports whether that has filled a page, which is then the last of p.full.
func (p *position) pair(r run) (filled bool) {
	p.add(r)
	p.TargetEnd = r.target + r.count
	if len(p.Runs) < pageBytes {
		return false
	}
	p.full, p.page = append(p.full, p.page), page{}
	return true
}

// translate returns the target offset of the first copied record at or after a source offset. If there
// is none yet, that is the end of the copied records. Where it cannot know, the result is lower.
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
	if p.Foreign >= 0 { // the group has not read those
		at = min(at, p.Foreign)
	}
	return at
}

// forget removes and returns the full pages that no group needs.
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
