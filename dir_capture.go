package seglog

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// This file chooses the partitions of a shipment, and captures their files.

// dirSource implements backup.Live for a Dir. Capture must not be called concurrently.
type dirSource struct {
	*Dir
	// `continuous` is true for background shipping, and false for a one-time backup. Background
	// shipping skips a partition that cannot be opened or read, and leaves the partition's copy in the
	// store unchanged. A one-time backup fails on such a partition.
	continuous  bool
	independent bool // see capture.independent
	closed      bool // Dir.Close has closed the logs; do not reopen them
	top         *backup.TopFiles

	// The next three fields describe the state that was last shipped to the store.
	fingerprints map[*partition]captureFingerprint
	revision     int64
	topFiles     int64

	// The next three fields track the partitions that shipments leave out.
	faults   map[*partition]*readFault
	reported map[*partition]bool
	opening  map[*partition]chan struct{} // closed when openBriefly's attempt has ended

	skipped atomic.Pointer[error] // why the last shipment skipped partitions
}

func newDirSource(d *Dir, mode backup.Mode) *dirSource {
	continuous := mode == backup.Continuous
	return &dirSource{
		Dir: d, continuous: continuous, independent: mode == backup.OnceOpen, top: backup.NewTopFiles(d.opts.FS, d.path, continuous, d.logger()),
		faults: map[*partition]*readFault{}, reported: map[*partition]bool{}, opening: map[*partition]chan struct{}{},
	}
}

// Capture describes the directory at one moment. It reads the directory's top-level files before
// and after it captures the logs. If the files did not change in between, they are consistent with the
// captured logs.
func (s *dirSource) Capture(full bool) (m backup.Capture, err error) {
	revision := s.changes()
	all := s.present()
	chosen := s.newSelection(full)
	// The first shipment waits for all logs, because any of them may have records that the store lacks.
	parts, logs, err := chosen.openAll(all, !s.continuous || s.fingerprints == nil)
	if err != nil {
		return m, err
	}
	if s.independent { // or a power cut could leave the logs behind their backup
		waiting.ForEach(s.opts.RecoveryThreads, len(logs), func(i int) { _ = logs[i].syncTo(logs[i].writes.End()) }) // a log reports its failure
	}
	before, err := s.top.Refresh(full)
	if err != nil {
		return m, err
	}
	mayBeClosed := func(i int) bool {
		return s.closed || parts[i].phase.Load() == phaseDeleting || s.opening[parts[i]] != nil && !logs[i].settled.failed
	}
	at, captures, err := captureAll(logs, mayBeClosed, func() bool { return s.changes() == revision && chosen.stillSkipped() })
	if err != nil {
		return m, err
	}
	if after, err := s.top.RefreshOwn(); err != nil {
		return m, err
	} else if after != before {
		return m, fmt.Errorf("%w: a file of the directory was replaced", backup.ErrChanged)
	}
	m.Time = at
	if full || before != s.topFiles || revision != s.revision {
		m.Folders, m.AllFolders, err = s.ownFolders(full)
		if err != nil {
			return m, err
		}
		for _, p := range all {
			m.AllFolders = append(m.AllFolders, filepath.Base(p.path))
		}
		s.describeAbsent(&m)
	}
	for i, p := range parts {
		if err := chosen.add(p, &captures[i]); err != nil {
			return m, err
		}
	}
	m.Folders, m.Unreadable = append(m.Folders, chosen.finish(parts)...), chosen.unreadable
	if s.continuous {
		m.Refused = chosen.refuse
	}
	for _, p := range chosen.sortedLeftOut() {
		m.LeftOut = append(m.LeftOut, filepath.Base(p.path))
	}
	m.Shipped = func() {
		if s.fingerprints == nil {
			s.fingerprints = map[*partition]captureFingerprint{}
		}
		for p, c := range chosen.changed {
			s.fingerprints[p] = c.captureFingerprint
			if s.continuous {
				c.shipped()
			}
		}
		if len(s.fingerprints) > len(parts) {
			kept := make(map[*partition]captureFingerprint, len(parts))
			for _, p := range parts {
				kept[p] = s.fingerprints[p]
			}
			s.fingerprints = kept
		}
		s.revision, s.topFiles = revision, before
		chosen.report()
		if s.continuous {
			s.recordShipped(m.Deleted, func(p *partition) bool { return s.fingerprints[p] != captureFingerprint{} })
		}
	}
	return m, nil
}

