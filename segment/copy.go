package segment

import (
	"runtime/debug"

	"github.com/seglog/seglog/internal/base/prefetch"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// A Scanner copies from the mmap of the log file if it can, which saves a system call and half the time of the copy.
// It calls pread in these cases:
//
//   - The file is not mapped. Look-ups and long scans map it, if Options.Places is set.
//   - The bytes are not in the page cache. One pread then fetches them all, and starts the kernel's read-ahead.
//   - The copied bytes look damaged, or the copy has faulted. The file may have been truncated, which only pread reports.
//
// Checksums are computed on the copy, so no later change of the file can reach a reader.
const (
	// firstCopy is the size of a scan's first copy. Each further one is twice as large, up to copyChunk. Those bytes
	// are still in the CPU's caches when they are checked and decoded.
	firstCopy, copyChunk = 2 << 10, 64 << 10
	// callChunk is the number of bytes that a scan reads with pread before it tries the mapping again.
	callChunk = 8 << 20
)

// source says where the bytes in a Scanner's buffer came from.
type source uint8

const (
	fromFile   source = iota // pread
	fromWindow               // the mapping
	fromAhead                // the mapping, in a long scan, which prefetches its next copy
)

// copying is a Scanner's state for copying from the mapping.
type copying struct {
	source   source
	copySize int64 // of the next copy
	mapFrom  int64 // a scan that gets to this position is long enough to map the file
	calls    int64 // pread is used below this position
	resident int64 // the bytes from the scan's position up to this one are in the page cache

	address uintptr // start of the mapping; used only for prefetching
	asked   int64   // bytes below this position were copied or prefetched
	askable int64   // prefetch limit: bytes below this position are mapped
}

// Ahead prefetches data for the next copy of a long scan. `decoded` is the number of bytes of the current batch that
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

// mapped returns the mapping if the bytes [from, to) may be read from it, and nil otherwise. The result ends with the
// resident pages, or with the scan.
func (c *Scanner) mapped(from, to int64) []byte {
	m := c.seg.memory.current.Load()
	if m == nil || from < c.calls || to > int64(len(m.bytes)) || c.seg.memory.failed.Load() {
		return nil
	}
	if to > c.resident {
		long := to-from >= copyChunk // a wrong guess would cost many faults
		if long && m.hidden.Load() {
			return nil
		}
		again := long || (c.resident == 0 && m.evicted(from))
		c.resident = m.residentFrom(max(from, c.resident), to, again)
		if to > c.resident {
			c.calls = from + callChunk
			return nil
		}
	}
	return m.bytes[:min(c.resident, c.end, int64(len(m.bytes)))]
}

// copyWindow fills the buffer for Scanner.window from the mapping, and reports whether it did.
func (c *Scanner) copyWindow(n int64) bool {
	to := min(c.pos+max(n, c.copySize), c.end)
	if c.pos >= c.mapFrom {
		c.mapForScan()
	}
	long := c.copySize >= copyChunk
	if long {
		n = to - c.pos // a long scan copies only whole chunks
	}
	memory := c.mapped(c.pos, c.pos+n)
	if memory == nil {
		return false
	}
	from := fromWindow
	if long {
		from = fromAhead
		c.address = addressOf(memory)
		c.asked, c.askable = to, min(c.end, int64(cap(memory)))
	}
	c.copySize = min(2*c.copySize, copyChunk)
	return c.fill(memory[c.pos:min(to, int64(len(memory)))], from)
}

// mapForScan maps the file if much of it is left to read. A segment that another process appends to would have to be
// mapped again each time it grows.
func (c *Scanner) mapForScan() {
	s := c.seg
	if vfs.KnowsResident && s.opts.Places != nil && c.pos+copyChunk <= c.end && (c.bound.Sealed || s.is(active)) {
		s.mappedTo(c.pos + copyChunk)
	}
}

// fill makes the buffer a copy of mapped memory, which begins at the current position.
func (c *Scanner) fill(memory []byte, from source) bool {
	c.buf, c.start = c.room(len(memory), seekChunk), c.pos
	c.source = from
	if !c.seg.copyMapped(c.buf, memory) {
		c.Forget()
		return false
	}
	return true
}

// mayBeCut is called when the buffered bytes look damaged. If they came from the mapping, it discards them and returns
// true. The caller's retry then uses pread, which detects the current end of the file.
func (c *Scanner) mayBeCut() bool {
	if c.source == fromFile {
		return false
	}
	c.calls = c.pos + callChunk
	c.Forget()
	return true
}

// readFrame reads the frame at pos. A frame is the first bytes of a batch, up to and including the
// magic byte. If the read needs a system call, readFrame reads the whole batch header.
func (c *Scanner) readFrame(pos int64) error {
	c.ahead = 0
	memory := c.mapped(pos, pos+record.MinFrame)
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

// copyMapped copies from the mapping, and returns false on a memory fault. After a fault the mapping is
// not used again, so the next read uses pread, which reports the cause.
func (s *Segment) copyMapped(dst, memory []byte) (ok bool) {
	defer s.memory.catch(debug.SetPanicOnFault(true), &ok)
	copy(dst, memory)
	return true
}
