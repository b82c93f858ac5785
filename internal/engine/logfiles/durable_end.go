package logfiles

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/mapped"
	"github.com/seglog/seglog/internal/vfs"
)

// This file reads and writes the durable end file, in which a writer notes how far it has synced. The file is written
// after the sync and is never synced itself, so it can lag the log but cannot be ahead of it.

// foundEnd is the durable end file as ReadState has found it.
type foundEnd struct {
	exists bool
	note   *checkpoint.DurableEnd // nil unless it describes this log
	binds  bool                   // the log must reach note.End
}

// readDurableEnd returns the offset that the log must reach according to the file, or 0.
func (d *Dir) readDurableEnd() (int64, error) {
	note, err := checkpoint.ReadDurableEnd(d.FS, d.Path)
	d.found = foundEnd{exists: err == nil}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	m := d.Manifest()
	plain := m.ID == 0 && !d.HasOwnState() // the note of a segment.File names no manifest
	if note == nil || !d.recorded && !plain || note.Manifest != m.ID || uint32(note.Truncations) != uint32(m.Truncations) {
		return 0, nil
	}
	if note.IsOutdatedCopy(d.FS, d.Path, d.State) {
		return 0, nil
	}
	d.found.note, d.found.binds = note, !note.MayBeAhead(d.FS, d.Path)
	if !d.found.binds {
		return 0, nil
	}
	return note.End, nil
}

// NotedByFile reports whether a segment.File has noted the durable end, and has not closed the last segment.
func (d *Dir) NotedByFile() bool { return d.found.note != nil && d.found.note.Manifest == 0 }

// IsCopyOfOpenLog reports whether the log's note was written in another directory, and no clean close has followed.
func (d *Dir) IsCopyOfOpenLog() bool {
	return !d.wasClosed && d.found.note != nil && d.found.note.Directory != vfs.BirthID(d.FS, d.Path)
}

// RemoveVoidEnd removes a durable end file that does not bind the log. Call it before the first change of a segment.
func (d *Dir) RemoveVoidEnd() error {
	if !d.found.exists || d.found.binds {
		return nil
	}
	if err := d.removeOutdatedSwap(); err != nil {
		return err
	}
	d.found.exists = false
	return checkpoint.RemoveDurableEnd(d.FS, d.Path)
}

// AbsorbDurableEnd moves the durable end into the state, and removes its file. Call it before a change that may leave
// gaps in the last segment of a log that is not open.
func (d *Dir) AbsorbDurableEnd() error {
	if d.found.binds {
		if err := d.ChangeState(func(*checkpoint.State) {}); err != nil { // ReadState has raised DurableEnd
			return err
		}
	}
	d.found.note, d.found.binds = nil, false
	return d.RemoveVoidEnd()
}

// mapAfter is the number of notes after which a log maps the file. Until then it opens the file for each note, so a
// partition that is rarely synced holds no mapping. No log holds a descriptor.
const mapAfter = 8

// EndWriter writes the durable end file of an open log. The zero value does nothing. It ignores errors of the file,
// which only leave an older note. Its lock is the last in the lock order.
type EndWriter struct {
	begun atomic.Bool

	mu      sync.Mutex
	dir     *Dir // nil unless the log is open
	current func() (end, segment int64)
	note    checkpoint.DurableEnd
	noted   int64 // no note is needed up to this offset
	slots   [checkpoint.DurableFileSize]byte
	turn    int
	writes  int // since the last attempt to map the file
	used    bool
	mapping vfs.Mapping
	lease   *vfs.Lease
}

// Start is called when the log has been opened or truncated, and ends at `end`. The function `current` returns the
// offset below which the log is durable, and then the base offset of the active segment.
func (w *EndWriter) Start(d *Dir, end int64, current func() (end, segment int64)) {
	m, stated := d.Manifest(), d.LastState().DurableEnd
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dir, w.current, w.noted = d, current, stated
	w.note.Manifest, w.note.Truncations = m.ID, m.Truncations
	if w.note.Contiguous < math.MaxInt64 {
		w.note.Contiguous = end
	}
	w.noteLocked(w.begun.Load())
}

