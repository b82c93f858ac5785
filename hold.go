package seglog

import (
	"container/list"
	"fmt"
	"sync"

	"github.com/seglog/seglog/internal/waiting"
	"github.com/seglog/seglog/segment"
)

// Hold keeps retention away from records that you have still to read. [Log.Hold] makes one.
// It lives in memory, and is for one goroutine at a time.
type Hold struct {
	log   *Log
	info  HoldInfo // guarded by log.holds
	place *list.Element
}

// HoldInfo describes a hold.
type HoldInfo struct {
	Name   string
	Offset int64 // the first one that is held
	// MaxBytes is how much of the log the hold may keep: 0 for any amount.
	MaxBytes int64
	// Lost is true once retention removed something at or above Offset, because
	// more than MaxBytes would have had to stay.
	Lost bool
}

// holds are those of a log.
type holds struct {
	sync.Mutex
	list  list.List      // of *Hold, oldest first
	moved waiting.Signal // wakes a writer that waits for room
}

// all yields the holds. The lock is held.
func (h *holds) all(yield func(*HoldInfo) bool) {
	for e := h.list.Front(); e != nil && yield(&e.Value.(*Hold).info); {
		e = e.Next()
	}
}

// Hold keeps retention away from the records at or above offset, until you advance or
// release the hold. The offset may be FromStart; one outside the log is an *OffsetError.
// The name is for people, and need not be unique.
//
// maxBytes limits what the hold keeps, counted up to the log end. 0 means no limit. Beyond
// it, retention removes segments and marks the hold as lost. DeleteBefore, truncation and
// compaction ignore holds.
//
// With Options.MaxBytes, appends remove what all holds have passed. Holds are not stored,
// so after a restart make all of them before you append.
func (l *Log) Hold(name string, offset, maxBytes int64) (*Hold, error) {
	if maxBytes < 0 {
		return nil, fmt.Errorf("hold %q: %w", name, &OptionError{Field: "maxBytes", Value: fmt.Sprint(maxBytes), Want: "0 or above"})
	}
	l.maintain.Lock() // no retention is under way: what is there now stays
	defer l.maintain.Unlock()
	offset = l.orStart(offset)
	if err := l.check(offset); err != nil {
		return nil, fmt.Errorf("hold %q: %w", name, err)
	}
	h := &Hold{log: l, info: HoldInfo{Name: name, Offset: offset, MaxBytes: maxBytes}}
	l.holds.Lock()
	defer l.holds.Unlock()
	h.place = l.holds.list.PushBack(h)
	l.holds.moved.Ring()
	return h, nil
}

// Advance gives free what lies below offset. It never goes back.
func (h *Hold) Advance(offset int64) {
	h.log.holds.Lock()
	defer h.log.holds.Unlock()
	h.info.Offset = max(h.info.Offset, offset)
	h.log.holds.moved.Ring()
}

// Release gives everything free. Again it does nothing.
func (h *Hold) Release() {
	h.log.holds.Lock()
	defer h.log.holds.Unlock()
	h.log.holds.list.Remove(h.place)
	h.log.holds.moved.Ring()
}

// Info describes the hold now.
func (h *Hold) Info() HoldInfo {
	h.log.holds.Lock()
	defer h.log.holds.Unlock()
	return h.info
}

// Holds describes the holds of a log, in the order in which they were made.
func (l *Log) Holds() []HoldInfo {
	l.holds.Lock()
	defer l.holds.Unlock()
	infos := make([]HoldInfo, 0, l.holds.list.Len())
	for info := range l.holds.all {
		infos = append(infos, *info)
	}
	return infos
}

// unlessHeld has holds stand in the way of a decision to remove segments. remaining is
// the size of the log.
func (l *Log) unlessHeld(remaining int64, decide decider) decider {
	return func(s, next *segment.Segment) (bool, error) {
		size, err := s.Size()
		if err != nil {
			return false, err
		}
		old, err := decide(s, next)
		if err != nil || !old || l.keptByHold(l.upperOf(next), remaining) {
			return false, err
		}
		remaining -= size
		return true, nil
	}
}

// keptByHold reports whether a hold keeps a segment that ends below upper and has, with all
// behind it, so many bytes.
func (l *Log) keptByHold(upper, bytes int64) bool {
	l.holds.Lock()
	defer l.holds.Unlock()
	return l.holds.keepLocked(upper, bytes)
}

// passed reports whether there are holds, and none keeps such a segment.
func (h *holds) passed(upper, bytes int64) bool {
	h.Lock()
	defer h.Unlock()
	return h.list.Len() > 0 && !h.keepLocked(upper, bytes)
}

func (h *holds) keepLocked(upper, bytes int64) bool {
	for info := range h.all {
		if info.Offset < upper && (info.MaxBytes == 0 || bytes <= info.MaxBytes) {
			return true
		}
	}
	return false
}

// lose tells the holds from which something below start was taken.
func (h *holds) lose(start int64) {
	h.Lock()
	defer h.Unlock()
	for info := range h.all {
		info.Lost = info.Lost || info.Offset < start
	}
}
