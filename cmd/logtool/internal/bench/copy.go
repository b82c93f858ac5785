package bench

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Sizes of index entries on disk.
const (
	offsetEntryBytes = 8
	timeEntryBytes   = 12
)

// Copy is a scratch copy of a log, or of a part of it. It has the same batches, in the same segments.
type Copy struct {
	From, To       int64 // its offsets are [From, To)
	Batches, Bytes int64

	dir     string
	bases   []int64
	sizes   []int64 // of the segments
	indexes indexes
}

// indexes describes the indexes that a Copy has at present.
type indexes struct {
	bytes        int64
	entries      int   // in the offset indexes
	indexedBytes int64 // the size of the segments that have an entry
}

// copyLog copies about `most` bytes from the newest local segments of l to dir.
func copyLog(ctx context.Context, l *seglog.Log, dir string, most int64) (c Copy, err error) {
	sources, err := newestSegments(l, most)
	if err != nil {
		return c, err
	}
	c.dir = dir
	for _, s := range sources {
		from := max(s.BaseOffset, l.Offsets().Start, c.To)
		if from < s.NextOffset && c.Bytes < most {
			if err := c.addSegment(ctx, l, from, s.NextOffset, most); err != nil {
				return c, err
			}
		}
	}
	if c.Batches == 0 {
		return c, ErrEmpty
	}
	c.From = c.bases[0]
	return c, nil
}

// newestSegments returns the fewest last local segments that have `bytes` bytes, or all local segments.
func newestSegments(l *seglog.Log, bytes int64) ([]seglog.SegmentInfo, error) {
	all, err := l.Segments()
	all = slices.DeleteFunc(all, func(s seglog.SegmentInfo) bool { return s.Offloaded })
	first := len(all)
	for first > 0 && bytes > 0 {
		first--
		bytes -= all[first].Size
	}
	return all[first:], err
}

// addSegment copies the batches of the offsets [from, to) to a new segment, which gets no index entries yet.
func (c *Copy) addSegment(ctx context.Context, l *seglog.Log, from, to, most int64) (err error) {
	var s *segment.Segment
	defer func() {
		if s != nil { // the fsync keeps writeback out of the measurement
			err = errors.Join(err, s.Sync(), s.Retire())
		}
	}()
	for b, err := range l.Batches(ctx, from, &seglog.IterOptions{To: seglog.Before(to), Isolation: seglog.ReadUncommitted}) {
		if err == nil && s == nil {
			s, err = c.createSegment(b)
		}
		if err == nil {
			err = s.Append(segment.Set{Bytes: b.Bytes()})
		}
		if err != nil {
			return err
		}
		c.To = b.NextOffset()
		c.Batches++
		c.sizes[len(c.sizes)-1] += int64(b.Size())
		c.Bytes += int64(b.Size())
		if c.Bytes >= most {
			break
		}
	}
	return nil
}

func (c *Copy) createSegment(first record.Batch) (*segment.Segment, error) {
	base, err := first.FirstOffset(nil)
	if err != nil {
		return nil, err
	}
	base = min(base, first.BaseOffset())
	c.bases = append(c.bases, base)
	c.sizes = append(c.sizes, 0)
	return segment.Create(c.dir, base, segment.Options{IndexIntervalBytes: segment.MaxBytes})
}

// reindex rebuilds the indexes with an interval.
func (c *Copy) reindex(ctx context.Context, interval int64) error {
	c.indexes = indexes{}
	opts := segment.Options{IndexIntervalBytes: interval, IndexMaxBytes: c.indexLimit()}
	for i, base := range c.bases {
		r, err := segment.Open(c.dir, base, opts).Reindex(segment.ReindexOptions{})
		if err := errors.Join(err, context.Cause(ctx)); err != nil {
			return err
		}
		c.indexes.bytes += int64(r.IndexEntries)*offsetEntryBytes + int64(r.TimeIndexEntries)*timeEntryBytes
		c.indexes.entries += r.IndexEntries
		if r.IndexEntries > 0 {
			c.indexes.indexedBytes += c.sizes[i]
		}
	}
	return nil
}

// indexLimit leaves room for an entry for each batch. A real log would roll when an index is full.
func (c *Copy) indexLimit() int {
	const spare = 100
	return int(min((c.Batches+spare)*timeEntryBytes, math.MaxInt32))
}
