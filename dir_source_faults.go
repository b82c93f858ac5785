package seglog

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/condition"
	"github.com/seglog/seglog/internal/vfs"
)

// This file decides which partitions a shipment leaves out, so that the others go on. A partition that is
// left out keeps its last state in the store, and every shipment tries it again.

const (
	// faultAttempts is how often a read of a partition's files fails before a shipment goes on without them.
	faultAttempts = 3
	// faultPatience is how long a file may be missing while its log shows no change. A compaction or a
	// truncation changes the files before or after the log's state.
	faultPatience = 500 * time.Millisecond
	// openPatience is how long a shipment waits for logs to open.
	openPatience = 100 * time.Millisecond
)

// readFault is the failure to read the files of a partition.
type readFault struct {
	err      error
	attempts int
	files    captureFiles // what the log showed at the time `since`
	since    time.Time
	// lasting makes the current shipment use only capture.tail. noTail says that this has failed too.
	lasting, noTail bool
}

// selection is the partitions' part of one shipment.
type selection struct {
	*dirSource
	full     bool
	captured map[*partition]*capture // those that have changed, or have a fault
	changed  map[*partition]*capture // those that have a cut
	cuts     map[*partition]backup.Cut
	leftOut  map[*partition]error // includes the partitions of which only the tail is shipped
	unopened map[*partition]*Log  // those that are not captured, with their most recent logs
}

func (s *dirSource) newSelection(full bool) *selection {
	return &selection{
		dirSource: s, full: full, captured: map[*partition]*capture{}, changed: map[*partition]*capture{},
		cuts: map[*partition]backup.Cut{}, leftOut: map[*partition]error{}, unopened: map[*partition]*Log{},
	}
}

// skip leaves out a partition before the capture. cause is nil if that needs no report.
func (s *selection) skip(p *partition, l *Log, cause error) {
	if s.unopened[p] = l; cause != nil {
		s.leftOut[p] = cause
	}
}

// stillSkipped reports whether none of the skipped partitions has been opened since, and may have taken appends.
func (s *selection) stillSkipped() bool {
	for p, l := range s.unopened {
		if p.log.Load() != l {
			return false
		}
	}
	return true
}

// add describes the changes of a partition, or leaves it out.
func (s *selection) add(p *partition, c *capture) error {
	last, fault := s.marks[p], s.faults[p]
	known := !s.full && fault == nil
	if known && c.captureMark == last {
		return nil
	}
	s.captured[p] = c
	if fault != nil && fault.lasting {
		s.leftOut[p] = fault.err
		// With RemoteOptions.Sync the unshipped records are not acknowledged, so only another log can need them.
		if !fault.noTail && (!s.opts.Remote.Sync || c.files.log.isAwaited(c.state.End)) {
			if tail, cut := c.tail(filepath.Base(p.path), last); tail != nil {
				s.cuts[p], s.changed[p] = cut, tail
			}
		}
		return nil
	}
	c.overtaken, c.independent = c.overtaken && s.continuous, s.independent
	cut, err := c.cut(filepath.Base(p.path), p.readTopicID(), known && c.files == last.files)
	if err != nil && (s.noteFault(p, err) || p.phase.Load() != phaseLive) {
		return fmt.Errorf("%w: %v", backup.ErrChanged, err)
	}
	s.cuts[p], s.changed[p] = cut, c
	return err
}

// unreadable implements backup.Moment.Unreadable.
func (s *selection) unreadable(dir string, err error) bool {
	for p, cut := range s.cuts {
		if cut.Path == dir {
			return s.noteFault(p, err)
		}
	}
	return false
}

// noteFault records that the files of a captured partition could not be read. It returns false if the cause
// lies outside the partition, or if this is a single backup. The whole shipment then fails.
func (s *selection) noteFault(p *partition, err error) bool {
	if !s.continuous || vfs.IsShortage(err) || s.checkLock() != nil {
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
	} else if moved := files.log.files.CheckPath(); moved != nil && p.phase.Load() == phaseLive {
		err, f.attempts = moved, faultAttempts
	}
	f.err, f.lasting = err, s.reported[p] || f.attempts >= faultAttempts || time.Since(f.since) >= faultPatience
	return true
}

