package segment

import (
	"time"

	"github.com/seglog/seglog/internal/vfs"
)

// Source holds the batches of a sealed segment that is not read from its own files, such as a segment in
// a remote store. It is meant only for package seglog.
type Source interface {
	// Name is the name of the segment in errors.
	Name() string
	// ReadAtLeast reads up to len(p) bytes at position. It returns an error if it has read fewer than
	// `least` bytes. A scanner asks for more than it needs, and a source need not wait for the rest. The
	// error must not match ErrCorrupt, or the scanner would search for the end of the damage.
	ReadAtLeast(p []byte, position int64, least int) (int, error)
}

// OpenSource returns a sealed segment of `size` bytes that is read from src. The segment has no indexes,
// and is always open. Use it only with a Scanner.
func OpenSource(src Source, base, size int64) *Segment {
	s := Open("", base, Options{})
	s.source, s.open.isOpen = src, true
	s.open.log = vfs.ReadOnlyFile(src.Name(), size, time.Time{}, sourceReader{src})
	s.size.Store(size)
	return s
}

// Source returns the argument of OpenSource, or nil for any other segment.
func (s *Segment) Source() Source { return s.source }

type sourceReader struct{ Source }

func (r sourceReader) ReadAt(p []byte, position int64) (int, error) {
	return r.ReadAtLeast(p, position, len(p))
}

// readAtLeast fills p from the log file. A Source may stop after `least` bytes.
func (s *Segment) readAtLeast(p []byte, position int64, least int) (int, error) {
	if s.source != nil {
		return s.source.ReadAtLeast(p, position, least)
	}
	return vfs.ReadFull(s.open.log, p, position)
}
