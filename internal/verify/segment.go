package verify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/internal/files/indexfile"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/tailcheck"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// segmentCheck checks one segment. It walks the log file and advances through the indexes in step, so
// that each file is read once, sequentially.
type segmentCheck struct {
	v      *verification
	ctx    context.Context
	base   int64
	suffix string      // suffix of the file names: "" or ".swap"
	name   string      // name of the log file
	last   bool        // the active segment
	left   bool        // the log was not closed cleanly, so the file may still be preallocated
	only   layout.Kind // unless Unknown, report only problems in this kind of file
	alone  bool        // there is no log file, just the index that `only` selects

	// size, if not nil, returns the bytes that the writer has completed. See Segment.Size.
	size func() (int64, error)

	doubts     []Problem // damage that a second pass must confirm before it is reported
	confirming bool      // this is the second pass, which reports nothing

	// problems is closed once the other fields are final.
	problems chan Problem

	// Results, for the checks that span segments.
	batches, records  int64
	bytes, unreadable int64
	next              int64 // offset after the last batch; base if there is none
	lastPos           int64 // position of the last batch
	damagedFrom       int64 // first offset that may be unreadable, -1 if none
	thinned           bool  // the segment has offset gaps, as after compaction
	gone              bool  // removed before it could be opened
	ranges            damagedRanges
	txns              txnCheck
	err               error // error from the file system or the context

	// The walk.
	walker     segment.Walker
	it         record.Iterator
	log        vfs.File
	end        int64 // size of the log file when it was opened
	before     int64 // value of `next` before the last batch
	orderedTo  int64 // position after the last batch that was in order
	span       int64 // number of offsets that the last batch covers
	newest     int64 // largest timestamp so far
	torn       bool  // the log ends in bytes that are not a batch
	reach      int64 // if torn: segment.Part.Reach, or 0
	epochs     epochCheck
	unreported int64 // bytes read since the last progress report
	present    decoded
	offsets    indexCheck
	times      timeIndexCheck
}

// problemsAhead is how many problems a segment buffers while earlier segments are being reported.
const problemsAhead = 256

func (v *verification) newSegmentCheck(base int64, suffix string) *segmentCheck {
	return &segmentCheck{
		v: v, base: base, suffix: suffix, name: layout.LogName(base) + suffix,
		problems: make(chan Problem, problemsAhead),
		next:     base, before: base, damagedFrom: -1, newest: record.NoTimestamp,
	}
}

// live reports whether a writer may be appending to the segment.
func (s *segmentCheck) live() bool { return s.last && s.v.writer() }

// run does the check.
func (s *segmentCheck) run(ctx context.Context) {
	defer close(s.problems)
	s.ctx = ctx
	s.attempt()
	if err := s.confirm(); s.err == nil {
		s.err = err
	}
}

// confirm checks the segment again, and reports the damage that both passes found. With a concurrent
// writer, the first pass may have read bytes in the middle of a word-by-word update.
func (s *segmentCheck) confirm() error {
	if len(s.doubts) == 0 {
		return nil
	}
	again := s.v.newSegmentCheck(s.base, s.suffix)
	again.last, again.left, again.only, again.alone = s.last, s.left, s.only, s.alone
	again.ctx, again.size, again.confirming = s.ctx, s.size, true
	again.attempt()
	if again.err != nil {
		return again.err
	}
	s.ranges.keepConfirmed(again.ranges)
	for _, p := range s.doubts {
		same := func(q Problem) bool {
			return q.Kind == p.Kind && q.File == p.File && q.Position == p.Position && q.Entry == p.Entry
		}
		if !slices.ContainsFunc(again.doubts, same) {
			continue
		}
		if err := s.send(p); err != nil {
			return err
		}
	}
	return nil
}

