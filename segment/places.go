package segment

import (
	"encoding/binary"
	"strconv"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/seglog/seglog/internal/prefetch"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// A sparse index says in which few kilobytes a record is. To find it there, the
// batches and records before it have to be walked over, each of which says where the
// next one begins: one cache miss after another. Places remembers for the index
// intervals that were looked at where their records are, two to six bytes for each, and
// what their batches say of them: so that of the log only the record itself is touched.
//
// What it says is true because it is forgotten when it might not be: an interval is
// remembered after the checksums, the order of its batches and all records in it were
// found right, for as long as the files of its segment stay open and are not
// truncated. And since someone else may cut a file, or a disk give back other bytes
// than the first time, each look-up checks what it finds: the checksum of the batch if
// the record is alone in it, else two bytes of one of its own. Where another process may
// truncate the log and write others there, the checksum that the batch has has to be the
// one it had as well. Batches that are compressed, control batches and those of old formats
// are not remembered. A look-up that finds nothing here walks.
//
// Large pages for this memory gain less than the noise, and the kernel has none for a mapped
// file that is written to.

// Places is memory for where records are, shared by any number of segments and safe
// for concurrent use. Look-ups take no lock. When it is full it forgets what was not
// used lately.
type Places struct {
	budget int64
	ids    atomic.Uint64
	table  atomic.Pointer[placeTable] // made on first use

	crowded atomic.Bool // something was forgotten for what was remembered last

	mayRest    bool
	resting    atomic.Int64 // segments; see rest.go
	restWanted atomic.Bool  // one found no room to rest, so an idle one is to make room

	mu    sync.Mutex // held while something is added
	bytes int64      // of all intervals
	hand  int        // where to go on looking for something to forget
}

// placeTable is a hash table: an interval is in one of placeWays slots, or nowhere. A larger
// one takes its place when there is no room for an interval, up to a size.
type placeTable struct {
	slots []atomic.Pointer[interval]
	shift uint
}

const (
	placeWays = 4
	// leastBits is how many groups a table has at first, as a power of two.
	leastBits = 4
	// leastInterval is less than what an interval takes, so that most groups have room.
	leastInterval = 128
	crowdedOneOf  = 16 // see Remember
	// mostSpared is how many slots are passed over at once where all have been in use: going
	// round all of them would hold up others for tens of milliseconds.
	mostSpared = 1024
	// An interval larger than this, of many small records in one batch, would push
	// out too much.
	mostInterval = 64 << 10
)

// NewPlaces returns memory of so many bytes; nil, which remembers nothing, for none.
func NewPlaces(bytes int64) *Places {
	if bytes <= 0 || strconv.IntSize < 64 || !vfs.MapsFiles { // address space is scarce with 32 bits
		return nil
	}
	return &Places{budget: bytes}
}

// interval is what is known of the records between two entries of an index. It is
// not changed once others see it, except for used. Its table lies behind it in one piece
// of memory, which has no pointers in it: to go from one to the other costs nothing, and
// the garbage collector does not look at either.
type interval struct {
	used atomic.Bool
	known
}

// known is an interval without its table.
type known struct {
	owner  uint64
	rising bool  // timestamps do from record to record, and there is no control batch
	wide   bool  // positions take four bytes, not two
	shared bool  // another process may write to the log
	slot   int32 // of the index entry it ends with

	start, end uint32 // positions of its first batch and behind its last one
	first      int64  // offset of the first record; those of the others follow
	newest     int64  // the timestamp of the last one, if they rise

	// The table has an entry for each record, and behind them one for each batch that has
	// records; see the constants below. There are no batches, and no checks of records, if
	// each batch has one record; and nothing at all where one has to walk.
	records, batches int32
}

// Of the table of an interval. Positions are counted from its start, and offsets from its
// first.
//
//	record:  position 2 or, if wide, 4; 0 where there is none | check 2, if there are batches
//	batch:   position 4 (highest bit: of append time) | base offset 4 | timestamp 8 | checksum 4
const (
	placeBatch    = 20
	placeAppended = 1 << 31
)

func newInterval(owner uint64, slot int, shared bool, w *placeWalk) *interval {
	k := known{
		owner: owner, slot: int32(slot), shared: shared, start: uint32(w.start), end: uint32(w.end), first: w.first,
		newest: w.newest, rising: !w.falls, wide: w.end-w.start > 1<<16, records: int32(len(w.places)),
	}
	if len(w.batches) < w.records {
		k.batches = int32(len(w.batches))
	}
	if k.length() > mostInterval {
		k.records, k.batches = 0, 0
	}
	// With a byte or more to spare, lest an empty table begin in other memory.
	memory := make([]uint64, (int(unsafe.Sizeof(interval{}))+k.length())/8+1)
	v := (*interval)(unsafe.Pointer(unsafe.SliceData(memory)))
	v.known = k
	v.used.Store(true)
	table := v.table()[:0]
	for i := range int(v.records) {
		place := w.places[i]
		if table = le.AppendUint16(table, uint16(place)); v.wide {
			table = le.AppendUint16(table, uint16(place>>16))
		}
		if v.batches > 0 {
			table = le.AppendUint16(table, w.checks[i])
		}
	}
	for i := range int(v.batches) {
		table = w.batches[i].appendTo(table, v.first)
	}
	return v
}

var (
	le = binary.LittleEndian
	be = binary.BigEndian
)

// table is the memory behind v.
func (v *interval) table() []byte {
	return unsafe.Slice((*byte)(unsafe.Add(unsafe.Pointer(v), unsafe.Sizeof(*v))), v.length())
}

// length is how large the table is.
func (k *known) length() int { return k.width()*int(k.records) + placeBatch*int(k.batches) }

// width is how many bytes the table has for each record.
func (k *known) width() int {
	switch {
	case k.batches > 0 && k.wide:
		return 6
	case k.batches > 0 || k.wide:
		return 4
	}
	return 2
}

// at is where the record at place i is, counted from start; 0 if there is none.
func (v *interval) at(i int) uint32 {
	b := v.table()[v.width()*i:]
	if v.wide {
		return le.Uint32(b)
	}
	return uint32(le.Uint16(b))
}

// check is that of the record at place i, if there are batches.
func (v *interval) check(i int) uint16 { return le.Uint16(v.table()[v.width()*(i+1)-2:]) }

// batchOf returns the last batch that begins at or below place, if there are batches, and
// its checksum.
func (v *interval) batchOf(place uint32) (at uint32, o record.Origin, crc uint32) {
	table := v.table()[v.width()*int(v.records):]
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

// size is how much memory v takes, with the sixteenth that is lost on average.
func (v *interval) size() int64 {
	n := int64(unsafe.Sizeof(*v)) + int64(v.length())
	return n + n/16
}

// Owners and slots both count up. Multiples of √2 and of the golden ratio spread such numbers evenly.
func (t *placeTable) ways(owner uint64, slot int) []atomic.Pointer[interval] {
	h := (owner*0x6a09e667f3bcc909 + uint64(slot)*0x9e3779b97f4a7c15) >> t.shift
	return t.slots[h*placeWays:][:placeWays]
}

// find returns what is known of the interval that ends with an entry of an index. i is
// where in it the caller will look: that part of the table is asked for at once, not only
// when the beginning of v has come from memory. It is where most tables have it.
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
		prefetch.Bytes(uintptr(unsafe.Pointer(v))+unsafe.Sizeof(*v)+uintptr(4*i), 1)
		if v.owner == owner && int(v.slot) == slot {
			if !v.used.Load() { // most find it set, and leave the cache line alone
				v.used.Store(true)
			}
			return v
		}
	}
	return nil
}

