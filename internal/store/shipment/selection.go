package shipment

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

const (
	// faultAttempts is how often a read of a partition's files fails before a shipment goes on without them.
	faultAttempts = 3
	// faultPatience is how long a file may be missing while its log shows no change. A compaction or a
	// truncation changes the files before or after the log's state.
	faultPatience = 500 * time.Millisecond
)

// readFault is the failure to read the files of a partition.
type readFault struct {
	err      error
	attempts int
	files    files // what the log showed at the time `since`
	since    time.Time
	// lasting makes the current shipment use only capture.tail. noTail says that this has failed too.
	lasting, noTail bool
}

// selection is the partitions' part of one shipment.
type selection struct {
	*DirSource
	full     bool
	captured map[Partition]*capture // those that have changed, or have a fault
	changed  map[Partition]*capture // those that have an element in folders
	folders  map[Partition]backup.FolderCapture
	leftOut  map[Partition]error // includes the partitions of which only the tail is shipped
	unopened map[Partition]Log   // those that are not captured, with their most recent logs
}

func (s *DirSource) newSelection(full bool) *selection {
	return &selection{
		DirSource: s, full: full, captured: map[Partition]*capture{}, changed: map[Partition]*capture{},
		folders: map[Partition]backup.FolderCapture{}, leftOut: map[Partition]error{}, unopened: map[Partition]Log{},
	}
}

// skip leaves out a partition before the capture. cause is nil if that needs no report.
func (s *selection) skip(p Partition, l Log, cause error) {
	s.unopened[p] = l
	if cause != nil {
		s.leftOut[p] = cause
	}
}

// stillSkipped reports whether none of the skipped partitions has been opened since, and may have taken appends.
func (s *selection) stillSkipped() bool {
	for p, l := range s.unopened {
		if p.Log() != l {
			return false
		}
	}
	return true
}

// add describes the changes of a partition, or leaves it out.
func (s *selection) add(p Partition, c *capture) error {
	last, fault := s.fingerprints[p], s.faults[p]
	known := !s.full && fault == nil
	if known && c.fingerprint == last {
		return nil
	}
	s.captured[p] = c
	if fault != nil && fault.lasting {
		s.leftOut[p] = fault.err
		// With RemoteOptions.Sync the unshipped records are not acknowledged, so only another log can need them.
		if !fault.noTail && (!s.Sync || c.files.log.IsAwaited(c.state.End)) {
			if tail, folder := c.tail(p.Folder(), last); tail != nil {
				s.folders[p], s.changed[p] = folder, tail
			}
		}
		return nil
	}
	folder, err := c.folder(p.Folder(), p.TopicID(), s.Mode, known && c.files == last.files)
	if err != nil && (s.noteFault(p, err) || p.Phase() != Live) {
		return fmt.Errorf("%w: %v", backup.ErrChanged, err)
	}
	s.folders[p], s.changed[p] = folder, c
	return err
}

// unreadable implements backup.Capture.Unreadable.
func (s *selection) unreadable(dir string, err error) bool {
	for p, folder := range s.folders {
		if folder.Path == dir {
			return s.noteFault(p, err)
		}
	}
	return false
}

// refuse implements backup.Capture.Refused.
func (s *selection) refuse(r *backup.RefusedError) {
	for p, folder := range s.folders {
		if folder.Path == r.Log {
			p.Refuse(s.captured[p].files.log, r)
		}
	}
}

// noteFault records that the files of a captured partition could not be read. It returns false if the cause
// lies outside the partition, or if the backup must be whole. The whole shipment then fails.
func (s *selection) noteFault(p Partition, err error) bool {
	if !s.leavesOut() || vfs.IsShortage(err) || s.checkLock() != nil {
		return false
	}
	f, files := s.faults[p], s.captured[p].files
	if f == nil {
		f = new(readFault)
		s.faults[p] = f
	}
	if f.lasting {
		f.noTail = true
		return true
	}
	if f.files != files {
		f.files, f.since = files, time.Now()
	}
	if !errors.Is(err, backup.ErrChanged) && !errors.Is(err, fs.ErrNotExist) {
		f.attempts++
	} else if moved := files.log.Files().CheckPath(); moved != nil && p.Phase() == Live {
		err, f.attempts = moved, faultAttempts
	}
	f.err, f.lasting = err, s.reported[p] || f.attempts >= faultAttempts || time.Since(f.since) >= faultPatience
	return true
}

