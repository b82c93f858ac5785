package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/seglog/seglog/internal/engine/lookup"
	"github.com/seglog/seglog/internal/engine/replay"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file reads offloaded segments.

// remoteFile returns the .log object of s for one reader.
func (l *Log) remoteFile(v *view, s *tier.Segment, c *segment.Scanner, a tier.Access) *tier.File {
	a.Closed, a.Trace, a.Until = l.life.stop, c.Trace, min(a.Until, v.local)
	return l.tiers.cache.File(a, v.remote, s)
}

// seekRemote is like seek, for an offloaded offset. It returns io.EOF if the next batch is local.
func (l *Log) seekRemote(v *view, c *segment.Scanner, offset int64, a tier.Access) error {
	for s := range v.offloaded(offset) {
		f := l.remoteFile(v, s, c, a)
		if c.Trace != nil {
			c.Trace.Segment(f.Name(), s.BaseOffset, record.NoTimestamp)
		}
		err := f.SeekOffset(c, offset)
		if err == nil || errors.Is(err, io.EOF) {
			err = l.checkFound(c, offset, err)
		}
		if err == nil {
			return c.Segment().Acquire()
		}
		if !errors.Is(err, io.EOF) {
			return err
		}
	}
	return io.EOF
}

// abortedFrom appends to dst the aborted transactions that have records in [from, to). The caller has
// acquired s, the segment that holds the offset `from`.
func (l *Log) abortedFrom(dst []segment.AbortedTxn, v *view, s *segment.Segment, from, to int64, a tier.Access) ([]segment.AbortedTxn, error) {
	if s.Source() == nil {
		if !v.set.Has(s) {
			return dst, errStale
		}
		dst, err := replay.Listed(dst, v.set, s, from, to, l.acquireHere)
		if err == nil {
			// Check that compaction has not replaced s. Once compaction has removed a transaction's
			// records, the indexes of later segments stop listing that transaction.
			err = s.CheckName()
		}
		return dst, err
	}
	if !v.offloads() || !v.remote.Has(tier.FileOf(s).Segment) || s.Base() >= v.local {
		return dst, errStale
	}
	a.Closed = l.life.stop
	dst, complete, err := l.tiers.cache.Aborted(a, dst, v.remote, from, to, v.local)
	if err != nil || complete {
		return dst, err
	}
	first := v.set.Floor(v.local)
	if err := l.acquireHere(first); err != nil {
		return dst, err
	}
	defer first.Release()
	return replay.Listed(dst, v.set, first, from, to, l.acquireHere)
}

// copyChecked is the second half of a Read in an offloaded segment. It appends the batches that Measure
// would choose to buf, and verifies their checksums. It stops at the first batch that is not in the cache
// yet, unless that is the first batch.
func copyChecked(c *segment.Scanner, buf []byte, maxBytes int, limit int64, hard bool) (e lookup.Extent, _ []byte, _ error) {
	for ; ; c.Advance() {
		h, err := c.Header()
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
		if e.Bytes == 0 {
			buf = slices.Grow(buf, int(min(int64(max(maxBytes, 0)), c.End()-c.Position(), maxRemoteRead)))
		}
		buf = append(buf, b.Bytes()...)
		e.Bytes, e.Next, e.Transactional = len(buf), h.LastOffset+1, e.Transactional || h.Transactional
		if e.Bytes >= maxRemoteRead {
			return e, buf, nil
		}
	}
}

// maxRemoteRead is the size at which a Read of offloaded records stops, whatever its limit is.
const maxRemoteRead = 16 << 20

// firstOffloaded is TimeSearch.First for the offloaded segments.
func (l *Log) firstOffloaded(ctx context.Context, r lookup.TimeSearch, v *view, timestamp int64) (at TimestampOffset, found bool, err error) {
	for s := range v.offloaded(v.start) {
		if at, found, err = l.firstInRemote(ctx, r, v, s, timestamp); found || err != nil {
			break
		}
	}
	return at, found, err
}

