package rewrite

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file merges the segments that an erasure empties into their neighbours. Kafka handles a segment without records
// badly: either its look-up by time ends there, or its retention deletes the segment early, which resets consumers.
// Two segments with records are never merged, because retention would then keep the older records longer.

// mergeEmptied returns the plan with the merges. It makes a dry run of each.
func (e *eraseRun) mergeEmptied(ctx context.Context, plan []Erased) (merged []Erased, _ error) {
	m := merging{eraseRun: e, view: e.log.Look(), plan: plan}
	e.packer.Progress = nil
	for len(plan) > 0 {
		span, several := m.groupAround(plan[0].Base)
		count := 1
		for count < len(plan) && plan[count].Base < span.Next {
			count++
		}
		group := plan[:count]
		plan = plan[count:]
		if several {
			var found Erased
			err := e.log.Retrying(func() (err error) {
				found, err = e.segments(ctx, span, span.First, true, false)
				return err
			})
			if err == nil && found.Next > 0 {
				merged, m.done = append(merged, found), max(span.Next, found.Next)
				continue
			} else if err != nil && !errors.Is(err, segment.ErrCorrupt) { // a damaged neighbour must not prevent the erasure
				return nil, cmp.Or(waiting.Err(ctx), e.truncation(), err)
			}
		}
		for _, alone := range group {
			if alone.changes() {
				merged = append(merged, alone)
			} else {
				e.Done(alone)
			}
		}
		m.done = max(span.Next, group[len(group)-1].Next)
	}
	return merged, nil
}

// merging chooses the merges.
type merging struct {
	*eraseRun
	view View
	plan []Erased
	done int64 // the segments below this offset belong to earlier groups
}

// groupAround returns the offsets of the segments that become one with the segment at base, and whether there are
// others. Emptied segments go to the segment before them if that ends in an empty batch, with which theirs are joined.
// Otherwise they go to the next one, so that a record follows their batch in each response of Kafka.
func (m *merging) groupAround(base int64) (span segment.OffsetRange, several bool) {
	first := m.view.Set.Floor(base)
	if first == nil || first.Base() != base { // retention or another process has removed it
		return span, false
	}
	last, hasRecords := first, !m.isEmptied(first)
	fits := func(first, last *segment.Segment) bool { return m.view.endOf(last)-1-first.Base() <= math.MaxInt32 }
	for first.Base() > max(m.done, m.view.Start) {
		s := m.view.Set.Floor(first.Base() - 1)
		if s == nil || !fits(s, last) {
			break
		}
		if !m.isEmptied(s) {
			if !hasRecords && m.endsEmpty(s) {
				first, hasRecords = s, true
			}
			break
		}
		first = s
	}
	for !hasRecords || m.isEmptied(last) || m.endsEmpty(last) {
		s := m.view.Set.After(last.Base())
		if s == nil || s.Base() >= m.view.End || !fits(first, s) || (hasRecords && !m.isEmptied(s)) {
			break
		}
		last, hasRecords = s, hasRecords || !m.isEmptied(s)
	}
	return segment.OffsetRange{First: first.Base(), Next: m.view.endOf(last)}, first != last
}

// planned returns what the erasure makes of s, or nil if it leaves s alone.
func (m *merging) planned(s *segment.Segment) *Erased {
	i, found := slices.BinarySearchFunc(m.plan, s.Base(), func(e Erased, base int64) int { return cmp.Compare(e.Base, base) })
	if !found {
		return nil
	}
	return &m.plan[i]
}

// isEmptied reports whether s has no records after the erasure. It is false for a segment that cannot be read.
func (m *merging) isEmptied(s *segment.Segment) bool {
	if found := m.planned(s); found != nil {
		return found.Emptied
	}
	if size, err := s.Size(); err != nil || size%record.HeaderSize != 0 {
		return false
	}
	for offset := s.Base(); ; {
		h, err := m.batchAt(s, offset)
		if err != nil || !lookup.IsEmpty(h) {
			return errors.Is(err, io.EOF)
		}
		offset = h.LastOffset + 1
	}
}

// endsEmpty reports whether an empty batch has the last offset of s after the erasure.
func (m *merging) endsEmpty(s *segment.Segment) bool {
	if found := m.planned(s); found != nil {
		return found.EndsEmpty
	}
	h, err := m.batchAt(s, m.view.endOf(s)-1)
	return err == nil && lookup.IsEmpty(h)
}
