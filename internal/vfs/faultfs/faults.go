package faultfs

import (
	"fmt"
	"iter"
	"syscall"
)

// Fault is one failure that can be injected into one call.
type Fault struct {
	Call Call   // the call that fails
	What string // a human-readable description of the failure
	arm  func(*FS)
}

func (f Fault) String() string { return f.Call.String() + ": " + f.What }

// Arm adds the rule for this fault to fsys. fsys must not have received any calls yet, because the
// rule identifies the call by its number.
func (f Fault) Arm(fsys *FS) { f.arm(fsys) }

// On returns the fault with the call that it has hit on fsys, if any. Background work can change the order of calls.
func (f Fault) On(fsys *FS) Fault {
	fsys.mu.Lock()
	defer fsys.mu.Unlock()
	if fsys.mu.fired > 0 {
		f.Call = fsys.mu.first
	}
	return f
}

// Faults yields, for each of the calls, every way in which that call can fail:
//
//	every kind but Unmap    EIO
//	Read, Write             half of the bytes without an error; EINTR
//	Write                   EIO, ENOSPC and EDQUOT after half of the bytes
//	Create, Mkdir, Rename,
//	Preallocate, Lock       ENOSPC, EDQUOT
//	Sync, Flush             ENOSPC; EIO that also drops the unsynced data
//	Map                     ENOMEM in place of EIO
//
// For each call that needs space, one more fault simulates a disk that fills up and stays full: that
// call and all later calls that need space fail with ENOSPC.
func Faults(calls []Call) iter.Seq[Fault] {
	return func(yield func(Fault) bool) {
		for _, c := range calls {
			for _, fault := range faultsOf(c) {
				if !yield(fault) {
					return
				}
			}
		}
	}
}

func faultsOf(c Call) []Fault {
	at := Op().Nth(c.N)
	var faults []Fault
	add := func(what string, arm func(*FS)) { faults = append(faults, Fault{c, what, arm}) }
	fail := func(name string, err error) { add(name, func(f *FS) { f.Fail(at, err) }) }
	half := int(c.Size / 2)
	failAfterHalf := func(name string, err error) {
		add(fmt.Sprintf("%s after %d bytes", name, half), func(f *FS) { f.FailAfter(at, half, err) })
	}

	switch c.Kind {
	case Unmap:
		return nil
	case Map:
		fail("ENOMEM", syscall.ENOMEM)
	default:
		fail("EIO", syscall.EIO)
	}
	switch c.Kind {
	case Read, Write:
		fail("EINTR", syscall.EINTR)
		if half > 0 {
			add(fmt.Sprintf("only %d bytes", half), func(f *FS) { f.Shorten(at, half) })
		}
	case Create, Mkdir, Rename, Preallocate, Lock:
		fail("ENOSPC", syscall.ENOSPC)
		fail("EDQUOT", syscall.EDQUOT)
	case Sync, Flush:
		fail("ENOSPC", syscall.ENOSPC)
		add("EIO, unsynced bytes forgotten", func(f *FS) { f.FailAndForget(at, syscall.EIO) })
	}
	if c.Kind == Write {
		failAfterHalf("EIO", syscall.EIO)
		failAfterHalf("ENOSPC", syscall.ENOSPC)
		failAfterHalf("EDQUOT", syscall.EDQUOT)
	}
	if needsSpace := Op(Create, Write, Mkdir, Preallocate); needsSpace.about(c) {
		add("ENOSPC from there on", func(f *FS) { f.Fail(needsSpace.Since(c.N), syscall.ENOSPC) })
	}
	return faults
}
