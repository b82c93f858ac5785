// Package mapped keeps a table of fixed-size entries in a memory-mapped (mmap) file. The offset
// index and the time index of a segment are such tables. This package stores the entries and does
// not interpret them. [View.Floor] is the binary search of both.
//
// A file contains only entries, with no header or checksum. The entries are sorted by their first
// field, the key. While the file is being appended to, it ends in zero padding:
//
//	+---------+---------+-----+-----------+----------------+----------------+
//	| entry 0 | entry 1 | ... | entry n-1 | zeros (blocks) | nothing so far |
//	+---------+---------+-----+-----------+----------------+----------------+
//	0                                  n*size       file length     capacity
//	|<------------------------- mapped (on unix) -------------------------->|
//
// When Apache Kafka creates such a file, it sets the file's length to the capacity, 10 MiB by default.
// This package maps the whole capacity at once, so that the mapping never moves while a reader uses
// it, but grows the file in steps that double from 16 KiB to 1 MiB. It preallocates each step before
// it writes an entry there. As a result, small logs use little disk space, and a full disk causes an
// error from Append rather than a memory fault on a page that has no disk block.
//
// On Windows, on a file system without mmap, and in a process that has no room for the mapping, a table
// keeps a copy of its entries in ordinary memory and writes each change to the file.
// The file's content is the same in either case.
//
// Trim, which is called when a segment is sealed, truncates the file after its last entry. So does
// Close. Neither touches a file that already has the right length, so opening and closing an index
// does not change its modification time.
//
// # How many entries
//
// If a process dies, the zero padding stays in the file. Kafka counts the padding as entries until the
// index is rebuilt, whereas this package finds the start of the padding when it opens the file. Keys
// are never negative and strictly increase, so a zero key after the first slot can only be padding. If
// the last slot has a nonzero key, the file has no padding. Otherwise a binary search finds the first
// slot with a zero key.
//
// An all-zero first slot is ambiguous, because the first batch may have relative offset 0, position 0
// and timestamp 0. The slot counts as an entry if it is the only slot, or if the next slot has a
// nonzero key. It counts as padding if it is followed by more zero slots. A wrong guess is harmless,
// because such an entry means "start at the beginning", just as an empty index does.
//
// If pages reached the disk out of order, zero slots may be followed by more entries. Depending on
// where the binary search ends, the table either ignores those later entries, or counts the zero slots
// as entries, which Check reports as corruption. In either case Floor returns an entry <= its target.
//
// # Memory faults
//
// If another process truncates the file, or the disk cannot read a page, an access to the mapping
// raises a signal, which by default kills a Go process. Every access in this package runs with
// debug.SetPanicOnFault, so the call returns a *FaultError instead. From then on the table is faulted:
// it does not touch the memory or truncate the file, and every call except Close and Drop returns the
// first fault. The table does not retry, because a truncated index can give wrong answers without
// raising a signal: the bytes between the end of the file and the end of its last page read as zero.
//
// A store that faults in an intact file is repeated with pwrite, because a copy-on-write file system also
// raises the signal when it is full. The table then stays usable.
package mapped

import (
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"

	"github.com/seglog/seglog/internal/vfs"
)

const (
	// DefaultMaxBytes is Kafka's default of segment.index.bytes.
	DefaultMaxBytes = 10 << 20

	firstStep = 16 << 10
	maxStep   = 1 << 20
)

var (
	// ErrFull means that the table has no free slot, or that Trim was called without a later Grow.
	ErrFull = errors.New("index full")

	// ErrOrder means that an entry is not greater than the previous entry.
	ErrOrder = errors.New("index entry out of order")

	// ErrOverflow means that a value does not fit in its 32-bit field.
	ErrOverflow = errors.New("index entry overflow")

	// ErrReadOnly means that the table was opened for reading.
	ErrReadOnly = errors.New("index is read-only")
)

// Layout describes one kind of table.
type Layout struct {
	// EntrySize is in bytes, a multiple of 4.
	EntrySize int

	// Key is the field that increases from entry to entry. It comes first.
	Key Field

	// Broken describes what is wrong with the entry in the given slot, or returns "" if the entry is
	// valid. The argument `before` is the slot of an earlier entry to compare with, or -1 for none.
	Broken func(v View, slot, before int) string
}

// Options set the file system and the size of a table.
type Options struct {
	FS vfs.FS // nil means the operating system's file system

	// MaxBytes is the maximum file size. It is rounded down to whole entries. 0 means DefaultMaxBytes.
	MaxBytes int

	// CopyBelow is a file size in bytes. OpenReadOnly reads a smaller file into memory instead of
	// mapping it.
	CopyBelow int
}

