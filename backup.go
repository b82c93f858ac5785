package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/refetch"
	"github.com/seglog/seglog/internal/store/shipment"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// This file has backups and restores.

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
	// its earlier copy of lost first segments. A restore does not set Incomplete.
	Incomplete []string
	// Recreated names the logs that were created again since the last backup. Only earlier restore points have the
	// records of the old log. A restore does not set Recreated.
	Recreated []string
	// CleanupRefused, if not empty, is the store's reason for refusing to delete objects that no point
	// needs. The backup is complete.
	CleanupRefused string
}

func backupResult(s *backup.State, copied int64) BackupResult {
	res := BackupResult{Time: s.Time, Logs: map[string]Offsets{}, Bytes: s.Bytes(), Copied: copied}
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
func (l *Log) Backup(ctx context.Context, target string) (BackupResult, error) {
	return backupInto(ctx, target, l.opts.ReadOnly, l.opts.Logger, backup.Config{FS: l.opts.FS, Source: l.files.Path},
		shipment.NewLogBackup(shippedLog{l}, l.mayMaintain))
}

// Backup is like Log.Backup, but opens and saves all partitions. It captures all partitions at the
// same moment, so committed offsets and transactions are consistent with the records. It fails if a
// partition cannot be opened. To back up continuously, or to S3, set DirOptions.Remote.
func (d *Dir) Backup(ctx context.Context, target string) (BackupResult, error) {
	if err := d.begin(); err != nil {
		return BackupResult{}, fmt.Errorf("backup to %s: %w", target, err)
	}
	defer d.working.Done()
	return backupInto(ctx, target, d.opts.ReadOnly, d.opts.Logger, backup.Config{FS: d.opts.FS, Source: d.path, Directory: true}, d.newSource(backup.OnceOpen))
}

// BackupTo is like the function [BackupTo] for a Dir that is open for writing. Appends and reads continue,
// and the point has all partitions as they were at one moment. Offloaded segments are downloaded, as in
// Backup. The store must not be that of DirOptions.Remote. BackupTo ignores opts.FS.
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
		res, err = backupOnce(ctx, backup.Config{
			Store: store, FS: d.opts.FS, Source: d.path, Directory: true, Mode: backup.OnceOpen,
			Window: cmp.Or(opts.Window, defaultRemoteWindow), WindowOmitted: opts.Window == 0, Timeout: opts.Timeout, Progress: opts.Progress,
		}, d.newSource(backup.OnceOpen))
		return err
	})
	if err != nil {
		return res, fmt.Errorf("back up %s to %s: %w", d.path, store, err)
	}
	return res, nil
}