// ownFolders describes the folders that are not partitions: the top-level directory and, if present, a
// broker's metadata log.
func (s *dirSource) ownFolders(full bool) (folders []backup.FolderCapture, paths []string, err error) {
	if err := s.checkLock(); err != nil { // if the directory is being deleted, do not ship it as an empty directory
		return nil, nil, err
	}
	folders, paths = []backup.FolderCapture{s.topFolder()}, []string{"."}
	metadata, err := backup.StaticFolder(s.opts.FS, s.path, brokermeta.DirName)
	if metadata != nil {
		if paths = append(paths, metadata.Path); full {
			folders = append(folders, *metadata)
		}
	}
	return folders, paths, err
}

// checkLock returns ErrMoved if the whole directory is gone.
func (s *dirSource) checkLock() error {
	if s.lock != nil && !s.closed {
		if named, err := vfs.LockNamed(s.lock); err == nil && !named {
			return fmt.Errorf("%w: %s or its lock file was deleted or moved", ErrMoved, s.path)
		}
	}
	return nil
}

// topFolder returns the files of the top-level directory. Without RemoteOptions.Sync, writes are
// acknowledged before they are shipped, so a restored copy may lack acknowledged writes. In that case,
// if the Dir has a transaction log, topFolder adds the empty file layout.RewoundName. The file is added
// only in the store, not locally. Every restored copy then contains the file, which makes the
// transaction coordinator reset its clients.
func (s *dirSource) topFolder() backup.FolderCapture {
	folder := s.top.Capture()
	if s.continuous && !s.opts.Remote.Sync && slices.ContainsFunc(s.all(), func(p *partition) bool { return p.topic == brokermeta.TransactionsTopic }) &&
		!slices.ContainsFunc(folder.Files, func(f backup.Source) bool { return f.Name == layout.RewoundName }) {
		folder.Files = append(folder.Files, backup.Source{Name: layout.RewoundName, Data: []byte{}, ID: layout.RewoundName})
	}
	return folder
}

// openAll opens and returns the logs of the partitions, and skips those that do not open. Unless the argument
// `wait` is true, it does not wait for a slow open. It then returns the closed log, if there is one.
func (s *selection) openAll(all []*partition, wait bool) (parts []*partition, logs []*Log, err error) {
	var unopened, unhurried []*partition
	for _, p := range all {
		switch l := p.log.Load(); {
		case s.closed || l != nil && !l.closed() || p.phase.Load() != phaseLive:
		case wait || l != nil && p.setAside.Load() == nil && l.settledNow().failed: // recovery may change the records of a failed log
			unopened = append(unopened, p)
		default:
			unhurried = append(unhurried, p)
		}
	}
	s.openBriefly(unhurried)
	open := func(p *partition) error {
		if s.continuous {
			p.openForMaintenance()
		} else if _, err := p.open(); err != nil && !errors.Is(err, ErrNoPartition) {
			return fmt.Errorf("partition %s: %w", p.topicPartition, err)
		}
		return nil
	}
	errs := make([]error, len(unopened))
	if h := s.opts.heartbeat; h != nil && h.Followed != nil { // no log needs recovery, but each fsyncs a new epoch
		errs = s.forEach(unopened, open)
	} else {
		waiting.ForEach(s.opts.RecoveryThreads, len(unopened), func(i int) { errs[i] = open(unopened[i]) })
	}
	if err := errors.Join(errs...); err != nil {
		return nil, nil, err
	}
	parts, logs = make([]*partition, 0, len(all)), make([]*Log, 0, len(all))
	for _, p := range all {
		switch l, aside := p.log.Load(), p.setAside.Load(); {
		case aside != nil && s.continuous && p.phase.Load() == phaseLive:
			s.skip(p, l, aside.err)
		case l == nil && (p.phase.Load() == phaseDeleting || s.opening[p] != nil): // it was never opened, so it has not changed
			s.skip(p, l, nil)
		case l == nil:
			return nil, nil, fmt.Errorf("%w: partition %s is not open", backup.ErrChanged, p.topicPartition)
		default:
			if refused := l.shipping.refused.Load(); refused != nil && s.continuous {
				s.skip(p, l, *refused)
				continue
			}
			parts, logs = append(parts, p), append(logs, l)
		}
	}
	return parts, logs, nil
}

