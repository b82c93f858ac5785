package partitionlist

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/vfs"
)

// FileName is the name of the file in the log directory.
const FileName = "seglog.partitions"

const (
	header     = "version 1\n"
	lineFormat = "%s %s %x" // name, state, topic id; the checksum follows
	maxBytes   = 1 << 30
	// slack is how many outdated lines the file may have, beyond one for each entry.
	slack = 1000
)

// State is what the list knows of a name.
type State string

// The states. Deleted and Replaced last until the remote store has the deletion.
const (
	Unlisted State = ""
	Present  State = "present"
	Deleted  State = "deleted"
	Replaced State = "replaced" // present, after an earlier partition of this name was deleted
	// Discarded is like Deleted, for a partition whose directory was absent and may come back. It lasts
	// until the name is used again.
	Discarded State = "discarded"
	// Recreated is like Present, for a partition that was created in the place of a lost one.
	Recreated State = "recreated"
	// Gone and Lost last until the name is used again. Prune also ends Gone.
	Gone State = "gone" // deleted, and no shipment needs to know that
	Lost State = "lost" // absent without a deletion, from a directory that does not ship
)

// ErrLost describes the directory of a partition in the state Lost.
var ErrLost = errors.New("absent, and was not deleted")

const unlistedWord = "unlisted"

// Entry is the record of one name.
type Entry struct {
	State   State
	TopicID [16]byte
}

// Exists reports whether the log directory should contain the name.
func (e Entry) Exists() bool {
	return e.State == Present || e.State == Replaced || e.State == Recreated
}

// WasDeleted reports whether the last partition of this name was deleted.
func (e Entry) WasDeleted() bool {
	return e.State == Deleted || e.State == Discarded || e.State == Gone
}

// Unshipped reports whether the store may still have a deleted partition of this name.
func (e Entry) Unshipped() bool {
	return e.State == Deleted || e.State == Replaced || e.State == Discarded
}

// List is the content of the file. It is safe for concurrent use. A nil *List is empty.
type List struct {
	ReadOnly bool // changes stay in memory

	fsys vfs.FS
	path string

	// mu guards the two maps, and is never held during I/O. They change only under `writing`.
	mu        sync.RWMutex
	entries   map[string]Entry
	unshipped map[string]Entry

	writing sync.Mutex
	size    int64 // of the file; 0 if it does not exist
	lines   int
	stale   bool // the file differs from the entries, and must be replaced
}

// Read reads the list of a log directory. It skips damaged lines, and takes a missing file as empty.
func Read(fsys vfs.FS, dir string) (*List, error) {
	l := &List{fsys: fsys, path: filepath.Join(dir, FileName), entries: map[string]Entry{}, unshipped: map[string]Entry{}}
	data, err := vfs.ReadFile(fsys, l.path, maxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	} else if err != nil {
		return nil, err
	}
	body, ours := strings.CutPrefix(string(data), header)
	l.size, l.stale = int64(len(data)), !ours
	for line := range strings.Lines(body) {
		var name string
		var e Entry
		var id []byte
		_, _ = fmt.Sscanf(line, lineFormat, &name, &e.State, &id) // the comparison below fails too
		copy(e.TopicID[:], id)
		if e.State == unlistedWord {
			e.State = Unlisted
		}
		if string(appendLine(nil, name, e)) != line {
			l.stale = true
			continue
		}
		l.set(name, e)
		l.lines++
	}
	return l, nil
}

func appendLine(b []byte, name string, e Entry) []byte {
	if e.State == Unlisted {
		e.State = unlistedWord
	}
	text := fmt.Appendf(nil, lineFormat, name, e.State, e.TopicID)
	return fmt.Appendf(b, "%s %08x\n", text, crc32c.Sum(text))
}

func (l *List) set(name string, e Entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.entries, name)
	delete(l.unshipped, name)
	if e.State != Unlisted {
		l.entries[name] = e
	}
	if e.Unshipped() {
		l.unshipped[name] = e
	}
}

// Get returns the entry of a name.
func (l *List) Get(name string) Entry {
	if l == nil {
		return Entry{}
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.entries[name]
}

// Names returns the names that have one of the states, in order. The default is all states but Gone and Lost.
func (l *List) Names(states ...State) (names []string) {
	if l == nil {
		return nil
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	for name, e := range l.entries {
		if slices.Contains(states, e.State) || len(states) == 0 && e.State != Gone && e.State != Lost {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Unshipped returns the entries whose deletion the store may lack.
func (l *List) Unshipped() map[string]Entry {
	if l == nil {
		return nil
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	return maps.Clone(l.unshipped)
}

// Change replaces the entry of each name by the result of the function `to`, and makes the list durable.
// After an error the change is in memory only, and the next call writes it.
func (l *List) Change(names []string, to func(name string, e Entry) Entry) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	var added []byte
	for _, name := range names {
		old := l.Get(name)
		e := to(name, old)
		if e.State == Unlisted {
			e = Entry{}
		}
		if e != old {
			l.set(name, e)
			added, l.lines = appendLine(added, name, e), l.lines+1
		}
	}
	if len(added) == 0 && !l.stale || l.ReadOnly {
		return nil
	}
	if l.stale || l.size == 0 || l.lines > 2*len(l.entries)+slack || l.extend(added) != nil {
		return l.replace()
	}
	return nil
}

// prunedName is the entry that has the time of the last Prune in place of an id. Its state is Gone, so that
// earlier releases keep and ignore it.
const prunedName = "seglog.pruned"

// Prune drops those of the names that are Gone, and replaces the file.
func (l *List) Prune(names []string) error {
	if len(names) == 0 {
		return nil
	}
	l.writing.Lock()
	defer l.writing.Unlock()
	marker := Entry{State: Gone}
	binary.BigEndian.PutUint64(marker.TopicID[8:], uint64(time.Now().UnixNano()))
	l.mu.Lock()
	for _, name := range names {
		if l.entries[name].State == Gone {
			delete(l.entries, name)
		}
	}
	l.entries = maps.Collect(maps.All(l.entries)) // a map does not shrink
	l.entries[prunedName] = marker
	l.mu.Unlock()
	return l.replace()
}

// Pruned returns the time of the last Prune, or zero.
func (l *List) Pruned() time.Time {
	e := l.Get(prunedName)
	if e.State != Gone {
		return time.Time{}
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64(e.TopicID[8:])))
}

// Flush writes the changes that an earlier error has left in memory.
func (l *List) Flush() error { return l.Change(nil, nil) }

func (l *List) extend(lines []byte) error {
	f, err := l.fsys.OpenFile(l.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && (info.Size() != l.size || vfs.Links(f, info) > 1) { // a copy of the directory may share the file
		err = fs.ErrInvalid
	}
	if err == nil {
		_, err = vfs.WriteFull(f, lines, l.size)
	}
	if err == nil {
		err = f.Sync()
	}
	l.size += int64(len(lines))
	return errors.Join(err, f.Close())
}

func (l *List) replace() error {
	data := []byte(header)
	for _, name := range slices.Sorted(maps.Keys(l.entries)) {
		data = appendLine(data, name, l.entries[name])
	}
	err := vfs.WriteFileAtomic(l.fsys, l.path, data)
	l.size, l.lines, l.stale = int64(len(data)), len(l.entries), err != nil
	return err
}
