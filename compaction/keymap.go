package compaction

import (
	"hash/maphash"
	"math/bits"
	"unsafe"
)

// KeyMap maps keys to their last offset, within a memory limit that is set at creation. It is Kafka's
// SkimpyOffsetMap: an open-addressing table of 24-byte slots that stores a 16-byte hash of each key
// instead of the key.
//
// Two keys with the same hash would be treated as one, and one of them lost. The hash consists of two
// 64-bit hash/maphash values with independent seeds. Each map and each Clear draws new seeds, so an
// attacker cannot search for collisions, and a collision does not repeat. For n keys the chance of any
// collision is below n*n/2^129: 4 in 10^26 for the five million keys of a 128 MiB map. Kafka does not
// compare keys either; it uses MD5, for which collisions can be constructed.
//
// Memory latency dominates a look-up, so the table is no larger than its keys need. It starts small
// and doubles within its allocation, of which the OS commits only the touched pages.
//
// It is not safe for concurrent use.
type KeyMap struct {
	slots []slot // one slot for each key that the map can hold
	// homes is the number of slots that hashes map to directly. If a hash's home slot is taken, the
	// hash goes into the next free slot, whose index may be >= homes.
	homes  int
	used   int // all slots at index >= used are empty
	seeds  [2]maphash.Seed
	len    int
	latest int64
	warm   int64 // see touch

	replaced replaced
}

type slot struct {
	hash keyHash
	// place is the offset + 1; 0 in a slot that is empty.
	place int64
}

// keyHash is the 128-bit hash that the map stores in place of a key.
type keyHash [2]uint64

// SlotBytes is how much memory each key of a KeyMap takes.
const SlotBytes = int64(unsafe.Sizeof(slot{}))

// fewHomes is the approximate initial value of KeyMap.homes, unless the map has fewer slots. A table
// of this size fits in any processor's fastest caches.
const fewHomes = 1024

// NewKeyMap returns an empty map for at most slots keys. Fill it to 90% or less: probing is slow above
// that.
func NewKeyMap(slots int) *KeyMap {
	m := &KeyMap{slots: make([]slot, max(1, slots))}
	m.Clear()
	return m
}

// Clear forgets every key and the latest offset.
func (m *KeyMap) Clear() {
	clear(m.slots[:m.used])
	m.seeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}
	m.len, m.used, m.latest = 0, 0, -1
	m.replaced.disable()
	m.homes = len(m.slots)
	for m.homes > fewHomes {
		m.homes = (m.homes + 1) / 2
	}
}

// Put sets the offset of key, and Latest, to offset. It returns false and changes nothing if the key
// is new and the map is full. It does not retain key.
func (m *KeyMap) Put(key []byte, offset int64) bool {
	return len(m.slots) > 0 && m.put(m.hash(key), offset)
}

func (m *KeyMap) put(h keyHash, offset int64) bool {
	i := m.find(h)
	if i < 0 {
		return false
	}
	if m.slots[i].place == 0 {
		if m.len >= m.homes-m.homes*3/8 && m.homes < len(m.slots) {
			m.grow()
			i = m.find(h)
		}
		m.slots[i].hash = h
		m.used = max(m.used, i+1)
		m.len++
	} else {
		m.replaced.add(m.slots[i].place - 1)
	}
	if offset <= m.latest { // in a malformed batch, an offset may not identify one record
		m.replaced.disable()
	}
	m.slots[i].place = offset + 1
	m.latest = offset
	return true
}

// Get returns the offset of key, or -1 if the key is not in the map. It probes each slot at most once,
// and about five slots on average when the map is 90% full.
func (m *KeyMap) Get(key []byte) int64 {
	if len(m.slots) == 0 {
		return -1
	}
	return m.get(m.hash(key))
}

func (m *KeyMap) get(h keyHash) int64 {
	i := m.find(h)
	if i < 0 {
		return -1
	}
	return m.slots[i].place - 1
}

// find returns the index of the slot that holds h, or of the empty slot where h belongs, or -1 if
// there is neither.
func (m *KeyMap) find(h keyHash) int {
	first := home(h, m.homes)
	for i := first; i < len(m.slots); i++ {
		if s := &m.slots[i]; s.place == 0 || s.hash == h {
			return i
		}
	}
	for i := range m.slots[:first] {
		if s := &m.slots[i]; s.place == 0 || s.hash == h {
			return i
		}
	}
	return -1
}

// home maps hashes evenly to slots, and preserves their order.
func home(h keyHash, homes int) int {
	high, _ := bits.Mul64(h[0], uint64(homes))
	return int(high)
}

// grow doubles m.homes and rehashes in place. Because the function `home` preserves order, nearly all
// entries move to a higher index. Entries are moved from last to first, so each entry probes only
// slots that were already rehashed. The few entries that cannot be placed this way are reinserted at
// the end.
func (m *KeyMap) grow() {
	m.homes = min(2*m.homes, len(m.slots))
	var late []slot
	for i := m.used - 1; i >= 0; i-- {
		s := m.slots[i]
		if s.place == 0 {
			continue
		}
		m.slots[i] = slot{}
		to := home(s.hash, m.homes)
		for to >= i && to < len(m.slots) && m.slots[to].place != 0 {
			to++
		}
		if to < i || to == len(m.slots) {
			late = append(late, s)
			continue
		}
		m.slots[to] = s
		m.used = max(m.used, to+1)
	}
	for _, s := range late {
		to := m.find(s.hash)
		m.slots[to] = s
		m.used = max(m.used, to+1)
	}
}

// touch prefetches the home slots of hashes before get or put is called for them. The loads are
// independent, so their cache misses overlap.
func (m *KeyMap) touch(hashes []keyHash) {
	sum := int64(0)
	for _, h := range hashes {
		sum += m.slots[home(h, m.homes)].place
	}
	m.warm = sum // keeps the compiler from removing the loop
}

func (m *KeyMap) hash(key []byte) keyHash {
	return keyHash{maphash.Bytes(m.seeds[0], key), maphash.Bytes(m.seeds[1], key)}
}

// Latest returns the offset up to which the map holds every key, or -1.
func (m *KeyMap) Latest() int64 { return m.latest }

// SetLatest sets Latest to offset. The caller guarantees that every key up to offset has been put.
func (m *KeyMap) SetLatest(offset int64) { m.latest = offset }

// Len returns the number of keys.
func (m *KeyMap) Len() int { return m.len }

// Cap is the number of keys that fit.
func (m *KeyMap) Cap() int { return len(m.slots) }
