package record

import "github.com/seglog/seglog/internal/base/fastpath"

// short is the fast path of nextV2 for a typical record: under 8 KiB, with varints of at most two
// bytes. It decodes everything but headers without a function call, which halves the time. For any
// other record, including a damaged one, it returns false without advancing, and nextV2 takes over.
func (it *Iterator) short(rec *Record) bool {
	data, p := it.data, it.pos
	if len(data)-p < shortHead {
		return false
	}
	head := (*[shortHead]byte)(data[p:])
	length, begin := pair(head, 0)
	timestamp, i := pair(head, begin+1) // after the attributes
	offset, i := pair(head, i)
	key, i := pair(head, i)
	// A varint longer than two bytes reads as a value above 14 bits.
	if length|timestamp|offset|key >= 1<<14 || length&1 != 0 {
		return false
	}
	end := p + int(begin) + int(length>>1)
	rec.Key = nil
	p += int(i)
	if key&1 == 0 { // an odd zigzag value is a negative length, which means null
		from := p
		p += int(key >> 1)
		if p >= len(data) {
			return false
		}
		rec.Key = data[from:p:p]
	}
	if p+2 > end || end > len(data) {
		return false
	}
	value := uint32(data[p])
	if p++; value >= 1<<7 {
		value = value&0x7f | uint32(data[p])<<7
		p++
	}
	if value >= 1<<14 {
		return false
	}
	rec.Value = nil
	from := p
	if value&1 == 0 {
		p += int(value >> 1)
	}
	if p >= end { // the number of headers is missing
		return false
	}
	if value&1 == 0 {
		rec.Value = data[from:p:p]
	}
	rec.Headers = nil
	if headers := data[p]; headers == 0 {
		p++
	} else if headers < 1<<7 {
		p = it.decodeHeaders(data[:end:end], p+1, zigzag(uint32(headers)))
		rec.Headers = it.slot().rec.Headers
	}
	if p != end {
		return false
	}
	rec.Offset = it.baseOffset + int64(zigzag(offset))
	rec.Timestamp = it.baseTimestamp + int64(zigzag(timestamp))
	if it.hasAppendTime {
		rec.Timestamp = it.appendTime
	}
	it.pos = end
	it.index++
	return true
}

// FastPaths is for seglog's engine. An application does not need it, and its result may change in any release.
func (it *Iterator) FastPaths() fastpath.Iterator[Record, Header] { return fastIterator{it} }

// fastIterator implements fastpath.Iterator, which has the comments of its methods.
type fastIterator struct{ *Iterator }

func (it fastIterator) Fill(dst []Record, from, to int64) int {
	if it.index == it.count || it.large || it.batch.legacy() {
		return 0
	}
	dst = dst[:min(len(dst), it.count-it.index-1)]
	for i := range dst {
		rec, pos := &dst[i], it.pos
		if !it.short(rec) {
			return i
		}
		if rec.Offset < from || rec.Offset >= to || rec.Headers != nil {
			it.pos = pos
			it.index--
			return i
		}
		from = rec.Offset + 1
	}
	return len(dst)
}

// shortHead is an upper bound on the bytes that precede the key in a record that Iterator.short
// handles.
const shortHead = 16

// pair reads a varint of one or two bytes at b[i], still zigzag encoded, and returns it with the
// position after it. A value of 1<<14 or more means that the varint is longer.
func pair(b *[shortHead]byte, i uint) (uint32, uint) {
	u := uint32(b[i%shortHead])
	if u < 1<<7 {
		return u, i + 1
	}
	return u&0x7f | uint32(b[(i+1)%shortHead])<<7, i + 2
}
