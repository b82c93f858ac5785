package rewound

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/base/cuts"
)

// Mark is a moment in the order of all rewinds in this process.
type Mark int64

var clock atomic.Int64

// Now returns a mark that precedes all later rewinds.
func Now() Mark { return Mark(clock.Load()) }

// Never is the result of Since if there was no rewind.
const Never = math.MaxInt64

// Tracker tells the consumers and coordinators in this process where a partition has lost its end. Leader epochs
// cannot do that for a log whose epochs are chosen by its program or by a broker.
//
// It is safe for concurrent use. A nil *Tracker has no rewinds.
type Tracker struct {
	gate    sync.RWMutex // is taken before the log's locks
	running atomic.Int64 // see Begin

	mu     sync.Mutex
	cuts   cuts.List // numbered by marks
	groups map[string]*progress

	log       atomic.Pointer[opened]
	comparing sync.Mutex // is taken before the log's locks
	expected  int64      // see Expect; guarded by comparing
}

// Note records that the offsets from `end` on may get other records. Call it before the next append.
func (t *Tracker) Note(end int64) {
	start := t.Start()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cuts.Add(cuts.Cut{Number: clock.Add(1), Offset: end}, start)
	for _, p := range t.groups {
		p.rewind(end)
	}
}

// Since returns the lowest offset to which the partition was rewound after the mark, or Never.
func (t *Tracker) Since(m Mark) int64 {
	if t == nil || m == Now() {
		return Never
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.cuts.Since(int64(m))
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

// Locked reports whether Hold would wait.
func (t *Tracker) Locked() bool {
	if t != nil && !t.gate.TryRLock() {
		return true
	}
	t.Release()
	return false
}

// Begin says that the rewind with this id is about to be stored, and that its records still exist until End.
func (t *Tracker) Begin(id int64) { t.running.Store(id) }

// End follows Begin.
func (t *Tracker) End() { t.running.Store(0) }

// Running reports whether it is too early to act on the rewind with this id.
func (t *Tracker) Running(id int64) bool { return t != nil && id != 0 && t.running.Load() == id }
