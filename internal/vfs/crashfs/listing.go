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

// InPages returns a view of f that reads a directory as a real system does: size entries at a
// time, in an order that seed determines, while other goroutines go on. Its ReadDir calls between,
// if not nil, after each page but the last. A size of 0 means one page.
//
// An entry that stays untouched is listed once. Any other may be missing: both names of a file
// that is renamed, and even a name that exists throughout, if another file takes it.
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

// link is a name for one file.
type link struct {
	name string
	node *node
}

// cursor is a listing in progress. Each link has a random slot, and those below next were passed.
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
