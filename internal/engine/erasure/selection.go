// Package erasure decides which records an erasure removes, and when it must refuse. Package rewrite replaces the
// segments.
//
// No error of this package has a key or a value in its text.
package erasure

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// ErrRefused is wrapped by each refusal.
var ErrRefused = errors.New("refused")

func refusal(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}

// Range is the offsets [First, Next).
type Range = segment.OffsetRange

// Choice has the keys and offsets of an erasure, for any number of logs. It is not safe for concurrent use.
type Choice struct {
	keys    map[string]int // the index in `found`
	found   []int64        // the number of records of each key
	search  *keySearch     // nil until it is needed
	offsets []Range        // sorted and disjoint
}

// Selection chooses the records of one log that have one of a Choice's keys or offsets.
type Selection struct {
	*Choice

	// Start is the log start offset, and End is the offset from which no record is chosen.
	Start, End int64
	// Open has the first offset of each open transaction, by producer id.
	Open map[int64]int64
	// Jobs says that the log is a partition of JobsTopic.
	Jobs bool

	// Tombstones counts the tombstones from Start on that Choose has found, and LastTombstone is the offset of the last.
	Tombstones, LastTombstone int64

	counted int64 // Choose has counted the records below this offset
	it      record.Iterator
	chosen  []int64
}

// NewChoice checks the keys and offsets.
func NewChoice(keys [][]byte, offsets []Range) (*Choice, error) {
	if len(keys)+len(offsets) == 0 {
		return nil, &fault.OptionError{Field: "Keys and Offsets", Value: "empty", Want: "a key or a range of offsets"}
	}
	c := &Choice{keys: make(map[string]int, len(keys)), found: make([]int64, len(keys)), offsets: Merge(slices.Clone(offsets))}
	for i, key := range keys {
		if key == nil {
			return nil, &fault.OptionError{Field: fmt.Sprintf("Keys[%d]", i), Value: "nil", Want: "a key; choose a record without a key by its offset"}
		}
		c.keys[string(key)] = i
	}
	for i, r := range offsets {
		if r.First < 0 || r.Next <= r.First {
			return nil, &fault.OptionError{Field: fmt.Sprintf("Offsets[%d]", i), Value: fmt.Sprintf("[%d, %d)", r.First, r.Next), Want: "0 <= First < Next"}
		}
	}
	return c, nil
}

// Select returns a Selection, which the caller must close.
func (c *Choice) Select() *Selection { return &Selection{Choice: c} }

// Close frees the buffers for decompression.
func (s *Selection) Close() { s.it.Close() }

// Merge sorts ranges and joins those that touch, in place.
func Merge(ranges []Range) []Range {
	slices.SortFunc(ranges, func(a, b Range) int { return cmp.Compare(a.First, b.First) })
	merged := ranges[:0]
	for _, r := range ranges {
		if n := len(merged); n > 0 && r.First <= merged[n-1].Next {
			merged[n-1].Next = max(merged[n-1].Next, r.Next)
		} else {
			merged = append(merged, r)
		}
	}
	return merged
}

// Offsets returns a copy of the chosen ranges.
func (s *Selection) Offsets() []Range { return slices.Clone(s.offsets) }

// overlaps reports whether an offset from first to last is chosen.
func (s *Selection) overlaps(first, last int64) bool {
	i := sort.Search(len(s.offsets), func(i int) bool { return s.offsets[i].Next > first })
	return i < len(s.offsets) && s.offsets[i].First <= last
}

func (s *Selection) indexOf(key []byte) (index int, chosen bool) {
	index, chosen = s.keys[string(key)]
	return index, chosen && key != nil
}

// keyOf returns the index of the key by which a record is chosen.
func (s *Selection) keyOf(r *record.Record) (index int, chosen bool) {
	index, chosen = s.indexOf(r.Key)
	for i := 0; s.Jobs && !chosen && i < len(r.Headers); i++ {
		if r.Headers[i].Key == JobKeyHeader {
			index, chosen = s.indexOf(r.Headers[i].Value)
		}
	}
	return index, chosen
}

func (s *Selection) hasKey(r *record.Record) bool {
	_, chosen := s.keyOf(r)
	return chosen
}

// Found returns the number of records that Choose and FindAside have found with one of the chosen keys, in all logs.
func (c *Choice) Found(key []byte) int64 { return c.found[c.keys[string(key)]] }

// count counts a chosen record once, although each pass over the log chooses it again.
func (s *Selection) count(r *record.Record) {
	if r.Offset < s.counted {
		return
	}
	s.counted = r.Offset + 1
	if key, chosen := s.keyOf(r); chosen {
		s.found[key]++
	}
	if r.Key != nil && r.Value == nil && r.Offset >= s.Start {
		s.Tombstones++
		s.LastTombstone = r.Offset
	}
}

// matches ignores s.End. The key of a marker is not a key of the application.
func (s *Selection) matches(b record.Batch, r *record.Record) bool {
	return s.overlaps(r.Offset, r.Offset) || (!b.IsControl() && s.hasKey(r))
}

// Choose returns the sorted offsets of the chosen records of b, which are valid until the next call. It refuses a
// marker, and a record of an open transaction.
func (s *Selection) Choose(b record.Batch) ([]int64, error) {
	s.chosen = s.chosen[:0]
	// The header of a legacy wrapper lacks the first offset.
	if len(s.keys) == 0 && b.Magic() == record.MagicV2 && !s.overlaps(b.BaseOffset(), b.LastOffset()) {
		return nil, nil
	}
	if err := s.it.Reset(b); err != nil {
		return nil, err
	}
	for s.it.Next() {
		if r := s.it.Record(); r.Offset < s.End && s.matches(b, r) {
			s.chosen = append(s.chosen, r.Offset)
			s.count(r)
		}
	}
	if err := s.it.Err(); err != nil || len(s.chosen) == 0 {
		return nil, err
	}
	slices.Sort(s.chosen)
	first, open := s.Open[b.ProducerID()]
	switch {
	case b.IsControl():
		return nil, refusal("offset %d is a transaction marker; leave it out", s.chosen[0])
	case open && b.IsTransactional() && b.LastOffset() >= first:
		return nil, refusal("offset %d belongs to an open transaction of producer %d; try again when that has ended", s.chosen[0], b.ProducerID())
	}
	return s.chosen, nil
}
