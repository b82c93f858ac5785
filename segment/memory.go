package segment

import (
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/files/mapped"
	"github.com/seglog/seglog/internal/vfs"
)

// logMemory is the read-only mmap of a segment's log file. It is created by the first look-up
// through the position cache.
type logMemory struct {
	owner   atomic.Uint64 // the segment's key in the position cache; 0 if nothing is cached
	current atomic.Pointer[[]byte]
	failed  atomic.Bool
	// compressed is set if the last interval that Remember has read had a compressed batch.
	compressed atomic.Bool
	// transactional is set before an interval with a transactional batch is cached.
	transactional atomic.Bool

	found atomic.Int32 // number of consecutive page cache hits; see resident

	mu   sync.Mutex // held while a mapping is created
	maps []vfs.Mapping
}

func (m *logMemory) ownerOf(p *Places) uint64 {
	if m.owner.Load() == 0 {
		m.owner.CompareAndSwap(0, p.ids.Add(1))
	}
	return m.owner.Load()
}

// mappedTo returns a mapping of the log file that reaches at least end, or nil if mmap fails.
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
		// Map past the end of the file to cover future appends. Some systems forbid this, and the
		// mapping then fails. That is intended: those systems also forbid truncating a mapped file, and
		// undoing a failed append may require a truncation.
		length = min(max(2*length, 64<<10), MaxBytes)
	}
	mapping, err := s.open.log.Map(int(length), false)
	if err != nil || length < end {
		m.failed.Store(true)
		return nil
	}
	// Disable read-ahead. Scans do not need it, because they copy only pages that are in the page
	// cache.
	vfs.AdviseRandom(mapping)
	b := mapping.Bytes()
	m.maps = append(m.maps, mapping) // readers may still use the older mappings
	m.current.Store(&b)
	return b
}

// reset invalidates the segment's position cache entries and unmaps the log. The caller holds
// Segment.open exclusively.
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

// catch recovers from a memory fault, marks the mapping as failed and sets *ok to false. Defer it
// before reading from the mapping. Pass the previous SetPanicOnFault setting, which catch restores.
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
