package segment

import (
	"os"

	"github.com/seglog/seglog/internal/files/ahead"
	"github.com/seglog/seglog/internal/vfs"
)

// maxClosedRead is the size of the largest segment that ReadClosed reads. Opening the indexes of a larger
// segment costs little beside reading it.
const maxClosedRead = 1 << 20

// Finished reports whether the scan has passed every offset of a local, sealed segment.
func (c *Scanner) Finished() bool {
	return c.pos == c.end && c.bound.Sealed && c.last+1 == c.bound.Upper && c.seg.source == nil
}

// ReadClosed positions c at the start of s, and reads the whole log file into the buffer, for Held. It does
// so only for a small, sealed segment whose files are closed, and it leaves them closed. That saves a scan
// the opening and checking of two indexes, which take longer than reading such a segment.
//
// s need not be acquired. After the result false, c must be reset. Errors are left for a regular read to report.
func (c *Scanner) ReadClosed(s *Segment, b Bound) bool {
	s.open.RLock()
	defer s.open.RUnlock()
	size := s.size.Load()
	// A read-only segment must be opened to find out whether its file was replaced.
	if s.open.isOpen || !s.is(trimmed) || !b.Sealed || s.opts.ReadOnly || s.source != nil || size > maxClosedRead {
		return false
	}
	f, err := s.opts.FS.OpenFile(s.LogPath(), os.O_RDONLY, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	if size < 0 {
		info, err := f.Stat()
		if err != nil || info.Size() > maxClosedRead {
			return false
		}
		size = info.Size()
	}
	if c.prepared.Decompresses() && !ahead.Small(size) { // the workers save more than the indexes cost
		return false
	}
	c.Reset(s, 0, size)
	c.Bound(b)
	c.buf = c.room(int(size), int(size+size/4))
	n, err := vfs.ReadFull(f, c.buf, 0)
	c.buf = c.buf[:n]
	return err == nil
}
