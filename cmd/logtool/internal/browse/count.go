package browse

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// This file counts the records that a consumer with read_committed gets. The library leaves out the
// aborted batches, and the headers of the others have their counts. Counts below the last stable offset
// are cached for each segment. They also depend on transaction markers, which can be in later segments.
// So a count stays true until the log is truncated, or its segment or a later one is rewritten.
//
// The first pass over a range cannot use Log.Count. That method does not look for damage, which a page must show, and
// it cannot stop after some bytes. Its cache also ends with the Log, which a read-only console opens for each request.
// Once the first pass has found a span to be sound, Log.Count counts any part of it, such as the lag of a group.

const (
	// countTime is how long one request counts. The next request goes on from there.
	countTime = 300 * time.Millisecond
	// fewOffsets is the longest range that is counted on a broker, where nothing can be cached.
	fewOffsets = 20_000
	// maxCached is the number of partitions in the cache. Deleted ones leave it only when it is full.
	maxCached = 50_000
)

// spanBytes is the size of the ranges that are cached. A count from any offset reads at most one. Tests lower it.
var spanBytes = 4 << 20

// Count is a number of records.
type Count struct {
	N int64
	// Bound means that N is an upper bound, because some offsets were not read.
	Bound bool
}

// Add adds another count.
func (c *Count) Add(other Count) {
	c.N += other.N
	c.Bound = c.Bound || other.Bound
}

// Unread returns the bound for a range of offsets.
func Unread(from, to int64) Count { return Count{max(0, to-from), from < to} }

// Counts is the cache of counts. Its zero value is ready, and several goroutines may use it.
type Counts struct {
	mu      sync.Mutex
	tallies map[string]map[int64]*tally // by the path of the log, and by base offset
}

// Counting is the counting that one request does.
type Counting struct {
	App   *app.App
	Cache *Counts
	// Began is when the time for counting began.
	Began time.Time
	// Pending means that a count is unfinished, so the browser should ask for the page again.
	Pending bool
	counted bool // some counting was done; so every request makes progress
}

// tally has the counts of one segment.
type tally struct {
	of    seglog.SegmentInfo // when the counting began
	file  fs.FileInfo        // of a sealed segment at that time, or nil
	spans []span             // without gaps
	next  int64              // the offset after the last span
	end   int64              // the partition's end at the latest counting, or 0
	last  batchID            // the batch before that end; a truncation removes it
	// tails has the counts of ranges that begin inside a span, such as at a group's offset.
	tails map[[2]int64]Count
}

// span is the count of the offsets [from, to).
type span struct {
	from, to int64
	Count
	bytes   int
	damaged bool
}

// Count returns the number of committed records in an open partition, from an offset on.
func (c *Counting) Count(p *Partition, from int64) (total Count) {
	from = max(from, p.Start)
	if from >= p.Stable {
		return Count{}
	}
	if p.Log == nil {
		return c.countUncached(p, from, p.Stable)
	}
	segments, err := p.Segments(c.App)
	if err != nil {
		return Unread(from, p.Stable)
	}
	c.Cache.mu.Lock()
	defer c.Cache.mu.Unlock()
	if c.Cache.tallies == nil || len(c.Cache.tallies) >= maxCached {
		c.Cache.tallies = map[string]map[int64]*tally{}
	}
	old, kept := c.Cache.tallies[p.Path], map[int64]*tally{}
	c.Cache.tallies[p.Path] = kept
	for i, s := range slices.Backward(segments) {
		if t := old[s.BaseOffset]; t != nil && t.rewritten(s, c.fileOf(p, s)) {
			for _, earlier := range segments[:i+1] {
				delete(old, earlier.BaseOffset)
			}
			break
		}
	}
	lastBatches := map[int64]batchID{}
	for _, s := range segments {
		first, end := max(from, s.BaseOffset), min(p.Stable, s.NextOffset)
		if s.Offloaded {
			total.Add(Unread(first, end))
			continue
		}
		t := old[s.BaseOffset]
		if t == nil || !t.holds(c.App.Context(), p, s, lastBatches) {
			t = &tally{of: s, file: c.fileOf(p, s), next: max(p.Start, s.BaseOffset)}
		}
		kept[s.BaseOffset] = t
		if first < end {
			total.Add(c.countSegment(p, t, first, end))
		}
	}
	return total
}

