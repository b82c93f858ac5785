package compaction

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// setBytes is the target size of one write (a segment.Set).
const setBytes = 16 << 10

// cleanGroup is the second pass over a group.
func (c *Cleaner) cleanGroup(ctx context.Context, r *Round, sources []source, total int64, res *Result, swap func(Group) error) (err error) {
	c.w.producers = nil
	if r.Producers != nil {
		c.w.producers = r.Producers()
	}
	out := writer{round: r, sources: sources, dry: c.opts.DryRun, most: c.segmentBytes, set: segment.Set{Bytes: c.buf[:0]}}
	defer func() { c.buf = out.set.Bytes[:0] }()
	g := Group{Next: sources[len(sources)-1].next}
	if len(sources) == 1 && !out.dry {
		out.same = new(sameStart)
	} else {
		err = out.begin(sources[0].base)
	}
	if err == nil {
		for _, s := range sources {
			g.Sources = append(g.Sources, s.seg)
			if err = c.cleanSegment(ctx, r, s, &out, &g, total, res); err != nil {
				break
			}
		}
	}
	res.count(&c.w)
	g.Expired = c.w.expired
	if err == nil && (out.changed || len(sources) > 1) {
		g.Bases, err = out.finish()
	} else {
		err = errors.Join(err, out.discard())
	}
	if err != nil {
		return err
	}
	return swap(g)
}

// count copies the rewriter's record counts into res.
func (res *Result) count(w *rewriter) {
	n := w.counts
	res.Superseded, res.Expired, res.Aborted, res.Markers = n[Superseded], n[Expired], n[Aborted], n[Done]
}

