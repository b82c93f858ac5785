package compaction

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Options are the settings of a Cleaner. Settings that can differ between logs are in Round.
type Options struct {
	// MapBytes is the maximum memory of the key map. Each key takes SlotBytes. Kafka:
	// log.cleaner.dedupe.buffer.size. 0 means 128 MiB. A round takes up to 3% more, to note which offsets
	// are superseded.
	MapBytes int64
	// LoadFactor is the share of the map that is used. Kafka:
	// log.cleaner.io.buffer.load.factor. 0 means 0.9.
	LoadFactor float64
	// BytesPerSecond limits the combined rate of reads and writes. Kafka:
	// log.cleaner.io.max.bytes.per.second. 0 means no limit.
	BytesPerSecond int64
	// DryRun reads and counts, and writes nothing.
	DryRun bool
	// Progress, if not nil, is called at the start of each pass and periodically during it.
	Progress func(Progress)
}

const (
	defaultMapBytes   = 128 << 20
	defaultLoadFactor = 0.9
)

// Progress says how far a round is.
type Progress struct {
	Rewriting   bool  // the round is in its second pass
	Done, Total int64 // bytes of log processed and to process in the current pass
}

// Round is a part of a log that is to be cleaned. It needs Sources, Next and FirstUncleanable, and
// for a log with transactions Aborted and Transactions.
type Round struct {
	// Dir is the directory for the new segments. Default: that of the sources.
	Dir string
	// Segment holds the options for new segments. They are always writable, and have the Suffix .cleaned.
	Segment segment.Options
	// Sources are the sealed segments of the log, in order, starting with the first segment. Segments
	// at or above FirstUncleanable may be omitted.
	Sources []*segment.Segment
	// Next is the base offset of the segment after the last source.
	Next int64
	// Start is the log start offset.
	Start int64
	// The dirty part is the offset range [FirstDirty, FirstUncleanable). FirstUncleanable is the base
	// offset of a segment.
	FirstDirty, FirstUncleanable int64
	// Aborted are the aborted transactions that began below FirstUncleanable, wherever
	// they ended.
	Aborted []segment.AbortedTxn
	// Transactions means that the log has or had transactions. Each new segment then gets a list of
	// aborted transactions, even an empty one. See segment.Segment.KeepAborted.
	Transactions bool
	// SegmentBytes and IndexBytes are segment.bytes and segment.index.bytes. Sources are merged up to
	// these sizes. Defaults: no merging, and 10 MiB.
	SegmentBytes, IndexBytes int64
	// DeleteRetention is delete.retention.ms: how long a tombstone stays after a round first sees it. With 0
	// the next round removes it. If DeleteRetention is negative, this round removes all tombstones. With
	// seglog.KeepForever no delete horizon is set, and none passes.
	DeleteRetention time.Duration
	// HeldOffsets keeps the tombstones in the last so many offsets below FirstUncleanable, even if they have expired.
	HeldOffsets int64
	// Now is the time against which delete horizons are compared. Default: the current time.
	Now time.Time
	// Producers returns the last record of each active producer, by producer id. It is called once for
	// each group. If Producers is nil, no producer is active.
	Producers func() map[int64]LastRecord
	// Acquire, if not nil, replaces Segment.Acquire.
	Acquire func(*segment.Segment) error
	// SkipManifest leaves the log's own files as they are. By default the new segments are announced in the manifest
	// of a closed log, so that the log opens whether or not you swap them in.
	SkipManifest bool

	dryRun bool
}

// Group is a run of adjacent segments and the result of cleaning them.
type Group struct {
	Sources []*segment.Segment
	// Next is the base offset of the segment after the last of Sources.
	Next int64
	// Bases are the base offsets of the new segments, which have .cleaned names and are fsynced and
	// closed. Bases[0] is the base offset of the first source. There are several new segments only if
	// the remaining records do not fit in one segment. Bases is empty in a dry run, and if the group
	// has a single source that needs no change.
	Bases         []int64
	Before, After Volume
	// Expired is the offset after the last tombstone that has expired in this round so far, or 0.
	Expired int64
	// Only an erasure sets these fields. Stalls has the offsets without records at which kafkajs or kafka-go may stop
	// if Kafka serves the new segment. Emptied is true if it has no records, EndsEmpty if its last batch has none, and
	// CoversGaps if it has empty batches for Packer.Gaps.
	Stalls                         []segment.OffsetRange
	Emptied, EndsEmpty, CoversGaps bool
}

// Volume is an amount of log.
type Volume struct {
	Records, Batches, Bytes int64
}

func (v *Volume) add(o Volume) {
	v.Records += o.Records
	v.Batches += o.Batches
	v.Bytes += o.Bytes
}