// fileOf describes the file of a sealed segment. It returns nil for a segment that is active or in a store.
func (c *Counting) fileOf(p *Partition, s seglog.SegmentInfo) fs.FileInfo {
	if s.Active || s.Offloaded || c.App.InStore(p.Log.Dir()) != nil {
		return nil
	}
	info, err := c.App.FS.Stat(filepath.Join(p.Log.Dir(), layout.LogName(s.BaseOffset)))
	if err != nil {
		return nil
	}
	return info
}

// rewritten reports whether compaction, packing, repair or truncation has changed a sealed segment. It compares the
// files too, because a repair may replace a marker by one of the same size and time.
func (t *tally) rewritten(s seglog.SegmentInfo, file fs.FileInfo) bool {
	if t.of.Active {
		return false
	}
	if t.file != nil && file != nil && (!vfs.SameFile(t.file, file) || vfs.ChangeTime(t.file) != vfs.ChangeTime(file)) {
		return true
	}
	return s.Active || t.of.Size != s.Size || t.of.NextOffset != s.NextOffset || t.of.MaxTimestamp != s.MaxTimestamp
}

// holds reports whether the tally of a segment that was not rewritten is still true. Tallies that were
// counted together have the same end, so lastBatches keeps the batch that was read for each end.
func (t *tally) holds(ctx context.Context, p *Partition, s seglog.SegmentInfo, lastBatches map[int64]batchID) bool {
	first := t.next
	if len(t.spans) > 0 {
		first = t.spans[0].from
	}
	if t.of.Active != s.Active || t.next > max(p.Stable, s.BaseOffset) || t.next < p.Start || first > max(p.Start, s.BaseOffset) {
		return false
	}
	if _, read := lastBatches[t.end]; !read && t.end > 0 {
		lastBatches[t.end] = batchAt(ctx, p, t.end-1)
	}
	return t.last == lastBatches[t.end]
}

// count counts a range for a result that the tally will keep. It leaves a range that is known to be sound to Log.Count.
func (t *tally) count(ctx context.Context, p *Partition, from, to int64, sound bool) (span, error) {
	if p.End > t.end {
		t.end, t.last = p.End, batchAt(ctx, p, p.End-1)
	}
	if sound {
		n, err := p.Log.Count(ctx, from, &seglog.IterOptions{To: seglog.Before(to), Isolation: seglog.ReadCommitted})
		if err == nil { // otherwise countSpan finds out which offsets cannot be read
			return span{from: from, to: to, Count: Count{N: n}}, nil
		}
	}
	return countSpan(ctx, p, from, to)
}

type batchID struct {
	lastOffset int64
	crc        uint32
}

// batchAt returns the zero value if the batch cannot be read.
func batchAt(ctx context.Context, p *Partition, offset int64) batchID {
	for b, err := range p.Log.Batches(ctx, offset, &seglog.IterOptions{Isolation: seglog.ReadUncommitted}) {
		if err == nil {
			return batchID{b.LastOffset(), b.CRC()}
		}
	}
	return batchID{}
}

// mayCount reports whether this request has time to read another span. If not, the browser asks again.
func (c *Counting) mayCount() bool {
	if c.counted && time.Since(c.Began) > countTime {
		c.Pending = true
		return false
	}
	c.counted = true
	return true
}

// countSegment counts [from, to), which reaches to the end of the segment or to the last stable offset.
func (c *Counting) countSegment(p *Partition, t *tally, from, to int64) (total Count) {
	if from > t.next && to-from <= fewOffsets && time.Since(c.Began) < countTime { // a small lag need not wait for the whole segment
		if n, done := c.countTail(p, t, from, to, false); done {
			return n
		}
	}
	for t.next < to && c.mayCount() {
		s, err := t.count(c.App.Context(), p, t.next, to, false)
		if err != nil {
			c.App.Warnf("%s cannot be counted: %v", p.Name(), err)
			break
		}
		t.append(s)
	}
	for _, s := range t.spans {
		if s.from >= from {
			total.Add(s.Count)
		} else if s.to > from {
			n, _ := c.countTail(p, t, from, s.to, !s.damaged && !s.Bound)
			total.Add(n)
		}
	}
	total.Add(Unread(max(from, t.next), to))
	return total
}

