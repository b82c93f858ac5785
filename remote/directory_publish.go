package remote

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// This file has the conditional write of a Directory: of all files that compete for a name, one gets it.

// publish moves temp to name, or returns ErrExists.
func (d *Directory) publish(ctx context.Context, temp, name string) error {
	if !d.lacksLinks.Load() {
		err := d.publishByLink(temp, name)
		if !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
		d.lacksLinks.Store(true)
	}
	return d.publishByRename(ctx, temp, name)
}

// publishByLink lets the file system decide, and waits for no other process. The shared lock only excludes
// publishByRename, which releases before 0.6.0 use on every file system.
func (d *Directory) publishByLink(temp, name string) error {
	lock, err := d.lock(vfs.Shared)
	if err == nil {
		defer lock.Close()
		err = vfs.Link(d.fs, temp, name)
	} else if errors.Is(err, vfs.ErrLocked) {
		err = d.linkBesideRename(temp, name)
	}
	switch {
	case errors.Is(err, fs.ErrExist):
		return ErrExists
	case err == nil:
		_ = d.fs.Remove(temp) // if this fails, List shows the file and the clean-up removes it
	}
	return err
}

// linkBesideRename links while another process holds the lock. That process may be frozen just before a rename
// that would replace name. Removing its temporary file makes that rename fail.
func (d *Directory) linkBesideRename(temp, name string) error {
	own, err := d.fs.Stat(temp)
	if err != nil {
		return err
	}
	if err := vfs.Link(d.fs, temp, name); err != nil {
		return err
	}
	dir := filepath.Dir(name)
	entries, err := d.fs.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		rival := filepath.Join(dir, e.Name())
		if rival == temp || len(rival) != len(temp) || !strings.HasPrefix(rival, name+".") || !strings.HasSuffix(rival, layout.TempSuffix) {
			continue
		}
		if err := d.fs.Remove(rival); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	d.revalidate(dir)
	published, err := d.fs.Stat(name)
	if err == nil && !vfs.SameFile(own, published) { // the rename came before the removal
		return fs.ErrExist
	}
	return err
}

// lockAttempts bounds the wait for another process, which holds the lock only for a rename.
const lockAttempts = 100

// publishByRename is for a file system without hard links.
func (d *Directory) publishByRename(ctx context.Context, temp, name string) (err error) {
	d.publishing.Lock()
	defer d.publishing.Unlock()
	lock, err := d.lock(vfs.Exclusive)
	for attempt := 1; errors.Is(err, vfs.ErrLocked) && attempt < lockAttempts; attempt++ {
		if err := waiting.Sleep(ctx, time.Millisecond); err != nil {
			return err
		}
		lock, err = d.lock(vfs.Exclusive)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	d.revalidate(filepath.Dir(name))
	switch _, err := d.fs.Stat(name); {
	case err == nil:
		return ErrExists
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return d.fs.Rename(temp, name)
}

func (d *Directory) lock(mode vfs.LockMode) (io.Closer, error) {
	return d.fs.Lock(filepath.Join(d.path, layout.StoreLockName), mode)
}

// revalidate drops what the client of a network file system has cached about absent names in dir, or about dir
// itself. It reports whether a look-up in dir may now have another result.
func (d *Directory) revalidate(dir string) bool {
	if vfs.Revalidate(d.fs, dir) {
		return true
	}
	parent := filepath.Dir(dir)
	return parent != dir && d.revalidate(parent) && vfs.Revalidate(d.fs, dir)
}
