package erasure

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/seglog/seglog/internal/engine/reading"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file refuses an erasure whose records are in offloaded segments, which are never rewritten.

// RefuseOffloaded returns an error if an offloaded segment has a chosen record in the ranges, or below the log start.
func (f *Finder) RefuseOffloaded(ranges []Range) error {
	local := f.Log.View().LocalStart()
	for _, r := range ranges {
		err := f.eachBatch(r.First, min(r.Next, local), toLogEnd, func(b record.Batch) error {
			chosen, err := f.Selection.Choose(b)
			if n := len(chosen); n > 0 && chosen[n-1] >= f.Log.View().Start {
				return f.errOffloaded(chosen[n-1])
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return f.refuseOffloadedBelowStart()
}

// errOffloaded is the refusal for a chosen record at an offloaded offset, from the log start on.
func (f *Finder) errOffloaded(offset int64) error {
	next := offset + 1
	for s := range f.Log.View().Offloaded(offset) {
		next = s.Next
		break
	}
	return offloadedRefusal(fmt.Sprintf("offset %d is only in the remote store", offset), next)
}

// offloadedRefusal adds what helps. The segment with the record ends at the offset `next`.
func offloadedRefusal(reason string, next int64) error {
	return fmt.Errorf("%w: %w: %s; wait until retention has removed that segment, or delete the records before offset %d "+
		"(DeleteBefore, logtool trim), and then erase again", ErrRefused, tier.ErrOffloaded, reason, next)
}

// refuseOffloadedBelowStart searches the records below the log start that the first offloaded segment still has. No
// read returns them and the key index lacks them, but every restore point has the whole segment. The caller has
// already searched from the log start on, so a start that moves meanwhile hides no record.
func (f *Finder) refuseOffloadedBelowStart() error {
	v := f.Log.View()
	for s := range v.Offloaded(v.Start) {
		isChosen := func(r Range) bool { return r.First < v.Start && r.Next > s.BaseOffset }
		if s.BaseOffset >= v.Start || len(f.Selection.keys) == 0 && !slices.ContainsFunc(f.Selection.Offsets(), isChosen) {
			break
		}
		if err := f.searchBelowStart(v, s); f.Log.View().Start < s.Next { // otherwise the segment has just been deleted
			return err
		}
	}
	return nil
}

func (f *Finder) searchBelowStart(v *reading.View, s *tier.Segment) error {
	var scan segment.Scanner
	err := f.Log.RemoteFile(f.Ctx, v.Remote, s).SeekOffset(&scan, s.BaseOffset)
	for next := s.BaseOffset; err == nil && next < v.Start; {
		var b record.Batch
		if b, err = scan.Checked(); err != nil {
			break
		}
		chosen, err := f.Selection.Choose(b)
		if err != nil {
			return err
		} else if len(chosen) > 0 {
			return offloadedRefusal(fmt.Sprintf("offset %d is below the log start, but still in a segment that is only in the remote store", chosen[0]), s.Next)
		}
		next = b.NextOffset()
		scan.Advance()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return tier.Reported(err)
}
