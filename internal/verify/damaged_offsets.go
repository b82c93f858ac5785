package verify

import (
	"fmt"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
)

// DamagedOffsets are the offsets between the valid batches before and after damaged bytes of a .log file.
// Any records that those bytes held had offsets in this range. They can also be the offsets of a missing
// segment, or those that are missing at the end.
type DamagedOffsets struct {
	File     string // name, without its directory
	Position int64  // where the damaged bytes begin, or -1 if the bytes are missing
	// First and Last are inclusive. Last is -1 if it is unknown, as at the end of the log.
	First, Last int64
}

// String formats the range, such as "offsets 41496 to 41505".
func (d DamagedOffsets) String() string {
	switch {
	case d.Last < 0:
		return fmt.Sprintf("offsets from %d on", d.First)
	case d.Last == d.First:
		return fmt.Sprintf("offset %d", d.First)
	}
	return fmt.Sprintf("offsets %d to %d", d.First, d.Last)
}

// damagedRanges collects the DamagedOffsets of a segment. Adjacent damage makes one range.
type damagedRanges struct {
	list []DamagedOffsets
	open bool // no valid batch has followed the last range
}

// begin takes a problem of the segment's log file. next is the offset after the last valid batch.
func (r *damagedRanges) begin(p Problem, next int64) {
	if p.Severity == Damage && p.Length > 0 && !r.open && len(r.list) < maxProblems {
		r.list = append(r.list, DamagedOffsets{File: p.File, Position: p.Position, First: next, Last: -1})
		r.open = true
	}
}

// end takes the first offset of a valid batch, or of the next segment. It drops a range without offsets.
func (r *damagedRanges) end(next int64) {
	if !r.open {
		return
	}
	r.open = false
	last := len(r.list) - 1
	if next > r.list[last].First {
		r.list[last].Last = next - 1
	} else {
		r.list = r.list[:last]
	}
}

// keepConfirmed drops the ranges that a second pass has not found again.
func (r *damagedRanges) keepConfirmed(again damagedRanges) {
	r.list = slices.DeleteFunc(r.list, func(d DamagedOffsets) bool { return !slices.Contains(again.list, d) })
	r.open = len(r.list) > 0 && r.list[len(r.list)-1].Last < 0
}

// foundMissing is found for a problem that says that the offsets from p.Offset to last are missing.
func (v *verification) foundMissing(base int64, p Problem, last int64) error {
	before := v.report.Damage
	err := v.found(base, p)
	if v.report.Damage > before && len(v.report.DamagedOffsets) < maxProblems {
		v.report.DamagedOffsets = append(v.report.DamagedOffsets, DamagedOffsets{File: p.File, Position: -1, First: p.Offset, Last: last})
	}
	return err
}

// addDamagedOffsets adds the ranges of a checked segment to the report. following are the later segments.
func (v *verification) addDamagedOffsets(job *segmentCheck, following []*segmentCheck) {
	if job.only != layout.Unknown && job.only != layout.Log {
		return
	}
	if len(following) > 0 {
		job.ranges.end(following[0].base)
	}
	room := maxProblems - len(v.report.DamagedOffsets)
	v.report.DamagedOffsets = append(v.report.DamagedOffsets, job.ranges.list[:min(room, len(job.ranges.list))]...)
}