// Note is called after a sync has ended.
func (w *EndWriter) Note() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.noteLocked(false)
}

// BeforeAppend creates the file at the first append, so that it also describes a log that is never synced. Before the
// first append that skips offsets, it durably withdraws the claim that there are no gaps.
func (w *EndWriter) BeforeAppend(skips bool) error {
	if !skips && w.begun.Load() {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	withdraws := skips && w.dir != nil && w.note.Contiguous < math.MaxInt64
	if withdraws {
		w.unmapLocked()
		if err := w.dir.CheckPath(); err != nil {
			return err
		}
		if err := checkpoint.RemoveDurableEnd(w.dir.FS, w.dir.Path); err != nil {
			return err
		}
		w.note.Contiguous = math.MaxInt64
		clear(w.slots[:])
	}
	w.noteLocked(!w.begun.Swap(true) || withdraws)
	return nil
}

// noteLocked reads the durable offset under the lock, so that an offset from before a truncation never gets the count
// from after it.
func (w *EndWriter) noteLocked(always bool) {
	if w.dir == nil {
		return
	}
	w.note.End, w.note.Segment = w.current()
	if w.note.End <= w.noted && !always {
		return
	}
	if w.note.Time == 0 {
		w.note.Directory = vfs.BirthID(w.dir.FS, w.dir.Path)
	}
	w.note.Time = time.Now().UnixNano()
	at := w.turn * checkpoint.DurableSlotSize
	slot := w.slots[at : at+checkpoint.DurableSlotSize]
	w.note.Put(slot)
	if w.store(slot, at) || w.write() == nil {
		w.noted, w.turn, w.used = max(w.noted, w.note.End), 1-w.turn, true
	}
}

// store copies a slot into the mapping, and reports whether it could.
func (w *EndWriter) store(slot []byte, at int) (stored bool) {
	if w.mapping == nil {
		return false
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); mapped.IsFault(p) { // the file was cut, or a full disk copies on write
			w.unmapLocked()
		} else if p != nil {
			panic(p)
		}
	}()
	copy(w.mapping.Bytes()[at:], slot)
	return true
}

func (w *EndWriter) write() error {
	if err := w.dir.CheckPath(); err != nil {
		return err
	}
	f, err := w.dir.FS.OpenFile(filepath.Join(w.dir.Path, layout.DurableEndName), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := vfs.WriteFull(f, w.slots[:], 0); err != nil {
		return err
	}
	w.writes++
	if w.writes >= mapAfter {
		w.writes = 0
		w.mapLocked(f)
	}
	return nil
}

func (w *EndWriter) mapLocked(f vfs.File) {
	if info, err := f.Stat(); err != nil || !vfs.ShouldMap(info) {
		return
	}
	// One page is no burden on the address space, but mappings are limited in number.
	w.lease = vfs.Reserve(w, vfs.MapBudget{Count: 1}, (*EndWriter).evict)
	if w.lease == nil {
		return
	}
	if m, err := f.Map(checkpoint.DurableFileSize, true); err == nil {
		w.mapping = m
	} else {
		w.unmapLocked()
	}
}

func (w *EndWriter) evict(evenIfUsed bool) {
	if !w.mu.TryLock() {
		return
	}
	defer w.mu.Unlock()
	if evenIfUsed || !w.used {
		w.unmapLocked()
	}
	w.used = false
}

func (w *EndWriter) unmapLocked() {
	if w.mapping != nil {
		_ = w.mapping.Unmap() // the page cache keeps the stores
	}
	w.lease.Release()
	w.mapping, w.lease = nil, nil
}

// Stop ends the writing. The file stays.
func (w *EndWriter) Stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unmapLocked()
	w.dir = nil
}

// DiscardDurableEnd ends the writing and removes the file, once the state has recorded a clean close. The note stays
// true if a power loss undoes the removal.
func (d *Dir) DiscardDurableEnd() {
	d.End.Stop()
	if d.found.exists || d.End.note.Time != 0 {
		_ = d.FS.Remove(filepath.Join(d.Path, layout.DurableEndName))
	}
}
