package keyindex

import "slices"

// A table holds the entries of the open run. Entries with the same hash are in offset order.
type table struct {
	entries []entry
	// The fields `newest` and `before` form a linked list of the entries for each hash. The links are
	// 1-based indexes into `entries`. Lookups build the lists lazily, so a log that is only written
	// does not pay for them.
	newest map[uint32]int32
	before []int32
}

// linked reports whether the lists have all entries. t may be nil.
func (t *table) linked() bool { return t == nil || len(t.before) == len(t.entries) }

// link adds the new entries to the lists.
func (t *table) link() {
	if t.linked() {
		return
	}
	if t.newest == nil {
		t.newest = map[uint32]int32{}
	}
	for _, e := range t.entries[len(t.before):] {
		t.before = append(t.before, t.newest[e.hash()])
		t.newest[e.hash()] = int32(len(t.before))
	}
}

// backwards visits the entries of a hash, newest first, while visit returns true.
func (t *table) backwards(hash uint32, visit func(entry) bool) {
	for _, e := range slices.Backward(t.entries[len(t.before):]) { // not linked yet
		if e.hash() == hash && !visit(e) {
			return
		}
	}
	for at := t.newest[hash]; at > 0 && visit(t.entries[at-1]); {
		at = t.before[at-1]
	}
}

// sorted returns the entries sorted by hash and then by offset. The table must not be used
// afterwards. Sorting by hash alone is enough, because a radix sort is stable.
func (t *table) sorted() []entry {
	from, to := t.entries, make([]entry, len(t.entries))
	for shift := 32; shift < 64; shift += 8 {
		var next [257]int
		for _, e := range from {
			next[int(byte(e>>shift))+1]++
		}
		for i := range 256 {
			next[i+1] += next[i]
		}
		for _, e := range from {
			to[next[byte(e>>shift)]] = e
			next[byte(e>>shift)]++
		}
		from, to = to, from
	}
	return from
}

// A filter is a Bloom filter with 16 bits per distinct hash. Each hash sets four bits in a single
// word. The filter lets a lookup skip the runs that do not contain the key.
type filter []uint64

func newFilter(sorted []entry) filter {
	distinct := 0
	for i, e := range sorted {
		if i == 0 || e.hash() != sorted[i-1].hash() {
			distinct++
		}
	}
	f := make(filter, distinct/4+1)
	for _, e := range sorted {
		word, bits := f.place(e.hash())
		*word |= bits
	}
	return f
}

func (f filter) place(hash uint32) (word *uint64, bits uint64) {
	m := uint64(hash) * 0x9e3779b97f4a7c15
	return &f[uint64(hash)*uint64(len(f))>>32], 1<<(m>>58) | 1<<(m>>52&63) | 1<<(m>>46&63) | 1<<(m>>40&63)
}

func (f filter) mayHave(hash uint32) bool {
	word, bits := f.place(hash)
	return *word&bits == bits
}
