package rewrite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Erasure describes the removal of some records from the local segments.
type Erasure struct {
	// Ranges are sorted and disjoint, and include all records that Choose returns.
	Ranges []segment.OffsetRange
	// Choose is as for compaction.Packer.Erase.
	Choose func(record.Batch) ([]int64, error)
	// Gaps chooses the gaps in Ranges that are covered too. Ranges need not include a gap at the log end.
	Gaps compaction.Gaps
	// MergeAll also merges the segments in Ranges that had no records before. Done reports one that has to stay.
	MergeAll bool
	// Generation is that of the log for which the caller has chosen. After a truncation Erase returns ErrTruncated.
	Generation     int64
	DryRun         bool
	BytesPerSecond int64
	// Begin is called before the first change, with the first offset that will be rewritten.
	Begin func(from int64) error
	// Replacing, if not nil, changes the state before each swap. No record below the offset `from` is removed in it.
	Replacing func(st *checkpoint.State, from int64)
	// Done is called for each segment that was written or, in a dry run, would be.
	Done     func(Erased)
	Progress func(rewriting bool, done, total int64)
}

// MaxErasedRanges limits the length of a list of erased offsets.
const MaxErasedRanges = 10_000

// Erased is what one segment has lost, with the segments without records that were merged into it.
type Erased struct {
	Base, Next    int64
	Before, After compaction.Volume
	// Records were readable, and Deleted were below the log start. Offsets has the first ranges of the former.
	Records, Deleted int64
	Offsets          []segment.OffsetRange
	// These fields are as in compaction.Group.
	Stalls                         []segment.OffsetRange
	Emptied, EndsEmpty, CoversGaps bool
}

func (e *Erased) changes() bool { return e.Records+e.Deleted > 0 || e.CoversGaps }

func (e *Erased) span() segment.OffsetRange { return segment.OffsetRange{First: e.Base, Next: e.Next} }

func (e *Erased) add(offset, start int64) {
	if offset < start {
		e.Deleted++
		return
	}
	e.Records++
	if n := len(e.Offsets); n > 0 && e.Offsets[n-1].Next == offset {
		e.Offsets[n-1].Next++
	} else if n < MaxErasedRanges {
		e.Offsets = append(e.Offsets, segment.OffsetRange{First: offset, Next: offset + 1})
	}
}

// eraseRun is one call of Erase.
type eraseRun struct {
	*Rewriter
	Erasure
	packer compaction.Packer
	// emptyBelow is the offset below which replaced segments are emptied. See emptyAndDispose.
	emptyBelow int64
}

// Erase first reads every segment in e.Ranges, so that damage and refusals come before any change. It then replaces
// the segments with chosen records, oldest first, so that a crash leaves no older value of a key as its latest.
//
// Unlike other runs it is not aborted by retention, which could keep it from ever finishing.
func (w *Rewriter) Erase(ctx context.Context, erasure Erasure) error {
	if err := w.takeTurn(ctx); err != nil {
		return err
	}
	defer func() { <-w.turn }()
	ctx, cancel := waiting.WithStop(ctx)
	defer cancel(nil)
	defer context.AfterFunc(w.life, func() { cancel(waiting.Err(w.life)) })()

	e := &eraseRun{Rewriter: w, Erasure: erasure}
	e.packer.BytesPerSecond, e.packer.Gaps = e.BytesPerSecond, &e.Gaps
	plan, err := e.plan(ctx)
	if err != nil {
		return err
	}
	var matching []segment.OffsetRange
	for _, found := range plan {
		matching = append(matching, found.span())
		if e.DryRun {
			e.Done(found)
		}
	}
	if e.DryRun {
		return nil
	}
	if err := w.prepare(); err != nil || len(matching) == 0 {
		return err
	}
	if err := e.Begin(matching[0].First); err != nil {
		return err
	}
	// The old files may all stay for a while, so there must be room for all new ones, and for appends.
	if free, err := w.files.FS.FreeSpace(w.files.Path); err == nil && free/2 < e.sizeOf(matching) {
		e.emptyBelow = matching[len(matching)-1].First
	}
	return e.eachSegment(ctx, matching, true, e.Done)
}