// Table is an open table.
//
// Only one goroutine at a time may call Append, Reserve, TruncateTo, Reset, Trim, Grow, Close and
// Drop. Concurrently with that goroutine, any number of goroutines may read without locks, and one
// goroutine may call Sync. Close and Drop unmap the memory, so all reads and Sync must have returned
// first. Likewise, reads that began before a TruncateTo must have returned before a later Trim.
type Table struct {
	path     string
	layout   Layout
	mapping  vfs.Mapping
	bytes    []byte   // mapping.Bytes()
	file     vfs.File // nil if read-only, because a mapping needs no open file
	capacity int      // slots that fit in the mapping
	padding  int      // zero slots found when the file was opened
	partial  int      // bytes after the last whole slot when the file was opened
	mappable bool
	closed   bool

	// copied holds the entries of a table that has no mapping; see copied.go.
	copied atomic.Pointer[[]byte]

	// length is the length of the file. All its blocks are allocated. Invariant: count * EntrySize <=
	// length.
	length int64

	// count is the number of entries. Append updates count only after writing the entry, so a reader
	// may read every slot below the value that it loads.
	count atomic.Int64

	// limit is the number of slots that Append may fill. It equals capacity, or count after Trim.
	limit atomic.Int64

	// cuts counts truncations. TruncateTo increments cuts after lowering count and before overwriting
	// any slot; see Read.
	cuts atomic.Uint64

	// fault is the first fault of the mapped memory. It is never cleared.
	fault atomic.Pointer[FaultError]
}

// Len returns the number of entries.
func (t *Table) Len() int { return int(t.count.Load()) }

// Cap returns the maximum number of entries: the number that fit in MaxBytes, or Len if the table is
// trimmed or read-only.
func (t *Table) Cap() int { return int(t.limit.Load()) }

// Padding returns the number of zero slots that followed the entries when the file was opened. Open
// truncates the padding, but OpenReadOnly does not.
func (t *Table) Padding() int { return t.padding }

// Path returns the name the table was opened with.
func (t *Table) Path() string { return t.path }

// Closed reports whether the table is closed. Only the writer may call it.
func (t *Table) Closed() bool { return t.closed }

// Append adds one entry that consists of the given 32-bit words, each stored big-endian. It does not
// check that the entries are in order. It returns ErrFull if there is no free slot, the file system's
// error if the file cannot grow, and a *FaultError if the memory cannot be written. After an error, no
// entry has been added.
func (t *Table) Append(words ...uint32) error {
	if err := t.Reserve(); err != nil {
		return err
	}
	count := int(t.count.Load())
	err := t.store(count, count+1, words, func() {
		slot := t.memory()[count*t.layout.EntrySize:]
		// Write the key first, because a reader in another process finds the end of the table by
		// looking for a zero key. If that reader sees a half-written entry, the rest of the entry is
		// zero and points to the start of the segment, which is always safe.
		for i, word := range words {
			storeWord(slot[i*wordSize:], word)
		}
	})
	if err == nil {
		err = t.writeThrough(count, count+1)
	}
	if err != nil {
		return err
	}
	t.count.Store(int64(count + 1))
	return nil
}

// Reserve preallocates the next slot and checks that it is writable, so that the next Append can fail
// only if the disk fails.
func (t *Table) Reserve() error {
	if err := t.extend(); err != nil {
		return err
	}
	t.growCopy()
	return t.probe()
}

// extend preallocates the file at least to the end of the next slot.
func (t *Table) extend() error {
	if err := t.writable(); err != nil {
		return err
	}
	count := t.count.Load()
	if count >= t.limit.Load() {
		return fmt.Errorf("%s: %w: %d entries", t.path, ErrFull, count)
	}
	size := int64(t.layout.EntrySize)
	if (count+1)*size <= t.length {
		return nil
	}
	length := min(nextLength(t.length, size), int64(t.capacity)*size)
	if err := t.file.Preallocate(length); err != nil {
		return err
	}
	t.length = length
	return nil
}

// probe fails if another process has truncated the file, or if the next slot cannot be written.
func (t *Table) probe() error {
	v := t.view()
	gone := false
	err := t.guarded(func() {
		// Accessing the last page of a file never faults: past the end of the file, reads return zeros
		// and writes are lost. So detect a truncation by checking whether the last key reads as zero.
		// Only the first entry may have a zero key.
		gone = v.Len > 1 && v.Int(v.Len-1, t.layout.Key) == 0
	})
	if gone {
		return t.fail(int64((v.Len-1)*v.size), "the last entry is gone: the file was truncated or is damaged")
	}
	if err != nil {
		return err
	}
	return t.store(v.Len, v.Len+1, nil, func() {
		for at := range v.size / wordSize {
			storeWord(v.bytes[v.Len*v.size+at*wordSize:], 0) // already zero; this only tests for a fault
		}
	})
}

