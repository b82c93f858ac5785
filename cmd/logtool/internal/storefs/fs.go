// Package storefs shows the segments in a remote store as files, so that the commands of logtool read
// a store with the code that reads a disk. It never writes to a store.
//
// Mount shows a partition as a restore with KeepRemote would leave it: seglog.tiers lists the tiered
// segments, and the other segments are files. Flatten turns the entries of any seglog.tiers into files
// too, for the commands that open segment files by name.
//
// ls and stat download no segment; stat --scan and verify download all. In seglog's own store, a segment that is not tiered has
// no indexes. Its times are unknown, a look-up by offset reads it from its start, and a look-up by time reads all such segments
// up to the answer.
//
// # The store of a Kafka cluster
//
// It must have the layout of Aiven's plugin.
//
//   - An upload without a manifest is ignored. A segment whose manifest is damaged, or whose objects are missing, is omitted,
//     and the exit status is 3.
//   - Overlapping uploads of several leaders show each offset once. Where the records differ, the later leader epoch wins.
//   - A gap gives a warning, and verify reports it as damage.
//   - Of a topic that was deleted and created again, the id with the latest upload has the topic's name. Each earlier one is
//     the topic TOPIC-ID.
//   - zstd chunks are downloaded whole. A partition with encrypted segments is refused.
//
// Overlapping uploads and recreated topics are tested only with objects that the tests write.
package storefs

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/vfs"
)

// node is a file or a subdirectory. A nil *node in a folder hides a file of the underlying file system.
type node struct {
	size     int64
	modified time.Time
	open     func() (io.ReaderAt, error) // nil for a directory
}

func nodeOf(data []byte) *node {
	return &node{size: int64(len(data)), open: func() (io.ReaderAt, error) { return bytes.NewReader(data), nil }}
}

// folder holds the entries of a directory, by name.
type folder map[string]*node

// overlay is a read-only layer of directories over a file system. If `adds` is true, its directories
// add to the directories below them. Otherwise they have only their own entries.
type overlay struct {
	vfs.FS
	dirs map[string]func() (folder, error) // by the result of key
	adds bool
}

// key returns one spelling of a path. Package filepath drops a slash of a URL, and on Windows it may
// prepend a dot.
func key(name string) string { return path.Clean(filepath.ToSlash(name)) }

func isURL(name string) bool { return stores.IsURL(key(name) + "/") }

var errReadOnly = errors.New("a store is only read")

// find returns the node at a path. If ours is false, the underlying file system decides.
func (o *overlay) find(op, name string) (n *node, ours bool, err error) {
	at := key(name)
	if o.dirs[at] != nil {
		return &node{}, !o.adds, nil
	}
	load := o.dirs[path.Dir(at)]
	if load == nil {
		return nil, false, nil
	}
	files, err := load()
	if n, ours = files[path.Base(at)]; err == nil && n == nil {
		if !ours && o.adds {
			return nil, false, nil
		}
		err = &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist}
	}
	return n, true, err
}

func (o *overlay) Stat(name string) (fs.FileInfo, error) {
	switch n, ours, err := o.find("stat", name); {
	case !ours:
		return o.FS.Stat(name)
	case err != nil:
		return nil, err
	default:
		return info{path.Base(key(name)), n}, nil
	}
}

func (o *overlay) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	n, ours, err := o.find("open", name)
	switch {
	case !ours:
		return o.FS.OpenFile(name, flag, perm)
	case flag != os.O_RDONLY:
		return nil, &fs.PathError{Op: "open", Path: name, Err: errReadOnly}
	case err != nil:
		return nil, err
	case n.open == nil:
		return nil, &fs.PathError{Op: "open", Path: name, Err: vfs.ErrNotRegular}
	}
	return vfs.ReadOnlyFile(filepath.ToSlash(name), n.size, n.modified, &reader{node: n}), nil
}

func (o *overlay) ReadDir(name string) (entries []fs.DirEntry, err error) {
	load := o.dirs[key(name)]
	if load == nil {
		return o.FS.ReadDir(name)
	}
	files, err := load()
	if err == nil && o.adds {
		entries, err = o.FS.ReadDir(name)
	}
	if err != nil {
		return nil, err
	}
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool {
		_, replaced := files[e.Name()]
		return replaced
	})
	for name, n := range files {
		if n != nil {
			entries = append(entries, fs.FileInfoToDirEntry(info{name, n}))
		}
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, nil
}

// Abs implements vfs.FS.
func (o *overlay) Abs(name string) (string, error) {
	if isURL(name) {
		return name, nil
	}
	return vfs.Abs(o.FS, name)
}

// Resolve implements vfs.FS.
func (o *overlay) Resolve(name string) string {
	if isURL(name) {
		return name
	}
	return o.FS.Resolve(name)
}

// LockHeld implements vfs.FS.
func (o *overlay) LockHeld(name string) (bool, error) {
	if isURL(name) {
		return false, nil
	}
	return o.FS.LockHeld(name)
}

type info struct {
	name string
	*node
}

func (i info) Name() string       { return i.name }
func (i info) Size() int64        { return i.size }
func (i info) ModTime() time.Time { return i.modified }
func (i info) IsDir() bool        { return i.open == nil }
func (i info) Sys() any           { return nil }

func (i info) Mode() fs.FileMode {
	if i.IsDir() {
		return fs.ModeDir | 0o555
	}
	return 0o444
}

// reader reads an open node. It makes no request before its first read, because commands open all
// segments of a log to keep a writer from removing them.
type reader struct {
	*node
	mu   sync.Mutex
	from io.ReaderAt
}

func (r *reader) ReadAt(p []byte, position int64) (n int, err error) {
	if position >= r.size {
		return 0, io.EOF
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.from == nil {
		from, err := r.open()
		if err != nil {
			return 0, err
		}
		r.from = io.NewSectionReader(from, 0, r.size)
	}
	return r.from.ReadAt(p, position)
}