// plan returns what the erasure will write.
func (e *eraseRun) plan(ctx context.Context) (plan []Erased, err error) {
	listed := 0
	err = e.eachSegment(ctx, e.withLastGap(), false, func(found Erased) {
		if !e.DryRun || listed > 2*MaxErasedRanges { // the caller joins those that touch
			found.Offsets = nil
		}
		plan, listed = append(plan, found), listed+len(found.Offsets)
	})
	if err != nil {
		return nil, err
	}
	return e.mergeEmptied(ctx, plan)
}

// withLastGap returns e.Ranges, and the last offset of the log if no batch has it.
func (e *eraseRun) withLastGap() []segment.OffsetRange {
	v := e.log.Look()
	s := v.Set.Floor(v.End - 1)
	if v.End <= v.Start || s == nil || s == v.Set.Active {
		return e.Ranges
	}
	if _, err := e.batchAt(s, v.End-1); !errors.Is(err, io.EOF) {
		return e.Ranges
	}
	at, _ := slices.BinarySearchFunc(e.Ranges, v.End, func(r segment.OffsetRange, end int64) int { return cmp.Compare(r.First, end) })
	return slices.Insert(slices.Clone(e.Ranges), at, segment.OffsetRange{First: v.End - 1, Next: v.End})
}

// batchAt returns the header of the first batch of s that ends at or above offset, or io.EOF.
func (e *eraseRun) batchAt(s *segment.Segment, offset int64) (record.Summary, error) {
	if err := e.log.Acquire(s); err != nil {
		return record.Summary{}, err
	}
	defer s.Release()
	var c segment.Scanner
	if err := s.SeekOffset(&c, offset); err != nil {
		return record.Summary{}, err
	}
	return c.Header()
}

// emptyAndDispose frees the space of replaced log files at once. Removing a file frees nothing while a read-only log
// in another process has it open. That log's next read fails as after a truncation, and makes it open the new file.
func (e *eraseRun) emptyAndDispose(paths []string, snapshots []int64) error {
	for _, path := range paths {
		f, _ := layout.ParseFile(filepath.Base(path))
		if f.Kind == layout.Log && f.Base < e.emptyBelow && !logfiles.Linked(e.files.FS, path) {
			e.empty(path)
		}
	}
	return e.log.Dispose(paths, snapshots)
}

// empty truncates a file unless it has another name. It ignores errors, because the erasure may still have room.
func (e *eraseRun) empty(path string) {
	f, err := e.files.FS.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && vfs.Links(f, info) == 1 {
		_ = f.Truncate(logfiles.EmptiedSize)
	}
}

// eachSegment reads each segment that has offsets in the ranges, or rewrites each range into one segment. It reports
// those that change.
func (e *eraseRun) eachSegment(ctx context.Context, ranges []segment.OffsetRange, rewriting bool, report func(Erased)) error {
	done, total := int64(0), e.sizeOf(ranges)
	e.packer.Progress = func(n int64) { e.Progress(rewriting, min(done+n, total), total) }
	e.packer.Progress(0)
	seen := int64(0) // the offsets below it are done
	for _, r := range ranges {
		for max(r.First, seen) < r.Next {
			var found Erased
			err := e.log.Retrying(func() (err error) {
				found, err = e.segments(ctx, r, seen, rewriting, rewriting)
				return err
			})
			if err != nil {
				return cmp.Or(waiting.Err(ctx), e.truncation(), err)
			}
			if found.Next == 0 {
				break
			}
			if found.changes() || rewriting || found.Emptied && e.MergeAll {
				report(found)
			}
			seen = found.Next
			done += found.Before.Bytes
			e.packer.Progress(0)
		}
	}
	e.packer.Progress(total)
	return e.truncation()
}

// truncation returns ErrTruncated if the log was truncated. It waits for a truncation that is under way.
func (e *eraseRun) truncation() error {
	e.log.Lock()
	defer e.log.Unlock()
	if e.log.Look().Generation != e.Generation {
		return ErrTruncated
	}
	return nil
}

