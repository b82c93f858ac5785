package mapped

import (
	"encoding/binary"
	"math/bits"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/cpu"
)

// warmBytes is the size of the "warm" section at the end of a table, which Floor searches first.
const warmBytes = 8192

// wordSize is the unit of atomic reads and writes.
const wordSize = 4

// Field is a signed big-endian integer in an entry.
type Field struct {
	At   int // the byte offset within the entry, a multiple of 4
	Size int // 4 or 8
}

// decode returns the value of the field f in entry, which must not be mapped memory.
func (f Field) decode(entry []byte) int64 {
	if f.Size == wordSize {
		return int64(int32(binary.BigEndian.Uint32(entry[f.At:])))
	}
	return int64(binary.BigEndian.Uint64(entry[f.At:]))
}

// View is one reader's snapshot of a table. It does not include entries appended later. See Read.
type View struct {
	Len   int // number of entries
	bytes []byte
	size  int

	probes *probed // nil, except in Probes
}

// Read calls f with a view of the current entries. If a truncation runs concurrently, f may have seen
// garbage, so Read calls f again. If Read returns nil, the result of the last call to f is valid. The
// view must not be used after f returns. Read does not allocate, even if f is a function literal.
//
// If the mapping faults, f is interrupted at that point and Read returns a *FaultError. If the table
// is already faulted, Read returns the error without calling f.
func (t *Table) Read(f func(View)) (err error) {
	if err := t.firstFault(); err != nil {
		return err
	}
	// This code duplicates the method guarded, because calling that method would double the cost of
	// Read.
	defer t.catch(debug.SetPanicOnFault(true), &err)
	for {
		// Load cuts before count, so that a reader that sees the new cuts also sees the lowered count.
		cuts := t.cuts.Load()
		f(t.view())
		if t.cuts.Load() == cuts {
			return nil
		}
	}
}

func (t *Table) view() View {
	count := t.Len() // load the count before the memory, because the copy grows before the count does
	return View{Len: count, bytes: t.memory(), size: t.layout.EntrySize}
}

// Int returns a field of the entry in slot.
func (v *View) Int(slot int, f Field) int64 { return load(v.bytes[slot*v.size+f.At:], f) }

// load returns the field f, which is at the start of b.
func load(b []byte, f Field) int64 {
	high := loadWord(b)
	if f.Size == wordSize {
		return int64(int32(high))
	}
	return int64(high)<<32 | int64(loadWord(b[wordSize:]))
}

// Floor returns the last slot whose field f is <= target, or -1 if there is none. The field must not
// decrease from slot to slot. If it does, Floor returns a slot whose field is <= target, but not
// necessarily the last such slot.
//
// Floor first probes the slot 8 KiB before the end, and searches only that warm section if the target
// lies in it. Consumers and replicas read near the end of the log, so their searches touch the same
// two or three pages each time, and those pages stay in memory. A plain binary search would touch
// pages all over the file, and a different set of pages whenever the file grew by a page. The idea
// comes from Kafka (AbstractIndex.java). The results are the same as those of a plain binary search.
func (v *View) Floor(f Field, target int64) int {
	low, high := -1, v.Len // field(low) <= target < field(high)
	if warm := v.Len - 1 - warmBytes/v.size; warm > 0 {
		v.probes.note(warm * v.size)
		if v.Int(warm, f) <= target {
			low = warm
		} else {
			high = warm
		}
	}
	if high-low == 1 {
		return low
	}
	return v.bisect(f, target, low, high-low)
}

// bisect is the binary search of Floor. The answer is one of the n slots from low on.
//
// No branch depends on a key, because the processor would guess half of them wrong. For the same reason the number of
// steps depends only on n: each one keeps the larger half, rounded up. Each also loads both keys that the next step may
// compare, so that it waits for memory during this one.
func (v *View) bisect(f Field, target int64, low, n int) int {
	size, wide, probes := v.size, f.Size != wordSize, v.probes
	keys := unsafe.Pointer(unsafe.SliceData(v.bytes[f.At : (low+n)*size])) // the only check of the bounds
	at := low * size
	for step := n >> 1 * size; n > 1; {
		n -= n >> 1
		next := n >> 1 * size
		if n > nearSlots {
			wordAt(keys, at+next)
			wordAt(keys, at+step+next)
		}
		key := int64(int32(bigEndian(wordAt(keys, at+step))))
		if wide {
			key = key<<32 | int64(bigEndian(wordAt(keys, at+step+wordSize)))
		}
		probes.note(at + step)
		right := 0
		if key <= target {
			right = 1
		}
		at += step & -right // the compiler would make a branch of `if`, because an address depends on the result
		step = next
	}
	return at / size
}

// nearSlots is about how many slots share a cache line.
const nearSlots = 8

func wordAt(keys unsafe.Pointer, at int) uint32 {
	return atomic.LoadUint32((*uint32)(unsafe.Add(keys, at)))
}

// Probe is an entry that a search has compared.
type Probe struct {
	Slot int
	Key  int64
}

// Probes searches an index for a key, as Floor does, and returns the entries that the search has compared, each once.
func Probes(x Indexed, target int64) (probes []Probe) {
	t := x.entries()
	_ = t.Read(func(v View) { // a faulted table has no entries to compare
		probes, v.probes = nil, new(probed)
		v.Floor(t.layout.Key, target)
		for _, at := range v.probes.at[:v.probes.n] {
			if p := (Probe{at / v.size, v.Int(at/v.size, t.layout.Key)}); !slices.Contains(probes, p) {
				probes = append(probes, p)
			}
		}
	})
	return probes
}

// probed has the positions of the entries that a search has compared. A table has fewer than 1<<30 entries.
type probed struct {
	at [32]int
	n  uint
}

// note calls nothing, so that the variables of the search stay in registers. p may be nil.
func (p *probed) note(at int) {
	if p != nil {
		p.at[p.n%32] = at
		p.n++
	}
}

// Below returns the number of leading entries whose field f is < target.
func (v *View) Below(f Field, target int64) int {
	if target < 0 {
		return 0 // a valid entry has no negative field
	}
	return v.Floor(f, target-1) + 1
}

// loadWord and storeWord are atomic. Read detects a concurrent truncation only afterwards, so a reader
// can race with TruncateTo and Append. Atomic access ensures that such a reader sees each word either
// old or new, and sees the writes in order. On common processors this costs nothing extra.
func loadWord(b []byte) uint32 {
	return bigEndian(atomic.LoadUint32((*uint32)(unsafe.Pointer((*[wordSize]byte)(b)))))
}

func storeWord(b []byte, word uint32) {
	atomic.StoreUint32((*uint32)(unsafe.Pointer((*[wordSize]byte)(b))), bigEndian(word))
}

// bigEndian converts between the processor's byte order and the file's big-endian order.
func bigEndian(word uint32) uint32 {
	if cpu.IsBigEndian {
		return word
	}
	return bits.ReverseBytes32(word)
}