func (l *Log) firstInRemote(ctx context.Context, r lookup.TimeSearch, v *view, s *tier.Segment, timestamp int64) (TimestampOffset, bool, error) {
	if s.MaxTimestamp < timestamp {
		return TimestampOffset{}, false, nil
	}
	f := l.remoteFile(v, s, &r.Scan, tier.Access{Ctx: ctx})
	if t := r.Scan.Trace; t != nil {
		t.Segment(f.Name(), s.BaseOffset, s.MaxTimestamp)
	}
	return r.FirstFrom(f.SeekTime(&r.Scan, timestamp, v.start), timestamp, v.start)
}

// newestOffloaded is TimeSearch.Newest for the offloaded segments. It finds only a record whose timestamp
// is at least `least`.
func (l *Log) newestOffloaded(ctx context.Context, r lookup.TimeSearch, v *view, least int64) (newest TimestampOffset, found bool, _ error) {
	candidates := slices.DeleteFunc(slices.Collect(v.offloaded(v.start)), func(s *tier.Segment) bool { return s.MaxTimestamp < least })
	slices.SortStableFunc(candidates, func(a, b *tier.Segment) int { return cmp.Compare(b.MaxTimestamp, a.MaxTimestamp) })
	for _, s := range candidates {
		if found && (s.MaxTimestamp < newest.Timestamp || s.MaxTimestamp == newest.Timestamp && s.BaseOffset > newest.Offset) {
			break
		}
		at, ok, err := l.firstInRemote(ctx, r, v, s, s.MaxTimestamp)
		if err == nil && !ok { // that timestamp is below the log start, or is that of a marker
			f := l.remoteFile(v, s, &r.Scan, tier.Access{Ctx: ctx, Scan: tier.ScanBytes, Until: s.Next})
			var largest int64
			if largest, err = r.LargestFrom(f.SeekOffset(&r.Scan, v.start), v.start); err == nil && largest >= least {
				at, ok, err = l.firstInRemote(ctx, r, v, s, largest)
			}
		}
		if err != nil {
			return newest, false, err
		}
		if ok && (!found || at.Timestamp > newest.Timestamp || at.Timestamp == newest.Timestamp && at.Offset < newest.Offset) {
			newest, found = at, true
		}
	}
	return newest, found, nil
}

// access returns how the walk reads offloaded segments.
func (w *walk) access() tier.Access {
	return tier.Access{Ctx: w.ctx, Scan: tier.ScanBytes, Until: w.to}
}

// loadRemote is loadHere for an offloaded segment.
func (w *walk) loadRemote(f *tier.File) error {
	v := w.log.view.Load()
	if w.log.closed() {
		return w.log.errClosed()
	}
	if v.generation != w.generation || w.from < v.start {
		return errStale
	}
	w.boundIn = v.set
	err := w.takeBatch()
	if errors.Is(err, io.EOF) {
		w.from, err = max(w.from, f.Next), errStale // seek the next segment
	}
	return err
}

// stepOverRemote is stepOver for an offloaded segment. If the object cannot be read at all, the walk
// continues with the next segment. That is so too if the damage is in the transaction index of a later
// segment, without which the walk cannot tell which records are aborted.
func (w *walk) stepOverRemote(v *view, s *tier.Segment, damage *CorruptionError) {
	for here := range v.offloaded(w.from) {
		if here.BaseOffset < s.BaseOffset && damage.File == s.Key+tier.IndexesSuffix {
			w.from = here.Next
			return
		}
		break
	}
	if f := tier.FileOf(w.scan.Segment()); f != nil && f.Segment == s && damage.File == f.Name() && w.scan.Position() == damage.Position {
		switch err := tier.Reported(w.scan.SkipDamage()); {
		case err == nil:
			w.phase = positioned
			return
		case !errors.Is(err, io.EOF) && !errors.Is(err, ErrCorrupt):
			w.phase, w.err = failing, fmt.Errorf("records: %w", err)
			return
		}
	}
	w.from = max(w.from, s.Next)
}
