package logfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/fault"
	"github.com/seglog/seglog/internal/journal"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// Claim makes the directory if need be, and locks it. It calls plan, which reads the log and may
// refuse it. A directory that is refused gets no lock file.
func (d *Dir) Claim(plan func() error) error {
	if err := d.lockParent(); err != nil {
		return err
	}
	if err := vfs.MakeDirectory(d.FS, d.Path); err != nil {
		return err
	}
	if err := errors.Join(d.noteLockFile(), d.checkDirectory()); err != nil {
		return err
	}
	if slices.ContainsFunc(d.journalRoots(), func(root string) bool { return journal.Exists(d.FS, root) }) {
		if err := d.lockAndReplay(); err != nil { // the plan must see what the journal has
			return err
		}
		return plan()
	}
	if !d.hadLockFile {
		// A writer that comes meanwhile leaves a lock file, and makes this plan worthless.
		err := errors.Join(plan(), d.noteLockFile())
		if err != nil && !d.hadLockFile {
			return err
		}
	}
	if err := d.lockOwn(); err != nil || !d.hadLockFile {
		return err
	}
	return plan()
}

// noteLockFile notes whether a seglog has had the directory open for writing before: it
// leaves its lock file there, and then there is a state file, too. A broker leaves
// neither. In a Dir, where one lock is for all logs, the other mark tells; see
// markNoBrokerSince.
func (d *Dir) noteLockFile() (err error) {
	d.hadLockFile, err = d.has(layout.LockFileName)
	return err
}

// checkDirectory refuses to make a log of a directory that is something else:
// one that holds files, and none of them ours.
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
		case !strings.HasPrefix(e.Name(), ".") && e.Name() != "lost+found":
			foreign = e.Name()
		}
	}
	if foreign != "" {
		return fmt.Errorf("%w: it holds %q and no segment", fault.ErrNotALog, foreign)
	}
	return nil
}

// RefuseBackup returns an error if the entries are those of a backup.
func RefuseBackup(entries []fs.DirEntry) error {
	for _, e := range entries {
		if e.Name() == layout.BackupManifestName || e.Name() == layout.BackupLockName {
			return fmt.Errorf("%w: it is a backup; use Restore, and open the result", fault.ErrNotALog)
		}
	}
	return nil
}

// refuseLogDirectory returns an error for a directory of partitions. One that has a segment is a
// log, whatever else was copied into it.
func refuseLogDirectory(entries []fs.DirEntry) (err error) {
	for _, e := range entries {
		f, _ := layout.ParseFile(e.Name())
		_, notPartition := layout.ParseDir(e.Name())
		switch {
		case f.Kind == layout.Log:
			return nil
		case f.Kind == layout.MetaProperties, f.Kind == layout.RecoveryPoint, f.Kind == layout.CleanShutdown, e.IsDir() && notPartition == nil:
			err = fmt.Errorf("%w: it holds %q and no segment; use OpenDir, or open one of its partitions", fault.ErrNotALog, e.Name())
		}
	}
	return err
}

// Lock takes the directory for this Log. Whoever changes it calls RemoveCleanMarker first.
func (d *Dir) Lock() error {
	if err := d.lockParent(); err != nil {
		return err
	}
	return d.lockAndReplay()
}

// lockAndReplay puts back what a power cut or a failed sync has left only in a journal.
func (d *Dir) lockAndReplay() error {
	err := d.lockOwn()
	for _, root := range d.journalRoots() {
		if err == nil {
			err = journal.ReplayOne(d.FS, root, d.Path)
		}
	}
	return err
}

// journalRoots returns the log directories whose journal may have records of this log.
func (d *Dir) journalRoots() []string {
	if d.Host != nil {
		return []string{d.Host.LogDirectory()}
	}
	return d.logDirectories
}

// ServedDirectory returns the log directory of this log if a server has served it, or else "".
func (d *Dir) ServedDirectory() (string, error) {
	for _, root := range d.journalRoots() {
		if _, err := d.FS.Stat(filepath.Join(root, layout.ServerStateName)); !errors.Is(err, fs.ErrNotExist) {
			return root, err
		}
	}
	return "", nil
}

// lockParent is for a directory that lies in a log directory, that of a Kafka broker or
// of a Dir. It takes the lock of that, shared with other logs that were opened alone:
// broker, Dir and Log keep each other out. A log of a Dir may be a link into another's.
func (d *Dir) lockParent() error {
	for _, dir := range logDirectories(d.FS, d.Path) {
		if d.Host != nil && dir == d.Host.LogDirectory() {
			continue // the Dir has it
		}
		shared, err := d.FS.Lock(filepath.Join(dir, layout.LockFileName), vfs.Shared)
		if err != nil {
			return err
		}
		d.locks, d.logDirectories = append(d.locks, shared), append(d.logDirectories, dir)
	}
	return nil
}

func (d *Dir) lockOwn() error {
	if d.Host != nil {
		if err := d.checkAlone(); err != nil {
			return err
		}
		home, err := d.FS.Stat(d.Path)
		if d.dirInfo = home; err != nil || !linked(d.FS, d.Path) {
			return err
		}
		// The Dir's lock says nothing to who opens the log where it really is.
	}
	own, err := d.FS.Lock(filepath.Join(d.Path, layout.LockFileName), vfs.Exclusive)
	if err != nil {
		return err
	}
	d.locks, d.own = append(d.locks, own), own
	if len(d.locks) > 1 {
		return nil
	}
	return d.lockParent() // the first Dir there may have looked for this lock before it was taken
}

// checkAlone looks whether someone else has the partition: a log that was opened alone,
// before its directory became one of a Dir.
func (d *Dir) checkAlone() error {
	name := filepath.Join(d.Path, layout.LockFileName)
	held, err := vfs.LockHeld(d.FS, name)
	if held {
		return &vfs.LockError{Name: name}
	}
	return err
}

// Unlock releases the locks.
func (d *Dir) Unlock() (err error) {
	for _, lock := range slices.Backward(d.locks) {
		err = errors.Join(err, lock.Close())
	}
	return err
}

// LockedElsewhere reports whether a writer has the directory, be it one of ours, or the broker
// or Dir it belongs to.
func (d *Dir) LockedElsewhere() bool {
	for _, dir := range append(logDirectories(d.FS, d.Path), d.Path) {
		if held, err := vfs.LockHeld(d.FS, filepath.Join(dir, layout.LockFileName)); held && err == nil {
			return true
		}
	}
	return false
}

// CheckPath looks whether the path of the log still leads to the directory that is locked,
// or in a Dir, where one lock is for all, to the one that was opened. It comes before
// files are made, replaced or removed by their names, which in another log would be those
// of its files. It asks the file system two or three times.
func (d *Dir) CheckPath() error {
	lock := d.own
	if d.Host != nil {
		lock = d.Host.DirectoryLock()
	}
	named, err := vfs.LockNamed(lock)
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
