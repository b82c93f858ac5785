package logfiles

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/plaindir"
	"github.com/seglog/seglog/internal/vfs"
)

// Claim creates the directory if needed, and locks it. It calls the function `plan`, which reads the
// log and may reject it. No lock file is created in a rejected directory, unless a journal replay or the
// completion of a truncation had to lock the directory first.
func (d *Dir) Claim(plan func() error) error {
	if err := d.refuseAbsent(); err != nil {
		return err
	}
	return d.claim(plan)
}

// ClaimToRepair is like Claim, and also creates the directory of a partition that has lost it.
func (d *Dir) ClaimToRepair() error {
	if err := d.claim(func() error { return nil }); err != nil {
		return err
	}
	return d.completeIfNeeded()
}

func (d *Dir) claim(plan func() error) error {
	d.completes = true
	if err := d.lockParent(); err != nil {
		return err
	}
	if err := vfs.MakeDirectory(d.FS, d.Path); err != nil {
		return err
	}
	if err := errors.Join(d.noteLockFile(), d.checkDirectory(), d.notePlain()); err != nil {
		return err
	}
	hasJournal := slices.ContainsFunc(d.journalRoots(), func(root string) bool { return journal.Exists(d.FS, root) })
	if hasJournal || (!d.hadLockFile && journal.HasTail(d.FS, d.Path)) {
		if err := d.lockAndReplay(); err != nil { // plan must see the replayed records
			return err
		}
		return plan()
	}
	if !d.hadLockFile {
		// A concurrent writer would invalidate this plan. Such a writer creates a lock file, so check
		// for the lock file again.
		err := errors.Join(plan(), d.noteLockFile())
		if err != nil && !d.hadLockFile {
			return err
		}
	}
	planned := d.plainSegments // a segment.File may add one until the directory is locked
	if err := d.lockOwn(); err != nil || (!d.hadLockFile && d.plainSegments == planned) {
		return err
	}
	if err := journal.ReplayTail(d.FS, d.Path); err != nil {
		return err
	}
	return plan()
}

// noteLockFile records whether seglog has opened the directory for writing before. seglog leaves a
// lock file and a state file; a broker leaves neither. The logs of a Dir share one lock, so they
// rely on the marker of markNoBrokerSince instead.
func (d *Dir) noteLockFile() (err error) {
	d.hadLockFile, err = d.has(layout.LockFileName)
	return err
}

// notePlain returns an error if a segment.File is writing in the directory.
func (d *Dir) notePlain() (err error) {
	d.plainSegments, err = plaindir.Idle(d.FS, d.Path)
	return err
}

// WasPlain reports whether the directory had segments, but no other file of a log, when it was locked.
func (d *Dir) WasPlain() bool { return d.plainSegments > 0 }

// IsPlain reports whether nothing beside the segments says how far they were synced, as in the directory of a segment.File.
func (d *Dir) IsPlain() bool {
	if d.HasOwnState() || d.State.RecoveryPoint < UnknownOffset {
		return false
	}
	return (d.WasPlain() || d.readOnly && plaindir.Check(d.FS, d.Path) == nil) && !d.InBrokersDirectory()
}

// checkDirectory rejects a directory that is not a log: a backup, a log directory, or a directory
// that holds only unrelated files.
func (d *Dir) checkDirectory() error {
	if ours, err := d.has(layout.SeglogStateName); ours || err != nil {
		return err
	}
	entries, err := d.FS.ReadDir(d.Path)
	if err != nil {
		return err
	}
	if err := errors.Join(RefuseBackup(entries), refuseLogDirectory(entries)); err != nil {
		return err
	}
	var foreign string
	for _, e := range entries {
		switch _, ours := layout.ParseFile(e.Name()); {
		case ours:
			return nil
		case strings.HasPrefix(e.Name(), layout.RemoteStateName): // a new log claims its store before it has a segment
		case !strings.HasPrefix(e.Name(), ".") && e.Name() != "lost+found":
			foreign = e.Name()
		}
	}
	if foreign != "" {
		return fmt.Errorf("%w: it holds %q and no segment", fault.ErrNotALog, foreign)
	}
	return nil
}

// RefuseBackup returns an error if the entries are those of a backup, or of an unfinished restore.
func RefuseBackup(entries []fs.DirEntry) error {
	for _, e := range entries {
		switch e.Name() {
		case layout.BackupManifestName, layout.BackupLockName, layout.StoreLockName:
			return fmt.Errorf("%w: it is a backup; use Restore, and open the result", fault.ErrNotALog)
		case layout.RestoringName:
			return fmt.Errorf("%w: a restore into it has not finished, or it is a standby's copy; run the restore again, or start the standby", fault.ErrNotALog)
		}
	}
	return nil
}

