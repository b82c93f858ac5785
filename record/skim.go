package record

import "math"

// Skimmed is the summary of a batch's records that Skim returns.
type Skimmed struct {
	// Oldest and Newest are the smallest and the largest record timestamp.
	Oldest, Newest int64
	// Keyless says that some record has no key.
	Keyless bool
}

// Skim checks the records of the current batch. It is faster than Next because it returns no records.
// If ok is true, all records decode and have the offset deltas 0, 1, 2 and so on. If ok is false, the
// batch may be damaged or merely unusual, and the caller must use Next to find out. Skim does not
// advance the Iterator.
func (it *Iterator) Skim() (s Skimmed, ok bool) {
	base := it.baseTimestamp
	if it.count == 0 || it.err != nil || it.stream != nil || it.batch.legacy() || it.hasAppendTime || base < 0 || base > math.MaxInt64/2 {
		return s, false
	}
	data, oldest, newest, keys := it.data, int32(math.MaxInt32), int32(math.MinInt32), uint32(0)
	for i, count, retry := uint32(0), uint32(it.count), uint32(0); i < count; i++ {
		timestamp, key, end := skimShort(data, i)
		if end == 0 {
			if timestamp, key, end = it.skimAny(data, i); end == 0 {
				return s, false
			}
		}
		if i >= retry {
			n := alike(data, end, min(count-1-i, 63-i%64))
			data, i = data[int(n)*end:], i+n
			if n < leastAlike {
				retry = i - i%64 + 64
			}
		}
		data, oldest, newest, keys = data[end:], min(oldest, zigzag(timestamp)), max(newest, zigzag(timestamp)), keys|key
	}
	return Skimmed{base + int64(oldest), base + int64(newest), keys&1 != 0}, len(data) == 0
}

// skimShort is the fast path of skimAny. It handles only records that have no headers and no varint
// longer than two bytes.
func skimShort(b []byte, index uint32) (timestamp, key uint32, end int) {
	if len(b) < shortHead {
		return 0, 0, 0
	}
	head := (*[shortHead]byte)(b)
	length, p := pair(head, 0)
	end = int(p) + int(length>>1)
	timestamp, p = pair(head, p+1)
	offset, p := pair(head, p)
	key, p = pair(head, p)
	at := past(int(p), key)
	if end > len(b) || at > len(b)-shortHead {
		return 0, 0, 0
	}
	value, p := pair((*[shortHead]byte)(b[at:]), 0)
	if length|timestamp|offset|key|value >= 1<<14 || length&1 != 0 || offset != index<<1 || past(at+int(p), value)+1 != end || b[end-1] != 0 {
		return 0, 0, 0
	}
	return timestamp, key, end
}

// leastAlike is the shortest run of similar records for which calling `alike` saves time. After a
// shorter run, Skim does not call `alike` again until the record index reaches the next multiple of
// 64.
const leastAlike = 4

// alike counts the similar records that follow the first record of b, which must be valid and `size`
// bytes long. A record is similar if it has the same timestamp, key length and value length, the next
// offset, and no headers. This takes three comparisons per record. The count stops at limit, which the
// caller must choose so that only the first byte of the offset delta changes.
func alike(b []byte, size int, limit uint32) (n uint32) {
	_, p := small(b, 0)
	_, offsetAt := small(b, p+1)
	_, p = small(b, offsetAt)
	key, keyAt := small(b, p)
	lengthAt := past(keyAt, key)
	value, valueAt := small(b, lengthAt)
	if size < 8 || keyAt > 8 || past(valueAt, value) != size-1 {
		return 0
	}
	// To compare the value length, load the four bytes that end with that field and mask off the rest.
	headMask, lengthMask := uint64(math.MaxUint64)>>(64-8*keyAt), uint32(math.MaxUint32)<<(32-8*(valueAt-lengthAt))
	head, length, step := le.Uint64(b)&headMask, le.Uint32(b[valueAt-4:])&lengthMask, uint64(2)<<(8*offsetAt)
	for b = b[size:]; n < limit && len(b) >= size; b, n = b[size:], n+1 {
		if head += step; le.Uint64(b)&headMask != head || le.Uint32(b[valueAt-4:])&lengthMask != length || b[size-1] != 0 {
			break
		}
	}
	return n
}

// skimAny checks the first record of b. It returns the record's timestamp delta and key length, both
// zigzag encoded, and its end position. end is 0 if the record is damaged or too unusual to skim.
func (it *Iterator) skimAny(b []byte, index uint32) (timestamp, key uint32, end int) {
	length, p := small(b, 0)
	end = p + int(length>>1)
	timestamp, p = small(b, p+1) // after the attributes
	offset, p := small(b, p)
	key, p = small(b, p)
	value, p := small(b, past(p, key))
	if p = past(p, value); length&1 != 0 || offset != index<<1 || p < 0 || p >= end || end > len(b) || !it.skimHeaders(b[p:end]) {
		return 0, 0, 0
	}
	return timestamp, key, end
}

// skimHeaders reports whether b consists of a header count followed by exactly that many headers.
func (it *Iterator) skimHeaders(b []byte) bool {
	count, p := small(b, 0)
	if count&1 != 0 || int64(count>>1)*sizeOfHeader > int64(it.opts.limit()) {
		return false
	}
	for range count >> 1 {
		key, q := small(b, p)
		value, q := small(b, past(q, key))
		if p = past(q, value); key&1 != 0 || p < 0 {
			return false
		}
	}
	return p == len(b)
}

// small reads a varint of up to four bytes at b[p], and returns it still zigzag encoded. On failure,
// the position `next` is so negative that all following reads fail too, so the caller needs only one
// check per record.
func small(b []byte, p int) (u uint32, next int) {
	for shift := uint(0); shift < 28 && uint(p) < uint(len(b)); shift, p = shift+7, p+1 {
		c := uint32(b[p])
		if u |= c & 0x7f << shift; c < 0x80 {
			return u, p + 1
		}
	}
	return 0, math.MinInt32
}

// past returns the position after a field that starts at p and has the given zigzag encoded length. An
// odd length is negative when decoded, and means null.
func past(p int, length uint32) int {
	if length&1 != 0 {
		return p
	}
	return p + int(length>>1)
}
