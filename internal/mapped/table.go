// Package mapped keeps a table of fixed-size entries in a memory-mapped (mmap) file. The offset
// index and the time index of a segment are such tables. This package stores the entries and does
// not interpret them.
//
// A file is entries only, without header or checksum, sorted by a key that is
// the first field of an entry. While it grows it ends in zeros:
//
//	+---------+---------+-----+-----------+----------------+----------------+
//	| entry 0 | entry 1 | ... | entry n-1 | zeros (blocks) | nothing so far |
//	+---------+---------+-----+-----------+----------------+----------------+
//	0                                  n*size       file length     capacity
//	|<------------------------- mapped (on unix) -------------------------->|
//
// Apache Kafka sets the length to the capacity, 10 MiB by default, when it creates such a file.
// This package maps the whole range at once, so that the mapping never moves under a reader, but
// grows the file in steps that double from 16 KiB to 1 MiB. It preallocates each step before it
// writes an entry there. Small logs stay small, and a full disk is an error from Append, never a
// fault on a page without a disk block.
//
// On Windows, and on a file system without mappings, a table keeps a copy of its
// entries in ordinary memory and writes each change to the file. The file is the same.
//
// Trim, when a segment is sealed, and Close truncate the file to its entries. Neither touches a
// file that already has the right length, so opening and closing an index keeps its modification
// time.
//
// # How many entries
//
// A process that dies leaves the zero padding in the file. Kafka counts it as entries until the
// index is rebuilt; this package finds its start on open. Keys are relative, never negative and
// strictly increasing, so a zero key after the first entry can only be padding. If the last slot
// has a key the file was trimmed; otherwise a binary search finds the first slot without one.
//
// An all-zero first entry is ambiguous, because a first batch may have relative offset 0, position
// 0 and time 0. It is an entry if it is the only slot or if a slot with a key follows. If more
// zeros follow, it is padding. A wrong guess is harmless: that entry means "start at the
// beginning", as an empty index does.
//
// If pages reached the disk out of order, there may be entries after zeros. Either those entries
// are not counted, or the zeros are, which Check reports. In both cases Floor returns an entry at
// or below its target.
//
// # Memory faults
//
// If another process truncates the file, or the disk cannot deliver a page, an access to the
// mapping raises a signal, which by default kills a Go process. All access here uses
// debug.SetPanicOnFault, so the call returns a *FaultError instead. From then on the table is
// faulted: it does not touch the memory, does not truncate the file, and fails every call except
// Close and Drop with the first fault. It does not retry, because a truncated index gives wrong
// answers without a signal: the bytes between the end of the file and the end of its last page read
// as zero.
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
	// ErrFull means that the table has no slot left, or that it was trimmed and
	// not grown since.
	ErrFull = errors.New("index full")

	// ErrOrder means that an entry is not above the one before it.
	ErrOrder = errors.New("index entry out of order")

	// ErrOverflow means that a value does not fit its 32 bits.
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

	// Broken returns what is wrong with the entry in slot, or "" if it is valid. before is the slot
	// of an earlier entry to compare it with, or -1.
	Broken func(v View, slot, before int) string
}

// Options set the file system and the size of a table.
type Options struct {
	FS vfs.FS // nil is the operating system's

	// MaxBytes bounds the file, rounded down to whole entries. 0 means
	// DefaultMaxBytes.
	MaxBytes int

	// CopyBelow makes OpenReadOnly copy a file of fewer bytes instead of mapping it.
	CopyBelow int
}

// Table is an open table.
//
// One goroutine at a time may call Append, Reserve, TruncateTo, Reset, Trim, Grow, Close and Drop.
// Concurrently, any number may read, without locks, and one may Sync. Close and Drop unmap the
// memory, so all reads and Sync must have returned first. Likewise, reads that began before a
// TruncateTo must have returned before a later Trim.
type Table struct {
	path     string
	layout   Layout
	mapping  vfs.Mapping
	bytes    []byte   // of mapping
	file     vfs.File // nil if read-only: a mapping needs no open file
	capacity int      // slots that fit in the mapping
	padding  int      // zero slots found by opening
	partial  int      // bytes after the last whole slot, found by opening
	mappable bool
	closed   bool

	// copied holds the entries of a table that has no mapping; see copied.go.
	copied atomic.Pointer[[]byte]

	// length is the length of the file, all of it allocated. Invariant: count * EntrySize <=
	// length.
	length int64

	// count is the number of entries. Append stores it after writing the entry, so a reader that
	// loads it may read every entry below it.
	count atomic.Int64

	// limit is the slots Append may fill: capacity, or count when trimmed.
	limit atomic.Int64

	// cuts counts truncations. TruncateTo increments it after it lowers count and before any slot
	// is overwritten; see Read.
	cuts atomic.Uint64

	// fault is the first fault of the mapped memory; once set, it stays.
	fault atomic.Pointer[FaultError]
}

