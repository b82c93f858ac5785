package vfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// gatherTime is how long a round waits for the next member, if some members are not syncing.
	gatherTime = 20 * time.Millisecond
	// slowRound is how long a member waits for a round. A sync of the file system also writes the data
	// of other programs, and can then take much longer than the members' own syncs.
	slowRound = 2 * time.Second
)

// SyncGroup is group commit for goroutines that work on many directories at once. A sync of a member
// directory, or of a file in it, waits for the next round. A round is one sync of the whole file system,
// and begins after all the calls that wait for it. So each call gives the same guarantee as without the
// group, and the order of each member's steps stays the same.
//
// The methods of a nil *SyncGroup do nothing.
type SyncGroup struct {
	syncAll func() error // syncs the file system
	root    *os.File     // a directory on the file system
	device  uint64

	mu      sync.Mutex
	workers int
	next    *syncRound // the round that callers join, or nil
	running bool
	gaveUp  bool
}

type syncRound struct {
	waiting int
	timer   *time.Timer
	ripe    bool // no caller has joined for gatherTime
	done    chan struct{}
	err     error
}

var (
	memberDirs  sync.Map     // the path of a directory -> *SyncGroup
	memberCount atomic.Int64 // saves the look-up in memberDirs
)

// NewSyncGroup returns a group for directories on the file system of dir. It returns nil if fsys is not
// the operating system's, or if the file system cannot be synced reliably as a whole. The caller closes
// the group.
func NewSyncGroup(fsys FS, dir string) *SyncGroup {
	if !isOS(fsys) {
		return nil
	}
	root, device := openForSyncAll(dir)
	if root == nil {
		return nil
	}
	return &SyncGroup{root: root, device: device, syncAll: func() error {
		defer WatchOf(fsys).begin().endSync()
		return syncFileSystem(root)
	}}
}

// Close frees the group's descriptor.
func (g *SyncGroup) Close() {
	if g != nil {
		_ = g.root.Close() // it was only read
	}
}

// Share makes dir a member until the returned function is called.
func (g *SyncGroup) Share(dir string) (leave func()) {
	if g == nil {
		return func() {}
	}
	memberCount.Add(1)
	memberDirs.Store(dir, g)
	return func() {
		memberDirs.CompareAndDelete(dir, g)
		memberCount.Add(-1)
	}
}

// AddWorkers changes the number of goroutines that work in the member directories. A round begins as
// soon as that many calls wait for it.
func (g *SyncGroup) AddWorkers(n int) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.workers += n
	g.startLocked()
}

// wait returns after a round that began after the call. If the result `synced` is false, the caller must
// do its own sync.
func (g *SyncGroup) wait() (synced bool, err error) {
	g.mu.Lock()
	if g.gaveUp {
		g.mu.Unlock()
		return false, nil
	}
	if g.next == nil {
		g.next = g.newRound()
	}
	r := g.next
	r.waiting, r.ripe = r.waiting+1, false
	r.timer.Reset(gatherTime)
	g.startLocked()
	g.mu.Unlock()
	select {
	case <-r.done:
		return true, r.err
	case <-time.After(slowRound):
		g.mu.Lock()
		defer g.mu.Unlock()
		g.gaveUp = true
		return false, nil
	}
}

func (g *SyncGroup) newRound() *syncRound {
	r := &syncRound{done: make(chan struct{})}
	r.timer = time.AfterFunc(gatherTime, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		r.ripe = true
		g.startLocked()
	})
	return r
}

// startLocked starts the next round if it is complete, and if no other round is running.
func (g *SyncGroup) startLocked() {
	r := g.next
	if r == nil || g.running || g.gaveUp || !r.ripe && r.waiting < g.workers {
		return
	}
	g.next, g.running = nil, true
	r.timer.Stop()
	go func() {
		r.err = g.syncAll()
		close(r.done)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.running = false
		if g.next != nil { // the callers of this round may join the next one
			g.next.ripe = false
			g.next.timer.Reset(gatherTime)
		}
		g.startLocked()
	}()
}

func groupOf(dir string) *SyncGroup {
	g, _ := memberDirs.Load(dir)
	group, _ := g.(*SyncGroup)
	return group
}

// syncInGroup syncs f through the group of its directory, if there is one.
func syncInGroup(f *os.File) (synced bool, err error) {
	if memberCount.Load() == 0 {
		return false, nil
	}
	g := groupOf(filepath.Dir(f.Name()))
	if g == nil || !g.covers(f.Stat()) {
		return false, nil
	}
	if synced, err = g.wait(); synced && err == nil {
		err = writebackError(f)
	}
	return synced, syncError(f.Name(), err)
}

// syncDirInGroup syncs a directory through its group, if there is one.
func syncDirInGroup(dir string) (synced bool, err error) {
	if memberCount.Load() == 0 {
		return false, nil
	}
	g := groupOf(dir)
	if g == nil || !g.covers(stat(dir)) {
		return false, nil
	}
	synced, err = g.wait()
	return synced, syncError(dir, err)
}

// covers reports whether a file is on the group's file system. A partition may be a link to another disk.
func (g *SyncGroup) covers(info fs.FileInfo, err error) bool {
	return err == nil && deviceOf(info) == g.device
}

func syncError(name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: "sync", Path: name, Err: MarkNoSpace(err)}
}
