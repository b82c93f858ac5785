package erasure

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"
)

// keySearch finds any of the chosen keys in bytes without a known structure. Its time depends on the number of
// different lengths, and not on the number of keys.
type keySearch struct {
	keys    map[string]int
	lengths []int         // sorted; without 0, because the empty key would be found anywhere
	begins  [1 << 16]bool // by the first two bytes: whether a key may begin with them
}

func (s *Selection) keySearch() *keySearch {
	if s.search != nil {
		return s.search
	}
	k := &keySearch{keys: s.keys}
	for key := range s.keys {
		switch len(key) {
		case 0:
			continue
		case 1:
			for second := range 256 {
				k.begins[int(key[0])<<8|second] = true
			}
		default:
			k.begins[int(key[0])<<8|int(key[1])] = true
		}
		k.lengths = append(k.lengths, len(key))
	}
	slices.Sort(k.lengths)
	k.lengths = slices.Compact(k.lengths)
	s.search = k
	return k
}

// overlap returns how many bytes two parts must share so that one of them has each key with its length.
func (k *keySearch) overlap() int {
	if len(k.lengths) == 0 {
		return 0
	}
	return k.lengths[len(k.lengths)-1] + binary.MaxVarintLen32
}

// in yields the index of the key at each match, and whether the match follows its length as a record's key does.
func (k *keySearch) in(b []byte) iter.Seq2[int, bool] {
	return func(yield func(int, bool) bool) {
		for i := range b {
			if i+1 < len(b) && !k.begins[int(b[i])<<8|int(b[i+1])] {
				continue
			}
			for _, n := range k.lengths {
				if n > len(b)-i {
					break
				}
				if key, found := k.keys[string(b[i:i+n])]; found && !yield(key, endsWithLength(b[:i], n)) {
					return
				}
			}
		}
	}
}

// endsWithLength reports whether b ends with n as a varint, or as the four bytes of a legacy message.
func endsWithLength(b []byte, n int) bool {
	return bytes.HasSuffix(b, binary.AppendVarint(nil, int64(n))) || bytes.HasSuffix(b, binary.BigEndian.AppendUint32(nil, uint32(n)))
}