// refuseLogDirectory returns an error if the entries belong to a log directory (a parent of partition
// directories). A directory that contains a segment counts as a log, whatever else was copied into
// it.
func refuseLogDirectory(entries []fs.DirEntry) (err error) {
	for _, e := range entries {
		f, _ := layout.ParseFile(e.Name())
		_, notPartition := layout.ParseDir(e.Name())
		switch {
		case f.Kind == layout.Log:
			return nil
		case f.Kind == layout.MetaProperties, f.Kind == layout.RecoveryPoint, f.Kind == layout.CleanShutdown, e.IsDir() && notPartition == nil:
			err = fmt.Errorf("%w: it holds %q and no segment; use OpenDir, or open one of its partitions", logDirectoryError{}, e.Name())
		}
	}
	return err
}

// Lock locks the directory for this Log, and completes what a crash has interrupted after its commit. The caller must
// call RemoveCleanMarker before any other change.
func (d *Dir) Lock() error {
	if err := d.lockParent(); err != nil {
		return err
	}
	if err := d.notePlain(); err != nil { // before a lock file is created
		return err
	}
	if err := d.lockAndReplay(); err != nil {
		return err
	}
	d.completes = true
	return d.completeIfNeeded()
}

// completeIfNeeded calls ReadState only if that has a new end to complete.
func (d *Dir) completeIfNeeded() error {
	if !HasIncompleteEnd(d.FS, d.Path) {
		return nil
	}
	return d.ReadState()
}

// lockAndReplay locks the log, then restores the writes that survive only in a journal after a
// power cut or a failed fsync, and completes the split of a batch.
func (d *Dir) lockAndReplay() error {
	err := d.lockOwn()
	for _, root := range d.journalRoots() {
		if err == nil {
			err = journal.ReplayOne(d.FS, root, d.Path)
		}
	}
	if err != nil {
		return err
	}
	return journal.ReplayTail(d.FS, d.Path)
}

// WithJournal returns the file system through which to read the log in dir without a replay, and the
// number of appends that only a journal has. See journal.View and journal.ViewTail.
func WithJournal(fsys vfs.FS, dir string) (vfs.FS, int64, error) {
	if p, ok := fsys.(*Pinned); ok && p.isLog(dir) {
		return p, p.InJournal, nil
	}
	dir = absolute(fsys, dir)
	fsys, err := journal.ViewTail(fsys, dir)
	if err != nil {
		return nil, 0, err
	}
	return journal.View(fsys, logDirectories(fsys, dir), dir)
}

// AsLocked is WithJournal for a reader that does not call ReadAsReader. The log also reads as if its new end were complete.
func AsLocked(fsys vfs.FS, dir string) (vfs.FS, int64, error) {
	fsys, inJournal, err := WithJournal(fsys, dir)
	if err != nil {
		return nil, 0, err
	}
	d := New(fsys, absolute(fsys, dir), true)
	if d.ReadState() == nil { // the caller gets any error when it reads the state itself
		err = d.viewIncomplete()
	}
	return d.FS, inJournal, err
}

// absolute returns a name that has the parent of dir, which "." has not.
func absolute(fsys vfs.FS, dir string) string {
	if abs, err := vfs.Abs(fsys, dir); err == nil {
		return abs
	}
	return dir
}

// JournalMissing reports whether the log has a tag, but its log directory has no journal. Such a log was
// copied or moved away from its journal, and may lack the newest records. The entries are those of
// the log's directory.
func (d *Dir) JournalMissing(entries []fs.DirEntry) bool {
	i := slices.IndexFunc(entries, func(e fs.DirEntry) bool { return journal.IsTag(e.Name()) })
	if i < 0 || slices.ContainsFunc(logDirectories(d.FS, d.Path), func(root string) bool { return journal.HasFile(d.FS, root) }) {
		return false
	}
	still, _ := d.has(entries[i].Name()) // a writer that retires its journal removes the tags first
	return still
}

// JournalDirectory returns the log directory whose journal has records of the log in dir: its parent or,
// for a symlink, the parent of its target.
func JournalDirectory(fsys vfs.FS, dir string) string {
	if parent := filepath.Join(dir, ".."); journal.Exists(fsys, parent) {
		return parent
	}
	return filepath.Join(fsys.Resolve(dir), "..")
}

// RecordMissingJournal records a loss at the offset `end` if the journal is missing. Call it between Survey and
// Prepare, which removes the tag that shows this.
func (d *Dir) RecordMissingJournal(end int64) error {
	if d.listed == nil || !d.JournalMissing(d.listed.all) {
		return nil
	}
	return d.Rewinds().RecordLoss(end)
}

