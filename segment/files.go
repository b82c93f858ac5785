package segment

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/index"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/timeindex"
)

// Acquire makes the segment's files usable, and prevents them from being truncated or closed until
// Release is called. It opens the files on first use. Unless the segment is read-only, it then also
// rebuilds a missing or damaged index. Call Release soon, because truncation and removal wait for it.
func (s *Segment) Acquire() error {
	for {
		s.open.RLock()
		if s.open.isOpen {
			s.open.readers.Add(1)
			s.touch()
			return nil
		}
		s.open.RUnlock()
		if s.is(retired) {
			return ErrRetired
		}
		if err := s.openForReading(); err != nil {
			return err
		}
	}
}

// touch marks the segment as recently used.
func (s *Segment) touch() { set(&s.used) }

// Release undoes one successful call of Acquire. It does nothing if the segment is not acquired.
func (s *Segment) Release() {
	if s.open.readers.Add(-1) < 0 {
		s.open.readers.Add(1)
		return
	}
	s.open.RUnlock()
	if m := &s.memory; m.outgrown.Load() && m.current.Load() != nil { // it can be replaced only while nobody reads it
		s.evictLog(true)
	}
}

func (s *Segment) openForReading() error {
	s.open.Lock()
	defer s.open.Unlock()
	if s.open.isOpen || s.is(retired) {
		return nil
	}
	return s.openFilesLocked(false)
}

