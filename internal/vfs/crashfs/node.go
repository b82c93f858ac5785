package crashfs

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/vfs"
)

// nodeBytes is the disk space that a file or directory uses in addition to its content.
const nodeBytes = pageSize

// node is a file or a directory, independent of its names, like an inode.
type node struct {
	mode     fs.FileMode
	modified time.Time
	changed  vfs.Changed
	linked   bool // whether the node has a name in the running system
	users    int  // the number of open files, mappings and locks

	// For a file: `content` is the data that reads see, and `stored` is the data that is durable.
	content, stored content

	// forgot is set once Forget has dropped pending changes without making them durable. From then on,
	// a sync cannot simply copy `content` to `stored`.
	forgot bool

	// peak is the greatest length that the file has had since the last sync.
	// Invariant: peak >= content.size, peak >= stored.size.
	peak int64

	regions   []*region
	exclusive bool // whether the file is locked exclusively
	shared    int

	// For a directory: `names` holds the current entries, and storedNames the durable entries.
	names, storedNames map[string]*node
}

func dirMode(perm fs.FileMode) fs.FileMode { return fs.ModeDir | perm.Perm() }

func (n *node) bytes() int64 { return nodeBytes + n.content.blocks*pageSize }

func (n *node) info(name string) fs.FileInfo {
	return fileInfo{name: name, size: n.content.size, mode: n.mode, modified: n.modified, changed: n.changed}
}

// fileInfo implements fs.FileInfo. fs.FileInfoToDirEntry provides the fs.DirEntry.
type fileInfo struct {
	name     string
	size     int64
	mode     fs.FileMode
	modified time.Time
	changed  vfs.Changed
}

func (i fileInfo) Name() string       { return i.name }
func (i fileInfo) Size() int64        { return i.size }
func (i fileInfo) Mode() fs.FileMode  { return i.mode }
func (i fileInfo) ModTime() time.Time { return i.modified }
func (i fileInfo) IsDir() bool        { return i.mode.IsDir() }
func (i fileInfo) Sys() any           { return i.changed }

// entry is a name in a directory.
type entry struct {
	dir  *node
	name string
}

// change is an operation that a power loss may undo.
type change struct {
	Op
	node *node // the changed file; for a name operation, the node that the name refers to

	// For a change to a file's content: `before` and `after` are the file's old and new length, and
	// `data` holds the bytes written at Off. The bytes are never modified.
	data          []byte
	before, after int64

	// overOld is set if the write starts at a position that was inside the file at some earlier time.
	// In that case the written bytes may be visible after a power loss, even if the change to the
	// file's length is lost.
	overOld bool

	// For a name operation: `from` is the removed entry and `to` is the added entry. A nil dir means
	// that there is no such entry. `over` is the file that the added entry replaces.
	from, to entry
	over     *node
}

func (c *change) isName() bool { return c.from.dir != nil || c.to.dir != nil }

// moves reports whether c is a rename from one directory to another.
func (c *change) moves() bool {
	return c.from.dir != nil && c.to.dir != nil && c.from.dir != c.to.dir
}

// view is the directory tree on a disk. A directory's entries come from v.edited if the directory is
// in that map, and from its storedNames otherwise.
type view struct {
	root   *node
	edited map[*node]map[string]*node // if nil, edits modify storedNames directly
}

func sketch(root *node) view { return view{root: root, edited: map[*node]map[string]*node{}} }

func (v view) names(dir *node) map[string]*node {
	if names, ok := v.edited[dir]; ok {
		return names
	}
	return dir.storedNames
}

func (v view) edit(dir *node) map[string]*node {
	if v.edited == nil {
		return dir.storedNames
	}
	names, ok := v.edited[dir]
	if !ok {
		names = maps.Clone(dir.storedNames)
		v.edited[dir] = names
	}
	return names
}

// apply performs the name operation c on v and returns true. If c depends on an operation that is
// missing from v, apply changes nothing and returns false.
func (c *change) apply(v view) bool {
	if c.from.dir != nil && v.names(c.from.dir)[c.from.name] != c.node {
		return false
	}
	if c.to.dir == nil {
		if c.node.mode.IsDir() && len(v.names(c.node)) > 0 {
			return false
		}
		delete(v.edit(c.from.dir), c.from.name)
		return true
	}
	if there := v.names(c.to.dir)[c.to.name]; there != nil && there != c.over {
		return false // c would overwrite a file whose earlier rename or removal was lost
	}
	if c.node.mode.IsDir() && v.inside(c.node, c.to.dir) {
		return false
	}
	if c.moves() && !v.inside(v.root, c.to.dir) {
		return false // the target directory is unreachable, so the file would be lost
	}
	if c.from.dir != nil {
		delete(v.edit(c.from.dir), c.from.name)
	}
	v.edit(c.to.dir)[c.to.name] = c.node
	return true
}

// inside reports whether dir is the directory `top` or one of its descendants.
func (v view) inside(top, dir *node) bool {
	if top == dir {
		return true
	}
	for _, n := range v.names(top) {
		if n.mode.IsDir() && v.inside(n, dir) {
			return true
		}
	}
	return false
}

