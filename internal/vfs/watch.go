package vfs

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
)

// SyncBuckets are the upper bounds, in seconds, by which a Watch counts syncs.
var SyncBuckets = [...]float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .6, 1, 2.5, 10, 60}

// Watch is a file system that times its syncs, and knows its oldest running sync or write. It is in this package because
// an external wrapper would lose sendfile and mapped appends. Oldest, Hung and Syncs never wait.
type Watch struct {
	FS
	// HungAfter is the age at which a sync or a write counts as hung. Only a test changes it, before the first use.
	HungAfter time.Duration

	began time.Time
	// running has the start of each call, in nanoseconds since `began` plus 1, or 0. A call that finds no free slot is not
	// listed, but older ones are.
	running [128]atomic.Int64
	armed   atomic.Bool // a timer will call check
	onHang  atomic.Pointer[func()]

	syncs    [len(SyncBuckets) + 1]atomic.Uint64
	syncTime atomic.Int64
}

// Watched returns a Watch of fsys, which is OS if it is nil.
func Watched(fsys FS) *Watch {
	if w := WatchOf(fsys); w != nil {
		return w
	} else if fsys == nil {
		fsys = OS
	}
	return &Watch{FS: fsys, HungAfter: 30 * time.Second, began: time.Now()}
}

// WatchOf returns fsys if it is a Watch, and otherwise nil. A nil Watch has no running calls.
func WatchOf(fsys FS) *Watch {
	w, _ := fsys.(*Watch)
	return w
}

func unwatched(fsys FS) FS {
	if w := WatchOf(fsys); w != nil {
		return w.FS
	}
	return fsys
}

// Oldest returns the age of the oldest running sync or write, or 0.
func (w *Watch) Oldest() (age time.Duration) {
	if w == nil {
		return 0
	}
	now := w.now()
	for i := range w.running {
		if began := w.running[i].Load(); began != 0 {
			age = max(age, time.Duration(now-began), 1)
		}
	}
	return age
}

// Hung returns an error while a sync or a write is older than HungAfter.
func (w *Watch) Hung() error {
	if age := w.Oldest(); age > 0 && age >= w.HungAfter {
		return fmt.Errorf("the disk hangs: a sync or a write has not returned for %v", age.Round(time.Second))
	}
	return nil
}

// OnHang sets the function that is called, perhaps more than once, when a call has become hung.
func (w *Watch) OnHang(report func()) { w.onHang.Store(&report) }

// Syncs returns the number of finished syncs, their total time, and how many took at most each of SyncBuckets.
func (w *Watch) Syncs() (count uint64, took time.Duration, atMost map[float64]uint64) {
	atMost = map[float64]uint64{}
	for i, bound := range SyncBuckets {
		count += w.syncs[i].Load()
		atMost[bound] = count
	}
	return count + w.syncs[len(SyncBuckets)].Load(), time.Duration(w.syncTime.Load()), atMost
}

func (w *Watch) now() int64 { return int64(time.Since(w.began)) + 1 }

// call is a running sync or write. The zero value is that of a nil Watch.
type call struct {
	watch *Watch
	slot  *atomic.Int64
	began int64
}

func (w *Watch) begin() (c call) {
	if w == nil {
		return c
	}
	c.watch, c.began = w, w.now()
	for i, first := 0, rand.IntN(len(w.running)); i < len(w.running) && c.slot == nil; i++ {
		if slot := &w.running[(first+i)%len(w.running)]; slot.CompareAndSwap(0, c.began) {
			c.slot = slot
		}
	}
	w.arm(w.HungAfter)
	return c
}

func (c call) end() {
	if c.slot != nil {
		c.slot.Store(0)
	}
}

func (c call) endSync() {
	if c.end(); c.watch != nil {
		took := time.Duration(c.watch.now() - c.began)
		bucket, _ := slices.BinarySearch(SyncBuckets[:], took.Seconds())
		c.watch.syncs[bucket].Add(1)
		c.watch.syncTime.Add(int64(took))
	}
}

// arm starts the timer unless it runs. So an idle Watch has none, and needs no Close.
func (w *Watch) arm(after time.Duration) {
	if !w.armed.Load() && w.armed.CompareAndSwap(false, true) {
		time.AfterFunc(after, w.check)
	}
}

func (w *Watch) check() {
	w.armed.Store(false)
	if age, report := w.Oldest(), w.onHang.Load(); age > 0 && age < w.HungAfter {
		w.arm(w.HungAfter - age)
	} else if age > 0 && report != nil {
		(*report)()
	}
}

// OpenFile implements FS.
func (w *Watch) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := w.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	} else if own, ok := f.(*osFile); ok {
		own.watch = w
		return own, nil
	}
	return watchedFile{f, w}, nil
}

// SyncDir implements FS.
func (w *Watch) SyncDir(name string) error {
	if !isOS(w.FS) {
		defer w.begin().endSync()
		return w.FS.SyncDir(name)
	}
	if synced, err := syncDirInGroup(name); synced { // the group reports its rounds
		return err
	}
	defer w.begin().endSync()
	return syncDirAlone(name)
}

// watchedFile is a file of another file system than OS.
type watchedFile struct {
	File
	watch *Watch
}

func (f watchedFile) WriteAt(b []byte, off int64) (int, error) {
	defer f.watch.begin().end()
	return f.File.WriteAt(b, off)
}

func (f watchedFile) Sync() error {
	defer f.watch.begin().endSync()
	return f.File.Sync()
}

func (f watchedFile) MapAhead(from, to int64) (Mapping, error) { return MapAhead(f.File, from, to) }
