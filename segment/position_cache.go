package segment

import (
	"encoding/binary"
	"hash/maphash"
	"strconv"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/seglog/seglog/internal/base/prefetch"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// An ordinary look-up checks the whole batch of its record, and steps over the records before it. The position cache
// (Places) avoids that for index intervals that were looked up before. It stores the position and a CRC-32C
// of each record, and the batch header fields needed to decode the records. A look-up then touches only the record
// itself. That pays only in large or compressed batches, so look-ups offer no others.
//
// Entries are dropped whenever they might become stale. An interval is cached only after its checksums,
// its batch order and all its records are validated. It stays cached only until the segment is closed
// or truncated. A file may also be truncated externally, or a disk may return different bytes, so each
// look-up verifies the record's checksum. If another process may truncate and rewrite the log, the
// batch's CRC field must also equal the cached CRC. Control batches and old message formats are not
// cached. For compressed batches, see position_cache_compressed.go.

// Places is the position cache: it maps offsets to record positions. Any number of segments may
// share it, and it is safe for concurrent use. Look-ups take no lock. When it is full it evicts
// entries that were not used recently.
type Places struct {
	budget int64
	seed   maphash.Seed // see admits
	ids    atomic.Uint64
	table  atomic.Pointer[placeTable] // made on first use

	crowded    atomic.Bool // the last insertion caused an eviction
	nearlyFull atomic.Bool // at most spareBytes are free
	grouped    atomic.Bool // see position_cache_groups.go

	misses [1 << missBits]atomic.Uint64 // see missedAgain

	mayRest bool
	// resting counts the segments that are idle, with their files closed and their mappings kept. See
	// idle_mappings.go.
	resting atomic.Int64
	// restWanted is set when a segment could not keep its mappings because the limit was reached. The
	// next idle segment that is checked then releases its mappings.
	restWanted atomic.Bool

	mu    sync.Mutex // serializes insertions and evictions
	bytes int64      // total size of the cached intervals
	hand  int        // clock hand: the slot at which eviction resumes
}

// placeTable is a set-associative hash table: an interval can be in any of the placeWays slots of
// its group. When a group is full, a larger table replaces this one, up to a size limit.
type placeTable struct {
	slots []atomic.Pointer[interval]
	shift uint
}

const (
	placeWays = 4
	// initialGroupBits is the base-2 logarithm of the initial number of groups.
	initialGroupBits = 4
	// minIntervalBytes is the assumed size of an interval when the table's size limit is computed. It
	// is deliberately too low, so that most groups have a free slot.
	minIntervalBytes = 128
	crowdedOneOf     = 16 // see Remember
	// maxSpared limits how long an eviction pass spares recently used entries. After the pass has
	// visited this many slots, it evicts those entries too. Without this limit, a sweep of the whole
	// table would block other insertions for tens of milliseconds.
	maxSpared = 1024
	// maxIntervalBytes is the maximum size of an interval's table. A larger table, which results from
	// many small records in one batch, is not cached because it would evict too many other entries.
	maxIntervalBytes = 96 << 10
)

// NewPlaces returns a position cache of the given size in bytes. It returns nil, which caches
// nothing, if bytes is not positive, on 32-bit platforms, and where files are not memory-mapped.
func NewPlaces(bytes int64) *Places {
	if bytes <= 0 || strconv.IntSize < 64 || !vfs.MapsFiles { // address space is scarce with 32 bits
		return nil
	}
	return &Places{budget: bytes, seed: maphash.MakeSeed()}
}

// interval is the cache entry for the records between two index entries. Once published it is
// immutable, except for the field `used`. Its table follows it in the same pointer-free allocation, so
// reaching the table needs no indirection, and the garbage collector does not scan the allocation.
type interval struct {
	used atomic.Bool
	known
}

// known is the fixed-size header of an interval, without the table.
type known struct {
	owner  uint64
	rising bool  // timestamps never decrease, and there is no control batch
	wide   bool  // positions take four bytes, not two
	shared bool  // another process may write to the log
	shift  uint8 // the table has one entry for 1<<shift records
	slot   int32 // slot of the index entry that ends the interval

	start, end uint32 // start of the first batch and end of the last
	first      int64  // offset of the first record; entry i is for offset first+i
	newest     int64  // timestamp of the last record, if rising is set

	// The table has one entry per non-empty batch, followed by one per record; see the layout
	// below. The table is empty if look-ups must scan the interval.
	records, batches int32
	copyBytes        int32 // size of the decompressed records after the table, or 0
}

// Layout of an interval's table, with sizes in bytes. Positions are relative to known.start, and
// offsets are relative to known.first.
//
//	batch:   position 4 (top bit: LogAppendTime) | base offset 4 | timestamp 8 | checksum 4
//	record:  position 2 or, if wide, 4; 0 for an offset gap | checksum 4
const (
	placeBatch    = 20
	placeAppended = 1 << 31
)

func newInterval(owner uint64, slot int, shared bool, w *placeWalk) *interval {
	k := known{
		owner: owner, slot: int32(slot), shared: shared, start: uint32(w.start), end: uint32(w.end), first: w.first,
		newest: w.newest, rising: !w.falls, wide: max(w.end-w.start, int64(len(w.copied))) > 1<<16, records: int32(len(w.places)),
	}
	if w.shift > 0 && len(w.places) > 0 {
		k.shift, k.records = w.shift, int32(w.records)
	}
	k.batches, k.copyBytes = int32(len(w.batches)), int32(len(w.copied))
	if k.batches == 0 || k.length() > maxIntervalBytes {
		k.records, k.batches, k.copyBytes = 0, 0, 0
	}
	// Allocate at least one extra byte, so that an empty table does not point into another object.
	memory := make([]uint64, (int(unsafe.Sizeof(interval{}))+k.length()+int(k.copyBytes))/8+1)
	v := (*interval)(unsafe.Pointer(unsafe.SliceData(memory)))
	v.known = k
	v.used.Store(true)
	table := v.table()[:0]
	for i := range int(v.batches) {
		table = w.batches[i].appendTo(table, v.first)
	}
	for i := range v.entries() {
		place := w.places[i]
		if table = le.AppendUint16(table, uint16(place)); v.wide {
			table = le.AppendUint16(table, uint16(place>>16))
		}
		table = le.AppendUint32(table, w.checks[i])
	}
	copy(v.copied(), w.copied)
	return v
}

var (
	le = binary.LittleEndian
	be = binary.BigEndian
)

// table returns the table, which follows v in memory.
func (v *interval) table() []byte {
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(v), unsafe.Sizeof(*v))), v.length())
}

