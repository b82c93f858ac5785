package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"sync/atomic"

	"github.com/seglog/seglog/internal/files/mapped"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// logWriter appends record sets to the log file of the active segment. One pwrite per set costs
// more than the rest of an append. So once a log has received enough bytes through pwrite,
// logWriter preallocates space after its end, maps it with mmap, and copies sets into the mapping:
//
//	+----------------------+---------------------+--------------------+
//	| batches              | batches, mapped too | zeros, mapped      |
//	+----------------------+---------------------+--------------------+
//	0                    start                  pos                length
//
// vfs.MapAhead allocates the disk blocks before it maps them, so a full disk fails the
// preallocation instead of causing a memory fault. If no preallocated space is available, for any
// reason, write falls back to pwrite, which reports any error.
//
// The bytes after pos are always zero: a failed write is undone by truncating the file, and the
// file is only extended with zeros. No reader in this process reads past pos. A reader in another
// process, or recovery after a crash, stops at a batch length of 0. Therefore store writes the
// length fields of a set last, in file order. Batches are still validated, because a power failure
// may persist any subset of the pages.
//
// The preallocated space is removed before the file is closed, parked or truncated, and when the
// segment is sealed. So the file is longer than the log in only two cases: while it is being
// written, and after a crash, until recovery truncates it.
//
// Like Append, a logWriter is used only by the segment's writer. After Seal, the caller must hold
// Segment.trimming, or hold Segment.open exclusively.
type logWriter struct {
	mapping vfs.Mapping // nil if nothing is mapped
	memory  []byte      // the mapped bytes; memory[0] is at file position start
	start   int64
	length  int64 // file length if the file may be longer than the log, otherwise 0
	warm    int64 // the page cache is populated up to this position; see warmUp
	last    int   // index in memory of the last set's first length field, or -1

	written int64  // bytes written since the file was opened
	latest  int64  // the size of the last set
	wait    int64  // do not preallocate until w.written reaches this value
	fault   error  // once set, the mapping is not accessed and the file is not truncated
	fence   uint32 // see store
}

// preallocThreshold returns how many bytes must be written with pwrite after the file is opened, before
// preallocation starts. Because of this threshold, a rarely written log preallocates nothing. The
// argument `ahead` is the preallocation limit. After the threshold is reached, each preallocation is as
// large as all the bytes written so far, and holds at least minPreallocSets sets. If a single set is as
// large as the threshold, preallocation starts immediately, so the file needs one extent fewer.
func preallocThreshold(ahead int64) int64 { return min(warmPiece, ahead/16) }

// minPrealloc is one page: a smaller area is not worth a mapping.
const minPrealloc = 4 << 10

// minPreallocSets is the minimum number of sets, each as large as the current set, that one
// preallocation must hold. Small steps are costly: each step takes several system calls and adds an
// extent to the file, and more extents make each fsync write more data.
const minPreallocSets = 16

// largeSet is the set size at which pwrite becomes as fast as a copy into the mapping, if the copy
// causes page faults.
const largeSet = 8 << 10

// write writes b at pos, the end of the log. The argument `synced` is the log size at the last fsync,
// and `ahead` is the preallocation limit. If write fails, no part of b belongs to the log; see undo.
func (w *logWriter) write(f vfs.File, b []byte, pos, synced, ahead int64, journaled bool) error {
	if w.fault != nil {
		return w.fault
	}
	if len(b) == 0 {
		return nil
	}
	end := pos + int64(len(b))
	useMapping := w.mapping != nil && end <= w.length
	if !useMapping && ahead > 0 && w.written >= w.wait && max(w.written, end-pos) >= preallocThreshold(ahead) {
		var err error
		if useMapping, err = w.advance(f, pos, end, ahead); err != nil {
			return err
		}
	}
	w.written += int64(len(b))
	if useMapping && end > w.warm {
		w.warmUp(f, pos, end, end-synced, preallocThreshold(ahead), journaled)
	}
	w.latest = end - pos
	if useMapping && w.storeIsFaster(pos, end, synced) {
		err := w.store(f, b, int(pos-w.start))
		if err == nil || !errors.Is(err, errFault) {
			return err
		}
		// A memory fault carries no cause, so retry with pwrite, which returns one. The disk may be
		// full: blocks shared with a copy of the file (reflink) are allocated on write.
		w.wait = w.written + ahead
		if err := errors.Join(w.unmap(), w.checkLength(f, pos)); err != nil {
			return err
		}
	}
	w.last = -1
	switch size, err := f.Size(); {
	case err != nil:
		return err
	case size == pos, size == w.length && size > pos:
	case size < pos: // a write past the end of the truncated file would silently leave a hole
		return w.checkLength(f, pos)
	case !unused(f, pos):
		return w.fail(f, pos, writtenByAnother)
	}
	_, err := vfs.WriteFull(f, b, pos)
	return err
}

