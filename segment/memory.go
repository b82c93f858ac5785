package segment

import (
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/mapped"
	"github.com/seglog/seglog/internal/vfs"
)

// logMemory is a segment's log file as memory, mapped when a record is first looked
// up by its place.
type logMemory struct {
	owner   atomic.Uint64 // what is remembered of the segment is of this number; 0: nothing is
	current atomic.Pointer[[]byte]
	failed  atomic.Bool

	found atomic.Int32 // see resident

	mu   sync.Mutex // held while it is mapped
	maps []vfs.Mapping
}

func (m *logMemory) ownerOf(p *Places) uint64 {
	if m.owner.Load() == 0 {
		m.owner.CompareAndSwap(0, p.ids.Add(1))
	}
	return m.owner.Load()
}

// mappedTo returns the log file as memory, at least up to end; nil if it cannot be had.
func (s *Segment) mappedTo(end int64) []byte {
	m := &s.memory
	if b := m.current.Load(); b != nil && int64(len(*b)) >= end {
		return *b
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if b := m.current.Load(); b != nil && int64(len(*b)) >= end {
		return *b
	}
	length := s.size.Load()
	if s.is(active) {
		// With room for what comes. A system that does not allow it does not let a
		// file be cut that is mapped either, as a failed append may have to be.
		length = min(max(2*length, 64<<10), MaxBytes)
	}
	mapping, err := s.open.log.Map(int(length), false)
	if err != nil || length < end {
		m.failed.Store(true)
		return nil
	}
	vfs.AdviseRandom(mapping) // scans use only what is in memory
	b := mapping.Bytes()
	m.maps = append(m.maps, mapping) // one that is in use stays
	m.current.Store(&b)
	return b
}

// reset forgets everything and releases the memory. The segment is held exclusively.
func (m *logMemory) reset() error {
	var first error
	for _, mapping := range m.maps {
		if err := mapping.Unmap(); err != nil && first == nil {
			first = err
		}
	}
	m.maps = nil
	m.current.Store(nil)
	m.owner.Store(0)
	m.failed.Store(false)
	return first
}

// catch is deferred where mapped memory is read, given what SetPanicOnFault was before.
func (m *logMemory) catch(panicOnFault bool, ok *bool) {
	debug.SetPanicOnFault(panicOnFault)
	if p := recover(); p != nil {
		if !mapped.IsFault(p) {
			panic(p)
		}
		m.failed.Store(true)
		*ok = false
	}
}
