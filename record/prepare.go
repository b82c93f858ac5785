package record

import (
	"slices"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/base/fastpath"
)

// This file checks, decompresses and decodes many batches at once, for a scan that reads ahead. It reports no error. A range
// ends before any batch that is damaged, unusual or too large, and the scan reads that one itself.

type prepared = fastpath.Range[Record, Header]

// These limit the memory of a range.
const (
	preparedBytes   = 2 << 20
	preparedRecords = 16 << 10
	preparedHeaders = 32 << 10
)

// ParsePrepared is for seglog's engine. An application does not need it, and it may change in any release.
//
// It is ParseChecked for batch i of a range, whose checksum was verified already.
func ParsePrepared(r *prepared, i int, s *Summary) (_ Batch, after []byte) {
	start, end := r.Start(i), int(r.Batches[i].End)
	b := Batch{b: r.Bytes[start:end:end]}
	if c := r.Batches[i].Compressed; c >= 0 {
		b.ahead = &r.Compressed[c]
	}
	s.readV2((*[HeaderSize]byte)(b.b), end-start)
	return b, r.Bytes[end:]
}

// decompressedAhead copies the records of the current batch into it.buf, if a scan has decompressed them. The copy keeps
// them valid until the next Reset, whatever the scan does.
func (it *Iterator) decompressedAhead() bool {
	c := it.batch.ahead
	if c == nil {
		return false
	}
	c.Need()
	if c.Records == nil || len(c.Records) > it.opts.limit() {
		return false
	}
	it.buf = append(withCapacity(it.buf, len(c.Records)), c.Records...)
	return true
}

func (it fastIterator) Prepare(r *prepared, work fastpath.Work) {
	r.Records, r.Headers, r.Compressed = r.Records[:0], r.Headers[:0], r.Compressed[:0]
	r.Decoded, r.Decompressed = work == fastpath.Decode, 0
	checkAll(r)
	it.Release()
	it.batch, it.err = nowhere, nil
	room, start := r.Memory[:0], 0
	for i := range r.Batches {
		b := &r.Batches[i]
		h, data := (*[HeaderSize]byte)(r.Bytes[start:]), r.Bytes[start+HeaderSize:b.End]
		start = int(b.End)
		ok := true
		if codec := Attributes(be.Uint16(h[attributesPos:])).Codec(); codec != None {
			var c fastpath.Compressed
			if work != fastpath.Check {
				c.Records, room = it.decompressInto(r, room, codec, data)
				data, ok = c.Records, c.Records != nil
			}
			b.Compressed, r.Compressed = int32(len(r.Compressed)), append(r.Compressed, c)
		}
		if !ok || r.Decoded && !it.decodeInto(r, h, data, b.Last) {
			r.Batches = r.Batches[:i]
			break
		}
		b.RecordsEnd = int32(len(r.Records))
	}
	it.data, it.pos, it.index, it.count = nil, 0, 0, 0
}

// checkAll fills r.Batches. It has a loop of its own, in which the processor computes several checksums at once.
func checkAll(r *prepared) {
	b, batches := r.Bytes, r.Batches[:0]
	for start, last := 0, int64(-1); len(b)-start >= HeaderSize; {
		h := (*[HeaderSize]byte)(b[start:])
		first, size := int64(be.Uint64(h[baseOffsetPos:])), int64(be.Uint32(h[lengthPos:]))+LogOverhead
		if h[magicPos] != magicV2 || first <= last || size < HeaderSize || size > int64(len(b)-start) {
			break
		}
		end := start + int(size)
		last = first + int64(int32(be.Uint32(h[lastOffsetDeltaPos:])))
		if last < first || crc32c.Sum(b[start+attributesPos:end]) != be.Uint32(h[crcPos:]) {
			break
		}
		batches = append(batches, fastpath.Batch{})
		added := &batches[len(batches)-1]
		added.First, added.Last, added.End, added.Compressed = first, last, int32(end), -1
		added.Plain = Attributes(be.Uint16(h[attributesPos:]))&(controlBit|transactionalBit) == 0
		start = end
	}
	r.Batches = batches
}

// decompressInto returns the records of a batch, or nil, and the memory that is left for the next ones.
func (it *Iterator) decompressInto(r *prepared, room []byte, codec Codec, src []byte) (records, left []byte) {
	const least = maxZstdBlock + zstdSlack // a frame that does not state its size needs that much
	if cap(room) < least {
		r.Memory = make([]byte, 0, min(max(2*cap(r.Memory), 3*least), preparedBytes+least))
		room = r.Memory
	}
	records, err := it.decoder.decode(room, src, codec, MagicV2, min(it.opts.limit(), preparedBytes-r.Decompressed))
	if err != nil || len(records) == 0 {
		return nil, room
	}
	if cap(records) > cap(r.Memory) {
		r.Memory = records
	}
	r.Decompressed += len(records)
	return records[:len(records):len(records)], records[len(records):]
}

// decodeInto appends the records of a batch to r, and reports whether they are all in order and well-formed.
func (it *Iterator) decodeInto(r *prepared, h *[HeaderSize]byte, data []byte, last int64) bool {
	count, n := int(int32(be.Uint32(h[countPos:]))), len(r.Records)
	if count < 0 || count > min(preparedRecords-n, len(data)) {
		return false
	}
	it.data, it.pos, it.index, it.count = data, 0, 0, count
	it.baseOffset, it.baseTimestamp = int64(be.Uint64(h[baseOffsetPos:])), int64(be.Uint64(h[baseTimestampPos:]))
	it.hasAppendTime = Attributes(be.Uint16(h[attributesPos:])).TimestampType() == LogAppendTime
	it.appendTime = int64(be.Uint64(h[maxTimestampPos:]))
	if n+count > cap(r.Records) {
		r.Records = slices.Grow(r.Records, count)
	}
	r.Records = r.Records[:n+count]
	before := it.baseOffset - 1
	for i, records := 0, r.Records[n:]; i < len(records); i++ {
		rec := &records[i]
		if !it.short(rec) {
			if it.err != nil || !it.nextV2() {
				return false
			}
			*rec = *it.Record()
		}
		if rec.Offset <= before || rec.Offset > last {
			return false
		}
		before = rec.Offset
		if rec.Headers != nil {
			first := len(r.Headers)
			if first+len(rec.Headers) > preparedHeaders {
				return false
			}
			r.Headers = append(r.Headers, rec.Headers...)
			rec.Headers = r.Headers[first:len(r.Headers):len(r.Headers)]
		}
	}
	return it.pos == len(data)
}