const writtenByAnother = "another process has written past the end of the log"

// storeIsFaster reports whether writing [pos, end) through the mapping is cheaper than pwrite.
func (w *logWriter) storeIsFaster(pos, end, synced int64) bool {
	// Each fsync write-protects the mapped pages on all CPUs, so the next store faults again.
	if synced > 0 && end-synced <= muchUnsynced {
		return end-pos < smallPage
	}
	return end-pos < largeSet || end <= w.warm
}

// advance preallocates and maps [pos, end) and some space after it, and reports whether it succeeded.
// If only the preallocation fails, the error is nil. A non-nil error means that the file is unusable.
func (w *logWriter) advance(f vfs.File, pos, end, ahead int64) (bool, error) {
	if err := w.unmap(); err != nil {
		return false, err
	}
	if err := w.checkLength(f, pos); err != nil {
		return false, err
	}
	to := min(end+min(ahead, max(w.written, minPreallocSets*(end-pos), minPrealloc)), MaxBytes)
	m, err := vfs.MapAhead(f, pos, to)
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		w.wait = math.MaxInt64
	case err != nil:
		w.wait = w.written + ahead
		w.length = to
		if f.Truncate(pos) == nil { // free any partly allocated space
			w.length = 0
		}
	default:
		w.mapping, w.memory, w.start, w.length, w.last = m, m.Bytes(), pos, to, -1
	}
	return err == nil, nil
}

// warmUp populates warmPiece bytes of the page cache at a time, or largePiece bytes when more than
// muchUnsynced bytes were written since the last fsync. Even larger pieces would make individual
// appends slower, because a fault then dirties a whole huge page. Writing the zeros in a second
// goroutine gains nothing: the pages would be in another CPU's cache.
const (
	warmPiece    = 64 << 10
	largePiece   = 256 << 10
	muchUnsynced = 4 * largePiece
)

var zeros [largePiece]byte

// smallPage is the kernel's base page size.
const smallPage = 4 << 10

// warmUp populates the page cache for the set at [pos, end) and the following sets, by writing
// zeros over the preallocated space. A page created this way costs a third of a page fault. Larger
// writes cost even less per page, because the kernel then allocates larger pages, which later
// readers also map faster.
//
// However, fsync writes a whole large page if any byte of it is dirty. So the page size is limited to a
// fraction of the argument `unsynced`, the number of bytes written since the last fsync. Even if every
// set is fsynced, populating small pages helps: the first fsync makes the file system mark the blocks
// of all these pages as in use. Otherwise each new page would require a journal write.
// Neither applies to a Set that is Journaled.
//
// piece is the minimum number of bytes to populate at a time. warmUp is only an optimization, so it
// ignores errors; the write of the set reports them.
func (w *logWriter) warmUp(f vfs.File, pos, end, unsynced, piece int64, journaled bool) {
	size, unit := end-pos, piece
	switch {
	case unsynced > muchUnsynced && piece == warmPiece:
		piece, unit = largePiece, largePiece
	case unsynced <= piece && max(size, w.latest) > piece/4, journaled && size >= smallPage:
		return // writing zeros first would write every byte twice, also if large sets alternate with markers
	case unsynced <= piece && !journaled:
		unit = min(piece, smallPage)
	}
	if size >= piece {
		return
	}
	from := max(w.warm, pos)
	if from == pos && !unused(f, pos) {
		return // store reports the unexpected data
	}
	to := min((end+piece)/piece*piece, w.length)
	for w.warm = to; from < to; {
		n, err := f.WriteAt(zeros[:min(to-from, unit-from%unit)], from)
		if err != nil {
			return
		}
		from += int64(n)
	}
}

// unused reports whether no batch begins at pos.
func unused(f vfs.File, pos int64) bool {
	var b [lengthEnd]byte
	_, err := vfs.ReadFull(f, b[:], pos)
	return err == nil && b == [lengthEnd]byte{}
}

// checkLength fails if the file is shorter than pos, the end of the log, or has grown past the preallocated space.
func (w *logWriter) checkLength(f vfs.File, pos int64) error {
	fi, err := f.Stat()
	if err == nil && fi.Size() < pos {
		err = w.fail(f, fi.Size(), "the file was truncated")
	}
	if err == nil && w.length > 0 && fi.Size() > max(pos, w.length) {
		err = w.fail(f, pos, writtenByAnother)
	}
	return err
}