// sizeOf returns the size of the segments that have offsets in the ranges.
func (e *eraseRun) sizeOf(ranges []segment.OffsetRange) (total int64) {
	set, counted := e.log.Look().Set, int64(math.MinInt64)
	for _, r := range ranges {
		for s := range set.From(r.First) {
			if s.Base() >= r.Next {
				break
			}
			if s.Base() > counted {
				size, _ := s.Size() // the read reports the error
				total, counted = total+size, s.Base()
			}
		}
	}
	return total
}

// segments reads or rewrites the first segment with offsets of r that are not below `seen`, or with `all` every such
// segment. If there is none, found.Next is 0.
func (e *eraseRun) segments(ctx context.Context, r segment.OffsetRange, seen int64, all, rewriting bool) (found Erased, err error) {
	v, at := e.log.Look(), max(r.First, seen)
	s := cmp.Or(v.Set.Floor(at), v.Set.First())
	switch {
	case v.Generation != e.Generation:
		return found, ErrTruncated
	case s.Base() >= r.Next || v.endOf(s) <= max(at, s.Base()):
		return found, nil
	}
	sources := []*segment.Segment{s}
	for next := v.Set.After(s.Base()); all && next != nil && next.Base() < r.Next; next = v.Set.After(next.Base()) {
		sources = append(sources, next)
	}
	e.packer.DryRun = !rewriting
	e.packer.Round = compaction.Round{Sources: sources, Start: v.Start, Next: v.endOf(sources[len(sources)-1]), Acquire: e.log.Acquire}
	if rewriting {
		err = e.seal(sources)
	} else {
		e.packer.Round.Producers, err = e.log.LastRecords()
	}
	var g compaction.Group
	if err == nil {
		g, err = e.packer.EraseAll(ctx, func(b record.Batch) ([]int64, error) {
			gone, err := e.Choose(b)
			for _, offset := range gone {
				if offset >= seen { // another process may have merged segments
					found.add(offset, v.Start)
				}
			}
			return gone, err
		})
	}
	if err == nil && rewriting {
		err = e.swapAnd(ctx, e.Generation, g, e.replacing(found, g), e.emptyAndDispose)
	}
	if removed := !e.log.Look().Set.Has(s); err != nil && removed && e.log.Writable() == nil {
		return found, ErrRemoved // by retention, so go on with the next segment
	}
	found.Base, found.Next, found.Before, found.After = s.Base(), g.Next, g.Before, g.After
	found.Stalls, found.Emptied, found.EndsEmpty, found.CoversGaps = g.Stalls, g.Emptied, g.EndsEmpty, g.CoversGaps
	return found, err
}

// replacing returns the change of the state that precedes the swap of g, or nil.
func (e *eraseRun) replacing(found Erased, g compaction.Group) func(*checkpoint.State) {
	if e.Replacing == nil {
		return nil
	}
	from := e.log.Look().End
	if found.Deleted > 0 {
		from = g.Sources[0].Base()
	} else if len(found.Offsets) > 0 {
		from = found.Offsets[0].First
	}
	return func(st *checkpoint.State) { e.Replacing(st, from) }
}

// seal makes adjacent segments flushed, sealed ones, and the sources of the packer.
func (e *eraseRun) seal(sources []*segment.Segment) (err error) {
	last := sources[len(sources)-1]
	if last == e.log.Look().Set.Active {
		if _, err := e.log.Roll(); err != nil {
			return err
		}
	}
	v := e.log.Look()
	if !e.hasSealed(sources) {
		return ErrRemoved
	}
	v.End = v.endOf(last)
	if err := e.flushBelow(v.End); err != nil {
		return fmt.Errorf("flush %s: %w", last.Name(), err)
	}
	v.Set = segmentset.New(sources) // the transaction indexes of later segments are not needed
	e.packer.Round, err = e.newRound(v, sources[0].Base(), v.End)
	return err
}
