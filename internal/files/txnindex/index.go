package txnindex

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/seglog/seglog/internal/vfs"
)

// chunkEntries is the number of entries fetched by one read, which is about one page.
const chunkEntries = 120

var (
	// ErrOrder means that a new entry's LastOffset is not greater than the LastOffset of the previous
	// entry.
	ErrOrder = errors.New("last offset does not increase")
	// ErrReadOnly means that the index was opened with OpenReadOnly.
	ErrReadOnly = errors.New("transaction index is read-only")
	// ErrClosed means that the index was closed.
	ErrClosed = errors.New("transaction index is closed")
)

// Options are the settings of an index. The zero value is ready to use.
type Options struct {
	// FS is the file system that holds the index. nil means the operating system's file system.
	FS vfs.FS
}

// An Index is the transaction index of one segment.
//
// One goroutine may write (Append, Sync) while any number read (All, Collect, Len). Readers take no
// lock and see an entry whole or not at all. TruncateTo, Reset and Close must not run concurrently
// with readers, and Check must not run concurrently with Append.
type Index struct {
	fs       vfs.FS
	base     int64
	readOnly bool
	path     string

	// Only the writer uses these fields.
	exists  bool // the file exists
	unnamed bool // the file was created, but its directory has not been fsynced yet
	closed  bool
	failed  error // set if a failed Append could not be undone; later appends return it

	// last is the LastOffset of the last entry, or -1 if the index is empty. It is valid only if
	// lastKnown is set. Only the writer uses these two fields.
	last      int64
	lastKnown bool

	// file is the open index file, or nil. It is set before x.count first becomes positive, and does
	// not change while there are readers.
	file vfs.File
	// count is the number of entries that readers may see. The writer stores it
	// after the bytes are in the file.
	count atomic.Int64

	// chunks pools the read buffers, each of which holds chunkEntries entries.
	chunks sync.Pool
}

// Open opens the index of the segment with the given base offset, for reading and writing. If the
// file is missing the index is empty, and the first Append creates the file. A partial entry at the
// end, which a crash may leave, is ignored; Check reports the partial entry, and the next change of
// the index removes it.
func Open(path string, base int64, o Options) (*Index, error) {
	return open(path, base, o, os.O_RDWR)
}

// OpenReadOnly is like Open, but never modifies the file. If the file is missing, the index is empty.
// The index shows only the entries that existed when it was opened.
func OpenReadOnly(path string, base int64, o Options) (*Index, error) {
	return open(path, base, o, os.O_RDONLY)
}

func open(path string, base int64, o Options, flag int) (*Index, error) {
	x := &Index{fs: o.FS, base: base, readOnly: flag == os.O_RDONLY, last: -1}
	x.path = path
	x.fs = cmp.Or(x.fs, vfs.FS(vfs.OS))
	file, err := x.fs.OpenFile(path, flag, 0)
	if errors.Is(err, fs.ErrNotExist) {
		x.lastKnown = true
		return x, nil
	}
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	x.count.Store(info.Size() / EntrySize)
	x.lastKnown = info.Size() < EntrySize
	x.exists = true
	if info.Size() == 0 && x.readOnly { // an empty file is not worth a file descriptor
		return x, file.Close()
	}
	x.file = file
	return x, nil
}

// Detach frees the descriptor of a read-only index, which stays readable. No other call may run
// concurrently.
func (x *Index) Detach() (err error) {
	if x.file != nil {
		x.file, err = vfs.Detach(x.fs, x.file)
	}
	return err
}

// Base returns the base offset of the segment.
func (x *Index) Base() int64 { return x.base }

// Len returns the number of entries.
func (x *Index) Len() int { return int(x.count.Load()) }

// Exists reports whether the index file existed at open or has been created since.
func (x *Index) Exists() bool { return x.exists }

// Create makes the file if there is none yet.
func (x *Index) Create() error {
	if x.readOnly && x.exists {
		return nil
	}
	if err := x.writable(); err != nil {
		return err
	}
	return x.create()
}

