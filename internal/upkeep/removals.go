package upkeep

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/vfs"
)

// Removals is a queue of files and directories to remove, each not before its time.
type Removals struct {
	FS             vfs.FS
	BytesPerSecond int64             // 0 for no limit
	Added          func()            // called when the queue has grown
	DirGone        func(name string) // called when a directory is removed

	mu    sync.Mutex // never held during I/O or a callback
	queue []removal  // in the order of their time
	free  time.Time  // when the rate allows the next removal
}

// removal is a file or directory that is to be removed.
type removal struct {
	path   string
	dir    bool
	listed bool // the directory's entries were queued before it
	at     time.Time
}

// retryRemoval is how long a file that could not be removed is left alone.
const retryRemoval = time.Minute

// AddFiles queues files for removal after a delay, limited by BytesPerSecond.
func (q *Removals) AddFiles(delay time.Duration, paths ...string) {
	at := time.Now().Add(max(0, delay))
	list := make([]removal, len(paths))
	for i, path := range paths {
		list[i] = removal{path: path, at: at}
	}
	q.add(list...)
}

// AddDir is AddFiles for a directory and all that is in it.
func (q *Removals) AddDir(delay time.Duration, path string) {
	q.add(removal{path: path, dir: true, at: time.Now().Add(max(0, delay))})
}

func (q *Removals) add(list ...removal) {
	q.mu.Lock()
	q.queue = append(q.queue, list...)
	slices.SortStableFunc(q.queue, func(a, b removal) int { return a.at.Compare(b.at) })
	q.mu.Unlock()
	q.Added()
}

// Len counts what waits.
func (q *Removals) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.queue)
}

// At says when the next removal is due. Zero means that nothing waits.
func (q *Removals) At() time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queue) == 0 {
		return time.Time{}
	}
	if at := q.queue[0].at; at.After(q.free) {
		return at
	}
	return q.free
}

// Due reports whether the time of a removal has come, and when the budget
// allows it.
func (q *Removals) Due(now time.Time) (time.Time, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.free, len(q.queue) > 0 && !q.queue[0].at.After(now)
}

// RemoveNext removes one file. A directory is replaced by what is in it, until it is
// empty. One that cannot be removed has another try later.
func (q *Removals) RemoveNext(_ context.Context, now time.Time) error {
	q.mu.Lock()
	if len(q.queue) == 0 || q.queue[0].at.After(now) || q.free.After(now) {
		q.mu.Unlock()
		return nil
	}
	r := q.queue[0]
	q.queue = q.queue[1:]
	q.mu.Unlock()

	var size int64
	var err error
	if r.dir {
		err = q.removeDir(r)
	} else {
		size, err = removeFile(q.FS, r.path)
	}
	if err != nil {
		r.at, r.listed = now.Add(retryRemoval), false
		q.add(r)
		return err
	}
	if rate := q.BytesPerSecond; rate > 0 {
		q.mu.Lock()
		q.free = now.Add(time.Duration(float64(size) / float64(rate) * float64(time.Second)))
		q.mu.Unlock()
	}
	return nil
}

func removeFile(fsys vfs.FS, path string) (size int64, err error) {
	fi, err := fsys.Stat(path)
	if err == nil {
		size = fi.Size()
		err = fsys.Remove(path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	return size, err
}

// removeDir removes an empty directory. For a non-empty one, it queues the entries and then the
// directory again.
func (q *Removals) removeDir(r removal) error {
	entries, err := q.FS.ReadDir(r.path)
	if err == nil && len(entries) == 0 {
		if err = q.FS.Remove(r.path); err == nil {
			err = q.FS.SyncDir(filepath.Dir(r.path))
			q.DirGone(filepath.Base(r.path))
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		q.DirGone(filepath.Base(r.path))
		return nil
	}
	if err != nil || len(entries) == 0 {
		return err
	}
	if r.listed {
		return fmt.Errorf("directory %s is not empty: it holds %q", r.path, entries[0].Name())
	}
	r.listed = true
	content := make([]removal, 0, len(entries)+1)
	for _, e := range entries {
		content = append(content, removal{path: filepath.Join(r.path, e.Name()), dir: e.IsDir(), at: r.at})
	}
	q.add(append(content, r)...)
	return nil
}

// RemoveAllNow removes the files and directories that wait for their time, and reports whether
// one has gone. They stay in the queue, which reports those that cannot be removed.
func (q *Removals) RemoveAllNow() (some bool) {
	q.mu.Lock()
	waiting := slices.Clone(q.queue)
	q.mu.Unlock()
	for _, r := range waiting {
		if _, err := q.FS.Stat(r.path); err != nil {
			continue
		}
		if r.dir {
			some = vfs.RemoveTree(q.FS, r.path) == nil || some
		} else {
			some = q.FS.Remove(r.path) == nil || some
		}
	}
	return some
}
