package seglog

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file has reads by offset.

var iterators = sync.Pool{New: func() any { return new(record.Iterator) }}

// acquire calls s.Acquire and enforces the limit on open segments.
func (l *Log) acquire(s *segment.Segment) error {
	err := s.Acquire()
	if err == nil && l.tryCloseExcessFiles() {
		// Release the segment first: closeExcessFiles may block.
		s.Release()
		l.closeExcessFiles()
		return s.Acquire()
	}
	return err
}

// seek positions c at the first batch whose last offset is at or above offset, or returns io.EOF.
// On success the segment stays acquired, and the caller releases c.Segment().
func (l *Log) seek(c *segment.Scanner, offset int64) error {
	return l.seekBy((*segment.Segment).SeekBelow, c, offset, tier.Access{})
}

type segmentSeek func(*segment.Segment, *segment.Scanner, int64, segment.Bound) error

// seekBy is like seek. It searches a local segment with the function `seek`, and an offloaded segment
// with the access a.
func (l *Log) seekBy(seek segmentSeek, c *segment.Scanner, offset int64, a tier.Access) error {
	if v := l.view.Load(); offset < v.local && v.offloads() {
		if err := l.seekRemote(v, c, offset, a); !errors.Is(err, io.EOF) {
			return err
		}
		offset = v.local
	}
	err := l.seekLocal(seek, c, offset)
	if v := l.view.Load(); offset < v.local && v.offloads() && (err == nil || errors.Is(err, io.EOF)) {
		// The segment was offloaded meanwhile, so the seek may have skipped it.
		if err == nil {
			c.Segment().Release()
		}
		return errStale
	}
	return err
}

func (l *Log) seekLocal(seek segmentSeek, c *segment.Scanner, offset int64) error {
	var passed *segment.Segment // the last segment that had nothing at or above offset
	for {
		set := l.set()
		s, next := set.FloorAndNext(offset)
		if passed != nil && !set.Replaced(passed) {
			if s = set.After(passed.Base()); s == nil {
				return io.EOF
			}
			next = set.After(s.Base())
		}
		if err := l.acquire(s); err != nil {
			return err
		}
		if c.Trace != nil {
			c.Trace.Segment(s.Name(), s.Base(), record.NoTimestamp)
		}
		err := seek(s, c, offset, l.boundBefore(next))
		if err == nil || errors.Is(err, io.EOF) {
			err = l.checkFound(c, offset, err)
		}
		if err == nil {
			return nil
		}
		s.Release()
		if !errors.Is(err, io.EOF) {
			return err
		}
		switch {
		case next != nil:
			passed = s
		case l.set() == set:
			return io.EOF
		} // otherwise the log has rolled, and s may have grown before it was sealed
	}
}

// boundOf returns the upper offset bound of s in set, and whether s is sealed.
func (l *Log) boundOf(set *segmentset.Set, s *segment.Segment) segment.Bound {
	if f := tier.FileOf(s); f != nil {
		return segment.Bound{Upper: f.Next, Sealed: true}
	}
	return l.boundBefore(set.After(s.Base()))
}

// boundBefore returns the bound of the local segment before next, or of the active one if next is nil.
func (l *Log) boundBefore(next *segment.Segment) segment.Bound {
	if next != nil {
		return segment.Bound{Upper: next.Base(), Sealed: true}
	}
	return segment.Bound{Upper: l.writes.End()}
}

// checkFound double-checks a seek that found no batch containing offset. The seek may have skipped
// the right batch, if a damaged header gives a wrong last offset. A batch at or above the log end is
// not published yet, and counts as io.EOF. The argument `found` is the error that the seek returned.
func (l *Log) checkFound(c *segment.Scanner, offset int64, found error) error {
	if found == nil {
		h, err := c.Header()
		if err != nil || h.BaseOffset <= offset {
			return err
		}
		if h.BaseOffset >= l.writes.End() {
			found = io.EOF
		}
	}
	err := c.CheckPassed()
	if errors.Is(err, ErrCorrupt) {
		err = c.Segment().SeekBehind(c, offset, err)
	}
	if err != nil {
		return err
	}
	return found
}

