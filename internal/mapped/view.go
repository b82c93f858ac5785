package mapped

import (
	"encoding/binary"
	"math/bits"
	"runtime/debug"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/cpu"
)

// warmBytes is how much of the end of a table Floor looks at first.
const warmBytes = 8192

// wordSize is the unit of atomic reads and writes.
const wordSize = 4

// Field is a signed big-endian integer in an entry.
type Field struct {
	At   int // byte in the entry, a multiple of 4
	Size int // 4 or 8
}

// decode returns the field of an entry in ordinary memory.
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
}

// Read calls f with the current entries. If a truncation runs concurrently, f may have seen
// garbage, so Read calls it again. The result of the last call is valid if Read returns nil. The
// view must not outlive f. Neither Read nor f as a function literal allocates.
//
// Read returns a *FaultError if the mapping faults, which interrupts f at any point. After an
// earlier fault it does not call f.
func (t *Table) Read(f func(View)) (err error) {
	if err := t.firstFault(); err != nil {
		return err
	}
	// This duplicates guarded, because calling it would double the cost.
	defer t.catch(debug.SetPanicOnFault(true), &err)
	for {
		// Load cuts first: a reader that sees its new value also sees the lowered count.
		cuts := t.cuts.Load()
		f(t.view())
		if t.cuts.Load() == cuts {
			return nil
		}
	}
}

func (t *Table) view() View {
	count := t.Len() // load first: a copy grows before the count does
	return View{Len: count, bytes: t.memory(), size: t.layout.EntrySize}
}

// Int returns a field of the entry in slot.
func (v *View) Int(slot int, f Field) int64 {
	b := v.bytes[slot*v.size+f.At:]
	high := loadWord(b)
	if f.Size == wordSize {
		return int64(int32(high))
	}
	return int64(high)<<32 | int64(loadWord(b[wordSize:]))
}

// Floor returns the last slot whose field is at or below target, or -1. The
// field must not decrease from slot to slot; if it does, the slot returned is
// some slot at or below target.
//
// The search starts with the slot 8 KiB before the end and stays in that part
// if it can. Consumers and replicas read near the end, so their searches touch
// the same two or three pages each time, and those stay in memory: a plain
// binary search would touch pages all over the file, another set whenever it
// has grown by a page. The idea is Kafka's (AbstractIndex.java), the answers
// are those of a plain search.
func (v *View) Floor(f Field, target int64) int {
	low, high := -1, v.Len // field(low) <= target < field(high)
	if warm := v.Len - 1 - warmBytes/v.size; warm > 0 {
		if v.Int(warm, f) <= target {
			low = warm
		} else {
			high = warm
		}
	}
	if high-low > 8*near {
		low, high = v.narrow(f, target, low, high)
	}
	for high-low > 1 {
		middle := int(uint(low+high) / 2)
		if v.Int(middle, f) <= target {
			low = middle
		} else {
			high = middle
		}
	}
	return low
}

// near is the initial distance, in slots, at which narrow probes around its guess.
const near = 4

// narrow shrinks the search range by linear interpolation, since offsets and timestamps mostly rise
// evenly. It probes on both sides of the estimated slot, and multiplies the distance by eight until
// the probes enclose the target.
func (v *View) narrow(f Field, target int64, low, high int) (int, int) {
	first, last := max(low, 0), high-1
	from, to := float64(v.Int(first, f)), float64(v.Int(last, f))
	guess := first
	if part := (float64(target) - from) / (to - from); part > 0 && part < 1 {
		guess += int(part * float64(last-first))
	}
	for w := near; high-low > 2*w; w *= 8 {
		low, high = v.bound(f, target, low, high, guess-w)
		low, high = v.bound(f, target, low, high, guess+w)
	}
	return low, high
}

// bound probes slot, if it lies between low and high, and returns the narrowed range.
func (v *View) bound(f Field, target int64, low, high, slot int) (int, int) {
	switch {
	case slot <= low || slot >= high:
	case v.Int(slot, f) <= target:
		low = slot
	default:
		high = slot
	}
	return low, high
}

// Below returns how many entries at the front have a field below target.
func (v *View) Below(f Field, target int64) int {
	if target < 0 {
		return 0 // no field of a sound entry is negative
	}
	return v.Floor(f, target-1) + 1
}

// loadWord and storeWord are atomic. A reader that races with TruncateTo and Append sees whole
// words, old or new, in the order they were written, until Read detects the truncation. On common
// processors this costs nothing.
func loadWord(b []byte) uint32 {
	return bigEndian(atomic.LoadUint32((*uint32)(unsafe.Pointer((*[wordSize]byte)(b)))))
}

func storeWord(b []byte, word uint32) {
	atomic.StoreUint32((*uint32)(unsafe.Pointer((*[wordSize]byte)(b))), bigEndian(word))
}

// bigEndian converts between the processor's order and the file's.
func bigEndian(word uint32) uint32 {
	if cpu.IsBigEndian {
		return word
	}
	return bits.ReverseBytes32(word)
}
