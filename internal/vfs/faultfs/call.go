package faultfs

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Kind is a kind of call: a method of vfs.FS, vfs.File, vfs.Mapping or a lock.
type Kind int

const (
	Open   Kind = iota + 1 // OpenFile without os.O_CREATE
	Create                 // OpenFile with os.O_CREATE, whether the file exists or not
	Read
	Write
	Truncate
	Preallocate
	Sync
	Close
	Map
	Flush
	Unmap
	Stat // FS.Stat or File.Stat
	ReadDir
	Mkdir
	Rename
	Remove
	SyncDir
	Lock
	Unlock
	FreeSpace
	SetModTime
)

var kindNames = [...]string{Open: "open", Create: "create", Read: "read", Write: "write", Truncate: "truncate",
	Preallocate: "preallocate", Sync: "sync", Close: "close", Map: "map", Flush: "flush", Unmap: "unmap", Stat: "stat",
	ReadDir: "read dir", Mkdir: "mkdir", Rename: "rename", Remove: "remove", SyncDir: "sync dir", Lock: "lock",
	Unlock: "unlock", FreeSpace: "free space", SetModTime: "set mod time"}

func (k Kind) String() string {
	if k > 0 && int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("kind %d", int(k))
}

// transfers reports whether k is Read or Write.
func (k Kind) transfers() bool { return k == Read || k == Write }

// Call describes one file system call.
type Call struct {
	N       int // the sequence number among the calls of all kinds, starting at 1
	Kind    Kind
	Name    string // the path; for an open file, the name with which it was opened
	NewName string // for Rename: the new name
	Off     int64  // for Read and Write: the position in the file
	Size    int64  // for Read and Write: the byte count; for Truncate, Preallocate and Map: the length
}

func (c Call) String() string {
	switch c.Kind {
	case Rename:
		return fmt.Sprintf("#%d rename %s to %s", c.N, c.Name, c.NewName)
	case Read, Write:
		return fmt.Sprintf("#%d %s %s [%d,%d)", c.N, c.Kind, c.Name, c.Off, c.Off+c.Size)
	case Truncate, Preallocate, Map:
		return fmt.Sprintf("#%d %s %s to %d", c.N, c.Kind, c.Name, c.Size)
	}
	return fmt.Sprintf("#%d %s %s", c.N, c.Kind, c.Name)
}

// Match selects the calls that a rule applies to.
type Match struct {
	kinds    []Kind
	pattern  string
	since    int
	from, to int // the range of matching calls, counted from 1; to == 0 means no upper limit
}

// Op matches calls of any of the given kinds. With no arguments it matches every call.
func Op(kinds ...Kind) Match { return Match{kinds: kinds} }

// Name narrows m to files whose name matches pattern, in the syntax of path.Match. A pattern without a
// slash is compared with the base name, and any other pattern with the whole path. A rename matches if
// its old or its new name matches. Name panics if the pattern is malformed.
func (m Match) Name(pattern string) Match {
	pattern = filepath.ToSlash(pattern)
	if _, err := path.Match(pattern, ""); err != nil {
		panic(fmt.Sprintf("faultfs: pattern %q: %v", pattern, err))
	}
	m.pattern = pattern
	return m
}

// Nth narrows m to the nth matching call, counting from 1.
func (m Match) Nth(n int) Match {
	m.from, m.to = n, n
	return m
}

// From narrows m to the nth matching call and all later matching calls.
func (m Match) From(n int) Match {
	m.from, m.to = n, 0
	return m
}

// Since narrows m to calls with Call.N >= n. Nth and From then count only those calls.
func (m Match) Since(n int) Match {
	m.since = n
	return m
}

// about reports whether c matches m, ignoring the limits set by Nth and From.
func (m Match) about(c Call) bool {
	if c.N < m.since || len(m.kinds) > 0 && !slices.Contains(m.kinds, c.Kind) {
		return false
	}
	return m.pattern == "" || m.names(c.Name) || c.Kind == Rename && m.names(c.NewName)
}

func (m Match) names(name string) bool {
	name = filepath.ToSlash(filepath.Clean(name))
	if !strings.Contains(m.pattern, "/") {
		name = path.Base(name)
	}
	matched, _ := path.Match(m.pattern, name) // the pattern is well formed
	return matched
}

// selects reports whether the rule applies to the nth matching call.
func (m Match) selects(n int) bool { return n >= m.from && (m.to == 0 || n <= m.to) }