// cleanSegment writes what is left of s. It writes only bytes that passed their checksum: damage ends
// the round and is never copied.
func (c *Cleaner) cleanSegment(ctx context.Context, r *Round, s source, out *writer, g *Group, total int64, res *Result) error {
	modified, err := s.seg.ModTime()
	if err != nil {
		return err
	}
	c.w.legacyTombstones = modified > c.legacyHorizon
	var scan segment.Scanner
	defer readAhead(ctx, &scan)()
	later := newPipeline(ctx)
	defer later.stop()
	c.w.later = later
	write := func(read Volume, o outcome) error {
		g.Before.add(read)
		res.Read.add(read)
		if len(o.bytes) > 0 {
			kept := Volume{o.records, 1, int64(len(o.bytes))}
			g.After.add(kept)
			res.Kept.add(kept)
		}
		out.changed = out.changed || !o.same
		return c.write(ctx, out, int(read.Bytes), o, Progress{Rewriting: true, Done: res.Read.Bytes, Total: total})
	}
	b, err := r.seek(&scan, s, s.base)
	for ; err == nil; b, err = r.next(&scan, s) {
		o, err := c.w.rewrite(b)
		if err != nil {
			return cmp.Or(later.flush(), damaged(s.seg, &scan, b, err))
		}
		read := Volume{int64(len(c.w.fates)), 1, int64(b.Size())}
		if later.busy || o.compress != record.None {
			err = later.add(o.bytes, o.step(read, write))
		} else {
			err = write(read, o)
		}
		if err != nil {
			return err
		}
		scan.Advance()
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return cmp.Or(later.flush(), err)
}

// step returns the step that compresses o if necessary, and then writes it.
func (o outcome) step(read Volume, write func(Volume, outcome) error) step {
	s := step{write: func(bytes []byte, err error) error {
		if err != nil {
			return err
		}
		final := o
		final.bytes = bytes
		return write(read, final)
	}}
	if codec := o.compress; codec != record.None {
		s.encode = func(j *joiner, batch []byte) ([]byte, error) { return j.compress(batch, codec) }
	}
	return s
}

// sameStart describes the first batches of a segment, which are unchanged and not written yet. A segment
// that loses no record is never copied.
type sameStart struct {
	bytes   int64
	aborted []segment.AbortedTxn
}

// write passes the outcome of a batch of `size` bytes to out, unless the segment is unchanged so far.
func (c *Cleaner) write(ctx context.Context, out *writer, size int, o outcome, p Progress) error {
	if same := out.same; same != nil {
		if o.same && o.last-out.sources[0].base <= math.MaxInt32 && same.bytes+int64(size) <= out.most {
			same.bytes += int64(size)
			if o.aborts != nil {
				same.aborted = append(same.aborted, *o.aborts)
			}
			return c.step(ctx, size, p)
		}
		out.same = nil
		if err := c.copyStart(ctx, out, *same, p); err != nil {
			return err
		}
	}
	if err := out.add(o); err != nil {
		return err
	}
	return c.step(ctx, size+len(o.bytes), p)
}

// copyStart creates the new segment, and reads the unchanged batches again to write them.
func (c *Cleaner) copyStart(ctx context.Context, out *writer, same sameStart, p Progress) error {
	s := out.sources[0]
	if err := out.begin(s.base); err != nil || same.bytes == 0 {
		return err
	}
	var scan segment.Scanner
	b, err := out.round.seek(&scan, s, s.base)
	for ; err == nil; b, err = out.round.next(&scan, s) {
		o := outcome{bytes: b.Bytes(), first: b.BaseOffset(), last: b.LastOffset()}
		if len(same.aborted) > 0 && same.aborted[0].LastOffset <= o.last {
			o.aborts, same.aborted = &same.aborted[0], same.aborted[1:]
		}
		if err := out.add(o); err != nil {
			return err
		}
		scan.Advance()
		if err := c.step(ctx, 2*b.Size(), p); err != nil || scan.Position() >= same.bytes {
			return err
		}
	}
	if errors.Is(err, io.EOF) { // which the caller would take for the end of the segment
		err = fmt.Errorf("%s has become shorter: %w", s.seg.Name(), io.ErrUnexpectedEOF)
	}
	return err
}

// writer writes the kept batches of a group to a new segment. It starts further segments only if the
// offsets or the size would overflow a single segment.
type writer struct {
	round   *Round
	sources []source
	dry     bool
	most    int64 // maximum size of a segment, in bytes
	changed bool  // the output differs from the input
	// dated has the sources whose modification time counts. Default: all.
	dated []source

	same *sameStart // not nil while the writing is deferred
	out  *segment.Segment
	done []*segment.Segment
	set  segment.Set // batches that are buffered but not written yet
}

// begin creates a segment under a .cleaned name. Recovery deletes files with such names.
func (w *writer) begin(base int64) error {
	if w.dry {
		return nil
	}
	var err error
	w.out, err = segment.Create(w.round.Dir, base, w.options())
	return err
}

// options returns the options of the new segments.
func (w *writer) options() segment.Options {
	o := w.round.Segment
	o.Suffix, o.ReadOnly = layout.CleanedSuffix, false
	o.Open = nil
	var replaced []string
	for _, s := range w.sources {
		replaced = append(replaced, s.seg.LogPath())
	}
	o.FS = vfs.Like(cmp.Or(o.FS, vfs.FS(vfs.OS)), replaced...)
	o.IndexMaxBytes = int(min(max(w.round.IndexBytes, timeIndexEntrySize), math.MaxInt32))
	return o
}

// widenIndexes rebuilds the full indexes of a retired segment, with an interval at which they cover all of it.
func (w *writer) widenIndexes(s *segment.Segment) error {
	o := w.options()
	o.IndexIntervalBytes = max(o.IndexIntervalBytes, s.End()/int64(o.IndexMaxBytes/timeIndexEntrySize))
	_, err := segment.Open(w.round.Dir, s.Base(), o).Reindex(segment.ReindexOptions{})
	return err
}

// add buffers what is left of a batch. The transaction index gets o.aborts and the entries in `aborted`.
func (w *writer) add(o outcome, aborted ...segment.AbortedTxn) error {
	if w.dry || len(o.bytes) == 0 {
		return nil
	}
	if len(w.set.Bytes)+len(o.bytes) > setBytes {
		if err := w.flush(); err != nil {
			return err
		}
	}
	if err := w.rollIfFull(o); err != nil {
		return err
	}
	w.set.Bytes = append(w.set.Bytes, o.bytes...)
	if o.aborts != nil {
		w.set.Aborted = append(w.set.Aborted, *o.aborts)
	}
	w.set.Aborted = append(w.set.Aborted, aborted...)
	return nil
}

// rollIfFull starts another segment if a batch does not fit the current one. Offsets overflow only in
// segments from brokers before 1.1 (KIP-263), and only recompression makes a segment grow.
func (w *writer) rollIfFull(o outcome) error {
	size, err := w.out.Size()
	if err != nil || w.out.Fits(o.last) && size+int64(len(w.set.Bytes)+len(o.bytes)) <= w.most {
		return err
	}
	if err := w.flush(); err != nil {
		return err
	}
	w.done = append(w.done, w.out)
	w.changed = true
	if err := w.begin(o.first); err != nil {
		w.out = nil
		return err
	}
	if !w.out.Fits(o.last) {
		return fmt.Errorf("batch of offsets [%d, %d]: %w: more than %d", o.first, o.last, segment.ErrOffsetOverflow, math.MaxInt32)
	}
	return nil
}

func (w *writer) flush() error {
	if len(w.set.Bytes) == 0 {
		return nil
	}
	err := w.out.Append(w.set)
	w.set = segment.Set{Bytes: w.set.Bytes[:0], Aborted: w.set.Aborted[:0]}
	return err
}

// finish seals and fsyncs the new segments. It does not fsync the directory.
func (w *writer) finish() (bases []int64, err error) {
	if w.dry {
		return nil, nil
	}
	if err := w.flush(); err != nil {
		return nil, errors.Join(err, w.discard())
	}
	w.done, w.out = append(w.done, w.out), nil
	modified, err := w.modTime()
	for _, s := range w.done {
		full := s.IndexesFull()
		if w.round.Transactions {
			s.Hooks().KeepAborted()
		}
		if err == nil {
			err = errors.Join(s.Seal(), s.Trim(), s.Sync())
		}
		if err == nil {
			err = errors.Join(s.Retire(), s.SetModTime(modified))
		}
		if err == nil && full {
			err = w.widenIndexes(s)
		}
		bases = append(bases, s.Base())
	}
	if err == nil && !w.round.SkipManifest {
		err = w.announce(bases)
	}
	if err != nil {
		return nil, errors.Join(err, w.discard())
	}
	return bases, nil
}

// modTime returns the modification time for the new segments, which retention uses if the records have no timestamps.
// It is that of the last source with batches. Release 0.9.0 dated a segment without records before 1970.
func (w *writer) modTime() (int64, error) {
	sources := w.sources
	if w.dated != nil {
		sources = w.dated
	}
	for _, s := range slices.Backward(sources) {
		if modified, err := s.seg.ModTime(); err != nil || (modified >= 0 && s.size > 0) {
			return modified, err
		}
	}
	return time.Now().UnixMilli(), nil
}

// announce records in the manifest of the sources' log that the new segments may replace them.
func (w *writer) announce(bases []int64) error {
	var sources []*segment.Segment
	for _, s := range w.sources {
		sources = append(sources, s.seg)
	}
	fsys := cmp.Or(w.round.Segment.FS, vfs.FS(vfs.OS))
	return logfiles.AnnounceSwap(fsys, sources, w.sources[len(w.sources)-1].next, w.round.Dir, bases)
}

// discard removes what was written.
func (w *writer) discard() error {
	var errs []error
	if w.out != nil {
		errs = append(errs, w.out.Discard())
	}
	for _, s := range w.done {
		errs = append(errs, s.Discard())
	}
	w.out, w.done = nil, nil
	return errors.Join(errs...)
}