// Plus returns the sum of two volumes.
func (v Volume) Plus(o Volume) Volume {
	v.add(o)
	return v
}

// Result describes what a round did, or what it would have done in a dry run.
type Result struct {
	// End is the offset below which the log is clean now: the next FirstDirty. It is
	// below FirstUncleanable if the map got full.
	End int64
	// Mapped is the volume that the first pass read, and Read is the volume that the second pass read.
	// Kept is the volume that the second pass retained, whether rewritten or unchanged.
	Mapped, Read, Kept Volume
	// These fields count the removed records by the reason for their removal; see Fate.
	Superseded, Expired, Aborted, Markers int64
	// Keys is the number of keys that the map held, and Slots is the capacity of the map.
	Keys, Slots int
}

// A Cleaner cleans one log at a time, and reuses its memory from log to log. It is not safe for
// concurrent use.
type Cleaner struct {
	opts    Options
	keys    *KeyMap
	hashes  []keyHash // hashes of the keys that are about to be put in the map
	offsets []int64   // offsets of the same keys
	pace    waiting.Pace
	w       rewriter
	buf     []byte // the writer's buffer, reused from group to group

	legacyHorizon int64
	segmentBytes  int64 // segment.MaxBytes, except in tests

	unreported int64 // bytes since the last call of Progress
}

// New returns a Cleaner, or an error if an option is out of range.
func New(o Options) (*Cleaner, error) {
	if o.MapBytes == 0 {
		o.MapBytes = defaultMapBytes
	}
	if o.LoadFactor == 0 {
		o.LoadFactor = defaultLoadFactor
	}
	c := &Cleaner{opts: o, pace: waiting.Pace{BytesPerSecond: o.BytesPerSecond}, segmentBytes: segment.MaxBytes}
	switch {
	case !(o.LoadFactor > 0 && o.LoadFactor <= 1):
		return nil, fmt.Errorf("load factor %v, want above 0, up to 1", o.LoadFactor)
	case c.limit() < 1:
		return nil, fmt.Errorf("no key fits a map of %d bytes", o.MapBytes)
	case o.BytesPerSecond < 0:
		return nil, fmt.Errorf("%d bytes a second, want 0 or more", o.BytesPerSecond)
	}
	return c, nil
}

// Release frees the key map. The next round allocates a new one.
func (c *Cleaner) Release() { c.keys = nil }

// limit returns the maximum number of keys to put in the map.
func (c *Cleaner) limit() int {
	return int(float64(c.opts.MapBytes/SlotBytes) * c.opts.LoadFactor)
}

// Clean cleans a part of a log. For each group of segments it calls swap, which must replace the
// sources with the new segments; an error from swap ends the round. After an error, the only .cleaned
// files left are those that were passed to swap, and earlier swaps stay in effect. A round may safely
// end after any group, as long as the next round begins at the same FirstDirty.
//
// Damage is returned as a *segment.CorruptionError. ctx is checked for each batch.
func (c *Cleaner) Clean(ctx context.Context, r Round, swap func(Group) error) (Result, error) {
	res := Result{End: r.FirstDirty}
	r.dryRun = c.opts.DryRun
	if err := r.resolve(); err != nil {
		return res, err
	}
	switch err := r.checkRange(); {
	case err != nil || r.FirstDirty >= r.FirstUncleanable:
		return res, err
	case c.limit() < 1:
		return res, errors.New("the Cleaner was not made by compaction.New")
	case swap == nil:
		return res, invalid("swap", "nil", "a function")
	}
	all, err := r.sources()
	if err != nil {
		return res, err
	}
	if err := c.mapKeys(ctx, &r, all, &res); err != nil {
		return res, err
	}
	end := c.keys.Latest() + 1
	n := 0
	for n < len(all) && all[n].base < end {
		n++
	}
	if err := c.prepare(&r, all[:n]); err != nil {
		return res, err
	}
	total := int64(0)
	for _, s := range all[:n] {
		total += s.size
	}
	c.reportProgress(Progress{Rewriting: true, Total: total})
	for _, g := range group(all[:n], r.SegmentBytes, r.IndexBytes) {
		if err := c.cleanGroup(ctx, &r, g, total, &res, swap); err != nil {
			return res, err
		}
	}
	res.End = end
	return res, nil
}

