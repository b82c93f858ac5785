package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/journal"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// BackupResult describes a backup that was made or restored.
type BackupResult struct {
	// Time is the moment that the backup shows.
	Time time.Time
	// Logs has the bounds of each log by the name of its directory, such as "orders-0".
	Logs map[string]Offsets
	// Bytes is the size of the backup. Copied is how much this call has written.
	Bytes, Copied int64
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
// replaces it in one step. After an error or a crash, target still holds a complete backup.
//
// Appends, reads and maintenance go on. The log must be open for writing.
func (l *Log) Backup(ctx context.Context, target string) (BackupResult, error) {
	return backupInto(ctx, target, l.opts.ReadOnly, backup.Config{FS: l.opts.FS, Source: l.files.Path}, logSource{l})
}

// Backup is Log.Backup for all partitions, which it opens. It shows them at the same
// moment, so committed offsets and transactions match the records. It fails if a partition
// cannot be opened. To back up continuously, or to S3, set DirOptions.Remote.
func (d *Dir) Backup(ctx context.Context, target string) (BackupResult, error) {
	if err := d.begin(); err != nil {
		return BackupResult{}, fmt.Errorf("backup to %s: %w", target, err)
	}
	defer d.working.Done()
	return backupInto(ctx, target, d.opts.ReadOnly, backup.Config{FS: d.opts.FS, Source: d.path, Directory: true}, newDirSource(d, false))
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
	store, err := remote.NewDirectory(cmp.Or(target, "."), c.FS)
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
	if err != nil {
		return BackupResult{}, err
	}
	return backupResult(s, w.Uploaded()), nil
}

// logSource implements backup.Live for one log.
type logSource struct{ *Log }

func (l logSource) Cut(bool) (m backup.Moment, err error) {
	if err := l.mayMaintain(); err != nil {
		return m, err
	}
	at, captures, err := captureAll([]*Log{l.Log}, false, nil)
	if err != nil {
		return m, err
	}
	meta, _ := checkpoint.ReadPartitionMetadata(l.opts.FS, filepath.Join(l.files.Path, layout.PartitionMetadataName)) // only names objects
	cut, err := captures[0].cut(".", meta.TopicID, false)
	return backup.Moment{Time: at, Cuts: []backup.Cut{cut}}, err
}

// BackupOptions are choices for BackupTo. The zero value is useful.
type BackupOptions struct {
	// Window is how long the earlier points in the store stay restorable. Default: 24 hours.
	Window time.Duration
	// Timeout is how long a request may stall, or keep failing. Default: 30 seconds.
	Timeout time.Duration
	// Progress, if not nil, gets the bytes that are uploaded. Calls do not overlap.
	Progress func(done, total int64)
	// FS holds the directory. Default: that of the operating system.
	FS FS
}

// BackupTo adds a closed log directory to the history in a store, as one point. The directory may
// be that of a stopped Kafka broker. BackupTo changes no file in it, and returns ErrLocked while it
// is in use. The store must be empty, or have earlier points of this directory.
//
// It uploads only what the store lacks, so a call that was interrupted continues where it was.
func BackupTo(ctx context.Context, dir string, store remote.Store, opts BackupOptions) (BackupResult, error) {
	res, err := backupTo(ctx, dir, store, opts)
	if err != nil {
		return res, fmt.Errorf("back up %s to %s: %w", dir, store, err)
	}
	return res, nil
}

func backupTo(ctx context.Context, dir string, store remote.Store, opts BackupOptions) (res BackupResult, err error) {
	if opts.Window < 0 {
		return res, &OptionError{Field: "Window", Value: opts.Window.String(), Want: "0 or above"}
	}
	d, err := OpenDir(dir, DirOptions{ReadOnly: true, FS: opts.FS})
	if err != nil {
		return res, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	fsys := d.opts.FS
	if err := refuseStoreInside(fsys, d.path, store, "store"); err != nil {
		return res, err
	}
	if _, err := fsys.Stat(d.file(layout.LockFileName)); err == nil { // without the file, nobody has had it open
		lock, err := fsys.Lock(d.file(layout.LockFileName), vfs.Shared)
		if errors.Is(err, ErrLocked) {
			return res, err
		} else if err == nil { // otherwise the file system is read-only
			defer lock.Close()
		}
	}
	if journal.Exists(fsys, d.path) {
		return res, errors.New(`its journal holds records that the logs may lack; open the directory once, or run "logtool replay"`)
	}
	if err := d.Refresh(); err != nil { // the lock came after the listing
		return res, err
	}
	if len(d.all()) == 0 && d.metadata == nil {
		return res, fmt.Errorf("%w: it holds no partition", ErrNotALog)
	}
	return backupOnce(ctx, backup.Config{
		Store: store, FS: fsys, Source: d.path, Directory: true, Mode: backup.OnceClosed,
		Window: cmp.Or(opts.Window, defaultRemoteWindow), Timeout: opts.Timeout, Progress: opts.Progress,
	}, newDirSource(d, false))
}
