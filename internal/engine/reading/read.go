package reading

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// ReadOptions has the fields of seglog.ReadOptions.
type ReadOptions struct {
	Limit
	Buffer                     []byte
	SectionBytes               int
	HardLimit, NoWait          bool
	KeepAborted, SkipChecksums bool
}

// ReadResult has the fields of seglog.ReadResult.
type ReadResult struct {
	Batches    []byte
	Section    vfs.Section
	NextOffset int64
	Aborted    []segment.AbortedTxn
	Needed     int
	Pending    bool
	Offsets
	// GapEnd is the result of Reader.gapEnd if the log has no batch from the offset on, and otherwise 0.
	GapEnd int64

	allAborted bool // batches were read, and all were left out
}

// Read implements seglog.Log.Read.
func (l *Reader) Read(offset int64, maxBytes int, opts *ReadOptions) (ReadResult, error) {
	r := lookup.Get()
	defer r.Put()
	for {
		from := l.OrStart(offset)
		res, err := l.read(r, from, maxBytes, opts)
		for err == nil && res.allAborted { // no batches would look like the end
			res, err = l.read(r, res.NextOffset, maxBytes, opts)
		}
		if err == nil && !opts.KeepAborted && len(res.Batches) == 0 && res.Section.Len() == 0 {
			err = l.heldUp(opts.Isolation, res.NextOffset, math.MaxInt64)
		}
		if err == nil {
			return res, nil
		}
		startMoved := l.OrStart(offset) != from
		if !startMoved || !errors.Is(err, fault.ErrOffsetOutOfRange) {
			return ReadResult{}, fmt.Errorf("read at offset %d: %w", offset, l.Log.Damaged(err))
		}
	}
}

func (l *Reader) read(r *lookup.Reader, offset int64, maxBytes int, opts *ReadOptions) (res ReadResult, err error) {
	if err := l.prepare(opts.Isolation); err != nil {
		return res, err
	}
	err = l.Retrying(func() (err error) {
		if err = l.Check(offset); err == nil {
			res, err = l.readOnce(r, offset, maxBytes, opts)
		}
		if err != nil && errors.Is(err, tier.ErrPending) {
			res, err = ReadResult{NextOffset: offset, Pending: true, Offsets: res.Offsets}, nil
		}
		return err
	})
	return res, err
}

