package mapped

import (
	"fmt"
	"io"

	"github.com/seglog/seglog/internal/vfs"
)

const (
	leastCopy = 256

	// maxCopy exceeds the size of the largest possible index, which has a 12-byte entry for each
	// 61-byte batch of a 2 GiB segment.
	maxCopy = 512 << 20
)

// memory returns the bytes that hold the entries: the in-memory copy if there is one, and otherwise
// the mapping.
func (t *Table) memory() []byte {
	if copied := t.copied.Load(); copied != nil {
		return *copied
	}
	return t.bytes
}

// readCopy reads the entries into ordinary memory.
func (t *Table) readCopy() error {
	length := t.Len() * t.layout.EntrySize
	if length > maxCopy {
		return t.corrupt(-1, fmt.Sprintf("length %d exceeds the maximum size of an index", length))
	}
	entries := make([]byte, max(length, leastCopy))
	n, err := vfs.ReadFull(t.file, entries[:length], 0)
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		t.count.Store(int64(n / t.layout.EntrySize)) // the writer has just truncated the file
		err = nil
	}
	t.mapping, t.bytes = nil, nil
	t.copied.Store(&entries)
	return err
}

// growCopy grows the copy to fit one more entry. Readers may keep using the old memory.
func (t *Table) growCopy() {
	old := t.copied.Load()
	if old == nil || (t.Len()+1)*t.layout.EntrySize <= len(*old) {
		return
	}
	larger := make([]byte, min(2*len(*old), t.capacity*t.layout.EntrySize))
	copy(larger, *old)
	t.copied.Store(&larger)
}

// writeThrough writes the slots [from, to) of the in-memory copy to the file. It does nothing for a
// mapped table. After a failed write the copy and the file differ, so the table is marked as faulted,
// just as after a fault in a mapping.
func (t *Table) writeThrough(from, to int) error {
	copied := t.copied.Load()
	if copied == nil {
		return nil
	}
	size := t.layout.EntrySize
	if _, err := vfs.WriteFull(t.file, (*copied)[from*size:to*size], int64(from*size)); err != nil {
		return fmt.Errorf("%w: %w", t.fail(int64(from*size), "an entry could not be written"), err)
	}
	return nil
}
