package shipment

import (
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// DirConfig describes a log directory and the way in which it is shipped.
type DirConfig struct {
	FS   vfs.FS
	Path string
	Mode backup.Mode
	// Partial makes a one-time backup leave out a partition that cannot be opened or read, as continuous shipping does.
	Partial bool
	// Sync says that appends are acknowledged only after their shipment.
	Sync bool
	// Lock is the directory's lock, or nil.
	Lock *vfs.HeldLock
	// Threads is how many logs are opened or synced at a time.
	Threads int
	Logger  *slog.Logger
}

// DirSource implements backup.Live for a log directory. Only Skipped and Top may be called concurrently with other
// methods.
type DirSource struct {
	DirConfig
	dir    Dir
	closed bool // the logs are closed, and must not be reopened
	top    *backup.TopFiles

	// The next three fields describe the state that was last shipped to the store.
	fingerprints map[Partition]fingerprint
	revision     int64
	topFiles     int64

	// The next three fields track the partitions that shipments leave out.
	faults   map[Partition]*readFault
	reported map[Partition]bool
	opening  map[Partition]chan struct{} // closed when openBriefly's attempt has ended

	skipped atomic.Pointer[error]
}

// NewDirSource does no I/O.
func NewDirSource(dir Dir, c DirConfig) *DirSource {
	return &DirSource{
		DirConfig: c, dir: dir, top: backup.NewTopFiles(c.FS, c.Path, c.Mode == backup.Continuous, c.Logger),
		faults: map[Partition]*readFault{}, reported: map[Partition]bool{}, opening: map[Partition]chan struct{}{},
	}
}

func (s *DirSource) continuous() bool { return s.Mode == backup.Continuous }

func (s *DirSource) leavesOut() bool { return s.continuous() || s.Partial }

// Top returns the files at the top of the directory.
func (s *DirSource) Top() *backup.TopFiles { return s.top }

// SetClosed lets the last capture take the logs, which the directory has closed. Call OpenAll before closing them.
func (s *DirSource) SetClosed() { s.closed = true }

// Shipped yields the partitions that the shipments have captured.
func (s *DirSource) Shipped() iter.Seq[Partition] { return maps.Keys(s.fingerprints) }

// LeftOut yields the opened partitions that the last shipment has left out.
func (s *DirSource) LeftOut() iter.Seq[Partition] { return maps.Keys(s.reported) }

// Skipped returns the reason why the last shipment has left out partitions, or nil.
func (s *DirSource) Skipped() error {
	if err := s.skipped.Load(); err != nil {
		return *err
	}
	return nil
}

// Capture describes the directory at one moment. It reads the directory's top-level files before
// and after it captures the logs. If the files did not change in between, they are consistent with the
// captured logs.
func (s *DirSource) Capture(full bool) (m backup.Capture, err error) {
	revision := s.dir.Changes()
	all := s.present()
	chosen := s.newSelection(full)
	// The first shipment waits for all logs, because any of them may have records that the store lacks.
	parts, logs, err := chosen.openAll(all, !s.continuous() || s.fingerprints == nil)
	if err != nil {
		return m, err
	}
	if s.Mode == backup.OnceOpen { // or a power cut could leave the logs behind their backup
		waiting.ForEach(s.Threads, len(logs), func(i int) { _ = logs[i].SyncAll() }) // a log reports its failure
	}
	before, err := s.top.Refresh(full)
	if err != nil {
		return m, err
	}
	mayBeClosed := func(i int, state State) bool {
		return s.closed || parts[i].Phase() == Deleting || (s.opening[parts[i]] != nil && !state.Failed)
	}
	at, captures, err := captureAll(logs, mayBeClosed, func() bool { return s.dir.Changes() == revision && chosen.stillSkipped() })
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
		if err := s.addRewindsOfLogs(&m.Folders[0], parts, captures); err != nil {
			return m, err
		}
		for _, p := range all {
			m.AllFolders = append(m.AllFolders, p.Folder())
		}
		s.dir.DescribeAbsent(&m, s.continuous())
	}
	for i, p := range parts {
		if err := chosen.add(p, &captures[i]); err != nil {
			return m, err
		}
	}
	m.Folders, m.Unreadable = append(m.Folders, chosen.finish(parts)...), chosen.unreadable
	if s.continuous() {
		m.Refused = chosen.refuse
	}
	for _, p := range chosen.sortedLeftOut() {
		if !slices.Contains(m.LeftOut, p.Folder()) {
			m.LeftOut = append(m.LeftOut, p.Folder())
		}
	}
	m.Shipped = func() {
		s.keepFingerprints(chosen.changed, parts)
		s.revision, s.topFiles = revision, before
		chosen.report()
		if s.continuous() {
			s.dir.RecordShipped(m.Deleted, func(p Partition) bool { return s.fingerprints[p] != fingerprint{} })
		}
	}
	return m, nil
}

