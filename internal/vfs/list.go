package vfs

import (
	"io/fs"
	"maps"
	"slices"
	"time"
)

// Listing is what List has found in a directory.
type Listing struct {
	// Entries are sorted by name. Unless Exact is set they come from several passes, and some
	// may be gone.
	Entries []fs.DirEntry
	// Exact means that Entries are those of one moment.
	Exact bool
	// Late has the names that only the later passes found. Files that were created shortly
	// before them may be missing.
	Late map[string]bool
}

// passes is how often List reads a directory that keeps changing. A file that is replaced once
// can hide from two passes. To hide from all, it must be replaced six times at the worst moments.
const passes = 12

// List lists a directory that another process may be changing. One ReadDir is not enough for that:
// it may miss both names of a file that is renamed between two of its system calls.
//
// The local file systems of Linux give an exact listing in one pass. Elsewhere it is exact if two
// passes agree and the directory was not modified meanwhile. List does not wait for a writer to
// pause: it then returns all that it has seen.
func List(fsys FS, dir string) (Listing, error) {
	if system, ok := fsys.(atomicLister); ok {
		if entries, atomic, err := system.listAtOnce(dir); atomic || err != nil {
			return Listing{Entries: entries, Exact: true}, err
		}
	}
	seen, late := map[string]fs.DirEntry{}, map[string]bool{}
	for pass := 0; pass < passes; pass += 2 {
		first, second, quiet, err := listTwice(fsys, dir)
		if quiet || err != nil {
			return Listing{Entries: second, Exact: true}, err
		}
		for _, e := range slices.Concat(first, second) {
			if seen[e.Name()] == nil && pass >= passes/2 {
				late[e.Name()] = true
			}
			seen[e.Name()] = e
		}
	}
	found := Listing{Late: late}
	for _, name := range slices.Sorted(maps.Keys(seen)) {
		found.Entries = append(found.Entries, seen[name])
	}
	return found, nil
}

// atomicLister is implemented by the operating system's FS. Wrappers do not implement it, so List
// uses their ReadDir.
type atomicLister interface {
	listAtOnce(dir string) (entries []fs.DirEntry, atomic bool, err error)
}

// listTwice also reports whether nothing shows that the directory has changed.
func listTwice(fsys FS, dir string) (first, second []fs.DirEntry, quiet bool, err error) {
	modified := func() (t time.Time) {
		var info fs.FileInfo
		if err == nil {
			if info, err = fsys.Stat(dir); err == nil {
				t = info.ModTime()
			}
		}
		return t
	}
	before := modified()
	if err == nil {
		first, err = fsys.ReadDir(dir)
	}
	if err == nil {
		second, err = fsys.ReadDir(dir)
	}
	sameName := func(a, b fs.DirEntry) bool { return a.Name() == b.Name() }
	quiet = modified().Equal(before) && slices.EqualFunc(first, second, sameName)
	return first, second, quiet, err
}