// nextLength returns the length to which a file grows next. The length doubles, but grows by at least
// firstStep and at most maxStep. The result is rounded up to a multiple of firstStep, which realigns a
// file that was trimmed, and then down to a whole number of entries.
func nextLength(length, entrySize int64) int64 {
	length += min(max(length, firstStep), maxStep)
	length = (length + firstStep - 1) / firstStep * firstStep
	return length / entrySize * entrySize
}

// TruncateTo keeps the first count entries. It zeroes the later slots, so that the removed entries do
// not reappear if the process dies before the next Trim. The table keeps its capacity.
func (t *Table) TruncateTo(count int) error {
	if err := t.writable(); err != nil {
		return err
	}
	old := int(t.count.Load())
	if count >= old {
		return nil
	}
	if twoSlots := 2 * int64(t.layout.EntrySize); count == 0 && t.length < twoSlots {
		// An open treats a single zero slot as an entry, but two zero slots as padding, so extend the file
		// before the entry is zeroed. That needs no space, because both slots are in the same disk block.
		if err := t.setLength(twoSlots); err != nil {
			return err
		}
	}
	t.count.Store(int64(count))
	t.cuts.Add(1)
	size, memory := t.layout.EntrySize, t.memory()
	err := t.store(count, old, nil, func() {
		for at := count * size; at < old*size; at += wordSize {
			// Skip words that are already zero. In a damaged file they may lie in a hole, and a store
			// there would need a new disk block.
			if loadWord(memory[at:]) != 0 {
				storeWord(memory[at:], 0)
			}
		}
	})
	if vfs.IsNoSpace(err) {
		return fmt.Errorf("%w: %w", t.fail(int64(count*size), "removed entries could not be zeroed"), err)
	}
	if err == nil {
		err = t.writeThrough(count, old)
	}
	return err
}

// Reset removes all entries and makes the table usable up to its capacity.
func (t *Table) Reset() error {
	if err := t.TruncateTo(0); err != nil {
		return err
	}
	return t.Grow()
}

// Trim truncates the file after its last entry. Append then fails with ErrFull until Grow is called.
// The entries stay readable during and after Trim.
func (t *Table) Trim() error {
	if err := t.writable(); err != nil {
		return err
	}
	t.limit.Store(t.count.Load())
	return t.cutFile()
}

// Grow makes a trimmed table usable up to its capacity again. It does no I/O: Append extends the
// file when needed.
func (t *Table) Grow() error {
	if err := t.writable(); err != nil {
		return err
	}
	t.limit.Store(int64(t.capacity))
	return nil
}

// cutFile truncates the file after its last entry, unless the file already ends there. On systems that
// cannot truncate a mapped file, the truncation is deferred until Close.
func (t *Table) cutFile() error {
	length := t.count.Load() * int64(t.layout.EntrySize)
	if length == t.length {
		return nil
	}
	return t.setLength(length)
}

// setLength does nothing on systems that cannot resize a mapped file.
func (t *Table) setLength(length int64) error {
	err := t.file.Truncate(length)
	if errors.Is(err, vfs.ErrMapped) {
		return nil
	}
	if err == nil {
		t.length = length
	}
	return err
}

// Sync makes the entries and the file's length durable.
func (t *Table) Sync() error {
	if err := t.writable(); err != nil {
		if errors.Is(err, ErrReadOnly) {
			return nil
		}
		return err
	}
	if t.mapping == nil {
		return t.file.Sync()
	}
	return t.mapping.Flush()
}

// Close trims the file, if it is open for writing, and releases the mapping and the file. It does not
// fsync. It leaves the file of a faulted table unchanged, so that the next open can check it. A closed
// table has no entries. Close is idempotent.
func (t *Table) Close() error { return t.close(true) }

// Drop is like Close, but does not trim. Use it for a file that is about to be removed.
func (t *Table) Drop() error { return t.close(false) }

func (t *Table) close(trim bool) error {
	if t.closed {
		return nil
	}
	t.closed = true
	var errs [3]error
	if t.mapping != nil {
		// Unmap first: some systems refuse to truncate a mapped file.
		errs[0] = t.mapping.Unmap()
	}
	if t.file != nil {
		if trim && !t.Faulted() {
			errs[1] = t.cutFile()
		}
		errs[2] = t.file.Close()
	}
	t.count.Store(0)
	t.limit.Store(0)
	t.copied.Store(nil)
	return errors.Join(errs[:]...)
}

// writable returns nil if the table may change.
func (t *Table) writable() error {
	switch {
	case t.closed:
		return &fs.PathError{Op: "use", Path: t.path, Err: fs.ErrClosed}
	case t.file == nil:
		return fmt.Errorf("%s: %w", t.path, ErrReadOnly)
	}
	return t.firstFault()
}
