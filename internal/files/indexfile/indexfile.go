// Package indexfile reads the entries of an index as they are in the file, without mapping it.
package indexfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/vfs"
)

// Sizes of index entries. These values are written to disk and never change.
const (
	OffsetEntrySize = 8
	TimeEntrySize   = 12
)

// Reader reads the entries of an index in order. It does not use mmap or the look-up code, because an
// index check must neither fault on a writer's truncation nor share the bugs that it should detect.
// The number of entries is fixed when the Reader is opened.
type Reader struct {
	File    vfs.File // nil if the index file does not exist
	Name    string
	Size    int   // size of one entry, in bytes
	Length  int64 // size of the file, in bytes
	Count   int64 // number of entries, excluding padding
	Padding int64 // number of all-zero entries at the end
	// TooLong is true if the file has more entries than its log file could need. Count excludes the
	// excess.
	TooLong bool

	buf   []byte
	first int64 // number of the entry at buf[0]
}

// Open opens the index file. A missing file is not an error, and leaves e.File nil. If the argument
// `padded` is set, trailing all-zero entries count as padding. The exception is a file with a single
// all-zero entry, which counts as a real entry; see package mapped.
func (e *Reader) Open(fsys vfs.FS, path, name string, size int, padded bool) error {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, vfs.ErrNotRegular) {
		// The directory listing check reports these.
		return nil
	}
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		return f.Close() // the directory listing check reports this too
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	*e = Reader{File: f, Name: name, Size: size, Length: info.Size(), Count: info.Size() / int64(size)}
	slots := e.Count
	if most := mostBytes(fsys, path, padded) / int64(size); slots > most {
		last, err := e.At(slots - 1)
		e.Count, e.TooLong = most, !padded || err == nil && slices.Max(last) != 0
	}
	if !padded || e.Count < 2 {
		return nil
	}
	e.Count, err = e.used()
	if err != nil {
		return errors.Join(err, e.Close())
	}
	e.Padding = slots - e.Count
	return nil
}

// PadSingleZero counts a single all-zero entry as padding too. A crash can leave such a file.
func (e *Reader) PadSingleZero() error {
	if e.Count != 1 {
		return nil
	}
	used, err := e.used()
	if err == nil && used == 0 {
		e.Count, e.Padding = 0, e.Padding+1
	}
	return err
}

// Of returns a Reader for all entries of the open file f, which has the given length. Trailing
// all-zero entries count as padding. Closing the Reader closes f.
func Of(f vfs.File, name string, size int, length int64) (*Reader, error) {
	slots := length / int64(size)
	e := &Reader{File: f, Name: name, Size: size, Length: length, Count: slots}
	used, err := e.used()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read %s: %w", name, err), f.Close())
	}
	e.Count, e.Padding = used, slots-used
	return e, nil
}

// OffsetEntry decodes an entry of the offset index of the segment at base.
func OffsetEntry(b []byte, base int64) (offset, position int64) {
	return base + int32At(b), int32At(b[4:])
}

// TimeEntry decodes an entry of the time index of the segment at base.
func TimeEntry(b []byte, base int64) (timestamp, offset int64) {
	return int64(binary.BigEndian.Uint64(b)), base + int32At(b[8:])
}

func int32At(b []byte) int64 { return int64(int32(binary.BigEndian.Uint32(b))) }

// Floor returns the last entry of an offset index at or below target, or base and position 0 if
// there is none.
func (e *Reader) Floor(base, target int64) (offset, position int64, _ error) {
	offset = base
	for from, to := int64(0), e.Count; from < to; {
		mid := (from + to) / 2
		b, err := e.At(mid)
		if err != nil {
			return base, 0, err
		}
		if o, p := OffsetEntry(b, base); o <= target {
			offset, position, from = o, p, mid+1
		} else {
			to = mid
		}
	}
	return offset, position, nil
}

// mostBytes returns how many bytes of an index are worth reading. A valid index is smaller than its
// log file, because an entry is smaller than the batch that it points to. The limit is never so low
// that an index of normal size is cut short, so that reports can refer to its entries.
func mostBytes(fsys vfs.FS, path string, padded bool) int64 {
	name := strings.Split(filepath.Base(path), ".") // base offset, kind, and perhaps "swap"
	name[min(1, len(name)-1)] = "log"
	log, err := fsys.Stat(filepath.Join(filepath.Dir(path), strings.Join(name, ".")))
	switch {
	case err != nil:
		return math.MaxInt64
	case padded:
		return max(log.Size(), 10<<20) // Kafka's segment.index.bytes
	}
	return max(log.Size(), 64<<10)
}

const EntryChunk = 24 << 10 // a multiple of the offset and time index entry sizes

// used returns the number of entries up to and including the last nonzero entry.
func (e *Reader) used() (int64, error) {
	buf := make([]byte, EntryChunk)
	for end := e.Count * int64(e.Size); end > 0; end -= int64(len(buf)) {
		buf = buf[:min(int64(len(buf)), end)]
		n, err := vfs.ReadFull(e.File, buf, end-int64(len(buf)))
		if err != nil && !IsEOF(err) {
			return 0, err
		}
		clear(buf[n:]) // a writer has truncated the padding meanwhile
		for i := len(buf) - 1; i >= 0; i-- {
			if buf[i] != 0 {
				return (end-int64(len(buf))+int64(i))/int64(e.Size) + 1, nil
			}
		}
	}
	return 0, nil
}

// At returns the bytes of entry i, valid until the next call.
func (e *Reader) At(i int64) ([]byte, error) {
	off := (i - e.first) * int64(e.Size)
	if off < 0 || off+int64(e.Size) > int64(len(e.buf)) {
		if e.buf == nil {
			e.buf = make([]byte, EntryChunk/e.Size*e.Size)
		}
		left := (e.Count - i) * int64(e.Size)
		e.buf = e.buf[:min(int64(cap(e.buf)), left)]
		if _, err := vfs.ReadFull(e.File, e.buf, i*int64(e.Size)); err != nil {
			return nil, fmt.Errorf("read %s: %w", e.Name, err)
		}
		e.first, off = i, 0
	}
	return e.buf[off : off+int64(e.Size)], nil
}

func (e *Reader) Close() error {
	if e.File == nil {
		return nil
	}
	return e.File.Close()
}

func IsEOF(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

// CoveringInterval returns the smallest interval at which the entries of any segment of this size fit into indexes of
// indexBytes. The time index has the larger entries, and keeps a slot for its closing entry.
func CoveringInterval(segmentBytes int64, indexBytes int) int64 {
	room := int64(max(1, indexBytes/TimeEntrySize-1))
	return (segmentBytes + room - 1) / room
}
