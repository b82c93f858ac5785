package tier

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
)

// This file rebuilds the indexes object of a segment from the segment's records. Each section keeps its
// position in the rebuilt object, so a reader can use the original Segment with it. Only IndexCRC may differ.

var errOtherIndexes = errors.New("the records do not give the indexes that the list describes")

// stream returns the .log object of s as a file. Reads of the file go directly to the store, and bypass the
// cache.
func (c *Cache) stream(ctx context.Context, s *Segment) vfs.File {
	load := func(position int64) (_ int64, data []byte, err error) {
		if position >= s.Size {
			return position, nil, nil
		}
		length := min(maxPiece, s.Size-position)
		err = c.Store.Read(ctx, s.Key+LogSuffix, position, length, func(r io.Reader) (err error) {
			data, err = io.ReadAll(io.LimitReader(r, length))
			c.downloaded.Add(int64(len(data)))
			return err
		})
		switch {
		case errors.Is(err, remote.ErrNotFound):
			err = s.damage(LogSuffix, position, remote.ErrNotFound)
		case err != nil:
			err = unavailable(err)
		case int64(len(data)) < length:
			err = s.damage(LogSuffix, position, errors.New("the object is too short"))
		}
		return position, data, err
	}
	return vfs.ReadOnlyFile(s.Key+LogSuffix, s.Size, time.UnixMilli(s.Modified), &Window{Load: load})
}

// Rebuild recomputes the indexes object and the manifest of s from its records. s is a segment of the list.
// The first result is a copy of s that describes the new objects.
//
// Two sections cannot be computed from the records, so the caller supplies them: `producers` is the producer
// snapshot at s.Next, and `epochs` has the log's leader epochs. Either may be nil. If such a section cannot
// be reproduced, its bytes in the object are zeros, and its size in the returned Segment is 0.
func (c *Cache) Rebuild(ctx context.Context, list *List, s *Segment, producers []byte, epochs []leaderepoch.Entry) (_ *Segment, indexes, manifest []byte, err error) {
	d, err := Describe(ctx, c.stream(ctx, s), s.BaseOffset, s.Next, s.Size, io.Discard)
	if err == nil && (d.LogCRC != s.LogCRC || !segmentKeys.MatchString(s.Key+LogSuffix)) {
		err = errOtherIndexes
	}
	if err == nil && s.Sections[TxnIndex].Size > 0 {
		d.Aborted, err = c.findAborted(ctx, list, s)
	}
	if err != nil {
		return nil, nil, nil, Reported(err)
	}
	if none := producerstate.Append(nil, nil); len(none) == int(s.Sections[ProducerSnapshot].Size) {
		producers = none
	}
	d.Producers, d.Epochs = producers, epochs
	content, within := d.sections()
	rebuilt := *s
	indexes = make([]byte, s.IndexesSize())
	for i, x := range s.Sections {
		switch {
		case len(content[i]) == int(x.Size):
			copy(indexes[x.At:], content[i])
		case i == ProducerSnapshot, i == LeaderEpochs:
			rebuilt.Sections[i].Size = 0
		default:
			return nil, nil, nil, errOtherIndexes
		}
	}
	rebuilt.IndexCRC = crc32c.Sum(indexes)
	return &rebuilt, indexes, rebuilt.encodeManifest(within), nil
}

// findAborted recomputes the transaction index of s. It starts to read at the segment that holds
// s.AbortedFrom, because the earliest transaction in that index began at that offset.
//
// The last stable offset in an entry depends on all open transactions. findAborted may not see a transaction
// that began before s.AbortedFrom, so it cannot compute the last stable offset, and sets that field to 0. The
// only effect is that a reader consults more transaction indexes.
func (c *Cache) findAborted(ctx context.Context, list *List, s *Segment) ([]txnindex.Entry, error) {
	segments := []*Segment{s}
	if s.AbortedFrom < s.BaseOffset {
		if list == nil {
			return nil, errOtherIndexes
		}
		segments = append(slices.Collect(list.Between(s.AbortedFrom, s.BaseOffset)), s)
	}
	var all []txnindex.Entry
	var it record.Iterator
	defer it.Close()
	open := map[int64]int64{} // the first offset, by producer id
	spare := int(s.Sections[TxnIndex].Size / txnindex.EntrySize)
	visit := func(b record.Batch, _ int64, damage *segment.CorruptionError) error {
		if damage != nil {
			return damage
		} else if !b.IsTransactional() {
			return nil
		}
		id := b.ProducerID()
		first, begun := open[id]
		if !begun {
			first = b.BaseOffset()
		}
		if !b.IsControl() {
			open[id] = first
			return nil
		}
		marker, offset, ok := producerstate.EndMarker(b, &it)
		if !ok {
			return nil
		}
		delete(open, id)
		if marker.Type == record.Abort && offset >= s.BaseOffset {
			all = append(all, txnindex.Entry{ProducerID: id, FirstOffset: first, LastOffset: offset})
			if begun {
				spare--
			}
		}
		return nil
	}
	for _, x := range segments {
		if err := EachBatch(c.stream(ctx, x), x.BaseOffset, x.Next, x.Size, visit); err != nil {
			return nil, err
		}
	}
	// The result must have as many entries as the original index. `spare` is now the number of original
	// entries that are left for ABORT markers without records.
	//
	// A marker has no records in two cases. If the transaction was empty, the original index had no entry for
	// the marker. If retention has removed the records, the original index had an entry. The two cases look
	// the same here. But an entry for such a marker filters out no records, so it does not matter which of
	// the markers get an entry. Keep the entries of the first `spare` markers without records.
	var entries []txnindex.Entry
	for _, e := range all {
		if e.FirstOffset == e.LastOffset {
			if spare--; spare < 0 {
				continue
			}
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// rebuildPiece rebuilds the content of an indexes object after its download has found the object lost or
// damaged. `cause` is the error of that download. rebuildPiece returns `cause` if the records are damaged
// too.
func (c *Cache) rebuildPiece(p *piece, cause error) ([]byte, error) {
	_, indexes, _, err := c.Rebuild(c.ctx, p.list, p.segment, nil, nil)
	switch {
	case c.ctx.Err() != nil:
		return nil, errClosed
	case errors.Is(err, ErrUnavailable):
		return nil, err
	case err != nil:
		return nil, cause
	}
	c.NoteBadIndexes(p.key)
	return indexes, nil
}

// NoteBadIndexes records that the indexes object or the manifest of a segment must be uploaded again.
func (c *Cache) NoteBadIndexes(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.badIndexes[key] = true
}

// BadIndexes returns the segments of the list for which NoteBadIndexes was called, and ForgetBadIndexes has
// not been called since.
func (c *Cache) BadIndexes(list *List) (bad []*Segment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.badIndexes) == 0 {
		return nil
	}
	for _, s := range list.Slice() {
		if c.badIndexes[s.Key] {
			bad = append(bad, s)
		}
	}
	return bad
}

// ForgetBadIndexes undoes NoteBadIndexes.
func (c *Cache) ForgetBadIndexes(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.badIndexes, key)
}
