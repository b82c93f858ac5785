package compaction

// replacedShare limits the memory of a `replaced` to that part of the key map's budget.
const replacedShare = 32

// replaced has a bit for each of the first offsets of the dirty part. The first pass sets it when a later record
// has the same key. So the second pass needs neither the hash of that key nor its slot, which is rarely in the
// processor's cache.
type replaced struct {
	first int64
	bits  []uint64
}

// reset covers n offsets from `first` on, or as many as fit in about maxBytes.
func (r *replaced) reset(first, n, maxBytes int64) {
	r.first, r.bits = first, append(r.bits[:0], make([]uint64, min(n/64, maxBytes/8)+1)...)
}

// disable makes r cover no offset.
func (r *replaced) disable() { r.bits = r.bits[:0] }

func (r *replaced) covers(offset int64) bool {
	return offset >= r.first && (offset-r.first)/64 < int64(len(r.bits))
}

func (r *replaced) add(offset int64) {
	if i := uint64(offset - r.first); r.covers(offset) {
		r.bits[i/64] |= 1 << (i % 64)
	}
}

// has must be called only for an offset that r covers.
func (r *replaced) has(offset int64) bool {
	i := uint64(offset - r.first)
	return r.bits[i/64]&(1<<(i%64)) != 0
}
