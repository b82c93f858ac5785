package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/vfs"
)

// Extract writes the files of the backup in dir to target, and checks each against its
// hash. It only reads dir, which may be on a read-only disk.
func Extract(ctx context.Context, fsys vfs.FS, dir, target string) (Manifest, error) {
	m, err := readManifest(fsys, dir)
	if err != nil {
		return m, err
	}
	c, made := newCopier(fsys), map[string]bool{target: true}
	for _, f := range m.Files {
		to := filepath.Join(target, f.Path)
		made[filepath.Dir(to)] = true
		if err := c.extract(ctx, f, filepath.Join(dir, objectsName, f.SHA256), to); err != nil {
			return m, fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	for dir := range made {
		err = errors.Join(err, fsys.SyncDir(dir))
	}
	return m, err
}

func (c copier) extract(ctx context.Context, f File, object, to string) error {
	in, err := c.fs.OpenFile(object, os.O_RDONLY, 0)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	defer in.Close()
	if err := c.fs.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	switch hash, err := c.copyTo(ctx, to, in, f.Size); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: %s is shorter than %d bytes", ErrInvalid, object, f.Size)
	case err != nil:
		return err
	case hash != f.SHA256:
		return fmt.Errorf("%w: %s does not match its checksum", ErrInvalid, object)
	}
	// Retention goes by this time if records have no timestamps.
	return c.fs.SetModTime(to, time.Unix(0, f.Modified))
}

// Restore extracts a backup beside target, lets finish complete the logs, and renames the result.
func Restore(ctx context.Context, fsys vfs.FS, from, target string,
	finish func(ctx context.Context, fsys vfs.FS, dir string, logs []Log) error) (m Manifest, err error) {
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
	if m, err = Extract(ctx, fsys, from, work); err == nil {
		err = finish(ctx, fsys, work, m.Logs)
	}
	if err == nil {
		err = fsys.Rename(work, target)
	}
	if err != nil {
		return m, errors.Join(err, vfs.RemoveTree(fsys, work))
	}
	return m, fsys.SyncDir(filepath.Dir(work))
}
