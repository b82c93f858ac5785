package crashfs

import (
	"cmp"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
)

// Paged is a view of a file system whose listings are not atomic; see InPages.
type Paged struct {
	*FS
	size    int
	random  *rand.Rand // guarded by FS.mu
	between func()
}

// InPages returns a view of f that reads a directory in pages, as a real system does. Each page has at
// most `size` entries, the seed determines their order, and other goroutines can change the directory
// between pages. The view's ReadDir calls the function `between`, if it is not nil, after each page
// except the last. A size of 0 puts all entries in one page.
//
// An entry that does not change during the listing is listed once. An entry that changes may be
// missing. A listing can miss both names of a renamed file. It can even miss a name that exists
// throughout, if another file is renamed to that name.
func (f *FS) InPages(size int, seed uint64, between func()) Paged {
	return Paged{f, size, rand.New(rand.NewPCG(seed, 0)), between}
}

// ReadDir implements vfs.FS. It is atomic.
func (f *FS) ReadDir(name string) ([]fs.DirEntry, error) { return Paged{FS: f}.ReadDir(name) }

// ReadDir implements vfs.FS.
func (f Paged) ReadDir(name string) ([]fs.DirEntry, error) {
	f.mu.Lock()
	n, err := f.findLocked(name)
	if err == nil && !n.mode.IsDir() {
		err = syscall.ENOTDIR
	}
	f.mu.Unlock()
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	c := cursor{dir: n, slots: map[link]uint64{}}
	for f.readPage(&c) {
		if f.between != nil {
			f.between()
		}
	}
	slices.SortFunc(c.entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return slices.CompactFunc(c.entries, func(a, b fs.DirEntry) bool { return a.Name() == b.Name() }), nil
}

// link is a directory entry: a name and the file that it refers to.
type link struct {
	name string
	node *node
}

// cursor is the state of a listing in progress. Each link is assigned a random slot. The listing has
// already passed every slot < c.next.
type cursor struct {
	dir     *node
	slots   map[link]uint64
	next    uint64
	entries []fs.DirEntry
}

func (f Paged) readPage(c *cursor) (more bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var ahead []link
	for _, name := range slices.Sorted(maps.Keys(c.dir.names)) {
		l := link{name, c.dir.names[name]}
		if _, ok := c.slots[l]; !ok && f.size > 0 {
			c.slots[l] = f.random.Uint64()
		}
		if c.slots[l] >= c.next {
			ahead = append(ahead, l)
		}
	}
	if more = f.size > 0 && len(ahead) > f.size; more {
		slices.SortFunc(ahead, func(a, b link) int { return cmp.Compare(c.slots[a], c.slots[b]) })
		ahead = ahead[:f.size]
		c.next = c.slots[ahead[f.size-1]] + 1
	}
	for _, l := range ahead {
		c.entries = append(c.entries, fs.FileInfoToDirEntry(l.node.info(l.name)))
	}
	return more
}
