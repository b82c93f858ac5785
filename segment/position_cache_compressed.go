package segment

import (
	"unsafe"

	"github.com/seglog/seglog/record"
)

// A record of a compressed batch has no position in the file. So the entry of an interval with such a
// batch also holds a copy of the interval's records, decompressed, and its positions refer to that copy.
// Before the records of each batch, the copy has the batch's position in the file, as four bytes.
//
// Such an entry is about fifty times as large as one without a copy. So that random reads of a large log do
// not evict all others, it is made only for an interval that misses the cache twice within a short time. In a
// cache with more than spareBytes free, it is made at the first miss.

const (
	copyPrefix = 4
	// A copy takes at most maxCopyBytes, and at most one part in copyShare of the cache.
	maxCopyBytes, copyShare = 2 << 20, 8
	missBits                = 8
	// spareBytes is the default size of the cache. So only a user who has given it more pays for copies
	// that may never be read again.
	spareBytes = 48 << 20
)

// hasRoom reports whether a copy is made at the first miss.
func (p *Places) hasRoom() bool { return p.budget > spareBytes && !p.nearlyFull.Load() }

// missedAgain notes a cache miss, and reports whether the same interval was among the last few hundred misses.
func (p *Places) missedAgain(owner uint64, slot int) bool {
	h := hashOf(owner, slot)
	return p.misses[h>>(64-missBits)].Swap(h) == h
}

// copied returns the copy of the records, which follows the table in memory.
func (v *interval) copied() []byte {
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(v), int(unsafe.Sizeof(*v))+v.length())), v.copyBytes)
}

// bytesOf returns the bytes that the positions of v refer to. It returns nil if they cannot be mapped, or if the part
// [from, to) of them, which the caller will read, is not in the page cache.
func (s *Segment) bytesOf(v *interval, from, to uint32) []byte {
	if v.copyBytes > 0 && !v.shared {
		return v.copied()
	}
	first, end := int64(v.start), int64(v.end)
	if !v.shared { // otherwise the CRC in the batch header is read too
		first, end = first+int64(from), min(end, first+int64(to))
	}
	if m := s.mappedTo(int64(v.end)); m != nil && m.residentFrom(first, end) >= end {
		return m.bytes[v.start:v.end]
	}
	return nil
}

// decodeCopied is like decode, for an interval with a copy. It reads `file` only if v.shared is set.
func (v *interval) decodeCopied(it *record.Iterator, file []byte, i int) *record.Record {
	place, copied := v.at(i), v.copied()
	at, origin, crc := v.batchOf(place)
	if v.shared && be.Uint32(file[le.Uint32(copied[at:])+crcPosition:]) != crc {
		return nil
	}
	if it.ResetWithin(copied[place:], origin); !it.Next() {
		return nil
	}
	return it.Record()
}

// takeCopy is like take, but also adds the decompressed records of b to the copy.
func (w *placeWalk) takeCopy(b record.Batch, it *record.Iterator, pos int64) bool {
	defer it.Release()
	if b.Size() > w.copyLimit || it.Reset(b) != nil {
		return false
	}
	records, whole := it.Encoded()
	at := len(w.copied)
	if !whole || at+copyPrefix+len(records) > w.copyLimit {
		return false
	}
	w.copied = append(le.AppendUint32(w.copied, uint32(pos-w.start)), records...)
	return w.takeRecords(b, it, uint32(at), uint32(at+copyPrefix))
}
