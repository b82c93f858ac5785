package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

// ErrChanged means that a file was removed or truncated after the capture. The writer then takes a new
// capture.
var ErrChanged = errors.New("the files have changed since they were captured")

// Live is what a Writer ships: a log directory or a single log, which may be written to during the shipment.
type Live interface {
	// Capture describes all logs as they are at one moment. Unless `full` is true, the result may omit
	// anything that has not changed since the last capture that was shipped.
	Capture(full bool) (Capture, error)
}

// Capture is a consistent description of a Live at one moment. It has the names and sizes of the files. The
// writer reads their bytes later.
type Capture struct {
	Time    time.Time
	Folders []FolderCapture
	// AllFolders has the path of every folder that exists, whether or not it has changed. It may be nil if no
	// folder was removed. An existing folder that has no element in Folders stays unchanged in the store.
	AllFolders []string
	// Deleted has the logs whose deletion the directory has recorded. A log that is in neither AllFolders nor
	// Deleted counts as absent, not as deleted, and stays in the store.
	Deleted map[string]bool
	// Unrecorded is true for a Kafka broker's directory, where the broker deletes logs without such a record.
	Unrecorded bool
	// Pruned is, for a one-time backup, when the directory last dropped records of deletions.
	Pruned time.Time
	// LeftOut has the sorted paths of the logs that may have changed but are not shipped. Such a log either
	// cannot be read, or depends on a log that cannot be read.
	LeftOut []string
	// Shipped, if not nil, is called once the store has the captured state.
	Shipped func()
	// Unreadable, if not nil, is called with the error when a file in the folder dir cannot be read. If it
	// returns true, the writer takes a new capture, which may leave that folder out.
	Unreadable func(dir string, err error) (again bool)
	// Refused, if not nil, is called when the gate refuses a log. The writer then takes a new capture.
	Refused func(*RefusedError)
}

// FolderCapture is the part of a Capture that describes one folder.
type FolderCapture struct {
	Path    string // "." or the name of a subdirectory
	Log     *Log   // nil unless the folder is a log
	TopicID checkpoint.UUID
	Files   []Source
	Remote  *tier.List // the tiered segments
	// Grown is true if only the active segment has changed. Files then lists only that segment.
	Grown bool
	// Overtaken is true if retention may have removed records before they were shipped.
	Overtaken bool
	// Manifest is at least as new as Log. Missing has the offsets that the log is known to have lost.
	Manifest *manifest.Manifest
	Missing  []manifest.Range
	// Replaces is true if the directory has recorded the deletion of an earlier log of this name.
	Replaces bool

	kept []string // the stored segments that the point keeps, although Files lacks them
	// keptOffsets are the offsets of those segments. keptLoss includes the ones that they lack too.
	keptOffsets, keptLoss manifest.Range
}

// Source is the first Size bytes of a local file.
type Source struct {
	Name string
	Size int64
	// ID is nil, or a comparable value. If two sources have the same name and the same non-nil ID, then
	// the content of one source is a prefix of the content of the other.
	ID any
	// Open opens the file. It returns ErrChanged or fs.ErrNotExist if the file has been replaced or
	// removed since the capture. If Open is nil, Data is the content.
	Open func() (vfs.File, error)
	Data []byte
	// Valid, if not nil, returns false if the file has been truncated since the capture.
	Valid func() bool
	// Swapped is for Writer.Preload, which calls it after the swap. It returns the ID that the file has as a segment of
	// its log, or nil if the swap was abandoned.
	Swapped func() any
	// Sealed is true for a segment that is no longer appended to. Such a segment gets an object of its own.
	Sealed bool
	// Closed is true for a file that nothing writes to and that is not a sealed segment.
	Closed bool
}

// reader reads a Source. It opens the file on first use, and keeps the file open until reader.release or
// reader.close is called.
type reader struct {
	Source
	file vfs.File
	// held, if not nil, is a copy in memory of the file's bytes from position heldFrom to Size.
	held     []byte
	heldFrom int64
	pinned   bool // if true, the method release does not close the file
}

func (r *reader) open() (err error) {
	if r.file == nil && r.Open != nil {
		r.file, err = r.Open()
		if err != nil {
			r.file = nil
		}
	}
	return r.failure(err)
}

// failure wraps the error of a read. If the file is missing or too short, the result is ErrChanged, because
// the log may have removed or truncated the file. The next capture shows whether the log did so.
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

// check returns ErrChanged if the file was truncated since the capture. Call it after reading, and before
// relying on the bytes that were read.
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

// share returns a reader for one of several concurrent uploads. It uses r's file if that is open, so r must then stay
// open until the upload ends. Otherwise it opens the file itself.
func (r *reader) share() reader {
	shared := *r
	shared.pinned = r.file != nil
	return shared
}

func (r *reader) close() {
	r.pinned = false
	r.release()
}

// checksum returns the CRC-32C of `size` bytes at `position`. buf is scratch space for the reads.
func (r *reader) checksum(buf []byte, position, size int64) (sum uint32, err error) {
	for end := position + size; position < end && err == nil; position += int64(len(buf)) {
		chunk := buf[:min(int64(len(buf)), end-position)]
		err = r.readAt(chunk, position)
		sum = crc32c.Update(sum, chunk)
	}
	return sum, err
}

const edgeBytes = 4096

// stamp returns the file's current Stamp. It returns the zero Stamp if the Source is in memory, or if the
// file's size differs from r.Size. The sizes differ briefly after a roll, while the segment still has its
// preallocated space.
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

// errMismatch means that the bytes of a file differ from the bytes that were read from it earlier.
var errMismatch = fmt.Errorf("%w: it differs from what was shipped", ErrChanged)

// pieceError says which file of an object could not be read.
type pieceError struct {
	from *reader
	error
}

func (e *pieceError) Unwrap() error { return e.error }

// pieceReader reads the concatenation of pieces. Read fails if a piece does not match the checksums in
// piece.want. If piece.want is nil, Read fails if the file was truncated. Read returns the error instead of
// the piece's last bytes, so the upload stays incomplete and the store does not create the object.
type pieceReader struct {
	pieces []piece
	moved  func(n int64) // if not nil, is called with the number of bytes of each Read
	// extents has, for each piece read so far, the extents that the piece's bytes occupy in the new object.
	// Their field Object is not set.
	extents [][]Extent

	total      int64  // bytes read from all pieces
	inPiece    int64  // bytes read from the current piece
	wanted     int    // index of the current extent in the current piece's `want`
	inWant     int64  // bytes read from that extent
	sumOfWant  uint32 // CRC-32C of those bytes
	pieceIndex int
	file       reader // of the current piece; see reader.share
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

// readPart reads from the current piece. It stops at the end of the extent that is being uploaded. If the piece
// has expected extents (the field `want`), it also stops at the end of each of those.
func (r *pieceReader) readPart(p []byte) (int, error) {
	pc := r.pieces[r.pieceIndex]
	if r.inPiece == 0 {
		r.extents = append(r.extents, nil)
		r.file.release()
		r.file = pc.from.share()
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
	if err := r.file.readAt(p, pc.position+r.inPiece); err != nil {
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
	r.file.release()
	r.pieceIndex, r.inPiece, r.wanted = r.pieceIndex+1, 0, 0
	if pc.want != nil {
		return len(p), nil
	}
	return len(p), pc.from.check()
}

// close releases the file of an unfinished piece.
func (r *pieceReader) close() { r.file.release() }