// backupInto replaces the backup in the directory target.
func backupInto(ctx context.Context, target string, readOnly bool, logger *slog.Logger, c backup.Config, live backup.Live) (res BackupResult, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("backup to %s: %w", target, err)
		}
	}()
	if readOnly {
		return res, fmt.Errorf("%w: only the writer can make a consistent backup", ErrReadOnly)
	}
	if target, err = resolveEmpty(c.FS, target, showsBackup, logger); err != nil {
		return res, err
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
	return res, errors.Join(err, lock.Close())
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
	if source, ok := live.(*shipment.DirSource); ok {
		absent := maps.Clone(res.Logs)
		for p := range source.Shipped() {
			delete(absent, p.Folder())
		}
		res.Absent = slices.Compact(slices.Sorted(slices.Values(append(slices.Collect(maps.Keys(absent)), s.LeftOut...))))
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
// backs up the others, and returns their result with an error that matches ErrCorrupt.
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

// RestoreOptions are the options of Restore. A nil *RestoreOptions selects the defaults.
type RestoreOptions struct {
	// FS is the file system of both the backup and the target. Default: the operating system's.
	FS FS
}

// Restore reads the backup in the directory `from`, and recreates the log or log directory at target.
// The target must be missing or empty. Restore checks every byte and rebuilds the indexes. It writes
// to a temporary directory next to the target and renames that directory at the end, so a failed
// restore leaves no partial log. [RestoreFrom] has more options.
func Restore(ctx context.Context, from, target string, opts *RestoreOptions) (BackupResult, error) {
	res, err := restoreBeside(ctx, cmp.Or(cmp.Or(opts, &RestoreOptions{}).FS, FS(vfs.OS)), from, target)
	if err != nil {
		return BackupResult{}, fmt.Errorf("restore %s to %s: %w", from, target, err)
	}
	return res, nil
}

func restoreBeside(ctx context.Context, fsys FS, from, target string) (res BackupResult, err error) {
	if from, err = resolveEmpty(fsys, from, showsBackup, nil); err != nil {
		return res, err
	}
	store, err := remote.NewDirectory(from, fsys)
	if err != nil {
		return res, err
	}
	if target, err = vfs.Abs(fsys, target); err != nil {
		return res, err
	}
	target = vfs.Resolve(fsys, target)
	entries, err := fsys.ReadDir(target)
	if len(entries) > 0 {
		return res, fmt.Errorf("%w: the target holds %q; restore to a new directory", fs.ErrExist, entries[0].Name())
	}
	if err == nil {
		err = fsys.Remove(target)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return res, err
	}
	work := filepath.Clean(target) + ".seglog-restoring"
	if err := vfs.RemoveTree(fsys, work); err != nil {
		return res, err
	}
	point, err := restoreFrom(ctx, store, work, RestoreFromOptions{FS: fsys})
	if err == nil {
		err = fsys.Rename(work, target)
	}
	if err != nil {
		return res, errors.Join(err, vfs.RemoveTree(fsys, work))
	}
	return point.BackupResult, fsys.SyncDir(filepath.Dir(work))
}

// RestoreFromOptions are the options of RestoreFrom. The zero value selects the newest restore point.
type RestoreFromOptions struct {
	// At selects the last restore point at or before this time. Zero selects the newest point.
	At time.Time
	// Topics, if not empty, restricts the restore to these topics. __consumer_offsets, __transaction_state
	// and __share_group_state are always restored as well. A directory that was restored with Topics cannot
	// take over shipping to the same store.
	Topics []string
	// KeepRemote leaves tiered segments in the store, as TakeOver does. The restored directory then needs
	// the store, and can read those segments only as long as the store's writer keeps them. Use it if the
	// directory will take the store over. By default the copy is complete and independent.
	KeepRemote bool
	// DryRun makes RestoreFrom return a description of the restore point without restoring it. The
	// target is not accessed.
	DryRun bool
	// Timeout is how long a request may stall, or keep failing. Default: 30 seconds.
	Timeout time.Duration
	// Progress, if not nil, is called with the bytes restored so far and the total. Calls do not
	// overlap.
	Progress func(done, total int64)
	// FS is the file system of the target. Default: the operating system's.
	FS FS
	// Logger gets the warnings that TakeOver has found an empty store, and that a point has left partitions out. Default: slog.Default().
	Logger *slog.Logger
}

// RestorePoint describes one restore point in the history that a store holds.
type RestorePoint struct {
	BackupResult
	// LogBytes maps the name of each log in BackupResult.Logs to the log's size in bytes.
	LogBytes map[string]int64
	// Source is the path of the directory that was shipped.
	Source string
	// Oldest and Newest are the times of the first and the last point in the history. A field is zero
	// if damage makes that point unreadable.
	Oldest, Newest time.Time
	// Gaps are the ranges of offsets that retention removed before they were shipped.
	Gaps []BackupGap
	// LeftOut names the partitions that the writer could not ship at this point. They are restored as they were
	// last shipped, so they may lack records of transactions that are committed in other partitions.
	LeftOut []string
}

// RestoreFrom downloads one restore point from a store into the directory `target`, which must be
// missing or empty. Records keep their offsets. The state of groups, producers and transactions is
// consistent with the restored records. RestoreFrom verifies every byte. It changes nothing in the
// store, so it does not disturb a Dir that is shipping to the store.
//
// RestoreFrom writes directly into the target directory. That directory cannot be opened until the
// restore has succeeded. If you repeat an interrupted call, the data already restored is kept.
// ErrNoPoint means that the history has no restore point at or before opts.At.
func RestoreFrom(ctx context.Context, store remote.Store, target string, opts RestoreFromOptions) (RestorePoint, error) {
	if err := checkStore(store, opts.Timeout); err != nil {
		return RestorePoint{}, fmt.Errorf("restore: %w", err)
	}
	point, err := restoreFrom(ctx, store, target, opts)
	if err != nil {
		return RestorePoint{}, fmt.Errorf("restore from %s: %w", store, err)
	}
	return point, nil
}

func restoreFrom(ctx context.Context, store remote.Store, target string, opts RestoreFromOptions) (_ RestorePoint, err error) {
	r := &restoring{opts: opts}
	if err := r.find(ctx, store); err != nil || opts.DryRun {
		return r.result(), err
	}
	if err := r.begin(store, target); err != nil {
		return RestorePoint{}, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if err := r.download(ctx); err != nil {
		return RestorePoint{}, err
	}
	whole := r.point
	if len(opts.Topics) > 0 {
		whole = nil
	}
	if err := r.Tie(whole, !opts.At.IsZero()); err != nil {
		return RestorePoint{}, err
	}
	return r.result(), r.End()
}

// TakeOver prepares the directory dir to become the writer of a store, so that dir's shipments continue
// the store's history. Call TakeOver first, and then call OpenDir or Open with the same store.
//
//   - If dir is missing or empty, TakeOver fences the store's current writer, and then restores the
//     newest point, if there is one. If such a restore was interrupted, TakeOver finishes it. Tiered
//     segments stay in the store, and are read from there.
//   - If RestoreFrom created dir, and dir has not uploaded anything since, TakeOver fences the
//     store's current writer. Restore points that are newer than the restored point stay
//     available for RemoteOptions.Window.
//   - TakeOver does nothing to any other directory. OpenDir accepts such a directory only if it is
//     the store's current writer.
//
// A fenced writer can add nothing to the history. The result `restored` is nil unless TakeOver has
// restored a point. If both dir and the store are empty, as with a mistyped store, TakeOver logs a warning
// and the directory starts without records. The options DryRun, At and Topics are errors, and KeepRemote is implied.
func TakeOver(ctx context.Context, store remote.Store, dir string, opts RestoreFromOptions) (restored *RestorePoint, err error) {
	if err := opts.checkTakeOver(store); err != nil {
		return nil, fmt.Errorf("take over: %w", err)
	}
	r := &restoring{opts: RestoreFromOptions{Timeout: opts.Timeout, Progress: opts.Progress, FS: opts.FS, Logger: opts.Logger, KeepRemote: true}}
	if restored, err = r.takeOver(ctx, store, dir); err != nil {
		return nil, fmt.Errorf("take over %s: %w", store, err)
	}
	return restored, nil
}

func (r *restoring) takeOver(ctx context.Context, store remote.Store, dir string) (_ *RestorePoint, err error) {
	err = r.begin(store, dir)
	c := backup.Config{Store: store, FS: r.FS, Source: r.Target, Timeout: r.opts.Timeout}
	if errors.Is(err, fs.ErrExist) {
		return nil, backup.TakeOver(ctx, c, false)
	} else if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	// Fence the old writer first, so that the newest point contains every write that the old writer has
	// acknowledged.
	if err := backup.TakeOver(ctx, c, true); err != nil {
		return nil, errors.Join(err, r.EndIfEmpty())
	}
	r.Claimed = true
	if err := r.find(ctx, store); errors.Is(err, ErrNoPoint) {
		if empty, lerr := r.IsEmpty(); lerr != nil || !empty {
			return nil, errors.Join(fmt.Errorf("%s holds an unfinished restore from another store: %w", dir, err), lerr)
		}
		cmp.Or(r.opts.Logger, slog.Default()).Warn("the store is empty, so there is nothing to restore", "store", store.String(), "dir", r.Target)
		return nil, r.End()
	} else if err != nil {
		return nil, err
	}
	if err := r.download(ctx); err != nil {
		return nil, err
	}
	point := r.result()
	return &point, r.End()
}

// restoring holds the state of one call of RestoreFrom or TakeOver.
type restoring struct {
	backup.Restore
	opts  RestoreFromOptions
	store remote.Store
	point *backup.Point
}

func (r *restoring) find(ctx context.Context, store remote.Store) error {
	point, err := backup.Find(ctx, store, r.opts.Timeout, r.opts.At)
	if err != nil {
		return err
	}
	if len(r.opts.Topics) > 0 {
		point.State, err = selectTopics(point.State, r.opts.Topics)
		if err != nil {
			return err
		}
	}
	if r.opts.KeepRemote {
		point.State = point.AllOffloaded()
	} else {
		point.State = point.AllLocal()
	}
	r.store, r.point = store, point
	return nil
}

func (r *restoring) download(ctx context.Context) error {
	if len(r.point.LeftOut) > 0 {
		cmp.Or(r.opts.Logger, slog.Default()).Warn("some partitions are older than the restored point, and may lack records of committed transactions",
			"store", r.store.String(), "partitions", r.point.LeftOut)
	}
	return r.Run(ctx, r.point)
}

// selectTopics returns a copy of the state that has only the given topics, plus those of the coordinators.
// Without them, an open transaction would never end, and a share group would lose its progress.
func selectTopics(all *backup.State, topics []string) (*backup.State, error) {
	some, found := *all, map[string]bool{}
	some.Folders = maps.Clone(all.Folders)
	for dir, folder := range all.Folders {
		name, err := layout.ParseDir(dir)
		if folder.Log == nil || err != nil {
			continue
		}
		found[name.Topic] = true
		if !slices.Contains(topics, name.Topic) && name.Topic != brokermeta.OffsetsTopic && name.Topic != brokermeta.TransactionsTopic && name.Topic != brokermeta.ShareTopic {
			delete(some.Folders, dir)
		}
	}
	for _, topic := range topics {
		if !found[topic] {
			return nil, fmt.Errorf("%w: the point at %s has no topic %.300q; for a deleted topic, choose a time before its deletion",
				ErrNoPoint, backup.FormatTime(all.Time), topic)
		}
	}
	return &some, nil
}

func (r *restoring) begin(store remote.Store, target string) error {
	if err := r.locate(store, target); err != nil {
		return err
	}
	return r.Begin()
}

// locate sets the target, and checks that neither it nor the store contains the other.
func (r *restoring) locate(store remote.Store, target string) (err error) {
	r.FS, r.Progress, r.Finish = cmp.Or(r.opts.FS, FS(vfs.OS)), r.opts.Progress, r.finishLog
	if target, err = resolveEmpty(r.FS, target, showsLogDirectory, r.opts.Logger); err != nil {
		return err
	}
	r.Target, err = vfs.Abs(r.FS, target)
	if err != nil {
		return err
	}
	if local, ok := store.(*remote.Directory); ok {
		if rel, err := filepath.Rel(local.Path(), r.Target); err == nil && filepath.IsLocal(rel) {
			return &OptionError{Field: "target", Value: target, Want: "a directory outside of the store"}
		}
	}
	return refuseStoreInside(r.FS, r.Target, store, "store")
}

func (r *restoring) result() RestorePoint {
	p := r.point
	if p == nil {
		return RestorePoint{}
	}
	res := RestorePoint{BackupResult: backupResult(p.State, r.Downloaded.Load()), Source: p.Claim.Source, Oldest: p.Oldest, Gaps: p.Gaps, LeftOut: p.LeftOut}
	res.LogBytes = map[string]int64{}
	for dir, folder := range p.Folders {
		if folder.Log == nil {
			continue
		}
		name := filepath.Base(filepath.Join(res.Source, dir))
		for _, f := range folder.Files {
			res.LogBytes[name] += f.Size
		}
	}
	if p.Head != nil {
		res.Newest, res.Gaps = p.Head.Time, p.Head.Gaps
	}
	return res
}

// finishLog builds the indexes of a restored log, and calls checkLog.
func (r *restoring) finishLog(ctx context.Context, dir string, want backup.Log) error {
	if _, err := Reindex(ctx, filepath.Join(r.Target, dir), ReindexOptions{FS: logfiles.Hosted{FS: r.FS}}); err != nil {
		return err
	}
	return r.checkLog(dir, want, r.point.Head)
}

// checkLog opens and closes a restored log, and checks that it has the expected start and end offsets. head is the
// state after the newest entry, or nil.
func (r *restoring) checkLog(dir string, want backup.Log, head *backup.State) error {
	path := filepath.Join(r.Target, dir)
	opts := Options{FS: r.FS, ProducerIDExpiration: noTimeLimit, keepsPolicy: true, Remote: RemoteOptions{Store: r.store, NoShipping: true}}
	if offsets := want.End - want.RecoveryPoint; offsets >= 0 && offsets < 1<<16 {
		opts.SegmentIndexBytes = 16 * int(offsets+4) // nothing is appended, and an index has at most one entry per offset
	}
	l, err := open(path, opts)
	if errors.As(err, new(*lostError)) { // the other logs are still worth having
		cmp.Or(r.opts.Logger, slog.Default()).Warn("a restored log lacks records, and stays offline until it is repaired", "cause", err)
		return nil
	} else if err != nil {
		return err
	}
	at := l.Offsets()
	if head != nil && head.Folders[dir] != nil && head.Folders[dir].Log != nil {
		err = l.passEpoch(head.Folders[dir].Log.LeaderEpoch)
	}
	if err := errors.Join(err, l.Close()); err != nil {
		return err
	}
	if at.Start != want.Start || at.End != want.End {
		return fmt.Errorf("%w: log %s holds [%d, %d), want [%d, %d)", ErrInvalidBackup, dir, at.Start, at.End, want.Start, want.End)
	}
	return nil
}

// passEpoch raises the log's leader epoch above the one that it has in the newest restore point.
func (l *Log) passEpoch(seen int32) error {
	l.append.Lock()
	defer l.append.Unlock()
	return l.epochs.Pass(seen)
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
func (o *RestoreFromOptions) checkTakeOver(store remote.Store) error {
	if o.DryRun || !o.At.IsZero() || len(o.Topics) > 0 {
		return &OptionError{Field: "DryRun, At or Topics", Value: "set", Want: "none of them; they are for RestoreFrom"}
	}
	return checkStore(store, o.Timeout)
}