// finish returns the captured folders, in the order of parts. If a log is left out although later writes
// depend on its records (see Log.OrderShipment), finish leaves out the logs that may have those writes.
// Otherwise a restore could have half a transaction, or a committed offset beyond the end of its log.
func (s *selection) finish(parts []Partition) (folders []backup.FolderCapture) {
	if causes := s.awaited(); len(causes) > 0 {
		s.holdBack(causes[0], hasCoordinator)
		// Records and markers of transactions depend on the transaction log in turn.
		if slices.ContainsFunc(s.awaited(), hasTransactions) {
			s.holdBack(causes[0], func(p Partition) bool { return s.captured[p].transactional })
		}
	}
	if s.Sync {
		s.awaited() // end the waits for the logs that were held back last
	}
	for _, p := range parts {
		if s.changed[p] != nil {
			folders = append(folders, s.folders[p])
		}
	}
	return folders
}

// awaited tells the logs that are left out, and returns those on whose unshipped records other writes depend.
func (s *selection) awaited() (parts []Partition) {
	if !s.continuous() { // no write waits for a one-time backup, and the point names what it lacks
		return nil
	}
	for _, p := range s.sortedLeftOut() {
		l, end := s.logOf(p)
		if l == nil || s.changed[p] != nil {
			continue
		}
		// Without RemoteOptions.Sync, a healthy log that is held back goes on as in an outage of the store.
		if s.Sync || !errors.Is(s.leftOut[p], errHeldBack) {
			l.LeaveOut(s.leftOut[p])
		}
		if l.IsAwaited(end) {
			parts = append(parts, p)
		}
	}
	return parts
}

// logOf returns the log of a partition that is left out, or nil, and the end of its capture.
func (s *selection) logOf(p Partition) (l Log, end int64) {
	if c := s.captured[p]; c != nil {
		return c.files.log, c.state.End
	}
	return s.unopened[p], math.MaxInt64
}

var errHeldBack = errors.New("it may depend on records that cannot be shipped")

// holdBack leaves out the changed partitions that `depends` selects.
func (s *selection) holdBack(cause Partition, depends func(Partition) bool) {
	for p := range s.changed {
		if !depends(p) {
			continue
		}
		if s.leftOut[p] == nil {
			s.leftOut[p] = fmt.Errorf("%w, in %s", errHeldBack, cause.Folder())
		}
		delete(s.changed, p)
		if s.full {
			delete(s.fingerprints, p) // its next capture must list all files
		}
	}
}

func (s *selection) sortedLeftOut() []Partition {
	return slices.SortedFunc(maps.Keys(s.leftOut), func(a, b Partition) int {
		topicA, nA := a.Name()
		topicB, nB := b.Name()
		return cmp.Or(strings.Compare(topicA, topicB), cmp.Compare(nA, nB))
	})
}

// hasCoordinator reports whether the partition has the state of a coordinator.
func hasCoordinator(p Partition) bool {
	topic, _ := p.Name()
	return brokermeta.HasCoordinator(topic)
}

// hasTransactions reports whether the partition is one of the transaction log.
func hasTransactions(p Partition) bool {
	topic, _ := p.Name()
	return topic == brokermeta.TransactionsTopic
}

// isOpen reports whether a partition is captured, or skipped only because its log is withheld.
func (s *selection) isOpen(p Partition) bool {
	l := s.unopened[p]
	return s.captured[p] != nil || l != nil && l.Refusal() != nil && p.SetAside() == nil
}

// report runs once the store has the shipment. It reports the partitions that were left out.
func (s *selection) report() {
	of := func(p Partition) condition.Condition {
		return condition.Condition{Cause: condition.RemoteStore, Subject: "ship " + p.Folder()}
	}
	for p := range s.reported {
		if s.leftOut[p] == nil || !s.isOpen(p) {
			of(p).Clear(s.Logger)
			delete(s.reported, p)
		}
	}
	var all []error
	for _, p := range s.sortedLeftOut() {
		all = append(all, fmt.Errorf("partition %s is not shipped: %w", p.Folder(), s.leftOut[p]))
		if l, _ := s.logOf(p); l != nil && s.continuous() {
			l.Lacking(s.leftOut[p])
		}
		if s.continuous() && s.isOpen(p) && !s.reported[p] { // a partition that does not open has been reported
			s.reported[p] = true
			topic, n := p.Name()
			of(p).Raise(s.Logger, "cannot ship a partition; the store keeps its last state", "topic", topic, "partition", n, "cause", s.leftOut[p])
		}
	}
	skipped := errors.Join(all...)
	s.skipped.Store(&skipped)
	for p := range s.faults {
		s.faults[p] = new(readFault)
		if s.leftOut[p] == nil || s.captured[p] == nil {
			delete(s.faults, p)
		}
	}
}
