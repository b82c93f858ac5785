package keyindex

import (
	"hash/maphash"
	"math"
)

// Newest remembers the offset of each key's last record, in a limited amount of memory. It is
// not safe for concurrent use.
type Newest struct {
	limit   int
	seeds   [2]maphash.Seed
	offsets map[[2]uint64]int64
	full    bool // some keys did not fit
}

// newestEntry is the approximate size in bytes of one map entry, at the map's worst load factor.
const newestEntry = 60

// NewNewest returns a table that uses about `budget` bytes of memory when it is full.
func NewNewest(budget int64) *Newest {
	return &Newest{
		limit: int(min(math.MaxInt, max(0, budget/newestEntry))), offsets: map[[2]uint64]int64{},
		seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
	}
}

func (n *Newest) hash(key []byte) [2]uint64 {
	return [2]uint64{maphash.Bytes(n.seeds[0], key), maphash.Bytes(n.seeds[1], key)}
}

// Add stores offset as the newest offset of key. It ignores a nil key.
func (n *Newest) Add(key []byte, offset int64) {
	if key == nil {
		return
	}
	h := n.hash(key)
	if _, known := n.offsets[h]; known || len(n.offsets) < n.limit {
		n.offsets[h] = offset
	} else {
		n.full = true
	}
}

// Find returns the offset of a key, or of another key with the same hash.
func (n *Newest) Find(key []byte) (offset int64, known bool) {
	offset, known = n.offsets[n.hash(key)]
	return offset, known
}

// Complete reports whether all added keys fit within the memory limit.
func (n *Newest) Complete() bool { return !n.full }

// Remove forgets a key.
func (n *Newest) Remove(key []byte) { delete(n.offsets, n.hash(key)) }

// Clear forgets all keys.
func (n *Newest) Clear() {
	clear(n.offsets)
	n.full = false
}
