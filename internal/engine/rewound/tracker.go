package rewound

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
)

// Mark is a moment in the order of all rewinds in this process.
type Mark int64

var clock atomic.Int64

// Now returns a mark that precedes all later rewinds.
func Now() Mark { return Mark(clock.Load()) }

// Never is the result of Since if there was no rewind.
const Never = math.MaxInt64

// maxCuts bounds the memory of a Tracker. Beyond it, a very old mark gets too low an offset.
const maxCuts = 1024

// Tracker tells the consumers and coordinators in this process where a partition has lost its end. Leader epochs
// cannot do that for a log whose epochs are chosen by its program or by a broker.
//
// It is safe for concurrent use. A nil *Tracker has no rewinds.
type Tracker struct {
	gate    sync.RWMutex // is taken before the log's locks
	running atomic.Int64 // see Begin

	mu     sync.Mutex
	cuts   []cut // both fields increase
	groups map[string]*progress

	log       atomic.Pointer[opened]
	comparing sync.Mutex // is taken before the log's locks
	expected  int64      // see Expect; guarded by comparing
}

type cut struct {
	at  Mark
	end int64
}

// Note records that the offsets from `end` on may get other records. Call it before the next append.
func (t *Tracker) Note(end int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cuts = slices.DeleteFunc(t.cuts, func(c cut) bool { return c.end >= end })
	t.cuts = append(t.cuts, cut{Mark(clock.Add(1)), end})
	for _, p := range t.groups {
		p.rewind(end)
	}
	if len(t.cuts) > maxCuts {
		t.cuts[1].end = t.cuts[0].end
		t.cuts = t.cuts[1:]
	}
}

// Since returns the lowest offset to which the partition was rewound after the mark, or Never.
func (t *Tracker) Since(m Mark) int64 {
	if t == nil || m == Now() {
		return Never
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sinceLocked(m)
}

func (t *Tracker) sinceLocked(m Mark) int64 {
	for _, c := range t.cuts {
		if c.at > m {
			return c.end
		}
	}
	return Never
}

// Hold delays truncations until Release. A coordinator holds the partition from its check for rewinds to its append.
func (t *Tracker) Hold() {
	if t != nil {
		t.gate.RLock()
	}
}

// Release ends a Hold.
func (t *Tracker) Release() {
	if t != nil {
		t.gate.RUnlock()
	}
}

// Lock is called by a truncation. It waits for the holders, and excludes new ones until Unlock.
func (t *Tracker) Lock() { t.gate.Lock() }

// Unlock ends a Lock.
func (t *Tracker) Unlock() { t.gate.Unlock() }

// Begin says that the rewind with this id is about to be stored, and that its records still exist until End.
func (t *Tracker) Begin(id int64) { t.running.Store(id) }

// End follows Begin.
func (t *Tracker) End() { t.running.Store(0) }

// Running reports whether it is too early to act on the rewind with this id.
func (t *Tracker) Running(id int64) bool { return t != nil && id != 0 && t.running.Load() == id }
