package compaction

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// A Packer rewrites a segment with the same records, regrouped into different batches. Only an erasure removes
// records. Packing never merges segments, so it does not change which records retention removes. A Packer is not
// safe for concurrent use.
type Packer struct {
	// Round describes the segments. Round.Aborted must be sorted by marker offset.
	Round Round
	Packing
	// DryRun counts, and writes nothing.
	DryRun bool
	// BytesPerSecond limits the combined rate of reads and writes. 0 means no limit.
	BytesPerSecond int64
	// Progress, if not nil, is called periodically with the bytes of the segment rewritten so far.
	Progress func(done int64)
	// Gaps, if not nil, makes an erasure also cover gaps that the sources already have.
	Gaps *Gaps

	pace   waiting.Pace
	joiner joiner
}

var errWorthIt = errors.New("the segment is worth packing")

// Pack joins the small batches of Round.Sources[i], but only if the batches to be joined total more
// than `least` bytes. If the segment is unchanged, g.After equals g.Before. The result `waiting` is
// the size of the small batches that are left alone because their producers may resend them. Damage is
// returned as a *segment.CorruptionError.
func (p *Packer) Pack(ctx context.Context, i int, least int64) (g Group, waiting int64, err error) {
	if err := p.resolve(i); err != nil {
		return g, 0, err
	}
	// The first pass writes nothing. It stops as soon as it finds that the segment is worth packing.
	changing := int64(0)
	err = p.eachRun(ctx, i, func(r *run) error {
		g.Before.add(r.Volume)
		if r.changes && p.joiner.join(r) != nil {
			changing += r.Bytes
		}
		if changing > least {
			return errWorthIt
		}
		return nil
	})
	g.After = g.Before
	if errors.Is(err, errWorthIt) {
		g, err = p.rewrite(i, func(out *packed) error { return p.joinAll(ctx, i, out) })
	}
	return g, p.joiner.waiting, err
}

// joinAll is the second pass of Pack.
func (p *Packer) joinAll(ctx context.Context, i int, out *packed) error {
	later := newPipeline(ctx)
	defer later.stop()
	var failed error // of a write
	err := p.eachRun(ctx, i, func(r *run) error {
		failed = p.join(ctx, r, later, out)
		return failed
	})
	if failed != nil {
		return err
	}
	return cmp.Or(later.flush(), err)
}

// join writes a run, or has `later` do so.
func (p *Packer) join(ctx context.Context, r *run, later *pipeline, out *packed) error {
	bytes := r.bytes
	compresses := r.changes && r.codec != record.None && later.takes(max(r.size, len(bytes)))
	if !compresses {
		bytes = p.joiner.smallest(r)
	}
	if !compresses && !later.busy {
		return p.write(ctx, r.Volume, bytes, out)
	}
	kept, packing := *r, p.Packing
	s := step{write: func(bytes []byte, _ error) error { return p.write(ctx, kept.Volume, bytes, out) }}
	if compresses {
		s.encode = func(j *joiner, bytes []byte) ([]byte, error) {
			j.Packing, kept.bytes = packing, bytes
			return j.smallest(&kept), nil
		}
	}
	return later.add(bytes, s)
}

// write writes the bytes that take the place of a run.
func (p *Packer) write(ctx context.Context, read Volume, bytes []byte, out *packed) error {
	before := out.Before.Bytes
	if out.Before.add(read); p.Progress != nil && out.Before.Bytes/progressBytes > before/progressBytes {
		p.Progress(out.Before.Bytes)
	}
	if err := out.put(bytes); err != nil {
		return err
	}
	return p.pace.Take(ctx, len(bytes))
}

// Split rewrites Round.Sources[i] so that no batch has offsets on both sides of offset.
func (p *Packer) Split(ctx context.Context, i int, offset int64) (Group, error) {
	return p.rewrite(i, func(out *packed) error {
		return p.eachBatch(ctx, i, func(b record.Batch) error {
			if b.BaseOffset() >= offset || b.LastOffset() < offset || b.Magic() != record.MagicV2 {
				return out.put(b.Bytes())
			}
			low, lowErr := Slice(b, b.BaseOffset(), offset)
			high, highErr := Slice(b, offset, b.NextOffset())
			if err := cmp.Or(lowErr, highErr); err != nil {
				return asUnreadable(err)
			}
			return out.put(slices.Concat(low.Bytes(), high.Bytes()))
		})
	})
}

