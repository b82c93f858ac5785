package segment

import (
	"math/bits"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/files/mapped"
	"github.com/seglog/seglog/internal/vfs"
)

// This file maps a segment's log file for reading, and knows which of its pages are in the page cache.

// logMemory is the state of that mapping.
type logMemory struct {
	current  atomic.Pointer[logMapping]
	failed   atomic.Bool // mmap has failed, or an access has faulted
	lookedUp atomic.Bool // see mapForLookup

	owner atomic.Uint64 // the segment's key in the position cache; 0 if nothing is cached
	// compressed is set if the last interval that Remember has read had a compressed batch.
	compressed atomic.Bool
	// transactional is set before an interval with a transactional batch is cached.
	transactional atomic.Bool

	mu   sync.Mutex // held while a mapping is created
	maps []vfs.Mapping
}

// logMapping is one read-only mmap of a log file.
type logMapping struct {
	bytes []byte
	// resident has a bit for each page that was seen in the page cache. Only such pages are read through the mapping,
	// because a goroutine that waits for the disk in a page fault blocks others, and reads one page at a time.
	resident []atomic.Uint64
	// hidden is set if the system does not tell what is in the page cache. A page then counts as resident once
	// pread has read it.
	hidden atomic.Bool
}

var pageShift = uint(bits.TrailingZeros(uint(vfs.PageSize())))

// mapForLookup maps the log file at the second look-up in the segment. For a single one, pread is cheaper.
func (s *Segment) mapForLookup(size int64) {
	switch {
	case s.opts.Places == nil || size == 0:
	case s.memory.lookedUp.Load():
		s.mappedTo(size)
	default:
		s.memory.lookedUp.Store(true)
	}
}

// mappedTo returns a mapping of the log file that reaches at least end, or nil if mmap fails.
func (s *Segment) mappedTo(end int64) []byte {
	m := &s.memory
	if now := m.current.Load(); now != nil && int64(len(now.bytes)) >= end {
		return now.bytes
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := m.current.Load(); now != nil && int64(len(now.bytes)) >= end {
		return now.bytes
	}
	if m.failed.Load() || s.open.log == nil {
		return nil
	}
	length := s.size.Load()
	if s.is(active) {
		// Map past the end of the file to cover future appends. Some systems forbid this, and the
		// mapping then fails. That is intended: those systems also forbid truncating a mapped file, and
		// undoing a failed append may require a truncation.
		length = min(max(2*length, 64<<10), MaxBytes)
	}
	if length < end {
		return nil
	}
	mapping, err := s.open.log.Map(int(length), false)
	if err != nil {
		m.failed.Store(true)
		return nil
	}
	vfs.AdviseRandom(mapping) // a fault is for a page that was evicted, and its neighbours are not needed
	next := &logMapping{bytes: mapping.Bytes(), resident: make([]atomic.Uint64, length>>pageShift/vfs.ResidentRun+1)}
	next.hidden.Store(!vfs.KnowsResident || (s.opts.ReadOnly && vfs.HidesResident(s.open.log)))
	m.maps = append(m.maps, mapping) // readers may still use the older mappings
	m.current.Store(next)
	return next.bytes
}

// residentFrom returns the end of the resident pages from pos on. It looks at least as far as `to`. It asks the kernel
// about pages that it has not seen yet and, with `again`, about the others too.
func (m *logMapping) residentFrom(pos, to int64, again bool) int64 {
	for pos < to {
		page := uint64(pos) >> pageShift
		word, bit := page/vfs.ResidentRun, page%vfs.ResidentRun
		pages := m.resident[word].Load()
		asks := again || pages>>bit&1 == 0
		if asks {
			pages = m.ask(word)
		}
		n := uint64(bits.TrailingZeros64(^(pages >> bit)))
		pos = max(pos, int64((page+n)<<pageShift))
		if asks && bit+n < vfs.ResidentRun {
			break
		}
	}
	return pos
}

// recheckOneOf is the number of look-ups for each one that calls mincore for a page that was seen before.
const recheckOneOf = 64

// evicted reports whether the page at pos is not in the page cache. It asks the kernel only in a random sample of the
// calls. A wrong answer costs one look-up a wait for the disk.
func (m *logMapping) evicted(pos int64) bool {
	return rand.Uint32()%recheckOneOf == 0 && !m.hidden.Load() && !vfs.Resident(m.bytes[pos:pos+1])
}

// ask updates one word of m.resident, and returns it. If the kernel has evicted a page, it has probably evicted
// others, so ask then forgets all other words.
func (m *logMapping) ask(word uint64) uint64 {
	before := m.resident[word].Load()
	if m.hidden.Load() {
		return before
	}
	from := int64(word * vfs.ResidentRun << pageShift)
	pages, known := vfs.ResidentPages(m.bytes[from:min(from+vfs.ResidentRun<<pageShift, int64(len(m.bytes)))])
	if !known {
		m.hidden.Store(true)
		return before
	}
	if before&^pages != 0 {
		for i := range m.resident {
			m.resident[i].Store(0)
		}
	}
	if pages != m.resident[word].Load() {
		m.resident[word].Store(pages)
	}
	return pages
}

// noteRead records that pread has read the bytes [from, to).
func (m *logMemory) noteRead(from, to int64) {
	now := m.current.Load()
	if now == nil || !now.hidden.Load() {
		return
	}
	for page := from >> pageShift; page<<pageShift < min(to, int64(len(now.bytes))); page++ {
		now.resident[page/vfs.ResidentRun].Or(1 << (page % vfs.ResidentRun))
	}
}

func (m *logMemory) ownerOf(p *Places) uint64 {
	if m.owner.Load() == 0 {
		m.owner.CompareAndSwap(0, p.ids.Add(1))
	}
	return m.owner.Load()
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
	m.lookedUp.Store(false)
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
