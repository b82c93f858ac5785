package ondisk

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Locator finds the file positions of batches, which the library's API does not expose.
type Locator struct {
	dir string
	fs  vfs.FS

	found       logfiles.Found // the last directory listing
	seg         *segment.Segment
	scan        segment.Scanner
	first, last int64 // offsets of the scanner's current batch
}

// NewLocator returns a Locator for the log in dir. The caller closes it.
func NewLocator(fsys vfs.FS, dir string) Locator { return Locator{dir: dir, fs: fsys} }

// Open returns the segment with the given base offset, read-only. It stays acquired until Close or the
// next call.
func (p *Locator) Open(base int64) (*segment.Segment, error) {
	if p.seg != nil && p.seg.Base() == base {
		return p.seg, nil
	}
	if err := p.Close(); err != nil {
		return nil, err
	}
	if err := p.list(); err != nil {
		return nil, err
	}
	s := segment.Open(p.dir, base, segment.Options{FS: p.fs, ReadOnly: true, Suffix: p.found.Suffix[base]})
	if err := s.Acquire(); err != nil {
		return nil, fmt.Errorf("open %s: %w", s.Name(), err)
	}
	p.seg, p.first, p.last = s, 0, -1
	return s, nil
}

// Close releases the segment that is open, if any. The Locator stays usable.
func (p *Locator) Close() error {
	if p.seg == nil {
		return nil
	}
	p.seg.Release()
	err := p.seg.Retire()
	p.seg = nil
	return err
}

func (p *Locator) list() (err error) {
	if len(p.found.Bases) == 0 {
		p.found, err = logfiles.New(p.fs, p.dir, true).Find(nil, true)
		if err == nil && len(p.found.Bases) == 0 {
			err = seglog.ErrNotALog
		}
	}
	return err
}

// floor returns the greatest base offset that is at most offset.
func (p *Locator) floor(offset int64) (int64, error) {
	if err := p.list(); err != nil {
		return 0, err
	}
	i, found := slices.BinarySearch(p.found.Bases, offset)
	if !found {
		i = max(i-1, 0)
	}
	return p.found.Bases[i], nil
}

// Position returns the position in its .log file of the batch that contains offset, or -1 if a writer
// has removed it. Repeated calls for one batch are answered without I/O.
func (p *Locator) Position(offset int64) (int64, error) {
	if p.seg != nil && p.first <= offset && offset <= p.last {
		return p.scan.Position(), nil
	}
	err := p.seek(offset)
	if errors.Is(err, io.EOF) || ChangedConcurrently(err) {
		// A writer has appended, rolled or replaced the segment since it was listed.
		logfiles.New(p.fs, p.dir, true).Retry(func() bool {
			p.found = logfiles.Found{}
			if err = p.Close(); err == nil {
				err = p.seek(offset)
			}
			return ChangedConcurrently(err)
		})
	}
	if errors.Is(err, io.EOF) {
		return -1, nil
	}
	if err != nil {
		return 0, fmt.Errorf("find the position of offset %d: %w", offset, err)
	}
	return p.scan.Position(), nil
}

func (p *Locator) seek(offset int64) error {
	base, err := p.floor(offset)
	if err != nil {
		return err
	}
	s, err := p.Open(base)
	if err != nil {
		return err
	}
	if err := s.SeekOffset(&p.scan, offset); err != nil {
		return err
	}
	h, err := p.scan.Header()
	p.first, p.last = h.BaseOffset, h.LastOffset
	if err == nil && h.Magic == record.MagicV2 && p.first > offset {
		return io.EOF
	}
	return err
}