// LimitEpochs rewrites Round.Sources[i] so that no batch below the offset `end` has a leader epoch above `epoch`.
func (p *Packer) LimitEpochs(ctx context.Context, i int, end int64, epoch int32) (Group, error) {
	return p.rewrite(i, func(out *packed) error {
		return p.eachBatch(ctx, i, func(b record.Batch) error {
			if b.BaseOffset() < end && b.LeaderEpoch() > epoch {
				if err := b.SetLeaderEpoch(epoch); err != nil { // b is the scanner's copy
					return asUnreadable(err)
				}
			}
			return out.put(b.Bytes())
		})
	})
}

func (p *Packer) source(i int) (s source, err error) {
	if err := p.resolve(i); err != nil {
		return s, err
	}
	s.seg = p.Round.Sources[i]
	s.base = s.seg.Base()
	s.next, err = p.Round.nextBase(i)
	if err != nil {
		return s, err
	}
	s.size, err = s.seg.Size()
	return s, err
}

func (p *Packer) eachRun(ctx context.Context, i int, do func(*run) error) error {
	j := &p.joiner
	defer j.it.Close()
	j.Packing, j.round, j.done = p.Packing, &p.Round, do
	j.run, j.begun, j.waiting = run{bytes: j.run.bytes[:0]}, false, 0
	if err := p.eachBatch(ctx, i, j.add); err != nil {
		return err
	}
	return j.flush()
}

// unreadable marks an error caused by the contents of the current batch.
type unreadable struct{ error }

func asUnreadable(err error) error {
	if err == nil {
		return nil
	}
	return unreadable{err}
}

func (p *Packer) eachBatch(ctx context.Context, i int, do func(record.Batch) error) error {
	s, err := p.source(i)
	if err != nil {
		return err
	}
	p.pace.BytesPerSecond = p.BytesPerSecond
	var scan segment.Scanner
	defer readAhead(ctx, &scan)()
	b, err := p.Round.seek(&scan, s, s.base)
	for ; err == nil; b, err = p.Round.next(&scan, s) {
		err := do(b)
		if bad, ok := err.(unreadable); ok {
			return damaged(s.seg, &scan, b, bad.error)
		}
		if err = cmp.Or(err, p.pace.Take(ctx, b.Size())); err != nil {
			return err
		}
		scan.Advance()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// packed is a segment that is being written.
type packed struct {
	Group
	writer  writer
	aborted []segment.AbortedTxn // aborted transactions whose markers have not been written yet
}

// rewrite creates a .cleaned segment and calls fill to write its batches. After an error no file is
// left.
func (p *Packer) rewrite(i int, fill func(*packed) error) (Group, error) {
	return p.rewriteAll(i, i+1, fill)
}

// rewriteAll is like rewrite, for one segment in place of Round.Sources[from:to].
func (p *Packer) rewriteAll(from, to int, fill func(*packed) error) (_ Group, err error) {
	out := packed{writer: writer{round: &p.Round, dry: p.DryRun, most: segment.MaxBytes}}
	for i := from; i == from || i < to; i++ { // p.source refuses an empty range
		s, err := p.source(i)
		if err != nil {
			return Group{}, err
		}
		out.Sources, out.Next = append(out.Sources, s.seg), s.next
		out.writer.sources = append(out.writer.sources, s)
	}
	base := out.writer.sources[0].base
	first, _ := slices.BinarySearchFunc(p.Round.Aborted, base, func(a segment.AbortedTxn, base int64) int { return cmp.Compare(a.LastOffset, base) })
	out.aborted = p.Round.Aborted[first:]
	if err = out.writer.begin(base); err == nil {
		err = fill(&out)
	}
	if err != nil {
		return Group{}, errors.Join(err, out.writer.discard())
	}
	out.Bases, err = out.writer.finish()
	return out.Group, err
}

// put writes whole batches.
func (out *packed) put(batches []byte) error {
	for len(batches) > 0 {
		b, err := record.Parse(batches)
		if err != nil {
			return err
		}
		ended := 0
		for ended < len(out.aborted) && out.aborted[ended].LastOffset <= b.LastOffset() {
			ended++
		}
		whole := outcome{bytes: b.Bytes(), first: b.BaseOffset(), last: b.LastOffset()}
		if err := out.writer.add(whole, out.aborted[:ended]...); err != nil {
			return err
		}
		out.aborted = out.aborted[ended:]
		out.After.add(Volume{int64(max(0, b.Count())), 1, int64(b.Size())})
		batches = batches[b.Size():]
	}
	return nil
}
