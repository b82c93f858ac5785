package record

import "math/bits"

// Records use the varints of Protocol Buffers: seven bits per byte, least significant first, with the
// top bit set on all bytes but the last. Signed numbers are zigzag encoded first, so that small
// negative numbers stay short. A 32-bit number takes at most 5 bytes, and a 64-bit number at most 10.
// The decoders here treat unusual input as Kafka's ByteUtils.java does: they accept an encoding that
// is longer than necessary, and drop bits beyond the width of the number.

const (
	maxVarint  = 5
	maxVarlong = 10
)

// varint reads a 32-bit number at b[p:] and returns it with the position after it. The position is -1
// if b ends too early or the number does not end within five bytes.
func varint(b []byte, p int) (int32, int) {
	if uint(p) < uint(len(b)) {
		if rest := b[p:]; rest[0] < 0x80 {
			return zigzag(uint32(rest[0])), p + 1
		} else if len(rest) > 1 && rest[1] < 0x80 {
			return zigzag(uint32(rest[0]&0x7f) | uint32(rest[1])<<7), p + 2
		}
	}
	return varintSlow(b, p)
}

func varintSlow(b []byte, p int) (int32, int) {
	var u uint32
	for shift := 0; shift < 7*maxVarint; shift += 7 {
		if uint(p) >= uint(len(b)) {
			return 0, -1
		}
		c := b[p]
		p++
		u |= uint32(c&0x7f) << shift
		if c < 0x80 {
			return zigzag(u), p
		}
	}
	return 0, -1
}

func zigzag(u uint32) int32 { return int32(u>>1) ^ -int32(u&1) }

// varlong is like varint, but reads a 64-bit number of up to ten bytes.
func varlong(b []byte, p int) (int64, int) {
	if uint(p) < uint(len(b)) && b[p] < 0x80 {
		return int64(zigzag(uint32(b[p]))), p + 1
	}
	var u uint64
	for shift := 0; shift < 7*maxVarlong; shift += 7 {
		if uint(p) >= uint(len(b)) {
			return 0, -1
		}
		c := b[p]
		p++
		u |= uint64(c&0x7f) << shift
		if c < 0x80 {
			return int64(u>>1) ^ -int64(u&1), p
		}
	}
	return 0, -1
}

// varintFault describes why varint or varlong failed at b[p:]. `most` is the maximum length of the
// encoding.
func varintFault(b []byte, p, most int) string {
	if len(b)-p < most {
		return "is truncated"
	}
	return "is too long for a varint"
}

func appendVarint(dst []byte, v int32) []byte {
	u := uint32(v<<1) ^ uint32(v>>31)
	for u >= 0x80 {
		dst = append(dst, byte(u)|0x80)
		u >>= 7
	}
	return append(dst, byte(u))
}

func appendVarlong(dst []byte, v int64) []byte {
	u := uint64(v<<1) ^ uint64(v>>63)
	for u >= 0x80 {
		dst = append(dst, byte(u)|0x80)
		u >>= 7
	}
	return append(dst, byte(u))
}

// putVarlong writes v at b[p:], which must be large enough, and returns the end position. A 32-bit
// value is encoded exactly as its varint.
func putVarlong(b []byte, p int, v int64) int {
	u := uint64(v<<1) ^ uint64(v>>63)
	for ; u >= 0x80; u >>= 7 {
		b[p] = byte(u) | 0x80
		p++
	}
	b[p] = byte(u)
	return p + 1
}

func sizeVarint(v int32) int {
	return sizeUvarint(uint64(uint32(v<<1) ^ uint32(v>>31)))
}

func sizeVarlong(v int64) int {
	return sizeUvarint(uint64(v<<1) ^ uint64(v>>63))
}

// sizeUvarint returns the encoded size of u, which is ceil(bits/7). It avoids the division by
// multiplying by 9/64, which gives the same result for all 64 bit lengths. Small values have a fast
// path, because they are common and counting bits is slow on AMD processors.
func sizeUvarint(u uint64) int {
	if u < 1<<14 {
		return int(u+2<<14-1<<7) >> 14 // 1 if u < 128, otherwise 2
	}
	return (bits.Len64(u|1)*9 + 64) >> 6
}
