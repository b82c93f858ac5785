// Package crashfs is an in-memory file system that can compute what the disk would hold if the power
// failed now.
//
// It implements all of vfs.FS: directories, files, mappings, locks and free space. It keeps the state
// that the running program sees, the state that is durable, and a list of the operations that are not
// yet durable:
//
//	operation                          made durable by
//	write, truncate, preallocate       File.Sync or Mapping.Flush of that file
//	store through a mapping            the same calls
//	create, mkdir, rename, remove      SyncDir of the directory
//
// After a power loss, any subset of that list may have survived. States enumerates the possible disk
// states, and each state can be opened as a separate file system:
//
//	disk := crashfs.New(crashfs.Options{})
//	disk.OnOp(func(op crashfs.Op) {
//		for state := range disk.States(100, 1) {
//			requireRecovers(t, state.FS(), state.String())
//		}
//	})
//	workload(disk)
//
// # What a state is
//
// The surviving operations on a file are applied in their original order. A write survives completely,
// is lost completely, or is torn at file positions that are multiples of 512 or 4096. A torn write
// leaves a prefix, a suffix, or everything except one sector or page. If the write extended the file,
// the new length survives independently of the data: the file may have grown without the data, which
// then reads as zeros, or may have grown only up to the tear. The length of a file is a single inode
// field, so the surviving length is the one set by the last operation whose length survived. A lost
// truncation leaves the old bytes in place. A store to a mapped page counts as a write of that page.
//
// A name operation (create, mkdir, rename or remove) is atomic: after a rename, exactly one of the two
// names refers to the file. Operations on different names survive independently. An operation has no
// effect if it depends on an operation that was lost. Examples are renaming a file whose creation was
// lost, and renaming to a name whose previous file was never moved away. So renaming never loses a
// file. A file exists only if one of its names survived, and File.Sync does not make a name durable. A
// rename between two directories becomes durable when either directory is synced.
//
// This model allows more outcomes than any real disk or file system. For example, ext4 keeps name
// operations in order, and a written-back page includes all earlier writes to that page. Code that
// survives every state relies only on the guarantees of the calls that it makes.
//
// # Mappings
//
// The mappings of a file share memory. Stores to that memory are detected by comparing pages before
// each file system operation, so a value that is stored and overwritten between two operations is not
// seen. A new mapping that does not fit within the file's existing mappings gets separate memory,
// which is synchronized with the other mappings at each operation. In that case, store to only one of
// the overlapping mappings. A mapping uses real memory for its full length, so keep maximum sizes
// small in tests.
//
// Three kinds of store would kill the process on a real system: a store to a page beyond the end of
// the file, a store to a hole when the disk is full, and a store through a read-only mapping. crashfs
// panics when it detects such a store. That is usually at the next operation, and at the latest when
// the file grows to include the page, or at Unmap.
//
// An FS, and the files, mappings and states obtained from it, are safe for concurrent use.
package crashfs

import (
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/vfs"
)

// DefaultCapacity is the size of the disk when Options.Capacity is 0.
const DefaultCapacity = 1 << 40

// ErrInUse is returned when Options.WindowsLike is set and the file or directory to be renamed or
// removed is open, mapped or locked.
var ErrInUse = errors.New("file is in use")

// Options configure a file system. The zero value gives Unix behaviour.
type Options struct {
	// WindowsLike simulates the restrictions of Windows. Renaming or removing a file that is open,
	// mapped or locked fails with ErrInUse. Truncating a mapped file fails with vfs.ErrMapped. A
	// writable mapping extends its file, and a read-only mapping must lie within its file.
	WindowsLike bool

	// Capacity is the size of the disk in bytes. 0 means DefaultCapacity.
	Capacity int64

	// Now is the clock for modification times. nil means time.Now.
	Now func() time.Time
}

// FS is an in-memory file system. Relative names are resolved from the root directory. A new FS
// contains only the root.
type FS struct {
	options Options
	boot    uint64     // identifies the simulated boot: unchanged by Kill, new after a power loss
	hooks   sync.Mutex // held while the hook runs; acquired before mu

	mu struct {
		sync.Mutex
		hook     func(Op)
		ops      int
		token    *token
		root     *node
		mapped   []*node // the nodes that have regions, in the order in which they were mapped
		pending  []*change
		capacity int64
		used     int64 // bytes used by the nodes that are linked or in use
	}
}

var _ vfs.FS = (*FS)(nil)