// checkUnchanged fails if the size of the file is not what the writer has made it. pos is the end of the log.
func (w *logWriter) checkUnchanged(f vfs.File, pos int64) error {
	size, err := f.Size()
	if want := max(pos, w.length); err == nil && (size > want || size < want && w.mapping != nil) {
		err = w.fail(f, pos, fmt.Sprintf("another writer has changed the file from %d to %d bytes", want, size))
	}
	return err
}

// The length field of a batch occupies the bytes [lengthAt, lengthEnd), after the base offset. Its
// value is the number of bytes that follow the field.
const (
	lengthAt  = 8
	lengthEnd = 12
)

// store copies b to w.memory[at:]. It writes the length fields of the batches last.
func (w *logWriter) store(f vfs.File, b []byte, at int) (err error) {
	defer catch(debug.SetPanicOnFault(true), &err)
	to := w.memory[at : at+len(b)]
	// Detect external truncation. Accesses within the last page of a file do not fault: bytes past
	// the end read as zeros, and writes to them are lost.
	if w.last >= 0 && binary.BigEndian.Uint32(w.memory[w.last:]) == 0 {
		return w.fail(f, w.start+int64(w.last), "the last batch is gone: the file was truncated or is damaged")
	}
	if binary.BigEndian.Uint64(to) != 0 || binary.BigEndian.Uint32(to[lengthAt:]) != 0 {
		return w.fail(f, w.start+int64(at), writtenByAnother)
	}
	for i := 0; i < len(b); {
		next := batchEnd(b, i)
		*(*[lengthAt]byte)(to[i:]) = [lengthAt]byte(b[i:])
		// Copy the header before the records, because one large copy might write its first bytes last.
		header := min(i+record.HeaderSize, next)
		copy(to[i+lengthEnd:], b[i+lengthEnd:header])
		copy(to[header:], b[header:next])
		i = next
	}
	// This is a memory barrier: a CPU that sees a length field must also see the rest of the batch. The
	// load is needed because on ARMv8.0, later stores may be reordered before an atomic add, but not
	// before an atomic load that follows the add.
	atomic.AddUint32(&w.fence, 1)
	atomic.LoadUint32(&w.fence)
	for i := 0; i < len(b); i = batchEnd(b, i) {
		binary.BigEndian.PutUint32(to[i+lengthAt:], binary.BigEndian.Uint32(b[i+lengthAt:]))
	}
	w.last = at + lengthAt
	return nil
}

// batchEnd returns the end of the batch that begins at b[i]. b must hold only complete batches.
func batchEnd(b []byte, i int) int {
	return i + lengthEnd + int(binary.BigEndian.Uint32(b[i+lengthAt:]))
}

// undo removes the bytes that a failed or abandoned write left at pos.
func (w *logWriter) undo(f vfs.File, pos int64) error {
	if w.fault != nil {
		return w.fault
	}
	return w.cut(f, pos)
}

// cut unmaps the file and truncates it to pos.
func (w *logWriter) cut(f vfs.File, pos int64) error {
	if err := w.unmap(); err != nil {
		return err
	}
	err := f.Truncate(pos)
	if err == nil {
		w.length = 0
	}
	return err
}

// trim removes the preallocated space after pos, the end of the log, and reports whether it
// truncated the file. It does not fsync. After a fault it leaves the file for recovery to check.
func (w *logWriter) trim(f vfs.File, pos int64) (cut bool, err error) {
	if err := w.unmap(); err != nil {
		return false, err
	}
	if w.fault != nil || w.length == 0 || w.length <= pos {
		return false, nil
	}
	if err := w.checkLength(f, pos); err != nil { // Truncate must not extend the file
		return false, err
	}
	return true, w.cut(f, pos)
}

func (w *logWriter) unmap() error {
	if w.mapping == nil {
		return nil
	}
	err := w.mapping.Unmap()
	w.mapping, w.memory, w.last, w.warm = nil, nil, -1, 0
	return err
}

// fail sets w.fault unless it is already set, and returns w.fault.
func (w *logWriter) fail(f vfs.File, pos int64, reason string) error {
	if w.fault == nil {
		w.fault = &mapped.FaultError{File: f.Name(), Position: pos, Reason: reason}
	}
	return w.fault
}

// errFault reports a memory fault during a write to the mapping.
var errFault = errors.New("mapped memory fault")

// catch converts a memory fault into errFault. Defer it before writing to the mapping. Pass the
// previous SetPanicOnFault setting, which catch restores.
func catch(panicOnFault bool, err *error) {
	debug.SetPanicOnFault(panicOnFault)
	if p := recover(); p != nil {
		if !mapped.IsFault(p) {
			panic(p)
		}
		*err = errFault
	}
}
