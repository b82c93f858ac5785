package vfs

import (
	"container/list"
	"math"
	"runtime"
	"sync"
	"time"
	"weak"
)

// Some mappings only make reads faster: those of log files and key indexes, and those that idle segments keep. This
// file is their one owner in the process. It keeps them within a budget, and takes them back when another mapping or
// the Go heap may need their room. A reader that gets no Lease uses pread.

// MapBudget is an amount of such mappings.
type MapBudget struct {
	Bytes int64 // of address space
	Count int
}

// defaultMapBytes needs 16 MiB of page tables if every page is read.
const defaultMapBytes = 8 << 30

// DefaultMapBudget leaves five eighths of the process's mappings to the open segments and the program.
func DefaultMapBudget() MapBudget { return MapBudget{defaultMapBytes, min(MapLimit()*3/8, 1<<16)} }

// Lease is a part of the budget.
type Lease struct {
	size    MapBudget
	evict   func(evenIfUsed bool)
	place   *list.Element // in owner.leases; nil after Release
	cleanup runtime.Cleanup
}

var owner struct {
	sync.Mutex
	budget *MapBudget // nil means the default
	used   MapBudget
	leases list.List // the first is the next to be asked for its room

	crowded  bool  // the process was close to its limit on mappings when they were last counted
	countAt  int64 // they are counted again when mapped.count reaches this number, or after recountAfter refusals
	refusals int
	staleAt  time.Time // the next mmap after this time counts them too, because the program may have made mappings of its own
}

// Reserve returns a lease for the mappings of holder, or nil if there is no room. It may ask other holders to give up
// mappings that they have not used since they were last asked.
//
// evict unmaps and calls Release, or does nothing. It must not block, because its caller may hold any lock. A holder that
// becomes unreachable loses its lease.
func Reserve[T any](holder *T, size MapBudget, evict func(holder *T, evenIfUsed bool)) *Lease {
	for {
		l, victim := tryReserve(size)
		if l != nil {
			ref := weak.Make(holder)
			owner.Lock()
			defer owner.Unlock()
			l.evict = func(evenIfUsed bool) {
				if holder := ref.Value(); holder != nil {
					evict(holder, evenIfUsed)
				}
			}
			l.place = owner.leases.PushBack(l)
			l.cleanup = runtime.AddCleanup(holder, (*Lease).Release, l)
			return l
		}
		if victim == nil || !victim.evicted(false) {
			return nil
		}
	}
}

// tryReserve takes size from the budget. If that is used up, it returns the lease to ask for room.
func tryReserve(size MapBudget) (l, victim *Lease) {
	owner.Lock()
	defer owner.Unlock()
	limit := budgetLocked()
	limit.Bytes = min(limit.Bytes, spareAddressSpaceLocked())
	if size.Bytes > limit.Bytes || size.Count > limit.Count {
		return nil, nil
	}
	if crowdedLocked() {
		owner.refusals++
		return nil, nil
	}
	if owner.used.Bytes+size.Bytes <= limit.Bytes && owner.used.Count+size.Count <= limit.Count {
		owner.used.Bytes += size.Bytes
		owner.used.Count += size.Count
		return &Lease{size: size}, nil
	}
	first := owner.leases.Front()
	if first == nil {
		return nil, nil
	}
	owner.leases.MoveToBack(first)
	return nil, first.Value.(*Lease)
}

// Release returns the lease to the budget. It does nothing for nil, or the second time.
func (l *Lease) Release() {
	if l == nil {
		return
	}
	owner.Lock()
	defer owner.Unlock()
	if l.place == nil {
		return
	}
	l.cleanup.Stop()
	owner.leases.Remove(l.place)
	l.place = nil
	owner.used.Bytes -= l.size.Bytes
	owner.used.Count -= l.size.Count
}

// evicted asks the holder to give up its mappings, and reports whether it has.
func (l *Lease) evicted(evenIfUsed bool) bool {
	l.evict(evenIfUsed)
	owner.Lock()
	defer owner.Unlock()
	return l.place == nil
}

func budgetLocked() MapBudget {
	if owner.budget == nil {
		return DefaultMapBudget()
	}
	return *owner.budget
}

// SetMapBudget changes the budget, and returns the previous one. It takes back the mappings beyond the new one, except
// for those that are being read at this moment.
func SetMapBudget(b MapBudget) (previous MapBudget) {
	owner.Lock()
	previous = budgetLocked()
	owner.budget = &b
	owner.Unlock()
	shrinkTo(b)
	return previous
}

// MapBudgetUsed returns the sum of all leases.
func MapBudgetUsed() MapBudget {
	owner.Lock()
	defer owner.Unlock()
	return owner.used
}

// shrinkTo asks each holder once to give up its mappings, until the rest fits into limit.
func shrinkTo(limit MapBudget) {
	owner.Lock()
	leases := make([]*Lease, 0, owner.leases.Len())
	for e := owner.leases.Front(); e != nil; e = e.Next() {
		leases = append(leases, e.Value.(*Lease))
	}
	owner.Unlock()
	for _, l := range leases {
		if used := MapBudgetUsed(); used.Bytes <= limit.Bytes && used.Count <= limit.Count {
			return
		}
		l.evict(true)
	}
}

// spareAddressSpaceLocked returns how much address space the leases may have together. The Go runtime ends a program whose heap
// cannot grow. So under a limit they get a quarter of what would remain if the heap grew by the machine's memory.
func spareAddressSpaceLocked() int64 {
	limit := AddressLimit()
	if limit == addressable { // with 32 bits, logs ask for no lease
		return math.MaxInt64
	}
	spare := limit - totalMemory()
	if spare <= 0 {
		return 0
	}
	return max(0, spare-addressUsed()+owner.used.Bytes) / 4
}

// recountAfter is the number of refusals after which a crowded process counts its mappings again.
const recountAfter = 1024

// crowdedLocked reports whether less than an eighth of the process's mappings is free. Counting them takes milliseconds if
// there are many, so it is repeated only after this package has made some more, or the count is stale.
func crowdedLocked() bool {
	ours := mapped.count.Load()
	if ours < owner.countAt && owner.refusals < recountAfter {
		return owner.crowded
	}
	began := time.Now()
	spare := int64(MapLimit() - MapLimit()/8 - countMappings())
	owner.staleAt = began.Add(max(time.Second, 100*time.Since(began))) // so such counts take at most 1% of the time
	owner.crowded, owner.refusals = spare <= 0, 0
	owner.countAt = ours + min(max(spare/2, 16), 1024)
	return owner.crowded
}

// yieldToOthers takes back all leases if the process has come close to one of its limits since they were given.
func yieldToOthers() {
	owner.Lock()
	if time.Now().After(owner.staleAt) {
		owner.countAt = 0
	}
	tooMany := owner.leases.Len() > 0 && (crowdedLocked() || owner.used.Bytes > spareAddressSpaceLocked())
	owner.Unlock()
	if tooMany {
		shrinkTo(MapBudget{})
	}
}

// takeAllBack is called when mmap has found no room.
func takeAllBack() {
	shrinkTo(MapBudget{})
	owner.Lock()
	defer owner.Unlock()
	owner.countAt = 0
}
