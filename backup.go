package seglog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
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
	run := backupRun{fs: l.opts.FS, source: l.files.Path, readOnly: l.opts.ReadOnly}
	run.list = func() ([]*Log, func() bool, error) {
		return []*Log{l}, func() bool { return true }, l.mayMaintain()
	}
	return run.to(ctx, target)
}

// Backup is Log.Backup for all partitions, which it opens. It shows them at the same
// moment, so committed offsets and transactions match the records. It fails if a partition
// cannot be opened.
func (d *Dir) Backup(ctx context.Context, target string) (BackupResult, error) {
	if err := d.begin(); err != nil {
		return BackupResult{}, fmt.Errorf("backup to %s: %w", target, err)
	}
	defer d.working.Done()
	run := backupRun{fs: d.opts.FS, source: d.path, readOnly: d.opts.ReadOnly, whole: true}
	run.list = func() (logs []*Log, complete func() bool, err error) {
		all := d.all()
		for _, p := range all {
			if l, err := d.Partition(p.topic, p.partition); err == nil {
				logs = append(logs, l)
			} else if !errors.Is(err, ErrNoPartition) {
				return nil, nil, err
			}
		}
		return logs, func() bool { return slices.Equal(all, d.all()) }, nil
	}
	return run.to(ctx, target)
}

// backupRun is one call of Backup.
type backupRun struct {
	fs              vfs.FS
	source          string
	whole, readOnly bool // whole: of a Dir
	// list returns the logs in a fixed order, and a test that there are still no others.
	list   func() (logs []*Log, complete func() bool, err error)
	writer *backup.Writer
}

func (b *backupRun) to(ctx context.Context, target string) (BackupResult, error) {
	var m backup.Manifest
	err := b.begin(target)
	if err == nil {
		for err = errStale; errors.Is(err, errStale); {
			m, err = b.attempt(ctx)
		}
		err = errors.Join(err, b.writer.Close())
	}
	if err != nil {
		return BackupResult{}, fmt.Errorf("backup to %s: %w", target, err)
	}
	res := backupResult(m)
	res.Copied = b.writer.Copied
	return res, nil
}

func (b *backupRun) begin(target string) error {
	if b.readOnly {
		return fmt.Errorf("%w: only the writer can make a consistent backup", ErrReadOnly)
	}
	target, err := vfs.Abs(b.fs, target)
	if err != nil {
		return err
	}
	if rel, err := filepath.Rel(b.source, target); err == nil && filepath.IsLocal(rel) {
		return &OptionError{Field: "target", Value: target, Want: "a directory outside of " + b.source}
	}
	if err = vfs.MakeDirectory(b.fs, target); err == nil {
		b.writer, err = backup.Begin(b.fs, b.source, target)
	}
	return err
}

// attempt returns errStale if a partition came, went or was closed before the cut.
func (b *backupRun) attempt(ctx context.Context) (m backup.Manifest, err error) {
	if err := b.prefetch(ctx); err != nil {
		return m, err
	}
	logs, complete, err := b.list()
	if err != nil {
		return m, err
	}
	for _, l := range logs {
		l.maintain.Lock() // keeps its segments in place
	}
	at := time.Now()
	cuts, err := b.cut(logs, complete)
	for i, l := range logs {
		if err == nil {
			err = errors.Join(b.writer.AddLog(ctx, cuts[i]), l.files.CheckPath())
		}
		l.maintain.Unlock()
	}
	if err == nil && b.whole {
		err = b.writer.AddDirectory(ctx, cuts)
	}
	if err != nil {
		return m, err
	}
	return b.writer.Commit(at)
}

// prefetch copies the sealed segments, the bulk of a backup, without any lock.
func (b *backupRun) prefetch(ctx context.Context) error {
	logs, _, err := b.list()
	for _, l := range logs {
		for _, s := range b.segments(l) {
			if err == nil && s.Sealed {
				err = b.writer.Prefetch(ctx, s)
			}
		}
	}
	return errors.Join(err, context.Cause(ctx))
}

// cut stops all appends for a moment and notes where the logs are. It does no I/O.
func (b *backupRun) cut(logs []*Log, complete func() bool) (cuts []backup.Cut, err error) {
	for _, l := range logs {
		l.append.Lock()
		defer l.append.Unlock()
		if err := l.writableLocked(); errors.Is(err, ErrClosed) {
			return nil, errStale
		} else if err != nil {
			return nil, fmt.Errorf("%s: %w", l.files.Path, err)
		}
		at, state, base := l.Offsets(), l.files.StateNow(), l.set().Active.Base()
		state.LogStartOffset, state.RecoveryPoint, state.DurableEnd = at.Start, base, base
		state.Producers, state.Clean, state.Sequence = state.Producers || l.producers.any, nil, 0
		cuts = append(cuts, backup.Cut{
			Log:           backup.Log{Path: b.pathOf(l), Start: at.Start, End: at.End},
			HighWatermark: l.HighWatermark(), Segments: b.segments(l), State: state,
		})
	}
	if !complete() {
		return nil, errStale
	}
	return cuts, nil
}

func (b *backupRun) pathOf(l *Log) string {
	if b.whole {
		return filepath.Base(l.files.Path)
	}
	return "."
}

func (b *backupRun) segments(l *Log) (files []backup.Source) {
	set := l.set()
	for s := range set.Ascending() {
		files = append(files, backup.Source{Path: path.Join(b.pathOf(l), s.Name()), Size: s.End(), Sealed: s != set.Active})
	}
	return files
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
	m, err := restore(ctx, fsys, from, target)
	if err != nil {
		return BackupResult{}, fmt.Errorf("restore %s to %s: %w", from, target, err)
	}
	res := backupResult(m)
	res.Copied = res.Bytes
	return res, nil
}

func restore(ctx context.Context, fsys FS, from, target string) (m backup.Manifest, err error) {
	if target, err = vfs.Abs(fsys, target); err != nil {
		return m, err
	}
	target = vfs.Resolve(fsys, target)
	entries, err := fsys.ReadDir(target)
	if len(entries) > 0 {
		return m, fmt.Errorf("%w: the target holds %q; restore to a new directory", fs.ErrExist, entries[0].Name())
	}
	if err == nil {
		err = fsys.Remove(target)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return m, err
	}
	work := filepath.Clean(target) + ".seglog-restoring"
	if err := errors.Join(vfs.RemoveTree(fsys, work), vfs.MakeDirectory(fsys, work)); err != nil {
		return m, err
	}
	if m, err = backup.Extract(ctx, fsys, from, work); err == nil {
		err = finishRestored(ctx, fsys, work, m.Logs)
	}
	if err == nil {
		err = fsys.Rename(work, target)
	}
	if err != nil {
		return m, errors.Join(err, vfs.RemoveTree(fsys, work))
	}
	return m, fsys.SyncDir(filepath.Dir(work))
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