// LacksJournal is JournalMissing for the log in dir. It returns false if dir cannot be listed.
func LacksJournal(fsys vfs.FS, dir string) bool {
	dir, err := vfs.Abs(fsys, dir)
	if err != nil {
		return false
	}
	entries, _ := fsys.ReadDir(dir)
	return New(fsys, dir, true).JournalMissing(entries)
}

// journalRoots returns the log directories whose journal may have records of this log.
func (d *Dir) journalRoots() []string {
	if d.Host != nil {
		return []string{d.Host.LogDirectory()}
	}
	return d.logDirectories
}

// CheckNoJournal returns an error if a journal that no writer uses may have records of this log.
func (d *Dir) CheckNoJournal() error {
	for _, root := range d.journalRoots() {
		if err := journal.CheckNone(d.FS, root); err != nil {
			return err
		}
	}
	return nil
}

// ServedDirectory returns the enclosing log directory if a server has ever run on that directory.
// Otherwise it returns "".
func (d *Dir) ServedDirectory() (string, error) {
	for _, root := range d.journalRoots() {
		if _, err := d.FS.Stat(filepath.Join(root, layout.ServerStateName)); !errors.Is(err, fs.ErrNotExist) {
			return root, err
		}
	}
	return "", nil
}

// lockParent locks the enclosing log directory of a Kafka broker or a Dir, if there is one.
// Standalone logs share that lock, which excludes a broker and a Dir. A log of a Dir may be a
// symlink into another log directory, which is then locked too.
func (d *Dir) lockParent() error {
	for _, dir := range logDirectories(d.FS, d.Path) {
		if d.Host != nil && dir == d.Host.LogDirectory() {
			continue // the Dir holds this lock
		}
		shared, err := d.FS.Lock(filepath.Join(dir, layout.LockFileName), vfs.Shared)
		if err != nil {
			return err
		}
		d.locks, d.logDirectories = append(d.locks, shared), append(d.logDirectories, dir)
	}
	return nil
}

// lockOwn does nothing after its first success.
func (d *Dir) lockOwn() (err error) {
	if d.locked {
		return nil
	}
	defer func() { d.locked = err == nil }()
	if d.Host != nil {
		if err := d.checkAlone(); err != nil {
			return err
		}
		home, err := d.FS.Stat(d.Path)
		d.dirInfo = home
		if err != nil || !Linked(d.FS, d.Path) {
			return err
		}
		// The Dir's lock does not exclude a process that opens the symlink's target directly.
	}
	own, err := vfs.Hold(d.FS, filepath.Join(d.Path, layout.LockFileName))
	if err != nil {
		return err
	}
	d.locks, d.own = append(d.locks, own), own
	if err := d.notePlain(); err != nil || len(d.locks) > 1 {
		return err
	}
	return d.lockParent() // a new Dir may have opened the parent and checked this lock before we took it
}

// checkAlone fails if a standalone log holds the partition's lock. Such a log was opened before a
// Dir took over the parent directory.
func (d *Dir) checkAlone() error {
	name := filepath.Join(d.Path, layout.LockFileName)
	held, err := d.FS.LockHeld(name)
	if held {
		return &vfs.LockError{Name: name}
	}
	return cmp.Or(err, d.FS.CheckHolder(name))
}

// Unlock releases the locks.
func (d *Dir) Unlock() (err error) {
	d.mu.Lock()
	d.unlocked, d.locked, d.completes = true, false, false
	d.mu.Unlock()
	for _, lock := range slices.Backward(d.locks) {
		err = errors.Join(err, lock.Close())
	}
	return err
}

// LockedElsewhere reports whether a writer holds the directory: a standalone log, or the broker or
// Dir that owns it.
func (d *Dir) LockedElsewhere() bool {
	for _, dir := range append(logDirectories(d.FS, d.Path), d.Path) {
		if held, err := d.FS.LockHeld(filepath.Join(dir, layout.LockFileName)); held && err == nil {
			return true
		}
	}
	return false
}

// CheckPath verifies that the log's path still leads to the locked directory. The logs of a Dir share
// one lock, so for these logs it verifies that the path leads to the directory that was opened. Call
// CheckPath before creating, replacing or removing files by name, because the same names could now
// belong to another log. It costs two or three file system calls.
func (d *Dir) CheckPath() error {
	lock := d.own
	if d.Host != nil {
		lock = d.Host.DirectoryLock()
	}
	named, err := lock.Named()
	if err == nil && named && d.dirInfo != nil {
		var found fs.FileInfo
		found, err = d.FS.Stat(d.Path)
		named = err == nil && vfs.SameFile(d.dirInfo, found)
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
	}
	if err == nil && !named {
		err = fmt.Errorf("%w: %s", fault.ErrMoved, d.Path)
	}
	return err
}