// readOnce is one attempt of Read. ErrStale means that the log was truncated meanwhile, so the result
// may be past this reader's limit. segment.ErrRetired means that a segment was removed from the log.
func (l *Reader) readOnce(r *lookup.Reader, offset int64, maxBytes int, opts *ReadOptions) (ReadResult, error) {
	attempt := l.newAttempt()
	generation := attempt.Generation
	// Load the limit before the log end, so that it cannot exceed the end.
	limit := l.Log.Limit(opts.Limit)
	res := ReadResult{NextOffset: offset, Offsets: l.Offsets()}
	if offset == res.End || offset >= limit {
		// An append also wakes fetches that wait for a sync, so offset >= limit is common.
		return res, nil
	}
	a := tier.Access{Scan: tier.ScanFor(maxBytes), Until: limit}
	if opts.NoWait {
		a.Wake = l.Ring
	}
	err := l.seekBy((*segment.Segment).SeekBelow, &r.Scan, offset, a)
	if errors.Is(err, io.EOF) {
		res.GapEnd = l.gapEnd(attempt, offset, limit)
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
	first, _ := r.Scan.Header() // the next step reports the error
	var e lookup.Extent
	var checked []byte
	if s.Source() == nil && (opts.SkipChecksums || opts.SectionBytes > 0) {
		e, err = r.Measure(maxBytes, limit, opts.HardLimit, !opts.SkipChecksums)
	} else {
		e, checked, err = copyChecked(&r.Scan, opts.Buffer[:0], maxBytes, limit, opts.HardLimit)
	}
	res.Needed = e.Needed
	if err != nil || e.Bytes == 0 {
		return res, err
	}
	res.NextOffset = e.Next
	if opts.Isolation == Committed && e.Transactional {
		for _, t := range l.View.Load().Undecided {
			if t.Overlaps(offset, res.NextOffset) {
				return res, t.Err()
			}
		}
		res.Aborted, err = l.abortedFrom(nil, l.View.Load(), s, offset, res.NextOffset, a)
		if err != nil {
			return res, err
		}
	}
	// Check the limit first and the generation second. See walk.collectAborted for the reason.
	if l.Log.Limit(opts.Limit) < res.NextOffset || l.generation() != generation {
		return res, ErrStale
	}
	filter := len(res.Aborted) > 0 && !opts.KeepAborted
	// The server must see the batches if it may have to drop empty ones, or if none may have a record from offset on.
	plain := !e.AdjacentEmpty && (e.Filled > 1 || (e.Filled == 1 && first.BaseOffset >= offset))
	if checked == nil && !filter && opts.SectionBytes > 0 && e.Bytes >= opts.SectionBytes && plain {
		res.Section = vfs.OpenSection(s.View().Log, from, e.Bytes)
		if res.Section.Len() > 0 {
			return res, nil
		}
	}
	res.Batches = checked
	if checked == nil {
		res.Batches = sized(opts.Buffer, e.Bytes)
		if _, err = vfs.ReadFull(s.View().Log, res.Batches, from); err != nil {
			return res, s.CutShort(err)
		}
	}
	if filter {
		res.Batches = withoutAborted(res.Batches, res.Aborted)
		res.allAborted = len(res.Batches) == 0
	}
	return res, nil
}

// withoutAborted removes the batches that have records of the given transactions, in place.
func withoutAborted(batches []byte, txns []segment.AbortedTxn) []byte {
	aborted := replay.AbortedOf(txns)
	kept := batches[:0]
	for len(batches) > 0 {
		b, err := record.Parse(batches)
		if err != nil { // only with SkipChecksums; the receiver finds the damage
			return append(kept, batches...)
		}
		if !b.IsTransactional() || b.IsControl() || b.Count() == 0 || !aborted.Holds(b) {
			kept = append(kept, b.Bytes()...)
		}
		batches = batches[b.Size():]
	}
	return kept
}

func sized(buf []byte, n int) []byte {
	if cap(buf) >= n {
		return buf[:n]
	}
	return make([]byte, n)
}

// copyChecked is the second half of a Read. It appends the batches that Measure would choose to buf, from the bytes
// whose checksums it has verified. In an offloaded segment it stops at the first batch that is not in the cache
// yet, unless that is the first batch.
func copyChecked(c *segment.Scanner, buf []byte, maxBytes int, limit int64, hard bool) (e lookup.Extent, _ []byte, _ error) {
	remote := c.Segment().Source() != nil
	for ; ; c.Advance() {
		h, err := c.Header()
		if err == nil && !remote {
			err = c.CheckOverlap()
		}
		if err == nil && h.LastOffset >= limit {
			if e.Bytes == 0 { // its last offset may be damaged
				_, err = c.Checked()
			}
			return e, buf, err
		}
		if err == nil && int64(e.Bytes)+int64(h.Size) > int64(maxBytes) && (e.Bytes > 0 || hard) {
			if e.Bytes == 0 {
				e.Needed = h.Size
			}
			return e, buf, nil
		}
		var b record.Batch
		if err == nil {
			b, err = c.Checked()
		}
		if err != nil && (e.Bytes > 0 || errors.Is(err, io.EOF)) {
			return e, buf, nil // the next read reports the error
		} else if err != nil {
			return e, buf, err
		}
		if cap(buf)-len(buf) < b.Size() {
			buf = slices.Grow(buf, int(min(int64(max(maxBytes-len(buf), 0)), c.End()-c.Position(), maxRemoteRead)))
		}
		buf = append(buf, b.Bytes()...)
		e.Bytes, e.Next, e.Transactional = len(buf), h.LastOffset+1, e.Transactional || h.Transactional
		if remote && e.Bytes >= maxRemoteRead {
			return e, buf, nil
		}
	}
}

// maxRemoteRead is the size at which a Read of offloaded records stops, whatever its limit is.
const maxRemoteRead = 16 << 20
