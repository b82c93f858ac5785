package vfs

import (
	"io/fs"
	"maps"
	"slices"
	"time"
)

// Listing is the result of List.
type Listing struct {
	// Entries are sorted by name. Unless Exact is set, they are the union of several passes over the
	// directory, and some of the files may have been removed since.
	Entries []fs.DirEntry
	// Exact means that Entries is a consistent snapshot of the directory.
	Exact bool
	// Late holds the names that were first seen in the second half of the passes. A file that was
	// created shortly before one of these files may be missing from Entries.
	Late map[string]bool
}

// passes is the number of times that List reads a directory that keeps changing. Replacing a file once
// can make two passes miss it. For all passes to miss a file, the file must be replaced six times,
// each time at the worst moment.
const passes = 12

// List lists a directory that another process may be changing. A single ReadDir is not enough, because
// it makes several system calls and can miss both names of a file that is renamed between those calls.
//
// On Linux's local file systems, one pass gives an exact listing. Elsewhere the listing is exact if
// two passes agree and the directory's modification time did not change meanwhile. List does not wait
// for a busy writer to pause. After a fixed number of passes it returns every entry that it has seen.
func List(fsys FS, dir string) (Listing, error) {
	if system, ok := unwatched(fsys).(atomicLister); ok {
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

// listTwice reads dir twice. quiet is true if both reads returned the same names and the directory's
// modification time did not change.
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
