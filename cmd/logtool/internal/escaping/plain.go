package escaping

import "math/bits"

// This file tests eight bytes of text at a time. A mask has the highest bit of each byte that it selects.

const (
	lowBits  = 0x0101010101010101
	highBits = 0x8080808080808080
)

// word returns the first eight bytes of s, the first one lowest.
func word[S string | []byte](s S) uint64 {
	_ = s[7]
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
		uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

// notPlain selects the first byte that is not printable ASCII, and perhaps later ones.
func notPlain(w uint64) uint64 { return ((w - ' '*lowBits) | (w + lowBits) | w) & highBits }

// equalTo selects the bytes that equal c. All bytes must be ASCII.
func equalTo(w uint64, c byte) uint64 { return (highBits - (w ^ uint64(c)*lowBits)) & highBits }

// PlainLen returns the number of bytes of printable ASCII at the start of s.
func PlainLen[S string | []byte](s S) int {
	rest := s
	for ; len(rest) >= 8; rest = rest[8:] {
		if mask := notPlain(word(rest)); mask != 0 {
			return len(s) - len(rest) + bits.TrailingZeros64(mask)/8
		}
	}
	n := len(s) - len(rest)
	for n < len(s) && s[n]-' ' < 0x7f-' ' {
		n++
	}
	return n
}
