package seglog

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// dirSource implements backup.Live for a Dir. Cut must not be called concurrently.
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
	marks    map[*partition]captureMark
	revision int64
	topFiles int64

	// dir_source_faults.go owns the next three fields.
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

// Cut takes a point-in-time snapshot of the directory. It reads the directory's top-level files before
// and after it captures the logs. If the files did not change in between, they are consistent with the
// captured logs.
func (s *dirSource) Cut(full bool) (m backup.Moment, err error) {
	revision := s.changes()
	all := s.present()
	chosen := s.newSelection(full)
	// The first shipment waits for all logs, because any of them may have records that the store lacks.
	parts, logs, err := chosen.openAll(all, !s.continuous || s.marks == nil)
	if err != nil {
		return m, err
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
		if m.Cuts, m.Folders, err = s.ownFolders(full); err != nil {
			return m, err
		}
		for _, p := range all {
			m.Folders = append(m.Folders, filepath.Base(p.path))
		}
		if m.Deleted, err = s.recordedDeletions(m.Folders); err != nil {
			return m, err
		}
	}
	for i, p := range parts {
		if err := chosen.add(p, &captures[i]); err != nil {
			return m, err
		}
	}
	m.Cuts, m.Unreadable = append(m.Cuts, chosen.finish(parts)...), chosen.unreadable
	for _, p := range chosen.sortedLeftOut() {
		m.LeftOut = append(m.LeftOut, filepath.Base(p.path))
	}
	m.Shipped = func() {
		if s.marks == nil {
			s.marks = map[*partition]captureMark{}
		}
		for p, c := range chosen.changed {
			if s.marks[p] = c.captureMark; s.continuous {
				c.shipped()
			}
		}
		if len(s.marks) > len(parts) {
			kept := make(map[*partition]captureMark, len(parts))
			for _, p := range parts {
				kept[p] = s.marks[p]
			}
			s.marks = kept
		}
		s.revision, s.topFiles = revision, before
		chosen.report()
		if s.continuous {
			s.recordShipped(m.Deleted, func(p *partition) bool { return s.marks[p] != captureMark{} })
		}
	}
	return m, nil
}

// ownFolders describes the folders that are not partitions: the top-level directory and, if present, a
// broker's metadata log.
func (s *dirSource) ownFolders(full bool) (cuts []backup.Cut, folders []string, err error) {
	if err := s.checkLock(); err != nil { // if the directory is being deleted, do not ship it as an empty directory
		return nil, nil, err
	}
	cuts, folders = []backup.Cut{s.topCut()}, []string{"."}
	metadata, err := backup.StaticFolder(s.opts.FS, s.path, brokermeta.DirName)
	if metadata != nil {
		if folders = append(folders, metadata.Path); full {
			cuts = append(cuts, *metadata)
		}
	}
	return cuts, folders, err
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

// topCut returns the files of the top-level directory. Without RemoteOptions.Sync, writes are
// acknowledged before they are shipped, so a restored copy may lack acknowledged writes. In that case,
// if the Dir has a transaction log, topCut adds the marker file layout.RewoundName. The marker is added
// only in the store, not locally. Every restored copy then contains the marker, which makes the
// transaction coordinator reset its clients.
func (s *dirSource) topCut() backup.Cut {
	cut := s.top.Cut()
	if s.continuous && !s.opts.Remote.Sync && slices.ContainsFunc(s.all(), func(p *partition) bool { return p.topic == brokermeta.TransactionsTopic }) &&
		!slices.ContainsFunc(cut.Files, func(f backup.Source) bool { return f.Name == layout.RewoundName }) {
		cut.Files = append(cut.Files, backup.Source{Name: layout.RewoundName, Data: []byte{}, ID: layout.RewoundName})
	}
	return cut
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
	errs := make([]error, len(unopened))
	inParallel(s.opts.RecoveryThreads, len(unopened), func(i int) {
		if s.continuous {
			unopened[i].openForMaintenance()
		} else if _, err := unopened[i].open(); err != nil && !errors.Is(err, ErrNoPartition) {
			errs[i] = fmt.Errorf("partition %s: %w", unopened[i].topicPartition, err)
		}
	})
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
			if err := s.checkShippable(l); err != nil {
				s.skip(p, l, err)
				continue
			}
			parts, logs = append(parts, p), append(logs, l)
		}
	}
	return parts, logs, nil
}

// checkShippable returns an error if shipping the log would remove records that it has not deleted.
func (s *dirSource) checkShippable(l *Log) error {
	if !s.continuous {
		return nil
	}
	return l.checkAgainstCopy()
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