// append adds the span that follows the last one. A log that grows slowly gets no span for each request.
func (t *tally) append(s span) {
	t.next = s.to
	if len(t.spans) == 0 || t.spans[len(t.spans)-1].bytes+s.bytes >= spanBytes {
		t.spans = append(t.spans, s)
		return
	}
	last := &t.spans[len(t.spans)-1]
	last.Add(s.Count)
	last.to, last.bytes, last.damaged = s.to, last.bytes+s.bytes, last.damaged || s.damaged
}

// countTail counts a range of at most one span, and reports whether it has read all of it. `sound` means that
// the range has been read before, without damage.
func (c *Counting) countTail(p *Partition, t *tally, from, to int64, sound bool) (_ Count, done bool) {
	key := [2]int64{from, to}
	if n, known := t.tails[key]; known {
		return n, true
	}
	if !c.mayCount() {
		return Unread(from, to), false
	}
	s, err := t.count(c.App.Context(), p, from, to, sound)
	if err != nil || s.to < to {
		return Unread(from, to), false
	}
	if t.tails == nil || len(t.tails) >= 1000 {
		t.tails = map[[2]int64]Count{}
	}
	t.tails[key] = s.Count
	return s.Count, true
}

func (c *Counting) countUncached(p *Partition, from, to int64) (total Count) {
	for to-from <= fewOffsets && from < to && (!c.counted || time.Since(c.Began) < 3*countTime) {
		c.counted = true
		s, err := countSpan(c.App.Context(), p, from, to)
		if err != nil {
			break
		}
		total.Add(s.Count)
		from = s.to
	}
	total.Add(Unread(from, to))
	return total
}

// committedBatches yields the batches in [from, to) that are not aborted, markers included.
func committedBatches(ctx context.Context, p *Partition, from, to int64) iter.Seq2[record.Batch, error] {
	if p.Log == nil {
		return p.watched(p.Broker.CommittedBatches(ctx, from, to))
	}
	return p.watched(p.Log.Batches(ctx, from, &seglog.IterOptions{To: seglog.Before(to), Isolation: seglog.ReadCommitted, SkipDamaged: true}))
}

// countSpan counts from an offset on, up to the offset `to` or for about spanBytes. The offsets of a
// damaged range count as records, and make the result a bound.
func countSpan(ctx context.Context, p *Partition, from, to int64) (span, error) {
	s, inDamage := span{from: from, to: from}, false
	var it record.Iterator
	defer it.Close()
	for b, err := range committedBatches(ctx, p, from, to) {
		if errors.Is(err, seglog.ErrCorrupt) {
			inDamage, s.damaged = true, true
			continue
		} else if err != nil {
			return s, err
		}
		if inDamage {
			s.Add(Unread(s.to, b.BaseOffset()))
			inDamage = false
		}
		if s.bytes >= spanBytes {
			return s, nil
		}
		s.Add(countBatch(&it, b, from, to))
		s.to, s.bytes = min(to, b.NextOffset()), s.bytes+b.Size()
	}
	if inDamage {
		s.Add(Unread(s.to, to))
	}
	s.to = to
	return s, nil
}

// countBatch counts the records of a batch within [from, to). It decodes them only if the header does not tell.
func countBatch(it *record.Iterator, b record.Batch, from, to int64) (c Count) {
	if b.IsControl() {
		return Count{}
	}
	if b.Magic() >= record.MagicV2 && b.BaseOffset() >= from && b.NextOffset() <= to {
		return Count{N: int64(b.Count())}
	}
	for rec, err := range b.Records(it) {
		if err != nil {
			return Unread(max(from, b.BaseOffset()), min(to, b.NextOffset()))
		}
		if rec.Offset >= from && rec.Offset < to {
			c.N++
		}
	}
	return c
}

// FirstTime returns the timestamp of the first committed record from an offset on, or record.NoTimestamp.
func (c *Counting) FirstTime(p *Partition, from int64) int64 {
	from = max(from, p.Start)
	if from >= p.Stable {
		return record.NoTimestamp
	}
	var it record.Iterator
	defer it.Close()
	for b, err := range committedBatches(c.App.Context(), p, from, p.Stable) {
		if err != nil || b.IsControl() {
			continue
		}
		for rec, err := range b.Records(&it) {
			if err == nil && rec.Offset >= from {
				return rec.Timestamp
			}
		}
	}
	return record.NoTimestamp
}
