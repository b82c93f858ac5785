package upkeep

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/vfs"
)

// Removals is a queue of files and directories to remove. Each item has an earliest removal time.
type Removals struct {
	FS             vfs.FS
	BytesPerSecond int64             // 0 for no limit
	Added          func()            // called when the queue has grown
	DirGone        func(name string) // called when a directory is removed

	mu    sync.Mutex // never held during I/O or a callback
	queue []removal  // sorted by removal time
	free  time.Time  // the earliest time at which the rate limit allows the next removal
}

// removal is a file or directory that is to be removed.
type removal struct {
	path   string
	dir    bool
	listed bool // whether the directory's entries have already been queued
	at     time.Time
}

// retryRemoval is the delay before a failed removal is retried.
const retryRemoval = time.Minute

// AddFiles queues files for removal after a delay. BytesPerSecond limits the rate of removal.
func (q *Removals) AddFiles(delay time.Duration, paths ...string) {
	at := time.Now().Add(max(0, delay))
	list := make([]removal, len(paths))
	for i, path := range paths {
		list[i] = removal{path: path, at: at}
	}
	q.add(list...)
}

// AddDir is like AddFiles, but queues a directory and everything in it.
func (q *Removals) AddDir(delay time.Duration, path string) {
	q.add(removal{path: path, dir: true, at: time.Now().Add(max(0, delay))})
}

// add queues items that have the same removal time, after the other items of that time.
func (q *Removals) add(list ...removal) {
	if len(list) == 0 {
		return
	}
	q.mu.Lock()
	at := sort.Search(len(q.queue), func(i int) bool { return q.queue[i].at.After(list[0].at) })
	q.queue = slices.Insert(q.queue, at, list...)
	q.mu.Unlock()
	q.Added()
}

// Len returns the number of queued files and directories.
func (q *Removals) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.queue)
}

// At returns the time at which the next removal can run, or the zero time if the queue is empty.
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

// Due returns the earliest time at which the rate limit allows a removal, and reports whether the
// delay of any queued item has expired.
func (q *Removals) Due(now time.Time) (time.Time, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.free, len(q.queue) > 0 && !q.queue[0].at.After(now)
}

// RemoveNext processes the first item in the queue, if its delay has expired and the rate limit allows
// it. It removes a file or an empty directory. For a non-empty directory it queues the entries,
// followed by the directory itself. A failed removal is retried later.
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

// removeDir removes an empty directory. If the directory is not empty, removeDir queues its entries
// and then queues the directory again.
func (q *Removals) removeDir(r removal) error {
	var entries []fs.DirEntry
	var err error
	if !logfiles.Linked(q.FS, r.path) { // the target of a link stays
		entries, err = q.FS.ReadDir(r.path)
	}
	if err == nil && len(entries) == 0 {
		if err = q.FS.Remove(r.path); err == nil {
			if !q.dirIsDueBeside(r.path) {
				err = q.FS.SyncDir(filepath.Dir(r.path))
			}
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

// dirIsDueBeside reports whether the next item is a directory with the same parent as path, and is due. Its
// removal then syncs the parent for both. If a crash comes first, the next open removes path again.
func (q *Removals) dirIsDueBeside(path string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.queue) > 0 && q.queue[0].dir && !q.queue[0].at.After(time.Now()) && filepath.Dir(q.queue[0].path) == filepath.Dir(path)
}

// RemoveAllNow immediately removes all queued files and directories, ignoring their delays and the
// rate limit, and reports whether it removed any. It ignores errors and leaves the items in the queue,
// so that RemoveNext later reports any item that cannot be removed.
func (q *Removals) RemoveAllNow() (some bool) {
	q.mu.Lock()
	waiting := slices.Clone(q.queue)
	q.mu.Unlock()
	for _, r := range waiting {
		if _, err := q.FS.Stat(r.path); err != nil {
			continue
		}
		if r.dir {
			some = q.removeTree(r.path) == nil || some
		} else {
			some = q.FS.Remove(r.path) == nil || some
		}
	}
	return some
}

// removeTree removes a directory and what is in it, or only a link to one.
func (q *Removals) removeTree(path string) error {
	if logfiles.Linked(q.FS, path) {
		return q.FS.Remove(path)
	}
	return vfs.RemoveTree(q.FS, path)
}

// RemoveDirsNow is like RemoveAllNow, but removes only the directories, and returns the errors.
func (q *Removals) RemoveDirsNow() (err error) {
	q.mu.Lock()
	waiting := slices.Clone(q.queue)
	q.mu.Unlock()
	for _, r := range waiting {
		if !r.dir {
			continue
		}
		if failed := q.removeTree(r.path); !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, failed, q.FS.SyncDir(filepath.Dir(r.path)))
		}
	}
	return err
}