// Get returns the record at offset. The caller owns the record.
//
// An offset outside the log, or at the log end, gives an *OffsetError. An offset without a record,
// because it was compacted away or holds a transaction marker, gives a *GapError with the offset of
// the next record, where Records would continue. Damage gives a *CorruptionError. The batch is
// checked and, if compressed, decompressed: the cost is at most that of one batch, and one allocation,
// or two if the record has headers. Further gets in that batch cost less; see Options.LookupBytes.
func (l *Log) Get(offset int64) (Record, error) {
	rec, _, err := l.GetBuffer(offset, nil)
	return rec, err
}

// GetBuffer is like Get, but reuses your buffer. It stores the key, the value and the header values
// in buf, or in a new buffer if buf is too small, and returns the buffer that it used. You can pass
// that buffer to another call once you are done with the record.
func (l *Log) GetBuffer(offset int64, buf []byte) (Record, []byte, error) {
	r := lookup.Get()
	defer r.Put()
	d := l.newAttempt()
	rec, buf, err := l.get(r, offset, buf)
	for err != nil {
		if err = l.retry(&d, err); err != nil {
			break
		}
		rec, buf, err = l.get(r, offset, buf)
	}
	if err != nil {
		return Record{}, buf, fmt.Errorf("get offset %d: %w", offset, l.notifyDamaged(err))
	}
	return rec, buf, nil
}

func (l *Log) get(r *lookup.Reader, offset int64, buf []byte) (Record, []byte, error) {
	if err := l.check(offset); err != nil {
		return Record{}, buf, err
	}
	at := l.Offsets()
	if offset == at.End {
		return Record{}, buf, &OffsetError{Offset: offset, Start: at.Start, End: at.End}
	}
	if rec, buf, ok := l.getCached(r, offset, buf); ok {
		return rec, buf, nil
	}
	if t := r.Scan.Trace; t != nil {
		t.Cache(trace.CacheUnusable)
	}
	// Keep the decompression memory budget until the record has been copied. Release the budget
	// before waiting for another segment.
	r.Records.SetOptions(l.decodeOptions(true))
	for from := offset; ; {
		err := l.seekBy((*segment.Segment).SeekBatch, &r.Scan, from, tier.Access{})
		if errors.Is(err, io.EOF) {
			return Record{}, buf, l.gap(offset, at.End)
		}
		if err != nil {
			return Record{}, buf, err
		}
		s := r.Scan.Segment()
		rec, next, err := r.RecordFrom(offset)
		var own Record
		if err == nil {
			own.Offset = rec.Offset
			if own.Offset == offset {
				own, buf = r.Records.Take(buf)
			}
		}
		r.Records.Release()
		s.Release()
		switch {
		case err == nil && own.Offset == offset:
			return own, buf, l.overtaken(offset)
		case err == nil:
			return Record{}, buf, l.gap(offset, min(own.Offset, at.End))
		case !errors.Is(err, io.EOF):
			return Record{}, buf, err
		}
		// This segment has no more records, even if a damaged header in it claims higher offsets.
		v := l.view.Load()
		following := v.set.After(s.Base())
		switch f := tier.FileOf(s); {
		case f != nil:
			from = max(next, f.Next)
		case v.isOffloaded(next), v.set.Replaced(s):
			from = next // after a compaction the following records may be in the same segment
		case following == nil:
			return Record{}, buf, l.gap(offset, at.End)
		default:
			from = max(next, following.Base())
		}
	}
}

// getCached is the fast path of get. It uses the position cache, and fills it on a miss. On any
// problem it reports not found, and get's slow path determines the error.
func (l *Log) getCached(r *lookup.Reader, offset int64, buf []byte) (rec Record, _ []byte, found bool) {
	if l.places == nil && r.Scan.Trace == nil {
		return rec, buf, false
	}
	v := l.view.Load()
	return l.getCachedIn(v, v.set.Floor(offset), r, offset, buf)
}

// getCachedIn is getCached for the segment s of v that has offset.
func (l *Log) getCachedIn(v *view, s *segment.Segment, r *lookup.Reader, offset int64, buf []byte) (rec Record, _ []byte, found bool) {
	if s == nil || offset < v.local || l.acquire(s) != nil {
		return rec, buf, false
	}
	defer s.Release()
	rec, buf, found, unknown := s.RecordAt(&r.Records, offset, buf)
	if t := r.Scan.Trace; t != nil {
		t.Segment(s.Name(), s.Base(), record.NoTimestamp)
		if found {
			t.Cache(trace.CacheHit)
		} else if unknown {
			t.Cache(trace.CacheMiss)
		}
	}
	if unknown {
		r.Records.SetOptions(l.decodeOptions(false))
		return s.RememberRecord(&r.Scan, &r.Records, offset, l.boundOf(v.set, s), buf)
	}
	return rec, buf, found
}

