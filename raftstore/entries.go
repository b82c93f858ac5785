package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/seglog/seglog"
)

// ErrNotContiguous means that a call would leave a gap between the entries, or overwrite one.
var ErrNotContiguous = errors.New("the entries would not be contiguous")

// entries is the raft log. The offset of a record is the index of its entry. The store has the entries
// from Offsets.Start to Offsets.Durable, so an entry appears only after its fsync.
type entries struct {
	log          *seglog.Log
	logger       *slog.Logger
	segmentBytes int64
	closed       atomic.Bool

	mu struct { // held during each change
		sync.Mutex
		commit      uint64 // the commit index that the next entries get
		activeBytes int64  // the size of the last segment
		// mayBeReplaced is true while a snapshot may have replaced all entries, although raft has not deleted
		// them: from the open, or from a failed deletion of all, until the next append.
		mayBeReplaced bool
		records       []seglog.Record
		keys          []byte
	}
}

func (e *entries) open(path string, opts Options) (err error) {
	e.logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	e.log, err = openLog(path, opts, seglog.Options{StartOffset: 1})
	return err
}

func (e *entries) load(segmentBytes int64) (err error) {
	e.segmentBytes, e.mu.mayBeReplaced = segmentBytes, true
	e.mu.commit, err = e.storedCommit()
	if err != nil {
		return err
	}
	return e.measureLocked()
}

func (e *entries) measureLocked() error {
	segments, err := e.log.Segments()
	if err == nil {
		e.mu.activeBytes = segments[len(segments)-1].Size
	}
	return err
}

func (e *entries) close() error {
	if e.closed.Store(true); e.log == nil {
		return nil
	}
	return e.log.Close()
}

// bounds returns the first and the last index, or zeros if there is no entry.
func (e *entries) bounds() (first, last uint64, err error) {
	if e.closed.Load() {
		return 0, 0, seglog.ErrClosed
	}
	if o := e.log.Offsets(); o.Start < o.Durable {
		return uint64(o.Start), uint64(o.Durable - 1), nil
	}
	return 0, 0, nil
}

// FirstIndex returns the index of the first entry, or 0 if there is none.
func (s *Store) FirstIndex() (uint64, error) {
	first, _, err := s.entries.bounds()
	return first, err
}

// LastIndex returns the index of the last entry, or 0 if there is none.
func (s *Store) LastIndex() (uint64, error) {
	_, last, err := s.entries.bounds()
	return last, err
}

// IsMonotonic returns true: the store has no gaps, so raft must empty it when it restores a snapshot.
func (s *Store) IsMonotonic() bool { return true }

// GetLog reads an entry into log. The caller owns Data and Extensions. If the store lacks the entry, the
// error is raft.ErrLogNotFound itself, because raft compares it with ==. Damage gives a
// *seglog.CorruptionError.
func (s *Store) GetLog(index uint64, log *raft.Log) error {
	_, err := s.entries.get(index, log)
	return err
}

func (e *entries) get(index uint64, log *raft.Log) (commit uint64, err error) {
	first, last, err := e.bounds()
	if err != nil {
		return 0, err
	}
	if first == 0 || index < first || index > last {
		return 0, raft.ErrLogNotFound
	}
	r, err := e.log.Get(int64(index))
	if errors.Is(err, seglog.ErrOffsetOutOfRange) { // it was deleted meanwhile
		return 0, raft.ErrLogNotFound
	}
	if err == nil {
		commit, err = decodeEntry(r, log)
	}
	if err != nil {
		return 0, fmt.Errorf("read raft entry %d: %w", index, err)
	}
	return commit, nil
}

// StoreLog is StoreLogs with one entry.
func (s *Store) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs appends all of the entries or none, with one fsync. Their indexes must go on after the last
// entry without a gap; otherwise the error matches ErrNotContiguous. An empty store takes any first index
// above 0. StoreLogs does not retain the entries.
//
// There is one exception. Raft stores a restored or received snapshot first, and then deletes all entries.
// If the node stops in between, or that deletion fails, raft goes on after the snapshot without deleting
// them. So the first entries after Open, or after such a failure, may begin at a later index. The store then
// deletes its entries itself.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	e := &s.entries
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.appendLocked(logs); err != nil {
		return fmt.Errorf("store raft entries %d to %d: %w", logs[0].Index, logs[len(logs)-1].Index, err)
	}
	return nil
}

