package segment

import (
	"errors"
	"fmt"

	"github.com/seglog/seglog/internal/files/txnindex"
	"github.com/seglog/seglog/internal/vfs"
)

// AbortedTxn is an aborted transaction whose marker is in a segment.
type AbortedTxn = txnindex.Entry

// ErrUnlisted means that a segment's list of aborted transactions is missing, damaged or untrusted.
// ListAborted replaces the list.
var ErrUnlisted = errors.New("transaction index is missing or damaged")

// A segment's list of aborted transactions is its .txnindex file. In a log with transactions the file
// exists even if the list is empty; see KeepAborted. A Kafka broker writes no file for an empty list,
// so a missing file can mean either an empty list or a lost list. So when a transactional reader
// reaches a segment whose list is missing or invalid, the owning log rebuilds the list once and writes
// it. Other readers never need the list.

// listPlace says where the list of aborted transactions is.
type listPlace uint8

const (
	listOnDisk   listPlace = iota
	listEmpty              // the list is empty, and the segment is parked and needs no .txnindex file
	listInMemory           // the list was lost, and the rebuilt list cannot be written
	listLost               // missing, damaged or not to be trusted
)

// usesFile reports whether the list is stored in the .txnindex file, which must then be kept up to
// date.
func (p listPlace) usesFile() bool { return p <= listEmpty }

// KeepAborted makes Trim create the .txnindex file even if the list is empty. Call it before Trim
// on a segment of a log with transactions.
func (s segmentHooks) KeepAborted() { s.keepAborted.Store(true) }

// DistrustAborted marks the list as possibly older than the log. Call it before the segment is
// used.
func (s segmentHooks) DistrustAborted() { s.distrusted = true }

// NoneAborted declares that the missing list of a writable segment is empty, not lost.
func (s segmentHooks) NoneAborted() {
	if s.open.txn != nil && !s.open.txn.Exists() {
		s.open.aborted = listOnDisk
	}
}

// appendAborted adds transactions to the list. Their markers are written but not yet visible to
// readers. Adding them early is safe, because no reader looks for a transaction before its marker is
// readable. On error, no transaction is added. If the list is lost, appendAborted does nothing, because
// the list will be rebuilt from the log.
func (s *Segment) appendAborted(txns []AbortedTxn) error {
	if !s.open.aborted.usesFile() {
		return nil
	}
	for i, t := range txns {
		if err := s.appendToList(t); err != nil {
			return errors.Join(err, s.takeBackAborted(txns[:i]))
		}
	}
	return nil
}

func (s *Segment) takeBackAborted(txns []AbortedTxn) error {
	if len(txns) == 0 || !s.open.aborted.usesFile() {
		return nil
	}
	s.forgetListSum()
	if err := s.open.txn.TruncateTo(txns[0].LastOffset); err != nil {
		return fmt.Errorf("%w: %w", ErrAppendNotUndone, err)
	}
	return nil
}

// truncateAborted truncates the list to match a truncation of the log.
func (s *Segment) truncateAborted(offset int64) error {
	if !s.open.aborted.usesFile() {
		return nil
	}
	s.forgetListSum()
	return s.open.txn.TruncateTo(offset)
}

// NoteAborted adds a transaction to the list that recovery is rebuilding. RecoverOptions.Visit
// calls it for each abort marker. If the disk is full, the list is marked as lost.
func (s segmentHooks) NoteAborted(t AbortedTxn) error {
	if !s.open.aborted.usesFile() {
		return nil
	}
	if s.open.txn == nil {
		return ErrNotActive
	}
	err := s.appendToList(t)
	if !vfs.IsNoSpace(err) {
		return err
	}
	s.open.aborted = listLost
	// Remove the file: a partial list would be mistaken for a complete one.
	return errors.Join(s.open.txn.Close(), vfs.RemoveIfExists(s.opts.FS, s.txnIndexPath()))
}

// Aborted appends to dst the aborted transactions in this segment's list that overlap the offsets
// [from, upper). A read_committed reader must skip these transactions. If the result `complete` is
// false, later segments may list more. Aborted returns ErrUnlisted if the list is lost. The segment
// must be acquired.
func (s *Segment) Aborted(dst []AbortedTxn, from, upper int64) (txns []AbortedTxn, complete bool, err error) {
	if err := s.checkOpen(); err != nil {
		return dst, false, err
	}
	if s.open.aborted == listInMemory {
		for _, t := range s.open.list {
			if t.LastOffset >= from && t.FirstOffset < upper {
				dst = append(dst, t)
			}
			if t.LastStableOffset >= upper {
				return dst, true, nil
			}
		}
		return dst, false, nil
	}
	if !s.open.aborted.usesFile() {
		return dst, false, ErrUnlisted
	}
	txns, complete, err = s.open.txn.Collect(dst, from, upper)
	if errors.Is(err, txnindex.ErrCorrupt) { // damaged while it was open
		return dst, false, ErrUnlisted
	}
	return txns, complete, err
}