// finish returns the cuts, in the order of parts. If a log is left out although later writes depend on its
// records (see Log.OrderShipment), finish leaves out the logs that may have those writes. Otherwise a restore
// could have half a transaction, or a committed offset beyond the end of its log.
func (s *selection) finish(parts []*partition) (cuts []backup.Cut) {
	if causes := s.awaited(); len(causes) > 0 {
		s.holdBack(causes[0], (*partition).hasCoordinator)
		// Records and markers of transactions depend on the transaction log in turn.
		if slices.ContainsFunc(s.awaited(), func(p *partition) bool { return p.topic == brokermeta.TransactionsTopic }) {
			s.holdBack(causes[0], func(p *partition) bool { return s.captured[p].transactional })
		}
	}
	if s.opts.Remote.Sync {
		s.awaited() // end the waits for the logs that were held back last
	}
	for _, p := range parts {
		if s.changed[p] != nil {
			cuts = append(cuts, s.cuts[p])
		}
	}
	return cuts
}

// awaited tells the logs that are left out, and returns those on whose unshipped records other writes depend.
func (s *selection) awaited() (parts []*partition) {
	for _, p := range s.sortedLeftOut() {
		l, end := s.unopened[p], int64(math.MaxInt64)
		if c := s.captured[p]; c != nil {
			l, end = c.files.log, c.state.End
		}
		if l == nil || s.changed[p] != nil {
			continue
		}
		// Without RemoteOptions.Sync, a healthy log that is held back goes on as in an outage of the store.
		if s.opts.Remote.Sync || !errors.Is(s.leftOut[p], errHeldBack) {
			l.leaveOut(s.leftOut[p])
		}
		if l.isAwaited(end) {
			parts = append(parts, p)
		}
	}
	return parts
}

var errHeldBack = errors.New("it may depend on records that cannot be shipped")

// holdBack leaves out the changed partitions that `depends` selects.
func (s *selection) holdBack(cause *partition, depends func(*partition) bool) {
	for p := range s.changed {
		if !depends(p) {
			continue
		}
		if s.leftOut[p] == nil {
			s.leftOut[p] = fmt.Errorf("%w, in %s", errHeldBack, cause.topicPartition)
		}
		if delete(s.changed, p); s.full {
			delete(s.marks, p) // its next cut must list all files
		}
	}
}

func (s *selection) sortedLeftOut() []*partition {
	return slices.SortedFunc(maps.Keys(s.leftOut), func(a, b *partition) int { return a.compare(b.topicPartition) })
}

// report runs once the store has the shipment. It reports the partitions that were left out.
func (s *selection) report() {
	of := func(p *partition) condition.Condition {
		return condition.Condition{Cause: condition.RemoteStore, Subject: "ship " + p.String()}
	}
	for p := range s.reported {
		if s.leftOut[p] == nil || s.captured[p] == nil {
			of(p).Clear(s.logger())
			delete(s.reported, p)
		}
	}
	var all []error
	for _, p := range s.sortedLeftOut() {
		all = append(all, fmt.Errorf("partition %s is not shipped: %w", p.topicPartition, s.leftOut[p]))
		if s.captured[p] != nil && !s.reported[p] { // a partition that does not open has been reported
			s.reported[p] = true
			of(p).Raise(s.logger(), "cannot ship a partition; the store keeps its last state", "topic", p.topic, "partition", p.partition, "cause", s.leftOut[p])
		}
	}
	skipped := errors.Join(all...)
	s.skipped.Store(&skipped)
	for p := range s.faults {
		if s.faults[p] = new(readFault); s.leftOut[p] == nil || s.captured[p] == nil {
			delete(s.faults, p)
		}
	}
}

// openBriefly opens logs in the background, and waits for them for at most openPatience. Afterwards
// s.opening has the partitions that are still being opened.
func (s *dirSource) openBriefly(parts []*partition) {
	var started []*partition
	var done []chan struct{}
	for _, p := range parts {
		if s.opening[p] == nil {
			s.opening[p] = make(chan struct{})
			started, done = append(started, p), append(done, s.opening[p])
		}
	}
	if len(started) > 0 {
		all := make(chan struct{})
		go func() {
			defer close(all)
			inParallel(s.opts.RecoveryThreads, len(started), func(i int) {
				defer close(done[i])
				started[i].openForMaintenance()
			})
		}()
		select {
		case <-all:
		case <-time.After(openPatience):
		}
	}
	for p, done := range s.opening {
		select {
		case <-done:
			delete(s.opening, p)
		default:
		}
	}
}