func (e *entries) appendLocked(logs []*raft.Log) error {
	_, last, err := e.bounds()
	if err != nil {
		return err
	}
	first := logs[0].Index
	if first == 0 || first > math.MaxInt64-uint64(len(logs)) {
		return fmt.Errorf("an index must be from 1 to %d", int64(math.MaxInt64-1))
	}
	replaced := e.mu.mayBeReplaced && last > 0 && first > last+1
	for i, log := range logs {
		if (i > 0 || last > 0 && !replaced) && log.Index != last+1 {
			return fmt.Errorf("%w: index %d after %d", ErrNotContiguous, log.Index, last)
		}
		last = log.Index
	}
	if replaced {
		o := e.log.Offsets()
		e.logger.Warn("deleting the raft entries that a snapshot has replaced", "from", o.Start, "to", o.Durable-1, "next", first)
		if err := e.log.DeleteBefore(o.Durable); err != nil {
			return err
		}
	}
	if err := e.prepareLocked(int64(first)); err != nil {
		return err
	}
	records, keys := e.mu.records[:0], e.mu.keys[:0]
	var size int64
	for _, log := range logs {
		var r seglog.Record
		r, keys = encodeEntry(keys, log, min(e.mu.commit, log.Index))
		records, size = append(records, r), size+int64(recordOverhead+len(r.Key)+len(log.Data)+len(log.Extensions))
	}
	_, err = e.log.Append(records, nil)
	clear(records)
	e.mu.records, e.mu.keys = records, keys
	if err == nil {
		e.mu.commit, e.mu.activeBytes = min(e.mu.commit, last), e.mu.activeBytes+batchOverhead+size
		e.mu.mayBeReplaced = false
	}
	return err
}

// prepareLocked makes the log end at the given offset, in a segment that is not full.
func (e *entries) prepareLocked(offset int64) (err error) {
	switch o := e.log.Offsets(); {
	case o.End != offset && o.Start < o.End: // only a failed append leaves records that are not durable
		return seglog.ErrFailed
	case o.End != offset:
		err = e.log.TruncateFullyAndStartAt(offset)
	case e.mu.activeBytes >= e.segmentBytes:
		_, err = e.log.Roll()
	default:
		return nil
	}
	if err == nil {
		e.mu.activeBytes = 0
	}
	return err
}

// DeleteRange deletes the entries with the indexes from `from` to `to`, both included. The range must
// include the first entry or the last one, if it includes any; otherwise the error matches
// ErrNotContiguous.
//
// A crash in the call leaves all or none of a range that includes the first entry. Of another range it
// may leave the beginning.
func (s *Store) DeleteRange(from, to uint64) error {
	e := &s.entries
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.deleteLocked(from, to); err != nil {
		return fmt.Errorf("delete raft entries %d to %d: %w", from, to, err)
	}
	return nil
}

func (e *entries) deleteLocked(from, to uint64) error {
	first, last, err := e.bounds()
	switch {
	case err != nil || first == 0 || from > to || to < first || from > last:
		return err
	case from <= first:
		if to < last {
			return e.log.DeleteBefore(int64(to + 1))
		}
		e.mu.mayBeReplaced = true
		if err := e.log.DeleteBefore(int64(last + 1)); err != nil {
			return err
		}
		e.mu.commit = 0
		return nil
	case to >= last:
		e.mu.commit = min(e.mu.commit, from-1)
		if err := e.log.TruncateTo(int64(from)); err != nil {
			return err
		}
		return e.measureLocked()
	}
	return fmt.Errorf("%w: the store has %d to %d", ErrNotContiguous, first, last)
}

// StageCommitIndex notes the commit index, which the next StoreLogs writes together with its entries. Raft
// calls it if Config.RestoreCommittedLogs is set.
func (s *Store) StageCommitIndex(index uint64) error {
	s.entries.mu.Lock()
	defer s.entries.mu.Unlock()
	s.entries.mu.commit = index
	return nil
}

// GetCommitIndex returns the commit index that was stored with the last entry, or 0 if there is no entry.
// It is never above LastIndex, and it stays below the last committed configuration that the store has. At its
// start, raft 1.8.0 reads configurations only from the entries after the result, and would forget its cluster.
func (s *Store) GetCommitIndex() (uint64, error) {
	s.entries.mu.Lock()
	defer s.entries.mu.Unlock()
	commit, err := s.entries.storedCommit()
	first, _, _ := s.entries.bounds() // storedCommit has returned its error
	var log raft.Log
	for index := commit; err == nil && index >= max(first, 1); index-- {
		_, err = s.entries.get(index, &log)
		if err == nil && (log.Type == raft.LogConfiguration || log.Type == raft.LogAddPeerDeprecated || log.Type == raft.LogRemovePeerDeprecated) {
			return index - 1, nil
		}
	}
	return commit, err
}

func (e *entries) storedCommit() (uint64, error) {
	_, last, err := e.bounds()
	if err != nil || last == 0 {
		return 0, err
	}
	return e.get(last, new(raft.Log))
}
