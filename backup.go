package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/refetch"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// This file makes and verifies backups.

// BackupResult describes a backup that was made or restored.
type BackupResult struct {
	// Time is the moment at which the backed-up state was captured.
	Time time.Time
	// Logs has the offsets of each log. The key is the name of the log's directory, such as
	// "orders-0".
	Logs map[string]Offsets
	// Bytes is the size of the backup. Copied is how much this call has written.
	Bytes, Copied int64
	// JournalMissing names the logs that may lack their newest records; see Recovery.JournalMissing.
	// Only the function BackupTo sets it, because an open for writing has reported that already.
	JournalMissing []string
	// Absent names the partitions that were not deleted, but that the directory lacks or keeps offline. The
	// backup keeps an earlier copy of such a partition, if it has one. A restore does not set Absent.
	Absent []string
	// Incomplete names the logs that have lost segments, and were backed up without them. The backup keeps
	// its earlier copy of lost first segments. After a restore, such a log stays offline until it is repaired.
	Incomplete []string
	// Recreated names the logs that were created again since the last backup. Only earlier restore points have the
	// records of the old log. A restore does not set Recreated.
	Recreated []string
	// Damaged names the logs that were backed up, or restored, with a damaged batch. If it is in the last segment, a
	// restore that includes the log fails. Repair the log, and back up again.
	Damaged []string
	// CleanupRefused, if not empty, is the store's reason for refusing to delete objects that no point
	// needs. The backup is complete.
	CleanupRefused string
}

func backupResult(s *backup.State, copied int64) BackupResult {
	res := BackupResult{Time: s.Time, Logs: map[string]Offsets{}, Bytes: s.Bytes(), Copied: copied, Incomplete: s.Incomplete()}
	for dir, folder := range s.Folders {
		if l := folder.Log; l != nil {
			res.Logs[filepath.Base(filepath.Join(s.Claim.Source, dir))] = Offsets{Start: l.Start, Durable: l.End, End: l.End}
		}
	}
	return res
}

// Backup saves the log, as it is at one moment during the call, in the directory target.
// Restore turns the backup into a log again.
//
// If target holds an earlier backup of this log, Backup copies only what has changed, and then
// replaces the earlier backup atomically. After an error or a crash, target still holds a complete
// backup.
//
// Appends, reads and maintenance continue during the backup. The log must be open for writing. Offloaded
// segments are downloaded, so the backup does not depend on the remote store.
//
// If the backup has a damaged batch or lacks lost records, Backup returns its result with an error that matches ErrCorrupt.
//
// Backup refuses a target that holds other files, or the backup of another path. Use one target for each generation
// that you keep, and do not restore from it while Backup writes to it.
func (l *Log) Backup(ctx context.Context, target string) (BackupResult, error) {
	return backupInto(ctx, target, l.opts.ReadOnly, backup.Config{FS: l.opts.FS, Source: l.files.Path},
		shipment.NewLogBackup(shippedLog{l}, l.mayMaintain))
}

// Backup is like Log.Backup, but opens and saves all partitions. It captures all partitions at the
// same moment, so committed offsets and transactions are consistent with the records. It fails if a
// partition cannot be opened, or its truncation has failed. If one is lost, it saves the others, and returns their result
// with an error that matches ErrCorrupt. To back up continuously, or to S3, set DirOptions.Remote.
func (d *Dir) Backup(ctx context.Context, target string) (BackupResult, error) {
	if err := d.begin(); err != nil {
		return BackupResult{}, fmt.Errorf("backup to %s: %w", target, err)
	}
	defer d.working.Done()
	return backupInto(ctx, target, d.opts.ReadOnly, backup.Config{FS: d.opts.FS, Source: d.path, Directory: true}, d.newSource(backup.OnceOpen))
}

// BackupTo is like the function [BackupTo] for a Dir that is open for writing. Appends and reads continue,
// and the point has all partitions as they were at one moment. Offloaded segments are downloaded, as in
// Backup. The store must not be that of DirOptions.Remote. BackupTo ignores opts.FS.
//
// If a partition is offline, cannot be read, or its truncation has failed, the store keeps any earlier copy of it.
// BackupTo then backs up the others, and returns their result with an error that matches ErrCorrupt.
func (d *Dir) BackupTo(ctx context.Context, store remote.Store, opts BackupOptions) (res BackupResult, err error) {
	if err := opts.check(store); err != nil {
		return res, fmt.Errorf("back up: %w", err)
	}
	err = d.untilClose(ctx, func(ctx context.Context) error {
		if own := d.opts.Remote.Store; own != nil && own.String() == store.String() {
			return errors.New("the directory already ships to this store; a single backup needs another store")
		}
		if err := refuseStoreInside(d.opts.FS, d.path, store, "store"); err != nil {
			return err
		}
		source := d.newSource(backup.OnceOpen)
		source.Partial = true
		res, err = backupOnce(ctx, backup.Config{
			Store: store, FS: d.opts.FS, Source: d.path, Directory: true, Mode: backup.OnceOpen,
			Window: cmp.Or(opts.Window, defaultRemoteWindow), WindowOmitted: opts.Window == 0, Timeout: opts.Timeout, Progress: opts.Progress,
		}, source)
		return err
	})
	if err != nil {
		return res, fmt.Errorf("back up %s to %s: %w", d.path, store, err)
	}
	return res, nil
}

