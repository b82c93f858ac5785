package segment

import (
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// replay reads the good batches of a log from the start, and adds entries for them to the indexes that
// are being rebuilt.
type replay struct {
	s        *Segment
	offsets  offsetEntries                         // nil if the indexes are not being rebuilt
	times    timeEntries                           // nil if offsets is
	recovery *RecoverOptions                       // if nil, the replay skips damage instead of stopping
	visit    func(pos int64, b record.Batch) error // ReindexOptions.Visit

	overflowBelow int64 // see ReindexOptions

	out         Recovery
	newest      TimestampOffset
	unknownTime *int64 // the first offset whose timestamp is lost, if any; see skip
	plan        indexPlan
	walk        Walker
	load        func() (record.Batch, error) // loads the current batch
}

func (p *replay) run(end int64) error {
	s := p.s
	p.load = p.walk.Batch
	s.nextOffset, s.anchor, s.lastIndexed, s.checkpoint = s.base, -1, 0, nil
	p.newest = TimestampOffset{-1, s.base}
	p.out.Bytes = end
	p.plan = s.planIndexes(s.emptyIndexes())
	p.walk.Reset(s.open.log, s.base, 0, end)
	if p.recovery != nil && p.recovery.From != nil {
		p.startAt(p.recovery.From, end)
	}
	for p.walk.Next() {
		part := p.walk.Part()
		bad, err := p.fault(part)
		if err != nil {
			return err
		}
		if bad == nil {
			if err := p.take(part); err != nil {
				return err
			}
			continue
		}
		if p.out.Reason == nil {
			p.out.Reason = bad
			p.out.Bytes = part.Position
			p.out.Zeros = part.Kind == Zeros
		}
		if p.recovery != nil {
			if err := p.stop(part, bad); err != nil {
				return err
			}
			break
		}
		p.skip(part)
	}
	if err := p.s.CutShort(p.walk.Err()); err != nil {
		return err
	}
	p.out.Cut = end - p.out.Bytes
	if p.unknownTime != nil {
		p.newest.Offset = min(p.newest.Offset, *p.unknownTime)
	}
	if p.plan.interval > s.opts.IndexIntervalBytes {
		p.out.WidenedInterval = p.plan.interval
	}
	s.setNewest(p.newest)
	if err := p.index(p.plan.entries); err != nil {
		return err
	}
	return p.finish()
}

// skip keeps the time index from leading a look-up past damaged records that it may want. Their timestamp counts if
// the batch confirms it. Otherwise no entry may claim that they are older, so only the closing entry follows. It has
// the largest timestamp, which retention needs, and an offset that is not above the damage.
func (p *replay) skip(part Part) {
	first := p.s.nextOffset
	if part.Kind == Damaged && p.s.Fits(first) {
		if b, err := p.walk.Batch(); err == nil && confirmsTime(b) {
			p.newest.raise(b.MaxTimestamp(), first)
			return
		}
	}
	if p.unknownTime == nil {
		p.unknownTime = &first
	}
}

// finish adds the closing time index entry and counts the entries of both indexes.
func (p *replay) finish() error {
	if p.offsets != nil {
		p.out.IndexEntries = p.offsets.Len()
	}
	if p.times == nil {
		return nil
	}
	if p.newest.Timestamp >= 0 && !p.out.NoRoom {
		if err := p.tolerateNoSpace(p.times.MaybeAppend(p.newest.Timestamp, p.newest.Offset, true)); err != nil {
			return err
		}
	}
	p.out.TimeIndexEntries = p.times.Len()
	return nil
}

// fault checks whether the argument `part` is a good batch. If so, the result `bad` is nil; otherwise
// `bad` describes the defect. If the result `err` is not nil, the replay must stop.
func (p *replay) fault(part Part) (bad, err error) {
	s, h := p.s, part.Summary
	switch {
	case part.Kind != Whole:
		first, last := int64(-1), int64(-1)
		if part.Kind == Damaged {
			first, last = h.BaseOffset, h.LastOffset
		}
		return s.corrupt(part.Position, part.Size, first, last, part.Err), nil
	case h.LastOffset < s.nextOffset || h.LastOffset < h.BaseOffset:
		return s.corrupt(part.Position, part.Size, h.BaseOffset, h.LastOffset,
			fmt.Errorf("last offset %d, want %d or more", h.LastOffset, s.nextOffset)), nil
	case s.Fits(h.LastOffset):
		first, err := p.walk.firstOffset(s.nextOffset)
		if err != nil {
			return nil, err
		}
		if bad, err := s.moved(&p.walk, part, first, s.nextOffset); bad != nil || err != nil || p.recovery == nil {
			return bad, err
		}
		return s.checkGap(part, s.nextOffset), nil
	case p.recovery != nil:
		if bad := s.checkGap(part, s.nextOffset); bad != nil {
			return bad, nil
		}
	}
	// The batch's last offset is too far above the segment's base offset for a 32-bit index entry. The
	// batch's base offset may be corrupt, because the CRC does not cover it. The batch counts as damage
	// if its last offset is >= p.overflowBelow, or if the next batch continues at a lower offset.
	// Otherwise the offset is real: old brokers let relative offsets grow beyond 32 bits.
	damage := s.corrupt(part.Position, part.Size, h.BaseOffset, h.LastOffset, errors.New(ErrOffsetOverflow.Error()))
	if h.LastOffset >= p.overflowBelow {
		return damage, nil
	}
	if next, ok, err := p.walk.batchAt(part.Position + part.Size); err != nil || ok && next.LastOffset < h.LastOffset {
		return damage, err
	}
	return nil, s.corrupt(part.Position, part.Size, h.BaseOffset, h.LastOffset, ErrOffsetOverflow)
}

// CheckGapsWith makes Plan and BoundTail ask the function `misplaced` about each batch that follows a gap. If it
// returns true, the base offset of that batch is damaged. The batch has the offsets [first, next), and the previous
// one ends at `want`. Call it before the segment is shared.
func (s segmentHooks) CheckGapsWith(misplaced func(want, first, next int64) bool) {
	s.misplaced = misplaced
}

// checkGap returns the damage that the function of CheckGapsWith finds in a whole batch, or nil.
func (s *Segment) checkGap(part Part, want int64) error {
	h := part.Summary
	if h.BaseOffset <= want || s.misplaced == nil || !s.misplaced(want, h.BaseOffset, h.LastOffset+1) {
		return nil
	}
	return s.corrupt(part.Position, part.Size, want, want+width(h)-1,
		fmt.Errorf("base offset %d, but the log's writer has left no such gap before it", h.BaseOffset))
}

// moved detects a corrupt base offset, which no checksum covers. `first` is the batch's first offset,
// and `want` is the expected offset. If `first` is lower, the batch overlaps the previous batch. If
// `first` is higher, there is a gap. The base offset is then corrupt if the next batch begins inside
// that gap or inside this batch.
func (s *Segment) moved(w *Walker, part Part, first, want int64) (bad, err error) {
	h := part.Summary
	if first == want {
		return nil, nil
	}
	if first < want {
		return s.corrupt(part.Position, part.Size, first, h.LastOffset, fmt.Errorf("base offset %d, want %d or more", first, want)), nil
	}
	next, ok, err := w.batchAt(part.Position + part.Size)
	if err != nil || !ok || next.BaseOffset < want || next.BaseOffset > h.LastOffset {
		return nil, err
	}
	return s.corrupt(part.Position, part.Size, h.BaseOffset, h.LastOffset,
		fmt.Errorf("base offset %d, but the next batch begins at %d", h.BaseOffset, next.BaseOffset)), nil
}

// firstOffset returns the offset of the first record of the current batch. A legacy wrapper must be
// decompressed for this; if decompression fails, the result is the argument `otherwise`.
func (w *Walker) firstOffset(otherwise int64) (int64, error) {
	if h := w.part.Summary; h.Magic == record.MagicV2 {
		return h.BaseOffset, nil
	}
	b, err := w.Batch()
	if err != nil {
		return 0, err
	}
	if first, err := b.FirstOffset(nil); err == nil {
		return first, nil
	}
	return otherwise, nil
}

// stop is called when a recovery finds the first bytes that are not a good batch. The log would be
// truncated there. stop sets p.out.Stranded if the truncation would remove good batches, and returns an
// error if the truncation would remove durable bytes.
func (p *replay) stop(part Part, bad error) error {
	if p.s.nextOffset >= p.recovery.Durable {
		part = p.walk.EndBegun()
	}
	kind := part.Kind
	p.out.Reach = part.Reach(p.s.nextOffset)
	p.out.Stranded = kind == Whole // valid checksum, but an impossible offset
	for !p.out.Stranded && p.walk.Next() {
		p.out.Stranded = p.walk.Part().Kind == Whole
	}
	missing := (kind == Torn || kind == Zeros) && !p.out.Stranded
	if p.s.nextOffset < p.recovery.Durable && !missing {
		return bad
	}
	return nil
}

func (p *replay) take(part Part) error {
	s, h := p.s, part.Summary
	if part.Position == 0 {
		s.anchor = h.MaxTimestamp
	}
	p.newest.raise(h.MaxTimestamp, h.LastOffset)
	entry := plannedEntry{h.LastOffset, part.Position, p.newest}
	if p.unknownTime != nil {
		entry.newest.Timestamp = -1
	}
	p.plan.offer(entry)
	s.nextOffset = h.LastOffset + 1
	if p.recovery != nil && s.nextOffset <= p.recovery.Durable {
		p.out.Unsure = part.Position + part.Size
	}
	p.out.Batches++
	if p.recovery != nil && p.recovery.Visit != nil {
		return p.recovery.Visit(h, p.load)
	}
	if p.visit == nil {
		return nil
	}
	b, err := p.walk.Batch()
	if err != nil {
		return err
	}
	return p.visit(part.Position, b)
}

// index adds planned entries to the indexes that are being rebuilt.
func (p *replay) index(entries []plannedEntry) (err error) {
	if p.offsets == nil {
		return nil
	}
	for _, e := range entries {
		err = p.offsets.Append(e.lastOffset, e.position)
		if err == nil && e.newest.Timestamp >= 0 {
			err = p.times.MaybeAppend(e.newest.Timestamp, e.newest.Offset, false)
		}
		if err != nil {
			break
		}
	}
	return p.tolerateNoSpace(err)
}

// tolerateNoSpace returns err, unless err reports a full disk during a recovery. In that case it sets
// p.out.NoRoom and returns nil. Recovery must succeed on a full disk, because a log must be open before
// any of its segments can be deleted.
func (p *replay) tolerateNoSpace(err error) error {
	if p.recovery == nil || !vfs.IsNoSpace(err) {
		return err
	}
	p.out.NoRoom = true
	return nil
}