// length returns the size of the table in bytes.
func (k *known) length() int { return k.width()*k.entries() + placeBatch*int(k.batches) }

// entries is the number of positions in the table.
func (k *known) entries() int { return (int(k.records)-1)>>k.shift + 1 }

// width is how many bytes the table has for each record.
func (k *known) width() int {
	if k.wide {
		return 8
	}
	return 6
}

// entry returns the table from the entry of record i on.
func (v *interval) entry(i int) []byte {
	return v.table()[placeBatch*int(v.batches)+v.width()*(i>>v.shift):]
}

// at returns the position of record i relative to start, or 0 if that offset has no record. With groups,
// it is the position of the group.
func (v *interval) at(i int) uint32 {
	b := v.entry(i)
	if v.wide {
		return le.Uint32(b)
	}
	return uint32(le.Uint16(b))
}

// check returns the checksum of record i.
func (v *interval) check(i int) uint32 { return le.Uint32(v.entry(i)[v.width()-4:]) }

// batchOf returns the position, origin and CRC of the last batch that begins at or before `place`, a
// position relative to the start of the interval.
func (v *interval) batchOf(place uint32) (at uint32, o record.Origin, crc uint32) {
	table := v.table()
	low, high := 0, int(v.batches)
	for high-low > 1 {
		if middle := (low + high) / 2; le.Uint32(table[placeBatch*middle:])&^placeAppended <= place {
			low = middle
		} else {
			high = middle
		}
	}
	b := table[placeBatch*low:][:placeBatch]
	at = le.Uint32(b)
	o.BaseOffset = v.first + int64(int32(le.Uint32(b[4:])))
	o.Timestamp, o.AppendTime = int64(le.Uint64(b[8:])), at&placeAppended != 0
	return at &^ placeAppended, o, le.Uint32(b[16:])
}