// Unlisted reports whether the list is lost. The segment must be acquired.
func (s segmentHooks) Unlisted() bool {
	_, _, err := s.Aborted(nil, 0, 0)
	return s.open.aborted != listInMemory && (errors.Is(err, ErrUnlisted) || s.open.txn == nil || s.open.txn.Check() != nil)
}

// ListAborted replaces the segment's list with txns. It writes the list to disk, or keeps it in
// memory if the segment is read-only, or if it is not active and the disk is full. The caller must
// prevent concurrent appends and truncations.
func (s segmentHooks) ListAborted(txns []AbortedTxn) error {
	s.open.Lock()
	defer s.open.Unlock()
	if s.is(retired) || !s.open.isOpen {
		return nil // the next reader will find the list missing, and rebuild it
	}
	if s.opts.ReadOnly {
		s.open.list, s.open.aborted = txns, listInMemory
		return nil
	}
	var data []byte
	for _, t := range txns {
		data = txnindex.AppendEntry(data, t)
	}
	s.open.aborted, s.checkpoint = listLost, nil
	s.forgetListSum()
	err := s.open.txn.Close() // not every system lets an open file be replaced
	if err == nil {
		err = vfs.WriteFileAtomic(s.likeLog(), s.txnIndexPath(), data)
	}
	if vfs.IsNoSpace(err) && !s.is(active) {
		s.open.list, s.open.aborted = txns, listInMemory
		return nil
	}
	if err == nil {
		s.listTrust.Store(listTrusted)
		err = s.openTxnIndex(s.is(active))
	}
	if err == nil && s.open.resting {
		// The segment is idle, with its files closed and its mappings kept, so it must not keep the
		// file descriptor that was just opened.
		err = s.closeFilesLocked()
	}
	if err != nil {
		return fmt.Errorf("list the aborted transactions of segment %d: %w", s.base, err)
	}
	return nil
}

// ForgetAborted removes the untrusted list of a segment that is not open.
func (s segmentHooks) ForgetAborted() error {
	if err := s.checkChangeable(); err != nil {
		return err
	}
	return vfs.RemoveIfExists(s.opts.FS, s.txnIndexPath())
}

// syncAborted fsyncs the list. After a failed fsync the contents on disk are unknown, even if a
// later fsync succeeds. So the next call removes the file, and the list is rebuilt from the log.
func (s *Segment) syncAborted() error {
	if !s.open.aborted.usesFile() {
		return nil
	}
	if s.listDoubted {
		return errors.Join(s.Hooks().ForgetAborted(), s.opts.FS.SyncDir(s.dir))
	}
	err := s.syncList()
	s.listDoubted = err != nil
	return err
}

// syncParkedList is like syncAborted, but for a segment that was sealed while it was parked.
func (s *Segment) syncParkedList() error {
	if s.listDoubted {
		return errors.Join(s.Hooks().ForgetAborted(), s.opts.FS.SyncDir(s.dir))
	}
	err := s.syncFile(s.txnIndexPath())
	s.listDoubted = err != nil
	return err
}

func (s *Segment) syncList() error {
	if s.open.txn == nil {
		return ErrNotActive
	}
	if s.keepAborted.Load() {
		if err := s.createList(); err != nil {
			return err
		}
	}
	if err := s.open.txn.Sync(); !errors.Is(err, txnindex.ErrReadOnly) {
		return err
	}
	return nil // the file is open read-only, and ListAborted has already fsynced it
}

// SyncAborted fsyncs the entries that NoteAborted added.
func (s segmentHooks) SyncAborted() error { return s.syncAborted() }

// openTxnIndex opens and validates the list of aborted transactions.
func (s *Segment) openTxnIndex(writable bool) error {
	open, fsys := txnindex.OpenReadOnly, s.opts.FS
	if writable {
		open, fsys = txnindex.Open, s.likeLog()
	}
	var err error
	s.open.txn, err = open(s.txnIndexPath(), s.base, txnindex.Options{FS: fsys})
	if err != nil {
		return err
	}
	switch was, exists := s.open.aborted, s.open.txn.Exists(); {
	case was == listInMemory && !writable, was == listEmpty && s.open.parked && !exists:
	case !exists, s.distrusted:
		s.open.aborted = listLost
	default:
		s.open.aborted = listOnDisk
		matches, err := false, s.open.txn.Check()
		if err == nil {
			matches, err = s.matchesSum()
		}
		if matches || err != nil && !errors.Is(err, txnindex.ErrCorrupt) {
			return err
		}
		s.open.aborted = listLost
	}
	return nil
}

// beginAborted resets the list to empty. It is for a segment that is empty, or that recovery is about
// to read from the start.
func (s *Segment) beginAborted() error {
	s.open.aborted = listOnDisk
	s.forgetListSum()
	s.listTrust.Store(listTrusted)
	return s.open.txn.Reset()
}