// sources describes the segments below the first uncleanable offset.
func (r *Round) sources() ([]source, error) {
	var all []source
	for i, s := range r.Sources {
		if s.Base() >= r.FirstUncleanable {
			break
		}
		next, err := r.nextBase(i)
		if err != nil {
			return nil, err
		}
		if err := r.Acquire(s); err != nil {
			return nil, err
		}
		v := s.View()
		d := source{seg: s, base: s.Base(), next: next, size: v.Size}
		if v.Index != nil {
			d.index = int64(v.Index.Len()) * indexEntrySize
		}
		if v.Time != nil {
			d.timeIndex = int64(v.Time.Len()) * timeIndexEntrySize
		}
		s.Release()
		all = append(all, d)
	}
	return all, nil
}

// Sizes of index entries on disk.
const (
	indexEntrySize     = 8
	timeIndexEntrySize = 12
)

// mapKeys is the first pass.
func (c *Cleaner) mapKeys(ctx context.Context, r *Round, all []source, res *Result) error {
	c.makeMap(r.FirstUncleanable - r.FirstDirty)
	c.keys.replaced.reset(r.FirstDirty, r.FirstUncleanable-r.FirstDirty, c.opts.MapBytes/replacedShare)
	limit := c.limit()
	txns := newTransactions(r.Aborted, r.FirstDirty, r.Start)
	var dirty []source
	total := int64(0)
	for _, s := range all {
		if s.next > r.FirstDirty {
			dirty = append(dirty, s)
			total += s.size
		}
	}
	c.reportProgress(Progress{Total: total})
	for _, s := range dirty {
		full, err := c.mapSegment(ctx, r, s, txns, limit, total, res)
		if err != nil {
			return err
		}
		if full {
			c.keys.replaced.disable() // the rest of the last batch has not been seen
			break
		}
		// Unused offsets at the end of the segment count as clean too.
		c.keys.SetLatest(s.next - 1)
	}
	res.Keys, res.Slots = c.keys.Len(), int(c.opts.MapBytes/SlotBytes)
	return nil
}

// makeMap prepares an empty key map for the given number of offsets, limited by MapBytes.
func (c *Cleaner) makeMap(offsets int64) {
	slots := c.opts.MapBytes / SlotBytes
	if offsets < slots/2 {
		slots = min(slots, offsets+offsets/2+1)
	}
	if c.keys != nil && int64(c.keys.Cap()) >= slots {
		c.keys.Clear()
		return
	}
	c.keys = nil // let the old map be collected before allocating the larger one
	c.keys = NewKeyMap(int(min(slots, math.MaxInt32)))
}