// size returns the memory that v uses, including an average allocator overhead of one sixteenth.
func (v *interval) size() int64 {
	n := int64(unsafe.Sizeof(*v)) + int64(v.length()) + int64(v.copyBytes)
	return n + n/16
}

// hashOf multiplies the owner and the index slot by constants derived from √2 and the golden ratio. Both
// inputs are sequential numbers, which these constants spread evenly.
func hashOf(owner uint64, slot int) uint64 {
	return owner*0x6a09e667f3bcc909 + uint64(slot)*0x9e3779b97f4a7c15
}

// ways returns the group of hash table slots for an interval.
func (t *placeTable) ways(owner uint64, slot int) []atomic.Pointer[interval] {
	return t.slots[hashOf(owner, slot)>>t.shift*placeWays:][:placeWays]
}

// find returns the cached interval that ends with the index entry number `slot`, or nil. It prefetches the table
// entry of record i, on the guess that the interval is one batch.
func (p *Places) find(owner uint64, slot int, i int64) *interval {
	t := p.table.Load()
	if t == nil || owner == 0 {
		return nil
	}
	ways := t.ways(owner, slot)
	for w := range ways {
		v := ways[w].Load()
		if v == nil {
			continue
		}
		prefetch.Bytes(uintptr(unsafe.Pointer(v))+unsafe.Sizeof(*v)+placeBatch+uintptr(6*i), 1)
		if v.owner == owner && int(v.slot) == slot {
			if !v.used.Load() { // usually set already; avoid dirtying the cache line
				v.used.Store(true)
			}
			return v
		}
	}
	return nil
}

// add inserts v and evicts other intervals as needed.
func (p *Places) add(v *interval) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.table.Load()
	if t == nil {
		t = newPlaceTable(initialGroupBits)
		p.table.Store(t)
	}
	way := t.home(v)
	for way == nil && int64(len(t.slots)) < p.budget/minIntervalBytes {
		t = t.doubled()
		p.table.Store(t)
		way = t.home(v)
	}
	crowded := way == nil
	if crowded {
		way = t.leastUsed(v)
	}
	if (crowded || p.bytes+v.size() > p.budget) && !p.grouped.Load() {
		p.useGroupsLocked(t)
	}
	p.bytes -= forget(way)
	way.Store(v)
	p.bytes += v.size()
	p.crowded.Store(crowded || p.bytes > p.budget)
	p.nearlyFull.Store(p.budget-p.bytes <= spareBytes)
	for n := 0; p.bytes > p.budget && n < 2*len(t.slots); n++ {
		p.hand = (p.hand + 1) % len(t.slots)
		if old := t.slots[p.hand].Load(); old != nil && (!old.used.Swap(false) || n > maxSpared) {
			p.bytes -= forget(&t.slots[p.hand])
		}
	}
}

func forget(way *atomic.Pointer[interval]) int64 {
	if old := way.Swap(nil); old != nil {
		return old.size()
	}
	return 0
}

// home returns the first slot in v's group that either is free or holds an interval with v's key. It
// returns nil if there is no such slot.
func (t *placeTable) home(v *interval) *atomic.Pointer[interval] {
	ways := t.ways(v.owner, int(v.slot))
	for i := range ways {
		if old := ways[i].Load(); old == nil || old.owner == v.owner && old.slot == v.slot {
			return &ways[i]
		}
	}
	return nil
}

// leastUsed returns the slot to evict for v, preferring one that was not used recently.
func (t *placeTable) leastUsed(v *interval) *atomic.Pointer[interval] {
	ways := t.ways(v.owner, int(v.slot))
	way := &ways[v.slot%placeWays]
	for i := range ways {
		if !ways[i].Load().used.Swap(false) {
			way = &ways[i]
		}
	}
	return way
}

func newPlaceTable(bits uint) *placeTable {
	return &placeTable{slots: make([]atomic.Pointer[interval], placeWays<<bits), shift: 64 - bits}
}

// doubled returns a copy of t with twice as many slots. Each group splits in two, so all entries
// fit.
func (t *placeTable) doubled() *placeTable {
	next := newPlaceTable(64 - t.shift + 1)
	for i := range t.slots {
		if v := t.slots[i].Load(); v != nil {
			next.home(v).Store(v)
		}
	}
	return next
}
