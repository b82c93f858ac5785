package seglog

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// ErrInvalidBackup means that a directory holds no backup, a damaged one, or for Backup
// that of another log.
var ErrInvalidBackup = backup.ErrInvalid

// BackupResult describes a backup that was made or restored.
type BackupResult struct {
	// Time is the moment that the backup shows.
	Time time.Time
	// Logs has the bounds of each log by the name of its directory, such as "orders-0".
	Logs map[string]Offsets
	// Bytes is the size of the backup. Copied is how much this call has written.
	Bytes, Copied int64
}

func backupResult(m backup.Manifest) BackupResult {
	res := BackupResult{Time: m.Time, Logs: map[string]Offsets{}}
	for _, l := range m.Logs {
		res.Logs[filepath.Base(filepath.Join(m.Source, l.Path))] = Offsets{Start: l.Start, Durable: l.End, End: l.End}
	}
	for _, f := range m.Files {
		res.Bytes += f.Size
	}
	return res
}

// Backup saves the log, as it is at one moment during the call, in the directory target.
// Restore turns the backup into a log again.
//
// If target holds an earlier backup of this log, Backup copies only the segments that
// have changed, and then replaces it in one step. After an error or a crash, target still
// holds a complete backup.
//
// Appends and reads go on. Retention, truncation, compaction and Close wait while the
// newest segments are copied. The log must be open for writing.
func (l *Log) Backup(ctx context.Context, target string) (BackupResult, error) {
	job := backup.Job{FS: l.opts.FS, Source: l.files.Path}
	job.List = func() ([]backup.Live, func() bool, error) {
		return []backup.Live{savedLog{l, "."}}, func() bool { return true }, l.mayMaintain()
	}
	return runBackup(ctx, job, target, l.opts.ReadOnly)
}

// Backup is Log.Backup for all partitions, which it opens. It shows them at the same
// moment, so committed offsets and transactions match the records. It fails if a partition
// cannot be opened.
func (d *Dir) Backup(ctx context.Context, target string) (BackupResult, error) {
	if err := d.begin(); err != nil {
		return BackupResult{}, fmt.Errorf("backup to %s: %w", target, err)
	}
	defer d.working.Done()
	job := backup.Job{FS: d.opts.FS, Source: d.path, Directory: true}
	job.List = func() (logs []backup.Live, complete func() bool, err error) {
		all := d.all()
		for _, p := range all {
			if l, err := d.Partition(p.topic, p.partition); err == nil {
				logs = append(logs, savedLog{l, filepath.Base(p.path)})
			} else if !errors.Is(err, ErrNoPartition) {
				return nil, nil, err
			}
		}
		return logs, func() bool { return slices.Equal(all, d.all()) }, nil
	}
	return runBackup(ctx, job, target, d.opts.ReadOnly)
}

func runBackup(ctx context.Context, job backup.Job, target string, readOnly bool) (BackupResult, error) {
	if readOnly {
		return BackupResult{}, fmt.Errorf("backup to %s: %w: only the writer can make a consistent backup", target, ErrReadOnly)
	}
	m, copied, err := job.Run(ctx, target)
	if err != nil {
		return BackupResult{}, fmt.Errorf("backup to %s: %w", target, err)
	}
	res := backupResult(m)
	res.Copied = copied
	return res, nil
}

// savedLog implements backup.Live.
type savedLog struct {
	*Log
	path string // inside the backup
}

func (l savedLog) Locks() (segments, appends sync.Locker) { return &l.maintain, &l.append }
func (l savedLog) CheckPath() error                       { return l.files.CheckPath() }

func (l savedLog) Files() (files []backup.Source) {
	set := l.set()
	for s := range set.Ascending() {
		files = append(files, backup.Source{Path: path.Join(l.path, s.Name()), Size: s.End(), Sealed: s != set.Active})
	}
	return files
}

func (l savedLog) Cut() (backup.Cut, error) {
	if err := l.writableLocked(); errors.Is(err, ErrClosed) {
		return backup.Cut{}, backup.ErrChanged
	} else if err != nil {
		return backup.Cut{}, fmt.Errorf("%s: %w", l.files.Path, err)
	}
	at, state, base := l.Offsets(), l.files.StateNow(), l.set().Active.Base()
	state.LogStartOffset, state.RecoveryPoint, state.DurableEnd = at.Start, base, base
	state.Producers, state.Clean, state.Sequence = state.Producers || l.producers.any, nil, 0
	return backup.Cut{
		Log:           backup.Log{Path: l.path, Start: at.Start, End: at.End},
		HighWatermark: l.HighWatermark(), Segments: l.Files(), State: state,
	}, nil
}

// RestoreOptions are choices for Restore. nil means none.
type RestoreOptions struct {
	// FS holds both the backup and the target. Default: that of the operating system.
	FS FS
}

// Restore makes the log or log directory that the backup in from holds, at target. The
// target must be missing or empty. Restore checks every byte and rebuilds the indexes.
// It works in a directory beside the target and renames that at the end, so a failed
// restore leaves no partial log.
func Restore(ctx context.Context, from, target string, opts *RestoreOptions) (BackupResult, error) {
	var fsys FS = vfs.OS
	if opts != nil && opts.FS != nil {
		fsys = opts.FS
	}
	m, err := backup.Restore(ctx, fsys, from, target, finishRestored)
	if err != nil {
		return BackupResult{}, fmt.Errorf("restore %s to %s: %w", from, target, err)
	}
	res := backupResult(m)
	res.Copied = res.Bytes
	return res, nil
}

// finishRestored builds the indexes, and proves that each log opens with the right bounds.
func finishRestored(ctx context.Context, fsys FS, dir string, logs []backup.Log) error {
	for _, want := range logs {
		path := filepath.Join(dir, want.Path)
		if _, err := Reindex(ctx, path, ReindexOptions{FS: fsys}); err != nil {
			return err
		}
		l, err := Open(path, Options{FS: fsys, ProducerIDExpiration: noTimeLimit})
		if err != nil {
			return err
		}
		at := l.Offsets()
		if err := l.Close(); err != nil {
			return err
		}
		if at.Start != want.Start || at.End != want.End {
			return fmt.Errorf("%w: log %s holds [%d, %d), want [%d, %d)", ErrInvalidBackup, want.Path, at.Start, at.End, want.Start, want.End)
		}
	}
	return nil
}