// New returns an empty file system.
func New(o Options) *FS {
	f := blank(o)
	f.mu.root = &node{mode: dirMode(0o755), modified: f.options.Now(), linked: true,
		names: map[string]*node{}, storedNames: map[string]*node{}}
	f.mu.used = nodeBytes
	return f
}

func blank(o Options) *FS {
	if o.Capacity == 0 {
		o.Capacity = DefaultCapacity
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	f := &FS{options: o, boot: rand.Uint64()}
	f.mu.token = new(token)
	f.mu.capacity = o.Capacity
	return f
}

// OnOp sets a hook that is called before each operation that changes the disk or makes a change
// durable, even if the operation then fails. Calls of the hook never overlap, but other goroutines can
// keep using f while the hook runs. The hook may read f and call States and Kill, but it deadlocks if
// it changes f. Passing nil removes the hook.
func (f *FS) OnOp(hook func(Op)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.hook = hook
}

// Ops returns the number of operations so far. It counts the operations that OnOp reports.
func (f *FS) Ops() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.ops
}

// Unsynced returns the operations that a power loss may undo, oldest first. The list includes stores
// through a mapping. Each store has the number of the operation at which it was detected.
func (f *FS) Unsynced() []Op {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.absorbAllLocked()
	var ops []Op
	for _, c := range f.mu.pending {
		ops = append(ops, c.Op)
	}
	return ops
}

// SyncAll makes everything durable. It is meant for test setup, and does not count as an operation.
func (f *FS) SyncAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.absorbAllLocked()
	f.mu.root.storeAll()
	f.mu.pending = nil
	f.mu.token = new(token) // content and stored share pages
}

func (n *node) storeAll() {
	n.stored, n.forgot, n.peak = n.content, false, n.content.size
	n.storedNames = maps.Clone(n.names)
	for _, below := range n.names {
		below.storeAll()
	}
}

// SetCapacity changes the size of the disk. If the new size is less than the space in use, nothing can
// be added until enough space has been freed.
func (f *FS) SetCapacity(bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.capacity = bytes
}

// Kill returns a copy of the file system as it would be after the process was killed. The copy
// contains everything that was written, and a power loss can still undo the unsynced operations. In
// the copy nothing is open, mapped or locked, and no hook is set. f is not changed.
func (f *FS) Kill() *FS {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.absorbAllLocked()

	options := f.options
	options.Capacity = f.mu.capacity
	g := blank(options)
	g.boot = f.boot
	f.mu.token = new(token) // from now on neither f nor g owns the shared pages

	copies := map[*node]*node{}
	g.mu.root = f.mu.root.copyInto(copies)
	for _, c := range f.mu.pending {
		p := *c
		p.node = c.node.copyInto(copies)
		p.over = c.over.copyInto(copies)
		p.from.dir = c.from.dir.copyInto(copies)
		p.to.dir = c.to.dir.copyInto(copies)
		g.mu.pending = append(g.mu.pending, &p)
	}
	for _, n := range copies {
		if n.linked {
			g.mu.used += n.bytes()
		}
	}
	return g
}

// copyInto returns a copy of n. It records that copy, and the copies of all nodes below n, in the map
// `copies`.
func (n *node) copyInto(copies map[*node]*node) *node {
	if n == nil {
		return nil
	}
	if c := copies[n]; c != nil {
		return c
	}
	c := &node{mode: n.mode, modified: n.modified, changed: n.changed, linked: n.linked,
		content: n.content, stored: n.stored, forgot: n.forgot, peak: n.peak}
	copies[n] = c
	if n.mode.IsDir() {
		c.names = copyNames(n.names, copies)
		c.storedNames = copyNames(n.storedNames, copies)
	}
	return c
}

func copyNames(names map[string]*node, copies map[*node]*node) map[string]*node {
	c := maps.Clone(names)
	for name, n := range c {
		c[name] = n.copyInto(copies)
	}
	return c
}

// begin assigns op its number, runs the hook, and returns with f.mu held.
func (f *FS) begin(op Op) Op {
	f.mu.Lock()
	f.mu.ops++
	op.N = f.mu.ops
	hook := f.mu.hook
	f.mu.Unlock()
	if hook != nil {
		f.runHook(hook, op)
	}
	f.mu.Lock()
	f.absorbAllLocked()
	return op
}

func (f *FS) runHook(hook func(Op), op Op) {
	f.hooks.Lock()
	defer f.hooks.Unlock() // deferred, because a failing test exits through runtime.Goexit
	hook(op)
}

// roomLocked reports whether the disk has at least the given number of bytes free.
func (f *FS) roomLocked(bytes int64) bool { return bytes <= f.mu.capacity-f.mu.used }
