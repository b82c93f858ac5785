package profile

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/seglog/seglog/record"
)

// Key is one of the keys whose records take the most bytes.
type Key struct {
	Topic string `json:"topic"`
	// Key and Value are cut after 200 bytes, and are hex after "0x" unless they are text.
	Key   string  `json:"key"`
	Value *string `json:"last_value,omitempty"`
	// Bytes counts keys and values, uncompressed.
	Bytes   int64 `json:"bytes"`
	Records int64 `json:"records"`
	// Exact is false if the key may have had more records before it was counted.
	Exact bool `json:"exact"`
}

const (
	listedKeys  = 10
	countedKeys = 8192
	shownBytes  = 200
)

// heavyKeys implements the Space-Saving algorithm, weighted by bytes. When full, it drops the lighter
// half of its counters at once. It keeps every key that has more than 2/countedKeys of all bytes.
type heavyKeys struct {
	values   bool
	counters []counter
	index    map[uint64]int // by hash
	dropped  int64          // upper bound on the bytes of any untracked key
	bounds   []int64        // memory for prune
}

type counter struct {
	hash                   uint64
	bytes, records, missed int64
	key, value             []byte
	tombstone              bool
}

// add counts a record and reports whether its key was untracked before.
func (h *heavyKeys) add(hash uint64, r *record.Record) bool {
	i, known := h.index[hash]
	if !known {
		if h.index == nil {
			h.index = map[uint64]int{}
		} else if len(h.counters) == countedKeys {
			h.prune()
		}
		i = len(h.counters)
		h.index[hash], h.counters = i, slices.Grow(h.counters, 1)[:i+1]
		c := &h.counters[i]
		*c = counter{hash: hash, missed: h.dropped, key: keepStart(c.key, r.Key), value: c.value}
	}
	c := &h.counters[i]
	c.records++
	c.bytes += int64(len(r.Key) + len(r.Value))
	if h.values {
		c.value, c.tombstone = keepStart(c.value, r.Value), r.Value == nil
	}
	return !known
}

func keepStart(buf, b []byte) []byte { return append(buf[:0], b[:min(len(b), shownBytes+1)]...) }

func (h *heavyKeys) prune() {
	h.bounds = h.bounds[:0]
	for i := range h.counters {
		h.bounds = append(h.bounds, h.counters[i].bytes+h.counters[i].missed)
	}
	slices.Sort(h.bounds)
	h.dropped = h.bounds[len(h.bounds)/2]
	clear(h.index)
	kept := 0
	for i := range h.counters {
		if c := &h.counters[i]; c.bytes+c.missed > h.dropped {
			h.index[c.hash] = kept
			h.counters[kept], *c = *c, h.counters[kept] // a swap keeps both buffers
			kept++
		}
	}
	h.counters = h.counters[:kept]
}

func (h *heavyKeys) keys(topic string) []Key {
	all := make([]Key, len(h.counters))
	for i, c := range h.counters {
		all[i] = Key{Topic: topic, Key: shown(c.key), Bytes: c.bytes, Records: c.records, Exact: c.missed == 0}
		if h.values && !c.tombstone {
			value := shown(c.value)
			all[i].Value = &value
		}
	}
	return all
}

func heaviest(keys []Key) []Key {
	slices.SortStableFunc(keys, func(a, b Key) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), strings.Compare(a.Key, b.Key)) })
	return slices.Clone(keys[:min(len(keys), listedKeys)])
}

func shown(b []byte) string {
	more := ""
	if len(b) > shownBytes {
		end := shownBytes
		for end > shownBytes-utf8.UTFMax && !utf8.RuneStart(b[end]) {
			end--
		}
		b, more = b[:end], "..."
	}
	if !utf8.Valid(b) || bytes.ContainsFunc(b, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }) {
		return "0x" + hex.EncodeToString(b) + more
	}
	return string(b) + more
}
