package segment

import (
	"math/rand/v2"
	"runtime/debug"

	"github.com/seglog/seglog/internal/base/prefetch"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// A long scan copies from the mmap of the log file instead of calling pread. Both methods copy the same
// bytes from the page cache, but the copy from the mapping takes half the time. This matters because
// reading dominates the cost of scanning small records. The mapping is used only where it is safe and
// does no harm:
//
//   - A copied batch is used only if its checksum and its offset order are valid. Otherwise (the
//     file was truncated, or the disk failed) it is read again with pread, which reports the error.
//   - Bytes that are not in the page cache are read with pread: that triggers read-ahead, and a
//     goroutine that waits for the disk in a page fault would block other goroutines.
//   - A segment that another process appends to is read with pread, because its file would have
//     to be mapped again each time it grows.
const (
	// copyChunk is the number of bytes copied at a time. They are still in the CPU caches when the
	// checksum is computed and the records are decoded.
	copyChunk = 64 << 10
	// lookChunk is the number of bytes checked for page cache residency at a time.
	lookChunk = 1 << 20
	// callChunk is the number of bytes read with pread after a batch could not be copied.
	callChunk = 8 << 20
)

// source says where the bytes in a Scanner's buffer came from.
type source uint8

const (
	fromFile   source = iota // pread
	fromWindow               // the mapped file, by copyWindow
	fromAhead                // the mapped file, by copyAhead; only Scanner.Held uses these bytes
)

// copying is a Scanner's state for copying from the mapping.
type copying struct {
	source   source
	calls    int64 // copyAhead is disabled below this position, so pread is used
	resident int64 // bytes below this position were recently in the page cache
	uncopied int64 // copyWindow is disabled below this position

	address uintptr // start of the mapping; used only for prefetching
	asked   int64   // bytes below this position were copied or prefetched
	askable int64   // prefetch limit: bytes below this position are mapped
}

// Ahead prefetches data for the next copy. `decoded` is the number of bytes of the current batch that
// the caller has decoded, and Ahead prefetches the same amount past the copied range. The next copy
// then hits the CPU cache, and memory latency overlaps with decoding. Call Ahead often, because
// prefetching many bytes at once stalls the CPU. For a compressed batch, `decoded` may far exceed the
// batch size.
func (c *Scanner) Ahead(decoded int) {
	to := min(c.pos+min(int64(decoded), c.size)+copyChunk, c.askable)
	if c.source == fromAhead && to > c.asked {
		prefetch.Bytes(c.address+uintptr(c.asked), int(to-c.asked))
		c.asked = to
	}
}

// copyAhead fills the buffer from the mapping, starting at the current position, for use by Held.
// If the bytes must be read with pread instead, it returns false and leaves the buffer unchanged or
// empty. The segment must be acquired.
func (c *Scanner) copyAhead() bool {
	to := c.pos + copyChunk
	if c.pos < c.calls || to > c.end || c.seg.opts.Places == nil || !vfs.KnowsResident ||
		!c.bound.Sealed && !c.seg.is(active) || c.seg.memory.failed.Load() {
		return false
	}
	memory := c.seg.mappedTo(to)
	if memory == nil {
		return false
	}
	if to > c.resident {
		c.resident = min(c.pos+lookChunk, c.end, int64(len(memory)))
		if !vfs.Resident(memory[c.pos:c.resident]) {
			c.calls, c.resident = c.pos+callChunk, 0
			return false
		}
	}
	c.address, c.asked, c.askable = addressOf(memory), to, min(c.end, int64(len(memory)))
	return c.fill(memory[c.pos:to], fromAhead)
}

// fill makes the buffer a copy of mapped memory, which begins at the current position.
func (c *Scanner) fill(memory []byte, from source) bool {
	if cap(c.buf) < len(memory) {
		c.buf = make([]byte, max(len(memory), seekChunk))
	}
	c.buf, c.start, c.source = c.buf[:len(memory)], c.pos, from
	if !c.seg.copyMapped(c.buf, memory) {
		c.Forget()
		return false
	}
	return true
}

// leastCopied is the minimum number of bytes that copyWindow copies. It is enough for the headers of
// several small batches.
const leastCopied = 2 << 10

// copyWindow fills the buffer for Scanner.window from the mapping, and reports whether it did. For a
// few bytes, the copy is cheaper than a system call. copyWindow returns false if the file is not mapped
// yet, or if a writer in another process may truncate the file.
func (c *Scanner) copyWindow(n int64) bool {
	memory := c.mapped(c.pos, n)
	if memory == nil {
		return false
	}
	to := min(c.pos+max(n, leastCopied), c.end, int64(len(memory)))
	return c.fill(memory[c.pos:to], fromWindow)
}

// mayBeCut reports whether the buffered bytes came from copyWindow. It is called when those bytes
// appear to be damaged. If they came from copyWindow, the file may have been truncated. mayBeCut then
// discards the bytes, so that the caller's retry uses pread, which detects the current end of the file.
func (c *Scanner) mayBeCut() bool {
	if c.source != fromWindow {
		return false
	}
	c.uncopied = c.pos + callChunk
	c.Forget()
	return true
}

// readFrame reads the frame at pos. A frame is the first bytes of a batch, up to and including the
// magic byte. If the read needs a system call, readFrame reads the whole batch header.
func (c *Scanner) readFrame(pos int64) error {
	c.ahead = 0
	memory := c.mapped(pos, record.MinFrame)
	if memory != nil && c.seg.copyMapped(c.frame[:], memory[pos:pos+record.MinFrame]) {
		return nil
	}
	n, err := vfs.ReadFull(c.seg.open.log, c.frame[:min(record.HeaderSize, c.end-pos)], pos)
	if n < record.MinFrame {
		return err
	}
	if n == record.HeaderSize {
		c.ahead = pos
	}
	return nil
}

// mapped returns the mapping if the n bytes at pos may be copied from it, and nil otherwise.
func (c *Scanner) mapped(pos, n int64) []byte {
	m := &c.seg.memory
	memory := m.current.Load()
	if memory == nil || pos < c.uncopied || !vfs.KnowsResident || c.seg.opts.ReadOnly || m.failed.Load() || pos+n > int64(len(*memory)) {
		return nil
	}
	if pos+n > c.resident {
		upTo := min(pos+max(n, copyChunk), c.end, int64(len(*memory)))
		if !m.resident((*memory)[pos:upTo]) {
			return nil
		}
		c.resident = upTo
	}
	return *memory
}

// resident reports whether b, a part of the mapping, is in the page cache. After many consecutive hits,
// it asks the kernel in only a random sample of the calls, and otherwise assumes a hit. A wrong
// assumption costs only an occasional wait for the disk.
func (m *logMemory) resident(b []byte) bool {
	const sure, oneOf = 64, 16
	n := m.found.Load()
	if n >= sure && rand.Uint32()%oneOf != 0 {
		return true
	}
	if !vfs.Resident(b) {
		m.found.Store(0)
		return false
	}
	if n < sure {
		m.found.Add(1)
	}
	return true
}

// copyMapped copies from the mapping, and returns false on a memory fault. After a fault the mapping is
// not used again, so the next read uses pread, which reports the cause.
func (s *Segment) copyMapped(dst, memory []byte) (ok bool) {
	defer s.memory.catch(debug.SetPanicOnFault(true), &ok)
	copy(dst, memory)
	return true
}
