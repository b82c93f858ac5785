package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/crc32c"
	"github.com/seglog/seglog/internal/vfs"
)

// ErrChanged means that a file was removed or truncated after the cut. The writer cuts again.
var ErrChanged = errors.New("the files have changed since the cut")

// Live is a directory or a log that may be written to while it is shipped.
type Live interface {
	// Cut describes all logs as they are at one moment. Unless full is set, it may leave out
	// what is as it was at the last Moment that was shipped.
	Cut(full bool) (Moment, error)
}

// Moment is a consistent view of a Live.
type Moment struct {
	Time time.Time
	Cuts []Cut
	// Folders has the path of every folder, or is nil if none was removed. A folder that has no
	// Cut stays as it is in the store.
	Folders []string
	// Shipped, if not nil, is called once the store has the moment.
	Shipped func()
}

// Cut is a folder at one moment.
type Cut struct {
	Path    string // "." or the name of a subdirectory
	Log     *Log   // nil unless it is a log
	TopicID checkpoint.UUID
	Files   []Source
	// Grown says that Files has only the active segment, and that nothing else has changed.
	Grown bool
	// Overtaken says that retention may have removed records which were not shipped.
	Overtaken bool
}

// Source is the first Size bytes of a local file.
type Source struct {
	Name string
	Size int64
	// ID is nil, or a comparable value. Of two sources with the same name and ID, one is a prefix
	// of the other.
	ID any
	// Open opens the file. It returns ErrChanged or fs.ErrNotExist if the name leads to another
	// file than at the cut. If it is nil, Data is the content.
	Open func() (vfs.File, error)
	Data []byte
	// Valid, if not nil, reports whether the file has not been truncated since the cut.
	Valid func() bool
	// Sealed marks a segment that is no longer appended to. It gets an object of its own.
	Sealed bool
	// Closed marks another file that nothing writes to.
	Closed bool
}

// reader reads a Source. It opens the file at the first use, and keeps it open until close.
type reader struct {
	Source
	file vfs.File
	// held, if not nil, has the bytes from heldFrom on.
	held     []byte
	heldFrom int64
	pinned   bool // release leaves the file open
}

func (r *reader) open() (err error) {
	if r.file == nil && r.Open != nil {
		if r.file, err = r.Open(); err != nil {
			r.file = nil
		}
	}
	return r.failure(err)
}

// failure returns the error of a read. A file that is gone or short counts as changed: the next
// cut shows whether the log has removed it.
func (r *reader) failure(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: %s: %v", ErrChanged, r.Name, err)
	}
	return fmt.Errorf("%s: %w", r.Name, err)
}

func (r *reader) readAt(p []byte, position int64) error {
	var from io.ReaderAt
	switch {
	case r.held != nil && position >= r.heldFrom:
		from, position = bytes.NewReader(r.held), position-r.heldFrom
	case r.Open == nil:
		from = bytes.NewReader(r.Data)
	default:
		if err := r.open(); err != nil {
			return err
		}
		from = r.file
	}
	_, err := vfs.ReadFull(from, p, position)
	return r.failure(err)
}

// check must follow the reads whose bytes are used.
func (r *reader) check() error {
	if r.Valid != nil && !r.Valid() {
		return fmt.Errorf("%w: %s was truncated", ErrChanged, r.Name)
	}
	return nil
}

// release closes the file, unless it is pinned.
func (r *reader) release() {
	if r.file != nil && !r.pinned {
		_ = r.file.Close() // it was only read
		r.file = nil
	}
}

func (r *reader) close() {
	r.pinned = false
	r.release()
}

// checksum returns the CRC of size bytes. buf is memory for the reads.
func (r *reader) checksum(buf []byte, position, size int64) (sum uint32, err error) {
	for end := position + size; position < end && err == nil; position += int64(len(buf)) {
		chunk := buf[:min(int64(len(buf)), end-position)]
		err = r.readAt(chunk, position)
		sum = crc32c.Update(sum, chunk)
	}
	return sum, err
}

const edgeBytes = 4096