// refuse takes a partition offline that the gate has refused. The next open fetches what the log lacks, or
// refuses it too. A coordinator has the content of its partitions in memory, so those wait for a restart.
func (s *selection) refuse(r *backup.RefusedError) {
	for p, folder := range s.folders {
		if folder.Path != r.Log {
			continue
		}
		l := s.captured[p].files.log
		cause := l.noteRefusal(r)
		if s.begin() != nil {
			return
		}
		go func() { // the holder of p.mu may be waiting for this shipment
			defer s.working.Done()
			p.mu.Lock()
			defer p.mu.Unlock()
			if p.gone || p.online != nil || p.log.Load() != l {
				return
			}
			l.life.offline.Store(true)
			if _ = l.close(); p.hasCoordinator() || r.Damage != nil { // the next open treats a failed close as a crash
				p.put(cause)
			} else {
				_, _ = p.openLocked(s.TopicOptions(p.topic)) // it reports its error
			}
		}()
	}
}

// changes increases whenever a partition is added or removed, or enters another phase.
func (s *dirSource) changes() int64 { return s.Revision() + s.phaseChanges.Load() }

// present returns the partitions whose directories exist.
func (s *dirSource) present() []*partition {
	all, absent := s.all(), func(p *partition) bool { return p.phase.Load() == phaseAbsent }
	if !slices.ContainsFunc(all, absent) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), absent)
}

// The rest of this file decides which partitions a shipment leaves out, so that the others go on. A partition
// that is left out keeps its last state in the store, and every shipment tries it again.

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
	changed  map[*partition]*capture // those that have an element in folders
	folders  map[*partition]backup.FolderCapture
	leftOut  map[*partition]error // includes the partitions of which only the tail is shipped
	unopened map[*partition]*Log  // those that are not captured, with their most recent logs
}

func (s *dirSource) newSelection(full bool) *selection {
	return &selection{
		dirSource: s, full: full, captured: map[*partition]*capture{}, changed: map[*partition]*capture{},
		folders: map[*partition]backup.FolderCapture{}, leftOut: map[*partition]error{}, unopened: map[*partition]*Log{},
	}
}

// skip leaves out a partition before the capture. cause is nil if that needs no report.
func (s *selection) skip(p *partition, l *Log, cause error) {
	s.unopened[p] = l
	if cause != nil {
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
	last, fault := s.fingerprints[p], s.faults[p]
	known := !s.full && fault == nil
	if known && c.captureFingerprint == last {
		return nil
	}
	s.captured[p] = c
	if fault != nil && fault.lasting {
		s.leftOut[p] = fault.err
		// With RemoteOptions.Sync the unshipped records are not acknowledged, so only another log can need them.
		if !fault.noTail && (!s.opts.Remote.Sync || c.files.log.isAwaited(c.state.End)) {
			if tail, folder := c.tail(filepath.Base(p.path), last); tail != nil {
				s.folders[p], s.changed[p] = folder, tail
			}
		}
		return nil
	}
	c.continuous, c.independent = s.continuous, s.independent
	folder, err := c.folder(filepath.Base(p.path), p.readTopicID(), known && c.files == last.files)
	if err != nil && (s.noteFault(p, err) || p.phase.Load() != phaseLive) {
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

// finish returns the captured folders, in the order of parts. If a log is left out although later writes
// depend on its records (see Log.OrderShipment), finish leaves out the logs that may have those writes.
// Otherwise a restore could have half a transaction, or a committed offset beyond the end of its log.
func (s *selection) finish(parts []*partition) (folders []backup.FolderCapture) {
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
			folders = append(folders, s.folders[p])
		}
	}
	return folders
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
			delete(s.fingerprints, p) // its next capture must list all files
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
		s.faults[p] = new(readFault)
		if s.leftOut[p] == nil || s.captured[p] == nil {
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
			waiting.ForEach(s.opts.RecoveryThreads, len(started), func(i int) {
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