// openFilesLocked opens the log and both indexes read-only. If toWrite is set, it fails unless both
// indexes can be opened or rebuilt. The segment's size is determined here, so later appends by a writer
// in another process are not visible until the segment is refreshed.
func (s *Segment) openFilesLocked(toWrite bool) error {
	if err := s.checkOptions(); err != nil {
		return err
	}
	if s.absent {
		s.setOpen(true)
		return nil
	}
	f, err := s.opts.FS.OpenFile(s.LogPath(), os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	fi, err := f.Stat()
	if err == nil && fi.Size() > MaxBytes {
		err = s.corrupt(0, fi.Size(), -1, -1, fmt.Errorf("file has %d bytes, more than the %d a segment can have", fi.Size(), int64(MaxBytes)))
	}
	if err != nil {
		f.Close()
		return err
	}
	s.open.log = f
	first := s.size.Load() < 0
	if first {
		s.size.Store(fi.Size())
		s.open.seen = fileState{fi.Size(), fi.ModTime()}
	}
	err = errors.Join(s.openIndexesLocked(toWrite, first), s.openTxnIndex(false))
	if err == nil && s.opts.ReadOnly {
		err = s.identifyLocked(fi, first)
	}
	if err != nil {
		// Forget the size, because the file may be replaced before the next attempt to open it.
		if first && s.listed != nil {
			s.size.Store(-1)
		}
		s.closeFilesLocked()
		return err
	}
	s.open.onlyRead = true
	s.setOpen(true)
	return nil
}

// beside reports whether another process may write to the segment.
func (s *Segment) beside() bool { return s.opts.ReadOnly && s.opts.Suffix == "" }

// excludePreallocLocked reduces the size of a read-only segment to exclude the space that its writer
// preallocated. A segment may still have that space if it was sealed a moment ago, or just before a
// crash. The writer may truncate the file while this function runs.
func (s *Segment) excludePreallocLocked() error {
	for {
		size := s.size.Load()
		err := s.findPreallocLocked(size)
		if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
		fi, serr := s.open.log.Stat()
		if serr != nil || fi.Size() >= size {
			return s.CutShort(err)
		}
		s.size.Store(fi.Size())
	}
}

func (s *Segment) findPreallocLocked(size int64) error {
	var last [record.MinFrame]byte
	if size < int64(len(last)) {
		return nil
	}
	if _, err := vfs.ReadFull(s.open.log, last[:], size-int64(len(last))); err != nil {
		return err
	}
	if last != [record.MinFrame]byte{} {
		return nil
	}
	var w Walker
	w.Reset(s.open.log, s.base, s.trustedPosition(), size)
	for w.Next() {
		if part := w.Part(); part.Kind == Zeros {
			s.size.Store(part.Position)
		}
	}
	return w.Err()
}

// setOpen records whether the files are open. The caller holds s.open exclusively.
func (s *Segment) setOpen(is bool) {
	if s.open.resting {
		s.opts.Places.ReleaseMapping()
		s.open.restLease.Release()
		s.open.isOpen, s.open.resting = false, false
	}
	if s.opts.Open != nil && is != s.open.isOpen {
		if is {
			s.opts.Open.Add(1)
		} else {
			s.opts.Open.Add(-1)
		}
	}
	s.open.isOpen = is
	s.trackLocked()
}

func (s *Segment) trackLocked() {
	if s.opts.Open != nil {
		s.opts.Open.Track(s, s.open.isOpen && !s.open.resting, s.open.resting)
	}
}

// CloseIdle closes the files of a sealed or parked segment, if the segment was not acquired since the
// previous call of CloseIdle. It does not wait for readers. The next Acquire reopens the files. If the
// segment has served look-ups, its files might stay memory-mapped; see idle_mappings.go.
func (s segmentHooks) CloseIdle() error {
	if s.used.Swap(false) || !s.open.TryLock() {
		return nil
	}
	defer s.open.Unlock()
	if !s.open.isOpen || !s.open.parked && !s.is(trimmed) {
		return nil
	}
	return s.idleLocked()
}

// Changed reports whether another process has changed the log file of a read-only segment since the end
// of the segment was determined. An append, a truncation and a replacement all count as changes.
// Changed returns false for a segment that was never opened.
func (s segmentHooks) Changed() (bool, error) {
	s.open.RLock()
	seen := s.open.seen
	s.open.RUnlock()
	if seen == (fileState{}) {
		return false, nil
	}
	fi, err := s.opts.FS.Stat(s.LogPath())
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	return fi.Size() != seen.size || !fi.ModTime().Equal(seen.mod), nil
}

// Unindex closes the files and removes both indexes, for use when they are incomplete or untrusted.
// The next Acquire rebuilds them, or works without them while the disk is full. The caller must
// have exclusive use of the segment.
func (s segmentHooks) Unindex() error {
	if err := s.checkChangeable(); err != nil {
		return err
	}
	s.open.Lock()
	defer s.open.Unlock()
	s.become(trimmed)
	err := errors.Join(s.closeFilesLocked(), vfs.RemoveIfExists(s.opts.FS, s.indexPath()), vfs.RemoveIfExists(s.opts.FS, s.timeIndexPath()))
	if err != nil {
		return fmt.Errorf("remove indexes of segment %d: %w", s.base, err)
	}
	return nil
}

// Retire waits for reads in progress and closes the files. Later calls of Acquire fail. If the segment
// is active, Retire first adds the closing time index entry and trims the files.
func (s *Segment) Retire() error {
	s.open.Lock()
	defer s.open.Unlock()
	return s.retireLocked()
}

func (s *Segment) retireLocked() error {
	wasActive := mode(s.mode.Swap(int32(retired))) == active
	if !s.open.isOpen { // Recover and BoundTail open even a retired segment
		return nil
	}
	var err error
	if wasActive && !s.open.parked {
		err = s.closingEntry()
		if errors.Is(err, index.ErrFault) {
			err = nil // closeFilesLocked removes the faulted index
		}
	}
	return errors.Join(err, s.closeFilesLocked()) // closing an index trims it
}

func (s *Segment) closeFilesLocked() error {
	errs := []error{s.memory.reset()}
	if s.open.log != nil {
		cut, err := s.open.writer.trim(s.open.log, s.size.Load())
		s.cutUnsynced = s.cutUnsynced || cut
		errs = append(errs, s.logFault(err), s.open.log.Close())
	}
	if x := s.open.index; x != nil {
		errs = append(errs, x.Close(), s.dropFaulted(x.Faulted(), s.indexPath()))
	}
	if x := s.open.time; x != nil {
		errs = append(errs, x.Close(), s.dropFaulted(x.Faulted(), s.timeIndexPath()))
	}
	if s.open.txn != nil {
		errs = append(errs, s.open.txn.Close())
	}
	s.open.files = files{}
	s.setOpen(false)
	return errors.Join(errs...)
}

// dropFaulted removes an index file that was truncated externally while it was mapped, because the rest
// of the file could be mistaken for a complete index. The next use of the segment rebuilds the index.
func (s *Segment) dropFaulted(faulted bool, path string) error {
	if !faulted || s.opts.ReadOnly {
		return nil
	}
	return vfs.RemoveIfExists(s.opts.FS, path)
}

// RenameLog waits for reads in progress and changes the suffix of a sealed segment's log file. The next
// Acquire opens it under the new name. With RenameLog and RenameIndexes, a segment that is being read
// can replace other segments. The names are durable once the caller has fsynced the directory.
func (s segmentHooks) RenameLog(suffix string) error {
	return s.rename(&s.logSuffix, suffix, s.LogPath)
}

// RenameIndexes is like RenameLog, but renames the segment's index files.
func (s segmentHooks) RenameIndexes(suffix string) error {
	return s.rename(&s.indexSuffix, suffix, s.indexPath, s.timeIndexPath, s.txnIndexPath)
}

// rename closes the files first, because some systems cannot rename an open file.
func (s *Segment) rename(held *atomic.Pointer[string], suffix string, paths ...func() string) error {
	if err := s.checkChangeable(); err != nil {
		return err
	}
	s.open.Lock()
	defer s.open.Unlock()
	if s.is(retired) {
		return ErrRetired
	}
	if s.open.isOpen {
		if err := s.closeFilesLocked(); err != nil {
			return fmt.Errorf("rename segment %d: %w", s.base, err)
		}
	}
	var old []string
	for _, path := range paths {
		old = append(old, path())
	}
	before := held.Swap(&suffix)
	for i, path := range paths {
		err := s.opts.FS.Rename(old[i], path())
		if err != nil && (held == &s.logSuffix || !errors.Is(err, fs.ErrNotExist)) {
			held.Store(before) // an index that was already renamed will be rebuilt
			return fmt.Errorf("rename segment %d: %w", s.base, err)
		}
	}
	return nil
}

// Remove retires the segment, renames its files with MarkDeleted and then deletes them.
func (s *Segment) Remove() error {
	marked, err := s.Hooks().MarkDeleted()
	if err != nil {
		return err
	}
	for _, p := range marked {
		if err := s.opts.FS.Remove(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove segment %d: %w", s.base, err)
		}
	}
	return nil
}

// MarkDeleted retires the segment and adds the suffix .deleted to its file names. It renames the .log
// file first. A crash during the renames therefore leaves only files that the next open cleans up, and
// never a .log file whose offsets are unaccounted for. MarkDeleted returns the paths that the caller
// must remove; some of these files may not exist.
func (s segmentHooks) MarkDeleted() (marked []string, err error) {
	marked, err = s.Hooks().RenameDeleted()
	if err == nil {
		err = s.opts.FS.SyncDir(s.dir)
	}
	if err != nil {
		return nil, fmt.Errorf("remove segment %d: %w", s.base, err)
	}
	return marked, nil
}

// RenameDeleted is like MarkDeleted, but does not fsync the directory. It is for a caller that removes
// several segments and fsyncs the directory once at the end.
func (s segmentHooks) RenameDeleted() (marked []string, err error) {
	if err := s.checkChangeable(); err != nil {
		return nil, err
	}
	if err := s.Retire(); err != nil {
		return nil, err
	}
	for _, p := range s.Paths() {
		err := s.opts.FS.Rename(p, p+deletedSuffix)
		// On a full disk, the rename can fail because the directory has no space for the longer name.
		if vfs.IsNoSpace(err) {
			err = s.opts.FS.Remove(p)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		marked = append(marked, p+deletedSuffix)
	}
	return marked, nil
}

// Discard retires a segment that has not become part of a log, and deletes its files.
func (s *Segment) Discard() error { return errors.Join(s.Retire(), s.removeFiles()) }

const deletedSuffix = ".deleted"

// Paths are the paths of the files a segment may have, log first.
func (s *Segment) Paths() []string {
	return []string{s.LogPath(), s.indexPath(), s.timeIndexPath(), s.txnIndexPath()}
}

// Sync fsyncs the log file, but not the indexes. The indexes need no fsync here: above the recovery
// point they are rebuilt after a crash, and Trim fsyncs the indexes of a sealed segment. Sync fails if
// the file was deleted or truncated externally.
func (s *Segment) Sync() error {
	if err := s.Acquire(); err != nil {
		return err
	}
	defer s.Release()
	size := s.size.Load()
	s.synced.Store(size)
	if err := s.syncLog(); err != nil {
		return err
	}
	if vfs.Deleted(s.opts.FS, s.open.log) {
		return s.deletedError()
	}
	// If the file was truncated externally within its last page, writes through the mapping are lost
	// without an error. Detect such a truncation by checking the file's size or by reading the log's
	// last byte. Neither check allocates memory.
	if length, _ := s.open.log.Size(); length >= size {
		return nil
	}
	b := oneByte.Get().(*[1]byte)
	defer oneByte.Put(b)
	_, err := vfs.ReadFull(s.open.log, b[:], size-1)
	return s.CutShort(err)
}

// CheckExists returns an error that matches fault.ErrMoved if someone else has deleted the log
// file. It opens nothing.
func (s *Segment) CheckExists() error {
	s.open.RLock()
	defer s.open.RUnlock()
	switch {
	case s.is(retired) || s.absent:
	case s.open.isOpen && !s.open.resting:
		if vfs.Deleted(s.opts.FS, s.open.log) {
			return s.deletedError()
		}
	default:
		if _, err := s.opts.FS.Stat(s.LogPath()); errors.Is(err, fs.ErrNotExist) {
			return s.deletedError()
		}
	}
	return nil
}

func (s *Segment) deletedError() error {
	return fmt.Errorf("%w: %s was deleted", fault.ErrMoved, s.LogPath())
}

// syncLog fsyncs the log file. A failure is never retried; see ErrSyncFailed. s.syncing serializes
// the calls, because the kernel reports a writeback error to only one of two concurrent fsyncs. The
// caller must keep the files open.
func (s *Segment) syncLog() error {
	s.syncing.Lock()
	defer s.syncing.Unlock()
	if s.syncing.failed != nil {
		return s.syncing.failed
	}
	if err := s.open.log.Sync(); err != nil {
		s.syncing.failed = syncError{err}
	}
	return s.syncing.failed
}

var oneByte = sync.Pool{New: func() any { return new([1]byte) }}

// ModTime returns the log file's modification time, in milliseconds since 1970. It determines the age
// of a segment whose records have no timestamps.
func (s *Segment) ModTime() (int64, error) {
	fi, err := s.opts.FS.Stat(s.LogPath())
	if err != nil {
		return 0, err
	}
	return fi.ModTime().UnixMilli(), nil
}

// SetModTime sets the log file's modification time, in milliseconds since 1970.
func (s *Segment) SetModTime(milliseconds int64) error {
	if err := s.checkChangeable(); err != nil {
		return err
	}
	return s.opts.FS.SetModTime(s.LogPath(), time.UnixMilli(milliseconds))
}

// View holds the open files and the size of an acquired segment.
type View struct {
	Log   vfs.File // nil if Size is 0 and there is no file; see OpenAbsent
	Size  int64
	Index *index.Index     // may be nil
	Time  *timeindex.Index // may be nil
}

// View returns the open files. Call it between Acquire and Release, and do not use the result after
// Release.
func (s *Segment) View() View {
	return View{Log: s.open.log, Size: s.size.Load(), Index: s.open.index, Time: s.open.time}
}

// removeFiles removes the files of a segment that never became part of the log. If a removal fails, the
// error matches ErrAppendNotUndone, because the leftover file would hide records that are later
// appended to the previous segment.
func (s *Segment) removeFiles() error {
	if err := s.checkChangeable(); err != nil {
		return err
	}
	var errs []error
	for _, path := range s.Paths() {
		errs = append(errs, vfs.RemoveIfExists(s.opts.FS, path))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", ErrAppendNotUndone, err)
	}
	return nil
}

// hasSegment reports whether a directory has a .log file of a segment.
func hasSegment(fsys vfs.FS, dir string) bool {
	entries, _ := fsys.ReadDir(dir) // an unreadable directory has none
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		f, ok := layout.ParseFile(e.Name())
		return ok && f.Kind == layout.Log
	})
}