// recordLocked adds c to the list of changes that a power loss may undo.
func (f *FS) recordLocked(c *change) { f.mu.pending = append(f.mu.pending, c) }

// storeLocked makes a file durable.
func (f *FS) storeLocked(n *node) {
	if n.forgot {
		for _, c := range f.mu.pending {
			if c.node == n && !c.isName() {
				c.keep(&n.stored, f.mu.token, whole)
			}
		}
	} else {
		n.stored = n.content
		f.mu.token = new(token) // the pages are shared now
	}
	f.dropLocked(n)
}

// dropLocked removes the changes to n's content from the pending list.
func (f *FS) dropLocked(n *node) {
	f.mu.pending = slices.DeleteFunc(f.mu.pending, func(c *change) bool { return c.node == n && !c.isName() })
	n.peak = max(n.content.size, n.stored.size)
}

// forgetLocked models a failed fsync: the changes stay in the page cache, marked clean, and no
// later fsync writes them.
func (f *FS) forgetLocked(n *node) {
	f.absorbAllLocked()
	n.forgot = true
	f.dropLocked(n)
}

// storeNamesLocked makes the name operations in dir durable, together with the earlier name operations
// that they depend on.
func (f *FS) storeNamesLocked(dir *node) {
	d := dependencies{dirs: map[*node]bool{dir: true}, entries: map[entry]bool{}, nodes: map[*node]bool{}}
	var durable []*change
	for _, c := range slices.Backward(f.mu.pending) {
		if c.isName() && d.include(c) {
			d.add(c)
			durable = append(durable, c)
		}
	}
	if len(durable) == 0 {
		return
	}
	slices.Reverse(durable)
	if !f.mayComeFirstLocked(durable) { // commit the operations in order, as a journal does
		last := slices.Index(f.mu.pending, durable[len(durable)-1])
		durable = slices.DeleteFunc(slices.Clone(f.mu.pending[:last+1]), func(c *change) bool { return !c.isName() })
	}
	for _, c := range durable {
		c.apply(view{root: f.mu.root})
	}
	f.mu.pending = slices.DeleteFunc(f.mu.pending, func(c *change) bool { return slices.Contains(durable, c) })
	f.dropUnreachableLocked()
}

// mayComeFirstLocked reports whether all pending name operations still apply if those in `first` precede the others.
// A move may not, because it depends on all ancestors of its target.
func (f *FS) mayComeFirstLocked(first []*change) bool {
	if !slices.ContainsFunc(f.mu.pending, (*change).moves) {
		return true
	}
	others := slices.DeleteFunc(slices.Clone(f.mu.pending), func(c *change) bool { return !c.isName() || slices.Contains(first, c) })
	trial := sketch(f.mu.root)
	for _, c := range slices.Concat(first, others) {
		if !c.apply(trial) {
			return false
		}
	}
	return true
}

// dependencies determines which earlier name operations must become durable together with those of a
// synced directory. It is built by scanning the pending list from newest to oldest.
type dependencies struct {
	dirs    map[*node]bool // every operation in these directories is needed
	entries map[entry]bool // operations on these entries, such as a rename's source, are needed
	nodes   map[*node]bool // these directories must exist
}

func (d *dependencies) include(c *change) bool {
	return d.dirs[c.from.dir] || d.dirs[c.to.dir] || d.entries[c.from] || d.entries[c.to] || d.nodes[c.node]
}

func (d *dependencies) add(c *change) {
	if c.from.dir != nil {
		d.entries[c.from] = true
	}
	if c.to.dir != nil {
		d.entries[c.to] = true
	}
	if c.to.dir == nil && c.node.mode.IsDir() {
		d.dirs[c.node] = true // the operations that emptied the removed directory are needed too
	}
	if c.moves() || d.nodes[c.node] {
		d.nodes[c.to.dir] = true
	}
}

// dropUnreachableLocked discards the pending changes of each file that cannot be reached through any
// durable or pending name.
func (f *FS) dropUnreachableLocked() {
	reached := map[*node]bool{}
	var reach func(n *node)
	reach = func(n *node) {
		if n == nil || reached[n] {
			return
		}
		reached[n] = true
		for _, below := range n.storedNames {
			reach(below)
		}
	}
	reach(f.mu.root)
	for _, c := range f.mu.pending {
		if c.isName() {
			reach(c.node)
			reach(c.from.dir)
			reach(c.to.dir)
		}
	}
	f.mu.pending = slices.DeleteFunc(f.mu.pending, func(c *change) bool { return !c.isName() && !reached[c.node] })
}

// bootInfo is an fs.FileInfo with the optional method that vfs.CacheID calls.
type bootInfo struct {
	fs.FileInfo
	boot uint64
}

func (i bootInfo) CacheID() string { return fmt.Sprintf("%016x", i.boot) }

var changes atomic.Int64

// touch gives the node a later change time than any other has. All times have the same number of digits, so that
// a file that stores them has the same size in each run.
func (n *node) touch() { n.changed = vfs.Changed(1e18 + changes.Add(1)) }