// mapSegment reads the dirty part of s. It reports whether the map got full.
func (c *Cleaner) mapSegment(ctx context.Context, r *Round, s source, txns *transactions, limit int, total int64, res *Result) (full bool, err error) {
	var scan segment.Scanner
	defer readAhead(ctx, &scan)()
	from := max(r.FirstDirty, s.base)
	b, err := r.seek(&scan, s, from)
	for ; err == nil; b, err = r.next(&scan, s) {
		res.Mapped.Batches++
		res.Mapped.Bytes += int64(b.Size())
		if err := c.step(ctx, b.Size(), Progress{Done: res.Mapped.Bytes, Total: total}); err != nil {
			return false, err
		}
		if full, err = c.mapBatch(b, r.FirstDirty, limit, txns, res); full || err != nil {
			return full, damaged(s.seg, &scan, b, err)
		}
		if b.LastOffset() >= r.FirstDirty {
			c.keys.SetLatest(b.LastOffset())
		}
		scan.Advance()
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return false, err
}

func (c *Cleaner) mapBatch(b record.Batch, firstDirty int64, limit int, txns *transactions, res *Result) (full bool, err error) {
	it := &c.w.it
	if b.IsControl() {
		res.Mapped.Records++
		if err := it.Reset(b); err != nil {
			return false, err
		}
		kind, none := record.UnknownControl, true
		if it.Next() {
			if kind, _, err = record.ParseControl(it.Record().Key); err != nil {
				return false, err
			}
			none = false
		}
		// errUnlisted is ignored here, because the first pass has not seen the batches below its
		// starting offset.
		if _, _, err = txns.control(b, kind, none); errors.Is(err, errUnlisted) {
			err = nil
		}
		return false, errors.Join(err, it.Err())
	}
	if txns.data(b) {
		res.Mapped.Records += int64(b.Count())
		return false, nil
	}
	if err := it.Reset(b); err != nil {
		return false, err
	}
	return c.mapRecords(firstDirty, limit, res)
}

// mapRecords adds the iterator's records to the map, in chunks: see KeyMap.touch.
func (c *Cleaner) mapRecords(firstDirty int64, limit int, res *Result) (full bool, err error) {
	it := &c.w.it
	for more := true; more && !full; {
		c.hashes, c.offsets = c.hashes[:0], c.offsets[:0]
		for len(c.hashes) < atOnce {
			if more = it.Next(); !more {
				break
			}
			res.Mapped.Records++
			if rec := it.Record(); rec.Key != nil && rec.Offset >= firstDirty {
				c.hashes = append(c.hashes, c.keys.hash(rec.Key))
				c.offsets = append(c.offsets, rec.Offset)
			}
		}
		c.keys.touch(c.hashes)
		for i, h := range c.hashes {
			if full = c.keys.Len() >= limit || !c.keys.put(h, c.offsets[i]); full {
				break
			}
		}
	}
	return full, it.Err()
}

// atOnce is how many keys are looked up together.
const atOnce = 256

// seek positions scan at the first batch of s whose last offset is >= offset, and returns that batch.
func (r *Round) seek(scan *segment.Scanner, s source, offset int64) (record.Batch, error) {
	if err := r.Acquire(s.seg); err != nil {
		return record.Batch{}, err
	}
	defer s.seg.Release()
	bound := segment.Bound{Upper: s.next, Sealed: true}
	if offset > s.base {
		if err := s.seg.SeekBelow(scan, offset, bound); err != nil {
			return record.Batch{}, err
		}
	} else {
		scan.Reset(s.seg, 0, s.seg.View().Size)
		scan.Bound(bound)
	}
	return r.read(scan, s)
}

// next returns the scanner's current batch. The scanner owns the batch, which stays valid until the
// next call. The segment is released between calls, so that truncation and removal need not wait.
func (r *Round) next(scan *segment.Scanner, s source) (record.Batch, error) {
	if r.dryRun && scan.Before() >= r.Next-1 { // a dry run may read the active segment, which grows meanwhile
		return record.Batch{}, io.EOF
	}
	if err := r.Acquire(s.seg); err != nil {
		return record.Batch{}, err
	}
	defer s.seg.Release()
	return r.read(scan, s)
}

// read returns the current batch of s, which is acquired.
func (r *Round) read(scan *segment.Scanner, s source) (record.Batch, error) {
	b, err := scan.Checked()
	if mayGrow := r.dryRun && s.next == r.Next; err != nil || (mayGrow && b.LastOffset() < r.Next) {
		return b, err
	}
	return b, scan.CheckOverlap()
}

// step accounts for n bytes and sleeps as the rate limit requires. It returns the cause if ctx has
// ended.
func (c *Cleaner) step(ctx context.Context, n int, p Progress) error {
	c.unreported += int64(n)
	if c.unreported >= progressBytes {
		c.reportProgress(p)
	}
	return c.pace.Take(ctx, n)
}

func (c *Cleaner) reportProgress(p Progress) {
	c.unreported = 0
	if c.opts.Progress != nil {
		c.opts.Progress(p)
	}
}

// progressBytes is the number of bytes between calls of Progress.
const progressBytes = 4 << 20

// damaged wraps err in a CorruptionError with the location of b.
func damaged(s *segment.Segment, scan *segment.Scanner, b record.Batch, err error) error {
	if err == nil {
		return nil
	}
	return &segment.CorruptionError{
		File: s.Name(), BaseOffset: s.Base(), Position: scan.Position(), Length: int64(b.Size()),
		FirstOffset: b.BaseOffset(), LastOffset: b.LastOffset(), Err: err,
	}
}

// prepare sets up the rewriter for the second pass.
func (c *Cleaner) prepare(r *Round, all []source) error {
	w := &c.w
	w.keys, w.roundEnd = c.keys, r.FirstUncleanable
	w.now, w.retention = r.Now.UnixMilli(), max(0, r.DeleteRetention.Milliseconds())
	w.dropTombstones = r.DeleteRetention < 0
	w.keepTombstones = r.DeleteRetention == math.MaxInt64
	if w.keepTombstones {
		w.now = math.MinInt64
	}
	w.counts, w.expired = [fates]int64{}, 0
	w.heldFrom = r.FirstUncleanable - r.HeldOffsets
	w.txns = newTransactions(r.Aborted, 0, r.Start)
	var err error
	c.legacyHorizon, err = r.legacyHorizon(all)
	return err
}

// legacyHorizon returns the delete horizon for batches of magic 0 and 1, which have no delete horizon
// field. Tombstones in such batches are kept only if their segment was modified after the horizon.
func (r *Round) legacyHorizon(all []source) (int64, error) {
	horizon := int64(0)
	for _, s := range all {
		if s.base >= r.FirstDirty {
			break
		}
		modified, err := s.seg.ModTime()
		if err != nil {
			return 0, err
		}
		horizon = modified - r.DeleteRetention.Milliseconds()
	}
	return horizon, nil
}
