package vfs

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"weak"
)

// File descriptors are shared by the whole process. When they run short, every log closes its idle
// files, regardless of which log detected the shortage.
var (
	closers sync.Map // the values have type func(Shortage)
	short   atomic.Bool
)

// headroom is the number of descriptors to keep free. A log must sync before it can close its files,
// and syncing a directory needs a descriptor.
const headroom = 24

// Shortage says why idle files should be closed.
type Shortage struct {
	// Descriptors is true if descriptors are short, and false if address space or mappings are.
	Descriptors bool
	// MaySync allows an fsync of files that could not be closed otherwise. If it is false, the call comes from within an
	// open or an mmap, whose caller may hold any lock, so it must not block.
	MaySync bool
}

// OnShortage registers closeIdle to be called in a shortage, for as long as owner is reachable.
func OnShortage[T any](owner *T, closeIdle func(*T, Shortage)) {
	ref := weak.Make(owner)
	closers.Store(ref, func(s Shortage) {
		if owner := ref.Value(); owner != nil {
			closeIdle(owner, s)
		}
	})
	runtime.AddCleanup(owner, closers.Delete, any(ref))
}

// Relieve fsyncs and closes idle files if descriptors have run short since the last call. The caller
// must not hold any lock.
func Relieve() {
	if short.Load() {
		relieve()
	}
}

// FreeDescriptors fsyncs and closes idle files. Call it after failing to get a descriptor for
// something other than a file, such as a socket. The caller must not hold any lock.
func FreeDescriptors() { relieve() }

// relieve is a separate function so that Relieve, which every append calls, can be inlined.
func relieve() {
	closeIdle(true)
	short.Store(false)
}

func closeIdle(flush bool) {
	short.Store(true)
	announce(Shortage{Descriptors: true, MaySync: flush})
}

func announce(s Shortage) {
	for _, f := range closers.Range {
		f.(func(Shortage))(s)
	}
}

// HasDescriptor reports whether a file could be opened now.
func HasDescriptor() bool {
	f, err := os.Open(os.DevNull)
	if err == nil {
		_ = f.Close() // nothing was written
	}
	return !IsShortage(err)
}

// IsShortage reports whether err says that the process or the system has no descriptor left.
func IsShortage(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// withDescriptor runs the function `call`. If the call fails for lack of descriptors, withDescriptor
// closes idle files and retries.
func withDescriptor[T any](call func() (T, error)) (T, error) {
	v, err := call()
	for try := range 8 {
		if !IsShortage(err) {
			break
		}
		// Give running reads and flushes time to release their descriptors.
		time.Sleep(time.Duration(try*try) * time.Millisecond)
		closeIdle(false)
		v, err = call()
	}
	if IsShortage(err) {
		return v, fmt.Errorf("%w (the process may open %d; raise ulimit -n, lower MaxOpenSegments or use fewer logs at once)", err, FileLimit())
	}
	// The kernel assigns the lowest free descriptor number, so a high number means that few are left.
	if f, ok := any(v).(*os.File); ok && err == nil && nearLimit(f) {
		closeIdle(false)
	}
	return v, err
}