// Len returns the number of entries.
func (t *Table) Len() int { return int(t.count.Load()) }

// Cap returns the maximum number of entries: as many as fit MaxBytes, or Len if the table is
// trimmed or read-only.
func (t *Table) Cap() int { return int(t.limit.Load()) }

// Padding returns the number of zero slots that opening found after the entries. Open has truncated
// them; OpenReadOnly has not.
func (t *Table) Padding() int { return t.padding }

// Path returns the name the table was opened with.
func (t *Table) Path() string { return t.path }

// Append adds the entry made of words, each stored big-endian. It does not
// check their order. If there is no slot it fails with ErrFull; if the file
// cannot grow, with the file system's error; if the memory cannot be written,
// with a *FaultError; and nothing has changed.
func (t *Table) Append(words ...uint32) error {
	if err := t.Reserve(); err != nil {
		return err
	}
	count := int(t.count.Load())
	err := t.guarded(func() {
		slot := t.memory()[count*t.layout.EntrySize:]
		// Write the key first. A reader in another process finds the end by the zero padding. It
		// then sees an unfinished entry as one that points to the start of the segment, which is
		// always safe.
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

// Reserve preallocates the next slot and checks that it is writable, so that only a failing disk
// can fail the next Append.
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
		// Access within the last page of a file never faults: past the end of the file, reads
		// return zeros and writes are lost. So check the last key; only the first may be zero.
		gone = v.Len > 1 && v.Int(v.Len-1, t.layout.Key) == 0
		for at := range v.size / wordSize {
			storeWord(v.bytes[v.Len*v.size+at*wordSize:], 0) // already zero; this only tests for a fault
		}
	})
	if gone {
		return t.fail(int64((v.Len-1)*v.size), "the last entry is gone: the file was truncated or is damaged")
	}
	return err
}

// nextLength doubles a file until the step is maxStep. It ends with the last
// whole entry before a multiple of firstStep, for a file that was trimmed too.
func nextLength(length, entrySize int64) int64 {
	length += min(max(length, firstStep), maxStep)
	length = (length + firstStep - 1) / firstStep * firstStep
	return length / entrySize * entrySize
}

// TruncateTo keeps the first count entries. It zeroes the later slots, so that they stay removed if
// the process dies before the next Trim. The table keeps its capacity.
func (t *Table) TruncateTo(count int) error {
	if err := t.writable(); err != nil {
		return err
	}
	old := int(t.count.Load())
	if count >= old {
		return nil
	}
	t.count.Store(int64(count))
	t.cuts.Add(1)
	size, memory := t.layout.EntrySize, t.memory()
	err := t.guarded(func() {
		for at := count * size; at < old*size; at += wordSize {
			// Skip zeros: in a damaged file they may be a hole, and a store would need a new block.
			if loadWord(memory[at:]) != 0 {
				storeWord(memory[at:], 0)
			}
		}
	})
	if err == nil {
		err = t.writeThrough(count, old)
	}
	if err != nil {
		return err
	}
	if count > 0 || t.length >= 2*int64(size) {
		return nil
	}
	// The next open would read a single zero slot as an entry, but two as padding. The second slot
	// is in the same disk block as the first.
	return t.setLength(2 * int64(size))
}

// Reset removes all entries and makes the table usable up to its capacity.
func (t *Table) Reset() error {
	if err := t.TruncateTo(0); err != nil {
		return err
	}
	return t.Grow()
}

// Trim cuts the file to its entries. Afterwards Append fails with ErrFull until
// Grow. Entries stay readable throughout.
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

// cutFile truncates the file after its last entry, unless it already ends there. On systems that
// cannot truncate a mapped file, Close does it later.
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

// Sync makes the entries durable, and the length of the file.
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

// Close trims the file, if it is open for writing, and releases everything. It does not fsync. It
// leaves the file of a faulted table unchanged, for the next open to check. A closed table looks
// empty. Close is idempotent.
func (t *Table) Close() error { return t.close(true) }

// Drop is Close without trimming, for a file that is about to be removed.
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
