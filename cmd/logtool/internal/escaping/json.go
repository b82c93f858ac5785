// Package escaping finds the bytes of a text that need escaping, and writes JSON strings that are safe on a terminal.
package escaping

import (
	"encoding/binary"
	"slices"
	"unicode"
	"unicode/utf8"
)

const hexDigits = "0123456789abcdef"

// unescaped has the bytes that stand for themselves in a JSON string.
var unescaped = func() (is [256]bool) {
	for c := ' '; c < 0x7f; c++ {
		is[c] = c != '"' && c != '\\'
	}
	return is
}()

// AppendJSON appends s as a JSON string. What is not UTF-8 becomes U+FFFD.
func AppendJSON[S string | []byte](dst []byte, s S) []byte {
	return append(AppendJSONText(append(dst, '"'), s), '"')
}

// AppendJSONText is AppendJSON without the quotes.
func AppendJSONText[S string | []byte](dst []byte, s S) []byte {
	for i := 0; i < len(s); {
		if len(s)-i >= 16 && notPlain(word(s[i:])) == 0 {
			var n int
			dst, n = appendPlainWords(dst, s[i:])
			i += n
		}
		plain := i
		for i < len(s) {
			if unescaped[s[i]] {
				i++
				continue
			}
			r, size := utf8.DecodeRune([]byte(s[i:min(i+utf8.UTFMax, len(s))]))
			if size == 1 || isForTerminal(r) {
				break
			}
			i += size
		}
		dst = append(dst, s[plain:i]...)
		if i == len(s) {
			break
		}
		r, size := utf8.DecodeRune([]byte(s[i:min(i+utf8.UTFMax, len(s))]))
		i += size
		switch r {
		case utf8.RuneError:
			dst = utf8.AppendRune(dst, r)
		case '"', '\\':
			dst = append(dst, '\\', byte(r))
		case '\n':
			dst = append(dst, '\\', 'n')
		case '\r':
			dst = append(dst, '\\', 'r')
		case '\t':
			dst = append(dst, '\\', 't')
		default:
			dst = append(dst, '\\', 'u', hexDigits[r>>12], hexDigits[r>>8&15], hexDigits[r>>4&15], hexDigits[r&15])
		}
	}
	return dst
}

// AppendJSONRune is AppendJSONText for one character.
func AppendJSONRune(dst []byte, r rune) []byte {
	if r < utf8.RuneSelf && unescaped[r] || !isForTerminal(r) {
		return utf8.AppendRune(dst, r)
	}
	return AppendJSONText(dst, string(r))
}

// isForTerminal reports whether a terminal would interpret a character beyond ASCII.
func isForTerminal(r rune) bool {
	return r < 0xa0 || r>>8 == 0x20 && unicode.Is(unicode.Bidi_Control, r)
}

// appendPlainWords is AppendJSONText for as long as s has eight more bytes of printable ASCII. It returns how many bytes
// it has taken. It has no branch for each quote, because a processor cannot predict them in values that are JSON.
func appendPlainWords[S string | []byte](dst []byte, s S) ([]byte, int) {
	i, end := 0, len(dst)
	dst = slices.Grow(dst, 2*len(s))[:end+2*len(s)]
	for ; i+8 <= len(s); i += 8 {
		in := s[i : i+8]
		w := word(in)
		if notPlain(w) != 0 {
			break
		}
		// Each byte moves right by the number of escapes up to it, and leaves backslashes in the gaps.
		escaped := (equalTo(w, '"') | equalTo(w, '\\')) >> 7
		to := escaped*lowBits + 0x0706050403020100
		out := (*[16]byte)(dst[end : end+16])
		end += int(to>>56) + 1
		if escaped == 0 {
			binary.LittleEndian.PutUint64(out[:], w)
			continue
		}
		binary.LittleEndian.PutUint64(out[:], '\\'*lowBits)
		binary.LittleEndian.PutUint64(out[8:], '\\'*lowBits)
		out[to&15] = in[0]
		out[to>>8&15] = in[1]
		out[to>>16&15] = in[2]
		out[to>>24&15] = in[3]
		out[to>>32&15] = in[4]
		out[to>>40&15] = in[5]
		out[to>>48&15] = in[6]
		out[to>>56&15] = in[7]
	}
	return dst[:end], i
}