// backupInto replaces the backup in the directory target.
func backupInto(ctx context.Context, target string, readOnly bool, c backup.Config, live backup.Live) (res BackupResult, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("backup to %s: %w", target, err)
		}
	}()
	if readOnly {
		return res, fmt.Errorf("%w: only the writer can make a consistent backup", ErrReadOnly)
	}
	store, err := remote.NewDirectory(target, c.FS)
	if err != nil {
		return res, err
	}
	if err := refuseStoreInside(c.FS, c.Source, store, "target"); err != nil {
		return res, err
	}
	lock, err := backup.LockDirectory(c.FS, store.Path())
	if err != nil {
		return res, err
	}
	c.Store, c.Mode = store, backup.OnceOpen
	res, err = backupOnce(ctx, c, live)
	return res, errors.Join(cmp.Or(err, res.shortfall()), lock.Close())
}

// shortfall returns an error if the backup lacks records of its source.
func (r *BackupResult) shortfall() error {
	var errs []error
	note := func(names []string, what string) {
		if len(names) > 0 {
			errs = append(errs, fmt.Errorf("%w: %s: %s", ErrCorrupt, what, strings.Join(names, ", ")))
		}
	}
	note(r.Absent, "not backed up, because lost or offline")
	note(r.Incomplete, "backed up without lost segments")
	note(r.Damaged, "backed up with damaged batches")
	return errors.Join(errs...)
}

func backupOnce(ctx context.Context, c backup.Config, live backup.Live) (BackupResult, error) {
	w := backup.NewWriter(c)
	s, err := w.Once(ctx, live)
	if err != nil && !errors.Is(err, backup.ErrDeletionRefused) {
		return BackupResult{}, err
	}
	res := backupResult(s, w.Uploaded())
	res.Incomplete = slices.Sorted(slices.Values(w.Incomplete))
	res.Recreated = slices.Sorted(slices.Values(w.Recreated))
	res.Damaged = slices.Sorted(slices.Values(w.Damaged))
	if source, ok := live.(*shipment.DirSource); ok {
		absent := maps.Clone(res.Logs)
		for p := range source.Shipped() {
			delete(absent, p.Folder())
		}
		res.Absent = slices.Compact(slices.Sorted(slices.Values(append(slices.Collect(maps.Keys(absent)), s.LeftOut...))))
		if skipped := source.Skipped(); skipped != nil {
			w.Refusal = errors.Join(w.Refusal, fmt.Errorf("%w: %w", ErrCorrupt, skipped))
		}
	}
	if err != nil {
		res.CleanupRefused = err.Error()
	}
	if w.Refusal != nil {
		return res, fmt.Errorf("%w; the other partitions are backed up", w.Refusal)
	}
	return res, nil
}

// BackupOptions are choices for BackupTo. The zero value is useful.
type BackupOptions struct {
	// Window is how long the earlier points in the store stay restorable. Default: 24 hours, or the
	// last window that was given for the store, if that is longer.
	Window time.Duration
	// Timeout is how long a request may stall, or keep failing. Default: 30 seconds.
	Timeout time.Duration
	// Progress, if not nil, is called with the bytes uploaded so far and the total. Calls do not
	// overlap.
	Progress func(done, total int64)
	// FS is the file system of the log directory. Default: the operating system's.
	FS FS
}

// BackupTo adds one restore point for a closed log directory to the history in a store. The directory
// may belong to a stopped Kafka broker. BackupTo changes no file in the directory, and returns
// ErrLocked if the directory is in use. The store must be empty, or hold earlier points of this
// directory. A directory with offloaded segments can be backed up only to the store that has them.
//
// BackupTo uploads only the data that the store lacks, so repeating an interrupted call resumes the
// upload.
//
// If a partition has lost records that the store has, the store keeps its copy of that partition. BackupTo then
// backs up the others, and returns their result with an error that matches ErrCorrupt. It does the same for damage in a
// last segment, at which a restore would fail. In the following cases it returns no error, and [BackupResult] names
// the partition, as does the JSON of "logtool backup":
//
//   - Absent: it is absent, and was not deleted. The new point has the earlier copy. In a broker's directory, a
//     partition counts as absent only if the checkpoints have listed it.
//   - Incomplete: it has lost a segment that the store lacks too, or its first segments. The new point has the stored
//     first segments and the new records, until a repair accepts the loss. If the store has only a part of those
//     segments, or the log was compacted since the last backup, that is the error above. A restored log reports
//     the loss of what the point lacks, as the original does.
//   - Recreated: it was created again. Only earlier points have the old partition.
//   - Damaged: the point has a damaged batch of it. If that is in the last segment, only the other topics can be restored.
func BackupTo(ctx context.Context, dir string, store remote.Store, opts BackupOptions) (BackupResult, error) {
	if err := opts.check(store); err != nil {
		return BackupResult{}, fmt.Errorf("back up: %w", err)
	}
	res, err := backupTo(ctx, dir, store, opts)
	if err != nil {
		return res, fmt.Errorf("back up %s to %s: %w", dir, store, err)
	}
	return res, nil
}