// attempt makes one pass over the segment's files.
func (s *segmentCheck) attempt() {
	// Open the indexes first. A writer appends to the log before it adds an entry, so every entry seen
	// now refers to data that is in the log file when that is opened.
	s.err = s.openIndexes()
	if s.err != nil {
		return
	}
	defer s.closeIndexes()
	if s.alone {
		s.err = s.readIndexes()
		return
	}
	s.err = s.open()
	if s.err != nil {
		// A writer may have removed the segment since the directory was listed.
		s.gone = errors.Is(s.err, fs.ErrNotExist)
		if s.gone && s.size != nil {
			s.err = s.report(Damage, "read_error", -1, s.base, 0, "the file of the segment is missing")
		} else if s.gone && s.v.writer() {
			s.err = nil
		}
		return
	}
	s.err = s.check()
	s.v.read(s.unreported)
	if err := s.log.Close(); s.err == nil {
		s.err = err
	}
	s.it.Close()
}

func (s *segmentCheck) open() error {
	f, err := s.v.opts.FS.OpenFile(s.path(s.name), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	size := info.Size()
	if s.size != nil {
		if size, err = s.size(); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	s.log, s.bytes, s.end = f, size, size
	return nil
}

func (s *segmentCheck) check() error {
	if s.end > segment.MaxBytes {
		err := s.report(Damage, "log_size", -1, -1, 0, "%d bytes, more than the %d that an index can address", s.end, int64(segment.MaxBytes))
		if err != nil {
			return err
		}
	}
	if err := s.walk(); err != nil {
		return err
	}
	if err := s.finishIndexes(); err != nil {
		return err
	}
	return s.txns.finish()
}

// walk goes through the log from its beginning to its end.
func (s *segmentCheck) walk() error {
	s.walker.SkipChecksums = s.v.opts.Quick
	s.walker.Reset(s.log, s.base, 0, s.end)
	if s.v.opts.Jobs > 1 {
		s.walker.Ahead().Begin(ahead.Options{Decode: true})
		defer s.walker.Ahead().End()
	}
	pos := int64(0)
	for s.walker.Next() {
		if err := waiting.Err(s.ctx); err != nil {
			return err
		}
		part := s.walker.Part()
		if err := s.part(part); indexfile.IsEOF(err) {
			return s.shortened(pos, err)
		} else if err != nil {
			return err
		}
		pos += part.Size
		s.advanced(part.Size)
	}
	err := s.walker.Err()
	var refused *fs.PathError
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return s.shortened(pos, err)
	case errors.As(err, &refused):
		return s.unreadableFrom(pos, refused)
	}
	return err
}

func (s *segmentCheck) part(part segment.Part) error {
	if part.Kind == segment.Whole {
		b, err := s.walker.Batch()
		if err != nil {
			return err
		}
		return s.batch(b, part.Position)
	}
	if s.last && s.left && s.size == nil && s.next >= s.v.Closed {
		part = s.walker.EndBegun()
	}
	unfinished, err := s.unfinished(part)
	if err != nil {
		return err
	}
	if unfinished {
		s.torn = true
		part.Size = s.end - part.Position
		s.walker.Reset(s.log, s.base, s.end, s.end)
		what := "are being written"
		if part.Kind == segment.Zeros {
			what = "are preallocated space"
			if !s.last {
				what = "are preallocated space that is about to be truncated"
			}
		}
		err = s.report(Note, "in_progress", part.Position, s.next, part.Size, "the last %d bytes %s", part.Size, what)
	} else {
		p := s.damage(part)
		if s.size != nil { // the writer has completed these bytes, so no crash explains them
			p.Severity = Damage
		} else if err := s.judgeTail(part, &p); err != nil {
			return err
		}
		err = s.emit(layout.Log, p)
	}
	if err != nil {
		return err
	}
	return s.passOver(part)
}

// unfinished reports whether a writer may still be writing the part: it is last in the file, or only
// preallocated space follows it.
func (s *segmentCheck) unfinished(part segment.Part) (bool, error) {
	if s.size != nil {
		return false, nil
	}
	if part.Kind == segment.Zeros && s.v.writer() {
		return true, nil // the writer has yet to trim the preallocated space
	}
	if !s.live() {
		return false, nil
	}
	// A writer has finished the batches below its recovery point. A truncation during the check lowers
	// that point, so it is read again.
	if part.Kind == segment.Damaged && s.next < s.v.Closed && s.next < s.v.readHistory().Closed {
		return false, nil
	}
	return s.zeros(part.Position+part.Size, s.end)
}

// judgeTail sets the severity of a part that ends the log. It is a warning if a crash may have interrupted its write, so
// that the next open truncates it without a loss.
func (s *segmentCheck) judgeTail(part segment.Part, p *Problem) error {
	torn := part.Kind == segment.Torn
	if !s.last || part.Kind == segment.Zeros || (!torn && !s.left) {
		return nil
	}
	if atEnd, err := s.zeros(part.Position+part.Size, s.end); err != nil || !atEnd {
		return err
	}
	tail := tailcheck.Tail{FS: s.v.opts.FS, Path: s.path(s.name), Position: part.Position, Size: s.end, End: s.next}
	loses, err := tail.LosesRecords(s.v.readHistory().log.Synced())
	if err != nil || loses {
		return err
	}
	p.Severity = Warning
	if !torn {
		s.torn = true
		s.reach = part.Reach(s.next)
		p.Kind = "torn_tail"
		p.Offset = s.next
		p.Detail = fmt.Sprintf("torn tail of %d bytes: %s", part.Size, reason(part.Err))
	}
	return nil
}

// zeros reports whether the bytes in [from, to) are all zero.
func (s *segmentCheck) zeros(from, to int64) (bool, error) {
	buf := make([]byte, indexfile.EntryChunk)
	for pos := from; pos < to; pos += int64(len(buf)) {
		buf = buf[:min(int64(len(buf)), to-pos)]
		if _, err := vfs.ReadFull(s.log, buf, pos); err != nil {
			return false, err
		}
		for _, b := range buf {
			if b != 0 {
				return false, nil
			}
		}
	}
	return true, nil
}

// damage describes a byte range that holds no valid batch.
func (s *segmentCheck) damage(part segment.Part) Problem {
	p := Problem{
		Severity: Damage, Kind: damageKind(part.Err), File: s.name,
		Position: part.Position, Offset: s.next, Entry: -1, Length: part.Size, Detail: reason(part.Err),
	}
	end := part.Position + part.Size
	switch {
	case part.Kind == segment.Damaged:
		if h := part.Summary; h.BaseOffset >= s.before && h.LastOffset >= h.BaseOffset && h.LastOffset-s.base <= math.MaxInt32 {
			p.Offset = h.BaseOffset
		}
	case part.Kind == segment.Zeros:
		s.torn, s.reach = true, part.Reach(s.next)
		p.Kind, p.Detail = "zero_tail", fmt.Sprintf("%d zero bytes at position %d", part.Size, part.Position)
		if s.left && s.size == nil {
			p.Severity = Warning
			p.Detail += ", preallocated or left by a crash; the next open truncates them"
		}
	case part.Kind == segment.Torn:
		s.torn, s.reach = true, part.Reach(s.next)
		p.Kind = "torn_tail"
		p.Detail = fmt.Sprintf("torn tail of %d bytes: %s", part.Size, strings.TrimSuffix(p.Detail, ": "+record.ErrShort.Error()))
	case end == s.end:
		s.torn = true
		p.Detail += fmt.Sprintf("; %d bytes skipped, up to the end of the file", part.Size)
	default:
		p.Detail += fmt.Sprintf("; %d bytes skipped, the next good batch is at position %d", part.Size, end)
	}
	return p
}

// shortened ends the walk because the file has become shorter since it was opened. This is an error
// unless the log has a writer.
func (s *segmentCheck) shortened(pos int64, err error) error {
	if !s.v.writer() {
		return fmt.Errorf("%s became shorter while it was read, so check it again: %w", s.name, err)
	}
	s.torn = true
	if s.size != nil {
		s.suspect(s.next)
		return s.report(Damage, "missing_end", pos, s.next, 0, "the file is shorter than the %d bytes that were written", s.end)
	}
	return s.report(Note, "in_progress", pos, s.next, 0, "the log was truncated while it was read")
}

// advanced adds n bytes to the progress.
func (s *segmentCheck) advanced(n int64) {
	const reportEvery = 1 << 20
	if s.confirming {
		return
	}
	s.unreported += n
	if s.unreported >= reportEvery {
		s.v.read(s.unreported)
		s.unreported = 0
	}
}

// report emits a problem of the log file. It fails once the context has ended.
func (s *segmentCheck) report(sev Severity, kind string, pos, offset, length int64, detail string, args ...any) error {
	return s.emit(layout.Log, Problem{
		Severity: sev, Kind: kind, File: s.name, Position: pos, Offset: offset, Entry: -1, Length: length,
		Detail: fmt.Sprintf(detail, args...),
	})
}

func (s *segmentCheck) emit(of layout.Kind, p Problem) error {
	if of == layout.Log {
		s.ranges.begin(p, s.next)
	}
	return s.emitUnchanged(of, s.unlessRebuilt(of, p))
}

func (s *segmentCheck) emitUnchanged(of layout.Kind, p Problem) error {
	if s.only != layout.Unknown && s.only != of {
		return nil
	}
	switch {
	case p.Severity == Damage && s.v.writer():
		s.doubts = append(s.doubts, p)
		return nil
	case s.confirming:
		return nil
	}
	return s.send(p)
}

// unlessRebuilt turns the damage of an index into a warning if recovery rebuilds that index. A crash can leave it
// with missing or outdated entries.
func (s *segmentCheck) unlessRebuilt(of layout.Kind, p Problem) Problem {
	if of != layout.Log && p.Severity == Damage && s.left && !s.v.writer() {
		p.Severity = Warning
		p.Detail += "; the log was not closed, and the next open rebuilds this index"
	}
	return p
}

func (s *segmentCheck) send(p Problem) error {
	select {
	case s.problems <- p:
		return nil
	case <-s.ctx.Done():
		return waiting.Err(s.ctx)
	}
}

// enter compares a valid batch with the indexes.
func (s *segmentCheck) enter(b record.Batch, pos, begins int64) error {
	if err := s.offsets.batch(pos, begins, b); err != nil {
		return err
	}
	if err := s.times.checkBase(b, pos); err != nil {
		return err
	}
	if err := s.times.batch(b, s.newest); err != nil {
		return err
	}
	s.newest = max(s.newest, b.MaxTimestamp())
	return s.txns.batch(b)
}

// suspect notes that the records at or above offset may be missing or have wrong offsets.
func (s *segmentCheck) suspect(offset int64) {
	if s.damagedFrom < 0 || offset < s.damagedFrom {
		s.damagedFrom = offset
	}
	s.txns.unsure = true
}

// passOver accounts for a byte range that holds no valid batch.
func (s *segmentCheck) passOver(part segment.Part) error {
	s.unreadable += part.Size
	if !(s.torn && s.last) && !(part.Kind == segment.Zeros && s.left) {
		s.suspect(s.next)
	}
	return s.offsets.hole(part.Position, part.Position+part.Size)
}

// unreadableFrom ends the walk at a read error from the file system.
func (s *segmentCheck) unreadableFrom(pos int64, cause error) error {
	rest := s.end - pos
	s.unreadable += rest
	s.suspect(s.next)
	if err := s.report(Damage, "read_error", pos, s.next, rest, "%v; %d bytes skipped, up to the end of the file", cause, rest); err != nil {
		return err
	}
	s.torn = true
	return s.offsets.hole(pos, s.end)
}

func (s *segmentCheck) path(name string) string { return filepath.Join(s.v.dir, name) }