// keepFingerprints notes that the store has the changed partitions, and forgets those that are not among `parts`.
func (s *DirSource) keepFingerprints(changed map[Partition]*capture, parts []Partition) {
	if s.fingerprints == nil {
		s.fingerprints = map[Partition]fingerprint{}
	}
	for p, c := range changed {
		s.fingerprints[p] = c.fingerprint
		if s.continuous() {
			c.shipped()
		}
	}
	if len(s.fingerprints) > len(parts) {
		kept := make(map[Partition]fingerprint, len(parts))
		for _, p := range parts {
			kept[p] = s.fingerprints[p]
		}
		s.fingerprints = kept
	}
}

// present returns the partitions whose directories exist.
func (s *DirSource) present() []Partition {
	return slices.DeleteFunc(s.dir.Partitions(), func(p Partition) bool { return p.Phase() == Absent })
}

// ownFolders describes the folders that are not partitions: the top-level directory and, if present, a
// broker's metadata log.
func (s *DirSource) ownFolders(full bool) (folders []backup.FolderCapture, paths []string, err error) {
	if err := s.checkLock(); err != nil { // if the directory is being deleted, do not ship it as an empty directory
		return nil, nil, err
	}
	folders, paths = []backup.FolderCapture{s.topFolder()}, []string{"."}
	metadata, err := backup.StaticFolder(s.FS, s.Path, brokermeta.DirName)
	if metadata != nil {
		if paths = append(paths, metadata.Path); full {
			folders = append(folders, *metadata)
		}
	}
	return folders, paths, err
}

// checkLock returns ErrMoved if the whole directory is gone.
func (s *DirSource) checkLock() error {
	if s.Lock != nil && !s.closed {
		if named, err := s.Lock.Named(); err == nil && !named {
			return fmt.Errorf("%w: %s or its lock file was deleted or moved", fault.ErrMoved, s.Path)
		}
	}
	return nil
}

// topFolder returns the files of the top-level directory. Without RemoteOptions.Sync, writes are
// acknowledged before they are shipped, so a restored copy may lack acknowledged writes. In that case,
// if the Dir has a transaction log, topFolder adds the empty file layout.RewoundName. The file is added
// only in the store, not locally. Every restored copy then contains the file, which makes the
// transaction coordinator reset its clients.
func (s *DirSource) topFolder() backup.FolderCapture {
	folder := s.top.Capture()
	if s.continuous() && !s.Sync && slices.ContainsFunc(s.dir.Partitions(), hasTransactions) &&
		!slices.ContainsFunc(folder.Files, func(f backup.Source) bool { return f.Name == layout.RewoundName }) {
		folder.Files = append(folder.Files, backup.Source{Name: layout.RewoundName, Data: []byte{}, ID: layout.RewoundName})
	}
	return folder
}

// addRewindsOfLogs adds the rewinds that closed logs keep in their own directories to the top folder's file
// layout.RewoundName, because only that file is shipped. A log that is open for writing has passed them on itself.
func (s *DirSource) addRewindsOfLogs(top *backup.FolderCapture, parts []Partition, captures []capture) error {
	if s.Mode != backup.OnceClosed {
		return nil
	}
	logs := make(map[string]rewound.Closed, len(parts))
	for i, p := range parts {
		logs[p.Folder()] = rewound.Closed{FS: captures[i].files.log.Files().FS, End: captures[i].state.End}
	}
	data, err := rewound.Ledger{FS: s.FS, Dir: s.Path}.Completed(logs)
	if data != nil {
		top.Files = slices.DeleteFunc(top.Files, func(f backup.Source) bool { return f.Name == layout.RewoundName })
		top.Files = append(top.Files, backup.Source{Name: layout.RewoundName, Size: int64(len(data)), Data: data})
	}
	return err
}
