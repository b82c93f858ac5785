package record

import "github.com/seglog/seglog/internal/base/crc32c"

// A producer that does not wait writes one record per batch. A scan of such a log spends most of its time
// on the batches, not on the records. So it has its own path: CheckSingles verifies many batches in one
// loop, in which the processor computes several checksums at once, and NextSingle then decodes them.

// mostSingles is the number of batches that CheckSingles verifies in one call.
const mostSingles = 64

// CheckSingles returns the start of b that consists of valid batches of magic 2 with one uncompressed
// data record each, outside of transactions. Their offsets rise, and lie above `after` and below `limit`. No checksum
// covers an offset, so each of them is also followed by a batch with a higher offset.
func CheckSingles(b []byte, after, limit int64) []byte {
	confirmed, end := 0, 0
	for n := 0; n <= mostSingles && len(b)-end >= HeaderSize; n++ {
		h := (*[HeaderSize]byte)(b[end:])
		offset, size := int64(be.Uint64(h[baseOffsetPos:])), int64(be.Uint32(h[lengthPos:]))+LogOverhead
		if h[magicPos] != magicV2 || be.Uint32(h[countPos:]) != 1 || be.Uint32(h[lastOffsetDeltaPos:]) != 0 ||
			Attributes(be.Uint16(h[attributesPos:]))&(codecMask|controlBit|transactionalBit) != 0 ||
			offset <= after || offset >= limit || size < HeaderSize || size > int64(len(b)-end) {
			break
		}
		if confirmed = end; n == mostSingles || crc32c.Sum(b[end+attributesPos:end+int(size)]) != be.Uint32(h[crcPos:]) {
			break
		}
		after, end = offset, end+int(size)
	}
	return b[:confirmed]
}

// NextSingle is Reset and Next for the first batch of a result of CheckSingles. It returns the record and
// the size of the batch. If the record is nil, the batch is malformed, and Reset and Next tell why.
func (it *Iterator) NextSingle(singles []byte) (_ *Record, size int) {
	h := (*[HeaderSize]byte)(singles)
	size = int(be.Uint32(h[lengthPos:])) + LogOverhead
	it.Release()
	it.batch, it.err, it.data, it.pos, it.index, it.count = Batch{b: singles[:size]}, nil, singles[HeaderSize:size], 0, 0, 1
	it.baseOffset, it.baseTimestamp = int64(be.Uint64(h[baseOffsetPos:])), int64(be.Uint64(h[baseTimestampPos:]))
	it.hasAppendTime = Attributes(be.Uint16(h[attributesPos:])).TimestampType() == LogAppendTime
	it.appendTime = int64(be.Uint64(h[maxTimestampPos:]))
	if r := &it.slots[0].rec; (it.short(r) || it.nextV2()) && it.pos == len(it.data) && r.Offset == it.baseOffset {
		return r, size
	}
	return nil, 0
}
