package storefs

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/seglog/seglog/internal/files/indexfile"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// chain chooses the uploads that form the log, in order, and lowers the `end` of each so that they do
// not overlap. Replicas roll their segments at different offsets, so a new leader uploads a segment that
// begins before the end of the previous upload. After an unclean election the records differ too. As
// in Kafka, the later leader epoch then wins.
func chain(uploads []upload) (chosen []upload) {
	starts := map[int32]int64{} // the lowest known offset of each epoch
	for _, u := range uploads {
		for epoch, first := range u.epochs {
			if known, ok := starts[epoch]; !ok || first < known {
				starts[epoch] = first
			}
		}
	}
	ends, end := map[int32]int64{}, int64(math.MaxInt64) // where a later epoch begins
	for _, epoch := range slices.Backward(slices.Sorted(maps.Keys(starts))) {
		ends[epoch], end = end, min(end, starts[epoch])
	}
	for i, u := range uploads {
		if len(u.epochs) > 0 {
			uploads[i].end = min(u.end, ends[slices.Max(slices.Collect(maps.Keys(u.epochs)))])
		}
	}
	slices.SortStableFunc(uploads, func(a, b upload) int {
		return cmp.Or(cmp.Compare(a.BaseOffset, b.BaseOffset), cmp.Compare(b.end, a.end), cmp.Compare(b.Modified, a.Modified))
	})
	for _, u := range uploads {
		n := len(chosen)
		if u.end <= u.BaseOffset || n > 0 && u.end <= chosen[n-1].end {
			continue
		}
		if n > 0 {
			chosen[n-1].end = min(chosen[n-1].end, u.BaseOffset)
		}
		chosen = append(chosen, u)
	}
	return chosen
}

// shorten returns the description of the batches of s that end below the offset `end`, or nil if there
// are none. It downloads the indexes, and the batches after the last entry that remains.
func shorten(ctx context.Context, cache *tier.Cache, s *tier.Segment, end int64) (*tier.Segment, error) {
	access := tier.Access{Ctx: ctx}
	short := *s
	short.Next, short.LastOffset, short.MaxTimestamp = end, s.BaseOffset-1, record.NoTimestamp
	short.Sections[tier.ProducerSnapshot] = tier.Section{} // it describes a later offset
	// keep shortens an index before the first entry for which the function `below` returns false.
	keep := func(section, width int, below func(entry []byte) bool) error {
		data, err := cache.Section(access, s, section)
		size := 0
		for size+width <= len(data) && below(data[size:size+width]) {
			size += width
		}
		short.Sections[section].Size = int32(size)
		return err
	}
	var from int64
	err := keep(tier.OffsetIndex, indexfile.OffsetEntrySize, func(b []byte) bool {
		offset, position := indexfile.OffsetEntry(b, s.BaseOffset)
		if offset < end && position >= from && position < s.Size {
			from = position
		}
		return offset < end
	})
	if err != nil {
		return nil, err
	}
	err = errors.Join(keep(tier.TimeIndex, indexfile.TimeEntrySize, func(b []byte) bool {
		timestamp, offset := indexfile.TimeEntry(b, s.BaseOffset)
		if offset < end {
			short.MaxTimestamp = max(short.MaxTimestamp, timestamp)
		}
		return offset < end
	}), keep(tier.TxnIndex, txnindex.EntrySize, func(b []byte) bool {
		aborted, err := txnindex.ParseEntry(b)
		return err != nil || aborted.LastOffset < end // a reader reports a damaged entry
	}))
	if err != nil {
		return nil, err
	}
	var c segment.Scanner
	for c.Reset(segment.OpenSource(cache.File(access, nil, s), s.BaseOffset, s.Size), from, s.Size); ; c.Advance() {
		h, err := c.Header()
		if errors.Is(err, io.EOF) || err == nil && h.LastOffset >= end {
			break
		} else if err != nil {
			return nil, err
		}
		short.LastOffset, short.MaxTimestamp = h.LastOffset, max(short.MaxTimestamp, h.MaxTimestamp)
	}
	short.Size = c.Position()
	if short.Size == 0 {
		return nil, nil
	}
	if c := s.Chunks; c != nil {
		short.Chunks = &tier.Chunks{Size: c.Size, Ends: c.Ends[:(short.Size+c.Size-1)/c.Size]}
	}
	return &short, short.Check()
}

// epochsOf returns the leader epoch checkpoint of a chain.
func epochsOf(uploads []upload) []byte {
	var epochs leaderepoch.Collector
	for _, u := range uploads {
		for _, epoch := range slices.Sorted(maps.Keys(u.epochs)) {
			if first := u.epochs[epoch]; first < u.end {
				epochs.Add(epoch, first)
			}
		}
	}
	return leaderepoch.Append(nil, epochs.Entries())
}