// gap returns the error for an offset that has no record. The argument `next` is the offset of the
// next record.
func (l *Log) gap(offset, next int64) error {
	if err := l.overtaken(offset); err != nil {
		return err
	}
	return &GapError{Offset: offset, Next: next}
}

// overtaken returns an *OffsetError if offset is below the log start. Call it after a seek, to detect
// that the seek skipped records that retention removed concurrently. This works because the log start
// moves before segments are removed.
func (l *Log) overtaken(offset int64) error {
	if at := l.Offsets(); offset < at.Start {
		return &OffsetError{Offset: offset, Start: at.Start, End: at.End}
	}
	return nil
}

// ReadOptions are choices for Read. nil means none.
type ReadOptions struct {
	// Buffer receives the batches if it is large enough.
	Buffer []byte
	// Isolation says how far to read. With ReadCommitted the batches of aborted
	// transactions are returned too, and ReadResult.Aborted says which they are.
	Isolation Isolation
	// Durable excludes records that are not durable yet.
	Durable bool
	// HardLimit enforces maxBytes even if the first batch is larger. The read then returns no
	// batches, and sets ReadResult.Needed. By default a read returns at least one batch, so that a
	// large batch cannot block a reader for ever.
	HardLimit bool
	// SectionBytes, if above 0, enables zero-copy reads. If the batches total at least this many
	// bytes, Read may return them as ReadResult.Section instead of copying them. The option is
	// ignored on systems without sendfile.
	SectionBytes int
	// NoWait keeps Read from waiting for the remote store. If offloaded records are not in the cache,
	// Read starts their download, and returns no batches and ReadResult.Pending. The channels of
	// [Log.Notify] get a signal when the download ends. A Read after that returns the records or the error.
	NoWait bool
	// Verify checks the checksums of local batches too. The result ends before a damaged batch, and a
	// Read that begins at that batch returns a *CorruptionError.
	Verify bool
}

// Section is a byte range of a segment file. Its method WriteTo sends the range to a socket with
// sendfile, and Len returns the size. A Section stays readable when retention or compaction removes
// the segment, and does not delay the removal. A truncation invalidates it. Close it exactly once.
type Section = vfs.Section

// ReadResult is what Read found.
type ReadResult struct {
	// Batches holds whole batches as they are stored, back to back. The first batch may begin below
	// the requested offset. The caller owns the slice, which uses ReadOptions.Buffer if that buffer
	// was large enough.
	Batches []byte
	// Section takes the place of Batches if its Len is above 0. See
	// ReadOptions.SectionBytes.
	Section Section
	// NextOffset is the offset for the next read.
	NextOffset int64
	// Aborted lists, with ReadCommitted, the aborted transactions that have records below
	// NextOffset, in the order of their markers. Skip a producer's transactional batches from
	// FirstOffset up to its next ABORT marker.
	Aborted []AbortedTransaction
	// Needed is the size of the first batch if HardLimit prevented returning it, and otherwise 0.
	Needed int
	// Pending is true if there are no batches only because of ReadOptions.NoWait.
	Pending bool
	// Offsets are the bounds of the log at the time of the read.
	Offsets
}

// AbortedTransaction identifies an aborted transaction by its producer and first offset.
type AbortedTransaction struct {
	ProducerID  int64
	FirstOffset int64
}

// Read returns up to maxBytes of whole batches as they are stored. It begins with the batch that
// contains offset or, if offset is in a gap, with the next batch. At the log end it returns no
// batches. An offset outside the log gives an *OffsetError. Without ReadOptions.Verify, Read verifies
// checksums only in offloaded segments, and the receiver should verify the others.
func (l *Log) Read(offset int64, maxBytes int, opts *ReadOptions) (ReadResult, error) {
	if opts == nil {
		opts = &ReadOptions{}
	}
	r := lookup.Get()
	defer r.Put()
	res, err := l.read(r, l.orStart(offset), maxBytes, opts)
	if err != nil {
		return ReadResult{}, fmt.Errorf("read at offset %d: %w", offset, l.notifyDamaged(err))
	}
	return res, nil
}

