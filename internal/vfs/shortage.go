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

// Descriptors belong to the whole process. When they run short, every log closes its idle
// files, whichever log has noticed.
var (
	closers sync.Map // of func(flush bool)
	short   atomic.Bool
)

// headroom is how many descriptors are to stay free. Syncing a directory takes one, and a log
// must sync before it can close its files.
const headroom = 24

// OnShortage registers closeIdle to be called when descriptors run short, for as long as owner is
// reachable. With flush false it is called from within an open, under any lock, and must not block.
func OnShortage[T any](owner *T, closeIdle func(owner *T, flush bool)) {
	ref := weak.Make(owner)
	closers.Store(ref, func(flush bool) {
		if owner := ref.Value(); owner != nil {
			closeIdle(owner, flush)
		}
	})
	runtime.AddCleanup(owner, closers.Delete, any(ref))
}

// Relieve fsyncs and closes idle files if descriptors ran short since the last call. The caller
// holds no lock.
func Relieve() {
	if short.Load() {
		relieve()
	}
}

// FreeDescriptors fsyncs and closes idle files, for a caller that got no descriptor for something
// other than a file. The caller holds no lock.
func FreeDescriptors() { relieve() }

// relieve is separate so that Relieve is inlined: every append calls it.
func relieve() {
	closeIdle(true)
	short.Store(false)
}

func closeIdle(flush bool) {
	short.Store(true)
	for _, f := range closers.Range {
		f.(func(bool))(flush)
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

// withDescriptor repeats a call that has found no descriptor, after closing idle files.
func withDescriptor[T any](call func() (T, error)) (T, error) {
	v, err := call()
	for try := range 8 {
		if !IsShortage(err) {
			break
		}
		time.Sleep(time.Duration(try*try) * time.Millisecond) // reads and flushes under way free theirs
		closeIdle(false)
		v, err = call()
	}
	if IsShortage(err) {
		return v, fmt.Errorf("%w (the process may open %d; raise ulimit -n, lower MaxOpenSegments or use fewer logs at once)", err, FileLimit())
	}
	// The system gives out the lowest free number, so a high one means that few are left.
	if f, ok := any(v).(*os.File); ok && err == nil && nearLimit(f) {
		closeIdle(false)
	}
	return v, err
}
