package mapped

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"sort"
	"unsafe"

	"github.com/seglog/seglog/internal/vfs"
)

// Create creates an empty table at path. If the file exists, Create truncates it, so the file must not
// be open elsewhere. Create writes no data yet.
func Create(path string, layout Layout, o Options) (*Table, error) {
	return open(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, layout, o)
}

// Open opens an existing table for appending, and truncates any zero padding at its end. It returns a
// *CorruptError, without changing the file, if the length is not a whole number of entries or if the
// first or last entry is invalid. To avoid reading the whole file, Open does not validate the other
// entries; use Check for that.
func Open(path string, layout Layout, o Options) (*Table, error) {
	return open(path, os.O_RDWR, layout, o)
}

// OpenReadOnly opens an existing table for reading. It never changes the file, needs no write
// permission, and does not validate the entries.
func OpenReadOnly(path string, layout Layout, o Options) (*Table, error) {
	return open(path, os.O_RDONLY, layout, o)
}

func open(path string, flag int, layout Layout, o Options) (*Table, error) {
	o.FS = cmp.Or(o.FS, vfs.FS(vfs.OS))
	var maxSlots int
	if flag != os.O_RDONLY {
		slots, err := o.slots(layout)
		if err != nil {
			return nil, fmt.Errorf("open %s: %w", path, err)
		}
		maxSlots = slots
	}
	file, err := o.FS.OpenFile(path, flag, 0o644)
	if err != nil {
		return nil, err
	}
	t := &Table{path: path, layout: layout, file: file}
	if flag == os.O_RDONLY {
		err = t.openForReading(o.CopyBelow)
	} else {
		err = t.openForWriting(maxSlots)
	}
	if err != nil {
		return nil, errors.Join(err, t.Drop())
	}
	return t, nil
}

func (o Options) slots(layout Layout) (int, error) {
	size := cmp.Or(o.MaxBytes, DefaultMaxBytes)
	if size < layout.EntrySize || size > math.MaxInt32 {
		return 0, fmt.Errorf("max bytes %d: want %d to %d", size, layout.EntrySize, math.MaxInt32)
	}
	return size / layout.EntrySize, nil
}

func (t *Table) openForReading(copyBelow int) error {
	if err := t.findEnd(); err != nil {
		return err
	}
	t.mappable = t.mappable && t.length >= int64(copyBelow)
	// Map only the entries, because a writer in another process may truncate the padding at any time.
	if err := t.mapFile(t.Len(), false); err != nil {
		return err
	}
	t.limit.Store(t.count.Load())
	file := t.file
	t.file = nil
	return file.Close()
}

func (t *Table) openForWriting(maxSlots int) error {
	if err := t.findEnd(); err != nil {
		return err
	}
	if t.partial != 0 {
		return t.partialError()
	}
	if err := t.checkFile(); err != nil {
		return err
	}
	// Truncate the padding. It cannot be reused, because in files written by Kafka it is a hole
	// without allocated blocks.
	if err := t.cutFile(); err != nil {
		return err
	}
	// A file may hold more entries than the current limit allows. The table keeps them and is full.
	t.capacity = max(t.Len(), maxSlots)
	t.limit.Store(int64(t.capacity))
	if err := t.mapFile(t.capacity, true); err != nil {
		return err
	}
	info, err := t.file.Stat() // creating the mapping may have extended the file
	if err != nil {
		return err
	}
	t.length = info.Size()
	return nil
}

// checkFile runs checkEnds through a temporary read-only mapping, because a writable mapping could
// extend a file that turns out to be corrupt.
func (t *Table) checkFile() error {
	if err := t.mapFile(t.Len(), false); err != nil {
		return err
	}
	if t.mapping == nil {
		return t.checkEnds()
	}
	return errors.Join(t.checkEnds(), t.mapping.Unmap())
}

// mapFile maps the file, or reads its entries into memory if the file cannot or should not be mapped.
func (t *Table) mapFile(slots int, writable bool) error {
	if t.copied.Load() != nil {
		return nil
	}
	if !t.mappable {
		return t.readCopy()
	}
	mapping, err := t.file.Map(slots*t.layout.EntrySize, writable)
	if errors.Is(err, errors.ErrUnsupported) || vfs.IsNoRoomToMap(err) {
		return t.readCopy()
	}
	if err != nil {
		return err
	}
	t.mapping = mapping
	t.bytes = mapping.Bytes()
	if uintptr(unsafe.Pointer(unsafe.SliceData(t.bytes)))%wordSize != 0 {
		return fmt.Errorf("map %s: memory is not aligned", t.path)
	}
	return nil
}

// findEnd sets t.count and t.padding, as described in the package comment. It reads the file instead
// of mapping it, so that a concurrent truncation cannot cause a memory fault.
func (t *Table) findEnd() error {
	info, err := t.file.Stat()
	if err != nil {
		return err
	}
	t.length, t.mappable = info.Size(), vfs.ShouldMap(info)
	if t.length > math.MaxInt32 {
		return t.corrupt(-1, fmt.Sprintf("length %d exceeds the maximum size of an index", t.length))
	}
	t.partial = int(t.length) % t.layout.EntrySize
	slots := int(t.length) / t.layout.EntrySize
	count, err := t.countEntries(slots)
	t.padding = slots - count
	t.count.Store(int64(count))
	return err
}

func (t *Table) countEntries(slots int) (int, error) {
	var failed error
	entry := make([]byte, t.layout.EntrySize)
	padding := func(slot int) bool {
		_, err := vfs.ReadFull(t.file, entry, int64(slot*len(entry)))
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return true // the file was truncated concurrently
		}
		failed = errors.Join(failed, err)
		return t.layout.Key.decode(entry) == 0
	}
	if slots < 2 || !padding(slots-1) {
		return slots, failed // the file has no padding
	}
	count := 1 + sort.Search(slots-2, func(i int) bool { return padding(i + 1) })
	if count == 1 && padding(0) && slices.Max(entry) == 0 {
		count = 0
	}
	return count, failed
}
