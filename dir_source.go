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
	// shipping skips a partition that cannot be opened, and leaves the partition's copy in the store
	// unchanged. A one-time backup fails on such a partition.
	continuous  bool
	independent bool // see capture.independent
	closed      bool // Dir.Close has closed the logs; do not reopen them
	top         *backup.TopFiles

	// The next three fields describe the state that was last shipped to the store.
	marks    map[*partition]captureMark
	revision int64
	topFiles int64

	skipped atomic.Pointer[error] // why the last shipment skipped partitions
}

func newDirSource(d *Dir, mode backup.Mode) *dirSource {
	continuous := mode == backup.Continuous
	return &dirSource{Dir: d, continuous: continuous, independent: mode == backup.OnceOpen, top: backup.NewTopFiles(d.opts.FS, d.path, continuous, d.logger())}
}

// Cut takes a point-in-time snapshot of the directory. It reads the directory's top-level files before
// and after it captures the logs. If the files did not change in between, they are consistent with the
// captured logs.
func (s *dirSource) Cut(full bool) (m backup.Moment, err error) {
	revision := s.changes()
	all := s.present()
	parts, logs, skipped, err := s.openAll(all)
	if err != nil {
		return m, err
	}
	before, err := s.top.Refresh(full)
	if err != nil {
		return m, err
	}
	at, captures, err := captureAll(logs, func(i int) bool { return s.closed || parts[i].phase.Load() == phaseDeleting }, func() bool { return s.changes() == revision })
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
	changed := map[*partition]*capture{}
	for i, p := range parts {
		c, last := &captures[i], s.marks[p]
		if !full && c.captureMark == last {
			continue
		}
		c.overtaken, c.independent = c.overtaken && s.continuous, s.independent
		cut, err := c.cut(filepath.Base(p.path), p.readTopicID(), !full && c.files == last.files)
		if err != nil && p.phase.Load() != phaseLive {
			return m, fmt.Errorf("%w: %v", backup.ErrChanged, err)
		} else if err != nil {
			return m, err
		}
		m.Cuts, changed[p] = append(m.Cuts, cut), c
	}
	m.Shipped = func() {
		if s.marks == nil {
			s.marks = map[*partition]captureMark{}
		}
		for p, c := range changed {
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
		s.skipped.Store(&skipped)
		if s.continuous {
			s.recordShipped(m.Deleted, func(p *partition) bool { return s.marks[p] != captureMark{} })
		}
	}
	return m, nil
}

// ownFolders describes the folders that are not partitions: the top-level directory and, if present, a
// broker's metadata log.
func (s *dirSource) ownFolders(full bool) (cuts []backup.Cut, folders []string, err error) {
	if s.lock != nil && !s.closed { // if the directory is being deleted, do not ship it as an empty directory
		if named, err := vfs.LockNamed(s.lock); err == nil && !named {
			return nil, nil, fmt.Errorf("%w: %s or its lock file was deleted or moved", ErrMoved, s.path)
		}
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

// openAll opens and returns the logs of the partitions. The result `skipped` joins the errors of the
// partitions that were skipped because they could not be opened.
func (s *dirSource) openAll(all []*partition) (parts []*partition, logs []*Log, skipped, err error) {
	var unopened []*partition
	for _, p := range all {
		if l := p.log.Load(); !s.closed && (l == nil || l.closed()) && p.phase.Load() == phaseLive {
			unopened = append(unopened, p)
		}
	}
	errs := make([]error, len(unopened))
	inParallel(s.opts.RecoveryThreads, len(unopened), func(i int) {
		if s.continuous {
			unopened[i].openForMaintenance()
		} else if _, err := unopened[i].open(); err != nil && !errors.Is(err, ErrNoPartition) {
			errs[i] = fmt.Errorf("partition %s: %w", unopened[i].topicPartition, err)
		}
	})
	if err := errors.Join(errs...); err != nil {
		return nil, nil, nil, err
	}
	parts, logs = make([]*partition, 0, len(all)), make([]*Log, 0, len(all))
	for _, p := range all {
		switch l, aside := p.log.Load(), p.setAside.Load(); {
		case aside != nil && s.continuous && p.phase.Load() == phaseLive:
			skipped = errors.Join(skipped, fmt.Errorf("partition %s is not shipped: %w", p.topicPartition, aside.err))
		case l == nil && p.phase.Load() == phaseDeleting: // it was never opened, so it has not changed
		case l == nil:
			return nil, nil, nil, fmt.Errorf("%w: partition %s is not open", backup.ErrChanged, p.topicPartition)
		default:
			if err := s.checkShippable(l); err != nil {
				skipped = errors.Join(skipped, fmt.Errorf("partition %s is not shipped: %w", p.topicPartition, err))
				continue
			}
			parts, logs = append(parts, p), append(logs, l)
		}
	}
	return parts, logs, skipped, nil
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
