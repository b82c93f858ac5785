package mapped

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"unsafe"

	"github.com/seglog/seglog/internal/vfs"
)

// ErrFault means that the memory of a mapped file could not be read or written.
var ErrFault = errors.New("mapped memory fault")

// FaultError reports an access to mapped memory that is not backed by its file. It matches ErrFault.
type FaultError struct {
	File     string
	Position int64 // byte offset in the file, or -1 if unknown
	Reason   string
}

func (e *FaultError) Error() string {
	if e.Position < 0 {
		return fmt.Sprintf("%s: %v: %s", e.File, ErrFault, e.Reason)
	}
	return fmt.Sprintf("%s: position %d: %v: %s", e.File, e.Position, ErrFault, e.Reason)
}

func (e *FaultError) Unwrap() error { return ErrFault }

// faultReason names two causes, because the operating system raises the same signal for each.
const faultReason = "the file was truncated or its disk failed"

// memoryFault is the runtime's panic value for a fault at a non-nil address when
// debug.SetPanicOnFault is set. Without that setting, the fault kills the process.
type memoryFault interface {
	runtime.Error
	Addr() uintptr
}

// IsFault reports whether a recovered panic is a memory fault.
func IsFault(p any) bool {
	_, is := p.(memoryFault)
	return is
}

// Faulted reports whether an access to the mapping has failed. The table then never touches the
// mapping again, and the caller must reopen the file.
func (t *Table) Faulted() bool { return t.fault.Load() != nil }

// firstFault returns the recorded fault, or nil.
func (t *Table) firstFault() error {
	if fault := t.fault.Load(); fault != nil {
		return fault
	}
	return nil
}

// guarded calls the function `access`, which may touch mapped memory, and converts a memory fault into
// an error. Other panics propagate. If the table is already faulted, guarded returns that fault
// without making the call. Every access to the mapping must go through guarded, store or Read.
func (t *Table) guarded(access func()) (err error) {
	if err := t.firstFault(); err != nil {
		return err
	}
	defer t.catch(debug.SetPanicOnFault(true), &err)
	access()
	return nil
}

// store calls the function `access`, which stores `words` and then zeros in the slots [from, to). A fault has
// no cause, so if the file is intact, store writes the same bytes with pwrite, which returns one. ENOSPC does
// not mark the table as faulted: after a snapshot, btrfs needs new blocks even for preallocated pages.
func (t *Table) store(from, to int, words []uint32, access func()) error {
	if err := t.firstFault(); err != nil {
		return err
	}
	address, faulted := attempt(access)
	if !faulted {
		return nil
	}
	start, end := from*t.layout.EntrySize, to*t.layout.EntrySize
	_, unreadable := attempt(func() {
		loadWord(t.bytes[start:])
		loadWord(t.bytes[end-wordSize:])
	})
	if info, err := t.file.Stat(); err == nil && info.Size() == t.length && !unreadable {
		slots := make([]byte, end-start)
		for i, word := range words {
			binary.BigEndian.PutUint32(slots[i*wordSize:], word)
		}
		if _, err := vfs.WriteFull(t.file, slots, int64(start)); err == nil || vfs.IsNoSpace(err) {
			return err
		}
	}
	return t.fail(t.position(address), faultReason)
}

// attempt calls the function `access`, and returns the address of its memory fault, if it has one.
func attempt(access func()) (address uintptr, faulted bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch p := recover().(type) {
		case nil:
		case memoryFault:
			address, faulted = p.Addr(), true
		default:
			panic(p)
		}
	}()
	access()
	return 0, false
}

// catch is the deferred part of guarded. panicOnFault is the SetPanicOnFault setting to restore.
func (t *Table) catch(panicOnFault bool, err *error) {
	debug.SetPanicOnFault(panicOnFault)
	switch p := recover().(type) {
	case nil:
	case memoryFault:
		*err = t.fail(t.position(p.Addr()), faultReason)
	default:
		panic(p)
	}
}

// fail records a fault unless one is already recorded, and returns the first fault.
func (t *Table) fail(position int64, reason string) error {
	t.fault.CompareAndSwap(nil, &FaultError{File: t.path, Position: position, Reason: reason})
	return t.firstFault()
}

// position converts a memory address to a position in the file, or -1 if it is outside the mapping.
func (t *Table) position(address uintptr) int64 {
	at := address - uintptr(unsafe.Pointer(unsafe.SliceData(t.bytes)))
	if at >= uintptr(len(t.bytes)) {
		return -1
	}
	return int64(at)
}
