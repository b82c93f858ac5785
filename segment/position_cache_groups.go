package segment

import (
	"math/bits"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/record"
)

// When the position cache is full for the first time, it changes to smaller entries. For an interval that
// is one batch of small records, an entry then has one position and one checksum for each group of up to
// 16 records. So the cache covers about four times as many records, and a look-up reads and verifies one
// group instead of one record. That is still far less than the whole batch, which a cache miss reads.

const (
	groupBytes    = 1536 // a group is at most about this large
	maxGroupShift = 4
)

// groupShift returns the base-2 logarithm of the number of records per group, for a batch of that size.
func groupShift(records, size int64) uint8 {
	if records < 2<<maxGroupShift {
		return 0 // the header is most of the entry
	}
	return uint8(min(maxGroupShift, bits.Len64(uint64(groupBytes*records/size)|1)-1))
}

// useGroupsLocked changes to the smaller entries, and drops the entries that can be smaller.
func (p *Places) useGroupsLocked(t *placeTable) {
	p.grouped.Store(true)
	for i := range t.slots {
		v := t.slots[i].Load()
		if v != nil && v.batches == 1 && v.copyBytes == 0 && groupShift(int64(v.records), int64(v.end-v.start)) > 0 {
			p.bytes -= forget(&t.slots[i])
		}
	}
}

// takeGroups is like take, for a batch that is the whole interval and has no gaps.
func (w *placeWalk) takeGroups(b record.Batch, it *record.Iterator) bool {
	if it.Reset(b) != nil {
		return false
	}
	w.first, w.batches = b.BaseOffset(), append(w.batches, walkedBatch{0, b.Origin(), b.CRC()})
	for at := it.Position(); it.Next(); at = it.Position() {
		r := it.Record()
		if r.Offset != w.first+int64(w.records) {
			return false
		}
		if w.records&(1<<w.shift-1) == 0 {
			w.places = append(w.places, uint32(at))
		}
		w.count(r)
	}
	for i, from := range w.places {
		to := uint32(b.Size())
		if i+1 < len(w.places) {
			to = w.places[i+1]
		}
		w.checks = append(w.checks, crc32c.Sum(b.Bytes()[from:to]))
	}
	return it.Err() == nil
}

// groupOf returns the bytes of the group of record i. `memory` holds the bytes of the interval.
func (v *interval) groupOf(memory []byte, i int) []byte {
	if next := i + 1<<v.shift; next>>v.shift < v.entries() {
		memory = memory[:v.at(next)]
	}
	return memory[v.at(i):]
}

// decodeInGroup is like decode, for an entry with groups.
func (v *interval) decodeInGroup(it *record.Iterator, memory []byte, i int, check bool) *record.Record {
	group, offset := v.groupOf(memory, i), v.first+int64(i)
	_, origin, crc := v.batchOf(0)
	if check && (v.shared && be.Uint32(memory[crcPosition:]) != crc || crc32c.Sum(group) != v.check(i)) {
		return nil
	}
	if it.ResetWithin(group, origin); !it.SkipTo(offset) || it.Record().Offset != offset {
		return nil
	}
	return it.Record()
}
