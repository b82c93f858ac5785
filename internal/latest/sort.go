package latest

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/base/workers"
)

// This file sorts rows by their keys. A comparison of two keys would wait for two cache misses, so it is a radix sort on eight
// bytes of each key at a time.

type keyed[V any] struct {
	key string
	row *Row[V]
}

// rank stands for a key while it is sorted. It has no pointer, so moving it costs the garbage collector nothing.
type rank struct {
	word  uint64 // eight bytes of the key, filled up with zeros
	index int
}

const (
	fewKeys  = 32       // are compared
	manyKeys = 16 << 10 // are worth a worker
	deepest  = 64       // keys with a longer common prefix are compared
)

func sortByKey[V any](all []keyed[V]) {
	if len(all) <= fewKeys {
		slices.SortFunc(all, func(a, b keyed[V]) int { return strings.Compare(a.key, b.key) })
		return
	}
	s, ranks := sorter[V](slices.Clone(all)), make([]rank, 2*len(all))
	for i := range all {
		ranks[i].index = i
	}
	s.sortFrom(ranks[:len(all)], ranks[len(all):], 0)
	inParts(len(all), func(from, to int) {
		for i := from; i < to; i++ {
			all[i] = s[ranks[i].index]
		}
	})
}

// inParts calls do for adjacent parts of [0, n), on several goroutines if n is large.
func inParts(n int, do func(from, to int)) {
	if n <= manyKeys {
		do(0, n)
		return
	}
	workers.Each((n+manyKeys-1)/manyKeys, func(i int) { do(i*manyKeys, min((i+1)*manyKeys, n)) })
}

// sorter has the keys in their first order.
type sorter[V any] []keyed[V]

// sortFrom sorts keys that begin with the same `depth` bytes. It overwrites `spare`, which is as long as ranks.
func (s sorter[V]) sortFrom(ranks, spare []rank, depth int) {
	if depth >= deepest {
		s.compare(ranks)
		return
	}
	inParts(len(ranks), func(from, to int) {
		for i := from; i < to; i++ {
			key := s[ranks[i].index].key
			var word [8]byte
			if key = key[min(depth, len(key)):]; len(key) >= len(word) {
				word = [8]byte([]byte(key[:8]))
			} else {
				copy(word[:], key)
			}
			ranks[i].word = binary.BigEndian.Uint64(word[:])
		}
	})
	s.sortWords(ranks, spare, depth)
}

// sortWords is like sortFrom, once the ranks have their words. It splits them by the first eight bits from where they differ.
func (s sorter[V]) sortWords(ranks, spare []rank, depth int) {
	if len(ranks) <= fewKeys {
		s.compare(ranks)
		return
	}
	differ := uint64(0)
	for _, r := range ranks {
		differ |= r.word ^ ranks[0].word
	}
	if differ == 0 {
		s.sortFrom(ranks, spare, depth+8)
		return
	}
	shift := max(bits.Len64(differ)-8, 0)
	ends := split(ranks, spare, shift)
	if len(ranks) > manyKeys {
		ends := ends // only this copy is allocated
		workers.Each(len(ends)-1, func(i int) { s.sortWords(ranks[ends[i]:ends[i+1]], spare[ends[i]:ends[i+1]], depth) })
		return
	}
	for i := range len(ends) - 1 {
		if from, to := ends[i], ends[i+1]; to-from > 1 {
			s.sortWords(ranks[from:to], spare[from:to], depth)
		}
	}
}

// split orders the ranks by the eight bits of their words above `shift`. Those with the value i are then at [ends[i], ends[i+1]).
func split(ranks, spare []rank, shift int) (ends [257]int) {
	for _, r := range ranks {
		ends[int(uint8(r.word>>shift))+1]++
	}
	for i := 1; i < len(ends); i++ {
		ends[i] += ends[i-1]
	}
	next := ends
	for _, r := range ranks {
		at := &next[uint8(r.word>>shift)]
		spare[*at] = r
		*at++
	}
	copy(ranks, spare)
	return ends
}

func (s sorter[V]) compare(ranks []rank) {
	slices.SortFunc(ranks, func(a, b rank) int {
		switch {
		case a.word < b.word:
			return -1
		case a.word > b.word:
			return 1
		}
		return strings.Compare(s[a.index].key, s[b.index].key)
	})
}
