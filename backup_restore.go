package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/recovery"
	"github.com/seglog/seglog/internal/repair"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// This file restores backups, and takes a store over.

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
	store, err := remote.NewDirectory(from, fsys)
	if err != nil {
		return res, err
	}
	err = backup.RestoreBeside(fsys, target, func(work string) error {
		point, err := restoreFrom(ctx, store, work, RestoreFromOptions{FS: fsys})
		res = point.BackupResult
		return err
	})
	return res, err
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
	// last shipped, so they may lack records of transactions that are committed in other partitions. One that was never
	// shipped is lost in the restored directory too.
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

// InitStore declares that an empty store is meant to be new, so that [TakeOver] and [OpenStandby] begin a history
// there with an empty directory. Without it they fail, because a store whose name is mistyped, or whose disk is
// not mounted, is empty too. Call it when you set up a deployment, and not at each start: it fails with
// fs.ErrExist once the store is in use. "logtool init" does the same.
func InitStore(ctx context.Context, store remote.Store) error {
	if err := checkStore(store, 0); err != nil {
		return fmt.Errorf("initialize: %w", err)
	}
	if err := backup.Init(ctx, store, 0); err != nil {
		return fmt.Errorf("initialize %s: %w", store, err)
	}
	return nil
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
// restored a point. If both dir and the store are empty, TakeOver fails with ErrNoPoint, unless [InitStore] has
// prepared the store. The options DryRun, At and Topics are errors, and KeepRemote is implied.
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
	if err := r.locate(store, dir); err != nil {
		return nil, err
	}
	needed, err := r.NeedsRestore()
	if err == nil && needed {
		err = backup.RefuseUnused(ctx, store, r.opts.Timeout)
	}
	if err != nil {
		return nil, err
	}
	err = r.Begin()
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
		condition.Notice.Warn(cmp.Or(r.opts.Logger, slog.Default()), "the store is empty, so there is nothing to restore", "store", store.String(), "dir", r.Target)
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

	mu      sync.Mutex
	damaged []string // see BackupResult.Damaged
}

func (r *restoring) find(ctx context.Context, store remote.Store) error {
	point, err := backup.Find(ctx, store, r.opts.Timeout, r.opts.At)
	if err != nil {
		return err
	}
	if len(r.opts.Topics) > 0 {
		point.State, err = point.State.OfTopics(r.opts.Topics)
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

func (r *restoring) begin(store remote.Store, target string) error {
	if err := r.locate(store, target); err != nil {
		return err
	}
	return r.Begin()
}

// locate sets the target, and checks that neither it nor the store contains the other.
func (r *restoring) locate(store remote.Store, target string) (err error) {
	r.FS, r.Progress, r.Finish = cmp.Or(r.opts.FS, FS(vfs.OS)), r.opts.Progress, r.finishLog
	r.Target, err = vfs.Abs(r.FS, target)
	if err != nil {
		return err
	}
	r.FS = vfs.Private(r.FS, r.Target)
	if local, ok := backup.LocalPath(store); ok {
		if rel, err := filepath.Rel(local, r.Target); err == nil && filepath.IsLocal(rel) {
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
	res.LogBytes, res.Damaged = map[string]int64{}, slices.Sorted(slices.Values(r.damaged))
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
	report, err := repair.Reindex(ctx, filepath.Join(r.Target, dir), ReindexOptions{FS: r.FS}, &repair.Holder{})
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(report.Segments, func(s repair.ReindexedSegment) bool { return s.Damage != nil }); i >= 0 {
		name := filepath.Base(filepath.Join(r.point.Claim.Source, dir))
		condition.Covered.Warn(cmp.Or(r.opts.Logger, slog.Default()), "a restored log has a batch that was damaged before the backup",
			"log", name, "cause", report.Segments[i].Damage)
		r.mu.Lock()
		r.damaged = append(r.damaged, name)
		r.mu.Unlock()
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
	if errors.As(err, new(*recovery.LostError)) || want.Lost != (backup.Loss{}) && isLoss(err) { // the other logs are still worth having
		condition.Covered.Warn(cmp.Or(r.opts.Logger, slog.Default()), "a restored log lacks records, and stays offline until it is repaired", "cause", err)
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

func (o *RestoreFromOptions) checkTakeOver(store remote.Store) error {
	if o.DryRun || !o.At.IsZero() || len(o.Topics) > 0 {
		return &OptionError{Field: "DryRun, At or Topics", Value: "set", Want: "none of them; they are for RestoreFrom"}
	}
	return checkStore(store, o.Timeout)
}
