package segment

import (
	"math/rand/v2"
	"runtime/debug"

	"github.com/seglog/seglog/internal/prefetch"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// A scan that goes on copies what it reads from the mapped log file. That takes half the
// time of a read, which copies the same bytes from the same place, and reading is the
// largest part of what a scan of small records costs. It is done where it is safe and does
// no harm:
//
//   - what comes of it counts only if all is well with it, its checksum and its neighbours.
//     What is not, because someone has cut the file or the disk has failed, is read by a
//     call, which has the error;
//   - what is not in memory is read by a call: that reads ahead, and a goroutine that waits
//     for a disk in a page fault would hold up others;
//   - the file of a segment that another process writes to would have to be mapped anew
//     each time it has grown.
const (
	// copyChunk is how much is copied at once: the caches still have it when its checksum
	// is taken and its records are decoded.
	copyChunk = 64 << 10
	// lookChunk is for how much the kernel is asked at once whether it is in memory.
	lookChunk = 1 << 20
	// callChunk is how much is read by calls after a batch could not be copied.
	callChunk = 8 << 20
)

// source says where the buffer of a Scanner is from.
type source uint8

const (
	fromFile   source = iota // a read call
	fromWindow               // the mapped file, by copyWindow
	fromAhead                // the mapped file, by copyAhead; only Held uses it
)

// copying is how a Scanner stands with copies.
type copying struct {
	source   source
	calls    int64 // what lies below is read by calls
	resident int64 // what lies below was in memory lately
	uncopied int64 // what lies below is not to be copied by copyWindow

	address uintptr // of the mapped file; only ever to prefetch from
	asked   int64   // what lies below was copied or asked for
	askable int64   // and what lies below is mapped
}

// Ahead is for a caller that has decoded so much of the present batch: as much is asked for
// behind what has been copied, so that the next copy finds it in a cache. A scan then
// waits for memory while it decodes. A caller that calls it too seldom asks for too much at once, and
// waits. Of a batch that is compressed much more may be decoded than it has.
func (c *Scanner) Ahead(decoded int) {
	to := min(c.pos+min(int64(decoded), c.size)+copyChunk, c.askable)
	if c.source == fromAhead && to > c.asked {
		prefetch.Bytes(c.address+uintptr(c.asked), int(to-c.asked))
		c.asked = to
	}
}

// copyAhead fills the buffer with bytes of the mapped file, from the present position on,
// for Held to find batches in. It reports false, and leaves the buffer alone or empty, if
// they are to be read by a call. The segment must be acquired.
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

// fill makes the buffer a copy of mapped memory, which begins at the present position.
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

// leastCopied is how much copyWindow copies at least: the headers of some small batches.
const leastCopied = 2 << 10

// copyWindow is what window does, if the file is mapped already: for few bytes a call takes
// longer than they do. Nobody else may cut the file, as a writer in another process does.
func (c *Scanner) copyWindow(n int64) bool {
	memory := c.mapped(c.pos, n)
	if memory == nil {
		return false
	}
	to := min(c.pos+max(n, leastCopied), c.end, int64(len(memory)))
	return c.fill(memory[c.pos:to], fromWindow)
}

// mayBeCut is for who has found damage. It reports whether copyWindow has copied that, and
// has it read again by a call, which knows where the file ends now.
func (c *Scanner) mayBeCut() bool {
	if c.source != fromWindow {
		return false
	}
	c.uncopied = c.pos + callChunk
	c.Forget()
	return true
}

// readFrame reads the frame at pos. If that takes a call, it reads the whole header.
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

// mapped returns the file as memory if the n bytes at pos may be copied from it.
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

// resident reports whether b, a part of the mapped file, is in memory. Where all was lately
// the kernel is not asked each time: to be wrong is to wait for a disk, now and then.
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

// copyMapped copies mapped memory, which may fail. Then it is not touched again, and
// reading says what is wrong.
func (s *Segment) copyMapped(dst, memory []byte) (ok bool) {
	defer s.memory.catch(debug.SetPanicOnFault(true), &ok)
	copy(dst, memory)
	return true
}