func backupTo(ctx context.Context, dir string, store remote.Store, opts BackupOptions) (res BackupResult, err error) {
	d, err := OpenDir(dir, DirOptions{ReadOnly: true, FS: opts.FS, Remote: RemoteOptions{Store: store}})
	if err != nil {
		return res, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	fsys := d.opts.FS
	d.remote.backsUp = true
	if backup.IsCopy(fsys, d.path) {
		return res, backup.ErrCopy
	}
	if err := refuseStoreInside(fsys, d.path, store, "store"); err != nil {
		return res, err
	}
	if _, err := fsys.Stat(d.file(layout.LockFileName)); err == nil {
		// if there is no lock file, the directory has never been opened.
		lock, err := fsys.Lock(d.file(layout.LockFileName), vfs.Shared)
		if errors.Is(err, ErrLocked) {
			return res, err
		} else if err == nil { // otherwise the file system is read-only
			defer lock.Close()
		}
	}
	if lacking, err := journal.Lacking(fsys, d.path); err != nil {
		return res, err
	} else if lacking > 0 {
		return res, errors.New(`its journal holds records that the logs lack; open the directory once, or run "logtool replay"`)
	}
	if err := d.Refresh(); err != nil {
		// List the directory again, because OpenDir listed it before the lock was taken.
		return res, err
	}
	if err := refetch.CheckSettings(fsys, d.path); err != nil {
		return res, err
	}
	if _, err := d.dropOffline(); err != nil {
		return res, err
	}
	if err := d.dropEmptied(); err != nil {
		return res, err
	}
	if len(d.all()) == 0 && d.metadata == nil {
		return res, fmt.Errorf("%w: it holds no partition", ErrNotALog)
	}
	res, err = backupOnce(ctx, backup.Config{
		Store: store, FS: fsys, Source: d.path, Directory: true, Mode: backup.OnceClosed, Needs: d.remote.needs,
		Window: cmp.Or(opts.Window, defaultRemoteWindow), WindowOmitted: opts.Window == 0, Timeout: opts.Timeout, Progress: opts.Progress,
	}, d.newSource(backup.OnceClosed))
	for _, p := range d.all() {
		if logfiles.LacksJournal(fsys, p.path) {
			res.JournalMissing = append(res.JournalMissing, filepath.Base(p.path))
		}
	}
	return res, err
}

// VerifyBackupOptions are the options of VerifyBackup. The zero value is useful.
type VerifyBackupOptions struct {
	// Timeout is how long a request may stall, or keep failing. Default: 30 seconds.
	Timeout time.Duration
	// Progress, if not nil, is called with the bytes checked so far and the total. Calls do not
	// overlap.
	Progress func(done, total int64)
}

// BackupReport is what VerifyBackup has found.
type BackupReport struct {
	// Points counts the restore points that were read. Oldest and Newest are the times of the first
	// and the last point.
	Oldest, Newest time.Time
	Points         int64
	// Objects and Bytes count what was read and checked.
	Objects, Bytes int64
	// Damage has one error for each object that is missing or has the wrong content.
	Damage []*BackupDamage
	// Gaps are the ranges of offsets that retention removed before they were shipped.
	Gaps []BackupGap
	// Incomplete names the logs that the newest point has without their lost segments.
	Incomplete []string
	// LeftOut names the partitions that could not be shipped at the newest point. It has an older copy of them, or none.
	LeftOut []string
}

// BackupDamage is the error for an object that is missing or has the wrong content. Its field Object
// holds the object's key, and its field Err holds the cause. It matches ErrInvalidBackup.
type BackupDamage = backup.DamageError

// VerifyBackup checks the history in a store. It verifies that no link is missing from the chain of
// restore points, and that all data of every point matches its checksums. To do so, it downloads all
// restore points. Damage is returned in the report, not as an error. A Dir may keep shipping to the
// store during the call.
func VerifyBackup(ctx context.Context, store remote.Store, opts VerifyBackupOptions) (BackupReport, error) {
	if err := checkStore(store, opts.Timeout); err != nil {
		return BackupReport{}, fmt.Errorf("verify: %w", err)
	}
	report, err := backup.Verify(ctx, store, opts.Timeout, opts.Progress)
	if err != nil {
		err = fmt.Errorf("verify %s: %w", store, err)
	}
	return BackupReport(report), err
}

func checkStore(store remote.Store, timeout time.Duration) error {
	if store == nil {
		return &OptionError{Field: "store", Value: "nil", Want: "a remote store"}
	}
	return notNegative("Timeout", timeout)
}

func notNegative(field string, d time.Duration) error {
	if d < 0 {
		return &OptionError{Field: field, Value: d.String(), Want: "0 or above"}
	}
	return nil
}

func (o *BackupOptions) check(store remote.Store) error {
	return cmp.Or(checkStore(store, o.Timeout), notNegative("Window", o.Window))
}

// checkTakeOver refuses the options that would limit a restore, because TakeOver fences the store's writer
// and restores everything.