// Append adds an entry, and creates the file if necessary. It returns ErrOrder unless e.LastOffset is
// greater than the LastOffset of the previous entry. (Kafka checks this only against entries appended
// since it opened the index.) After an error the index is unchanged. If a failed write cannot be
// undone, every later Append returns the same error until Reset or TruncateTo succeeds.
func (x *Index) Append(e Entry) error {
	if err := x.writable(); err != nil {
		return err
	}
	if x.failed != nil {
		return x.failed
	}
	last, err := x.lastOffset()
	if err != nil {
		return err
	}
	if e.LastOffset <= last {
		return fmt.Errorf("append to %s: last offset %d after %d: %w", x.path, e.LastOffset, last, ErrOrder)
	}
	if err := x.create(); err != nil {
		return err
	}
	n := x.count.Load()
	if _, err := vfs.WriteFull(x.file, AppendEntry(nil, e), n*EntrySize); err != nil {
		// Undo the write: a complete entry would be read as valid when the file is opened again.
		if undo := x.file.Truncate(n * EntrySize); undo != nil {
			x.failed = errors.Join(err, undo)
			return x.failed
		}
		return err
	}
	x.last = e.LastOffset
	x.count.Store(n + 1)
	return nil
}

func (x *Index) create() error {
	if x.file != nil {
		return nil
	}
	// The file did not exist when the index was opened. If it exists now, someone else created it, so
	// O_EXCL prevents overwriting it.
	file, err := x.fs.OpenFile(x.path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	x.file = file
	x.exists, x.unnamed = true, true
	return nil
}

// lastOffset returns the last offset of the last entry, -1 if there is none.
func (x *Index) lastOffset() (int64, error) {
	if !x.lastKnown {
		n := x.count.Load()
		chunk := x.chunk()
		defer x.chunks.Put(chunk)
		e, err := x.entry(chunk, n-1)
		if err != nil {
			return 0, err
		}
		x.last, x.lastKnown = e.LastOffset, true
	}
	return x.last, nil
}

// All yields every entry in order. On an error it yields a zero Entry with the error, and stops. The
// error is a *CorruptError if an entry has an unknown version.
func (x *Index) All() iter.Seq2[Entry, error] { return x.from(0) }

// Collect appends to dst the aborted transactions that a read_committed reader of [fetchOffset,
// upperBound) must skip: the entries with LastOffset >= fetchOffset and FirstOffset < upperBound. If
// the result `complete` is false, later segments may list more such transactions.
//
// Collect uses a binary search to skip the entries that end before fetchOffset. Kafka scans those
// entries too, and may conclude from the last stable offset of such an entry that the result is
// complete. That conclusion is wrong if a follower received an abort marker and the same producer's
// next transaction in one append, because the entry's last stable offset then ignores that next
// transaction.
func (x *Index) Collect(dst []Entry, fetchOffset, upperBound int64) (entries []Entry, complete bool, err error) {
	first, err := x.search(fetchOffset)
	if err != nil {
		return dst, false, err
	}
	for e, err := range x.from(first) {
		if err != nil {
			return dst, false, err
		}
		if e.overlaps(fetchOffset, upperBound) {
			dst = append(dst, e)
		}
		if e.LastStableOffset >= upperBound {
			// Every transaction that was aborted later starts at or above upperBound.
			return dst, true, nil
		}
	}
	return dst, false, nil
}

// TruncateTo removes the entries whose marker is at offset or later.
func (x *Index) TruncateTo(offset int64) error {
	if err := x.writable(); err != nil {
		return err
	}
	n, err := x.search(offset)
	if err != nil {
		return err
	}
	return x.truncate(n)
}

// Reset removes every entry. It truncates the file, but does not delete it.
func (x *Index) Reset() error {
	if err := x.writable(); err != nil {
		return err
	}
	return x.truncate(0)
}

func (x *Index) truncate(n int64) error {
	if x.file == nil {
		return nil
	}
	if err := x.file.Truncate(n * EntrySize); err != nil {
		return err
	}
	x.count.Store(n)
	x.last, x.lastKnown = -1, n == 0
	x.failed = nil
	return nil
}

// Check reads the whole index and returns a *CorruptError for the first violation. The file length
// must be a whole number of entries. Each entry must have version 0, a LastOffset that is >= the base
// offset and > the previous LastOffset, and a FirstOffset <= its LastOffset. Check does not read the
// log, so it cannot detect an entry that is missing or wrong in another way.
//
// Kafka's sanityCheck, which decides whether a segment is recovered when a log is opened, only
// compares each last offset with the base offset.
func (x *Index) Check() error {
	previous := int64(-1)
	n := 0
	for e, err := range x.All() {
		if err != nil {
			return err
		}
		if rule := e.brokenRule(x.base, previous); rule != "" {
			return &CorruptError{File: x.path, Entry: n, Rule: rule}
		}
		previous = e.LastOffset
		n++
	}
	if x.file == nil {
		return nil
	}
	info, err := x.file.Stat()
	if err != nil {
		return err
	}
	if rest := info.Size() - int64(n)*EntrySize; rest%EntrySize != 0 {
		return &CorruptError{File: x.path, Entry: n, Rule: fmt.Sprintf("%d bytes at the end, an entry has %d", rest, EntrySize)}
	}
	return nil
}

// Sync fsyncs the file, and also its directory if the file is new. It does nothing if there is no
// file.
func (x *Index) Sync() error {
	if err := x.writable(); err != nil {
		return err
	}
	if x.file == nil {
		return nil
	}
	if err := x.file.Sync(); err != nil {
		return err
	}
	if x.unnamed {
		if err := x.fs.SyncDir(filepath.Dir(x.path)); err != nil {
			return err
		}
		x.unnamed = false
	}
	return nil
}

// Close closes the file without syncing it. Calling it again does nothing.
func (x *Index) Close() error {
	if x.closed {
		return nil
	}
	x.closed = true
	x.count.Store(0)
	if x.file == nil {
		return nil
	}
	return x.file.Close()
}

func (x *Index) writable() error {
	switch {
	case x.closed:
		return ErrClosed
	case x.readOnly:
		return ErrReadOnly
	}
	return nil
}

// search returns the index of the first entry with LastOffset >= offset, or the number of entries if
// there is no such entry.
func (x *Index) search(offset int64) (int64, error) {
	chunk := x.chunk()
	defer x.chunks.Put(chunk)
	low, high := int64(0), x.count.Load()
	for low < high {
		middle := (low + high) / 2
		e, err := x.entry(chunk, middle)
		if err != nil {
			return 0, err
		}
		if e.LastOffset < offset {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low, nil
}

// from yields the entries, starting at the index `first`.
func (x *Index) from(first int64) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		count := x.count.Load()
		chunk := x.chunk()
		defer x.chunks.Put(chunk)
		for n := first; n < count; {
			buf := chunk[:min(chunkEntries, count-n)*EntrySize]
			if err := x.read(buf, n); err != nil {
				yield(Entry{}, err)
				return
			}
			for ; len(buf) > 0; buf = buf[EntrySize:] {
				e, err := ParseEntry(buf)
				if !yield(e, x.in(n, err)) || err != nil {
					return
				}
				n++
			}
		}
	}
}

// entry reads entry n, using chunk as the read buffer.
func (x *Index) entry(chunk *[chunkEntries * EntrySize]byte, n int64) (Entry, error) {
	if err := x.read(chunk[:EntrySize], n); err != nil {
		return Entry{}, err
	}
	e, err := ParseEntry(chunk[:])
	return e, x.in(n, err)
}

func (x *Index) read(buf []byte, n int64) error {
	_, err := vfs.ReadFull(x.file, buf, n*EntrySize)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return fmt.Errorf("read %s: entry %d: %w", x.path, n, io.ErrUnexpectedEOF)
	}
	return err
}

// in adds the file and entry number to a *CorruptError.
func (x *Index) in(n int64, err error) error {
	if err == nil {
		return nil
	}
	var corrupt *CorruptError
	if errors.As(err, &corrupt) {
		corrupt.File, corrupt.Entry = x.path, int(n)
	}
	return err
}

func (x *Index) chunk() *[chunkEntries * EntrySize]byte {
	if chunk, ok := x.chunks.Get().(*[chunkEntries * EntrySize]byte); ok {
		return chunk
	}
	return new([chunkEntries * EntrySize]byte)
}