// stamp describes the file now. It returns the zero Stamp unless the source is the whole file: a
// segment keeps its preallocated space for a moment after a roll.
func (r *reader) stamp(buf []byte) (Stamp, error) {
	if err := r.open(); err != nil || r.file == nil {
		return Stamp{}, err
	}
	info, err := r.file.Stat()
	if err != nil || info.Size() != r.Size {
		return Stamp{}, r.failure(err)
	}
	n := min(r.Size, edgeBytes)
	head, herr := r.checksum(buf, 0, n)
	tail, terr := r.checksum(buf, r.Size-n, n)
	return Stamp{info.ModTime().UnixNano(), fmt.Sprintf("%08x%08x", head, tail)}, errors.Join(herr, terr)
}

// piece is a range of a file that goes into an object.
type piece struct {
	from     *reader
	position int64
	size     int64
	// want, if not nil, has the sizes and checksums that the bytes must have.
	want []Extent
}

func totalSize(pieces []piece) (size int64) {
	for _, p := range pieces {
		size += p.size
	}
	return size
}

// errMismatch means that a file does not have the bytes that were read from it before.
var errMismatch = fmt.Errorf("%w: it differs from what was shipped", ErrChanged)

// pieceError says which file of an object could not be read.
type pieceError struct {
	from *reader
	error
}

func (e *pieceError) Unwrap() error { return e.error }

// pieceReader joins pieces. It returns an error in place of the last bytes of a range that has
// the wrong checksum or was truncated, so that the store does not create the object.
type pieceReader struct {
	pieces []piece
	moved  func(n int64) // may be nil
	// extents has, for each piece that was begun, its extents without an Object.
	extents [][]Extent

	total      int64 // bytes returned
	inPiece    int64
	wanted     int // extents of want that are complete
	inWant     int64
	sumOfWant  uint32
	pieceIndex int
}

func (r *pieceReader) Read(p []byte) (n int, err error) {
	for n < len(p) && r.pieceIndex < len(r.pieces) {
		from := r.pieces[r.pieceIndex].from
		m, err := r.readPart(p[n:])
		if err != nil {
			return 0, &pieceError{from, err}
		}
		n += m
	}
	if n == 0 && len(p) > 0 {
		return 0, io.EOF
	}
	if r.moved != nil {
		r.moved(int64(n))
	}
	return n, nil
}

// readPart reads up to the next boundary of an extent, new or wanted.
func (r *pieceReader) readPart(p []byte) (int, error) {
	pc := r.pieces[r.pieceIndex]
	if r.inPiece == 0 {
		r.extents = append(r.extents, nil)
	}
	made := &r.extents[r.pieceIndex]
	if r.inPiece%maxExtent == 0 {
		*made = append(*made, Extent{At: r.total})
	}
	n := min(int64(len(p)), pc.size-r.inPiece, maxExtent-r.inPiece%maxExtent)
	if pc.want != nil {
		n = min(n, pc.want[r.wanted].Size-r.inWant)
	}
	p = p[:n]
	if err := pc.from.readAt(p, pc.position+r.inPiece); err != nil {
		return 0, err
	}
	last := &(*made)[len(*made)-1]
	last.Size, last.CRC = last.Size+n, crc32c.Update(last.CRC, p)
	r.total, r.inPiece = r.total+n, r.inPiece+n
	if pc.want != nil {
		r.inWant, r.sumOfWant = r.inWant+n, crc32c.Update(r.sumOfWant, p)
		if want := pc.want[r.wanted]; r.inWant == want.Size {
			if r.sumOfWant != want.CRC {
				return 0, fmt.Errorf("%s: %w", pc.from.Name, errMismatch)
			}
			r.wanted, r.inWant, r.sumOfWant = r.wanted+1, 0, 0
		}
	}
	if r.inPiece < pc.size {
		return len(p), nil
	}
	pc.from.release()
	r.pieceIndex, r.inPiece, r.wanted = r.pieceIndex+1, 0, 0
	if pc.want != nil {
		return len(p), nil
	}
	return len(p), pc.from.check()
}

// close releases the file of an unfinished piece.
func (r *pieceReader) close() {
	if r.pieceIndex < len(r.pieces) {
		r.pieces[r.pieceIndex].from.release()
	}
}