func (l *Log) read(r *lookup.Reader, offset int64, maxBytes int, opts *ReadOptions) (res ReadResult, err error) {
	if err := opts.Isolation.check(); err != nil {
		return res, err
	}
	if opts.Isolation == ReadCommitted {
		if _, err := l.LastStableOffset(); err != nil { // makes a read-only log load its producers
			return res, err
		}
	}
	err = l.retrying(func() (err error) {
		if err = l.check(offset); err == nil {
			res, err = l.readOnce(r, offset, maxBytes, opts)
		}
		if err != nil && errors.Is(err, tier.ErrPending) {
			res, err = ReadResult{NextOffset: offset, Pending: true, Offsets: res.Offsets}, nil
		}
		return err
	})
	return res, err
}

// readOnce is one attempt of Read. errStale means that the log was truncated meanwhile, so the result
// may be past this reader's limit. segment.ErrRetired means that a segment was removed from the log.
func (l *Log) readOnce(r *lookup.Reader, offset int64, maxBytes int, opts *ReadOptions) (ReadResult, error) {
	generation := l.generation()
	// Load the limit before the log end, so that it cannot exceed the end.
	b := readLimit{isolation: opts.Isolation, durable: opts.Durable}
	limit := l.limit(b)
	res := ReadResult{NextOffset: offset, Offsets: l.Offsets()}
	if offset == res.End || offset >= limit {
		// An append also wakes fetches that wait for a sync, so offset >= limit is common.
		return res, nil
	}
	a := tier.Access{Scan: tier.ScanFor(maxBytes), Until: limit}
	if opts.NoWait {
		a.Wake = l.arrivals.ring
	}
	err := l.seekBy((*segment.Segment).SeekBelow, &r.Scan, offset, a)
	if errors.Is(err, io.EOF) {
		return res, nil
	}
	if err != nil {
		return res, err
	}
	s := r.Scan.Segment()
	defer s.Release()
	if err := l.overtaken(offset); err != nil {
		return res, err
	}
	from := r.Scan.Position()
	var e lookup.Extent
	var remote []byte
	if s.Source() == nil {
		e, err = r.Measure(maxBytes, limit, opts.HardLimit, opts.Verify)
	} else {
		e, remote, err = copyChecked(&r.Scan, opts.Buffer[:0], maxBytes, limit, opts.HardLimit)
	}
	res.Needed = e.Needed
	if err != nil || e.Bytes == 0 {
		return res, err
	}
	res.NextOffset = e.Next
	if opts.Isolation == ReadCommitted && e.Transactional {
		for _, t := range l.view.Load().undecided {
			if t.Overlaps(offset, res.NextOffset) {
				return res, t.Err()
			}
		}
		txns, err := l.abortedFrom(nil, l.view.Load(), s, offset, res.NextOffset, a)
		if err != nil {
			return res, err
		}
		for _, t := range txns {
			res.Aborted = append(res.Aborted, AbortedTransaction{t.ProducerID, t.FirstOffset})
		}
	}
	// Check the limit first and the generation second. See walk.collectAborted for the reason.
	if l.limit(b) < res.NextOffset || l.generation() != generation {
		return res, errStale
	}
	res.Batches = remote
	if remote != nil {
		return res, nil
	}
	if opts.SectionBytes > 0 && e.Bytes >= opts.SectionBytes {
		res.Section = vfs.OpenSection(s.View().Log, from, e.Bytes)
		if res.Section.Len() > 0 {
			return res, nil
		}
	}
	res.Batches = sized(opts.Buffer, e.Bytes)
	_, err = vfs.ReadFull(s.View().Log, res.Batches, from)
	return res, s.CutShort(err)
}

func sized(buf []byte, n int) []byte {
	if cap(buf) >= n {
		return buf[:n]
	}
	return make([]byte, n)
}

func (l *Log) decodeOptions(keepBudget bool) record.DecodeOptions {
	return record.DecodeOptions{MaxDecompressed: l.settings().MaxDecompressedBytes, KeepBudget: keepBudget}
}

// iterator returns a pooled iterator with the limits of this log, for putIterator.
func (l *Log) iterator(keepBudget bool) *record.Iterator {
	it := iterators.Get().(*record.Iterator)
	it.SetOptions(l.decodeOptions(keepBudget))
	return it
}

func putIterator(it *record.Iterator) {
	it.Release()
	iterators.Put(it)
}

// A reader of an offloaded segment gets a segment.Segment of its own, which reads through the cache. So
// it uses the same scanner and the same checks as for a local segment, but holds nothing that another
// goroutine could wait for.