// add remembers v in place of something else.
func (p *Places) add(v *interval) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.table.Load()
	if t == nil {
		t = newPlaceTable(leastBits)
		p.table.Store(t)
	}
	way := t.home(v)
	for way == nil && int64(len(t.slots)) < p.budget/leastInterval {
		t = t.doubled()
		p.table.Store(t)
		way = t.home(v)
	}
	crowded := way == nil
	if crowded {
		way = t.leastUsed(v)
	}
	p.bytes -= forget(way)
	way.Store(v)
	p.bytes += v.size()
	p.crowded.Store(crowded || p.bytes > p.budget)
	for n := 0; p.bytes > p.budget && n < 2*len(t.slots); n++ {
		p.hand = (p.hand + 1) % len(t.slots)
		if old := t.slots[p.hand].Load(); old != nil && (!old.used.Swap(false) || n > mostSpared) {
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

// home returns the slot that v has or may have; nil if others have all of them.
func (t *placeTable) home(v *interval) *atomic.Pointer[interval] {
	ways := t.ways(v.owner, int(v.slot))
	for i := range ways {
		if old := ways[i].Load(); old == nil || old.owner == v.owner && old.slot == v.slot {
			return &ways[i]
		}
	}
	return nil
}

// leastUsed returns the slot of another interval for v, of one that was not used lately if
// there is any.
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

// doubled returns a table of twice the size with what t has. Each group becomes two, so that
// all have room.
func (t *placeTable) doubled() *placeTable {
	next := newPlaceTable(64 - t.shift + 1)
	for i := range t.slots {
		if v := t.slots[i].Load(); v != nil {
			next.home(v).Store(v)
		}
	}
	return next
}
