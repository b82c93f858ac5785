package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/deletions"
	"github.com/seglog/seglog/internal/files/layout"
)

// Root returns the log directory that contains the log, or "". The log must be locked.
func (d *Dir) Root() string {
	if roots := d.journalRoots(); len(roots) > 0 {
		return roots[0]
	}
	return ""
}

// HasCoordinators reports whether the log directory has a partition of a coordinator.
func (d *Dir) HasCoordinators() (bool, error) {
	if d.Root() == "" {
		return false, nil
	}
	entries, err := d.FS.ReadDir(d.Root())
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		name, err := layout.ParseDir(e.Name())
		return err == nil && brokermeta.IsInternal(name.Topic)
	}), err
}

// AddRewind stores a rewind of the log for the coordinators of its log directory.
func (d *Dir) AddRewind(r deletions.Rewind) error {
	r.Log = filepath.Base(d.Path)
	if d.Host != nil {
		return deletions.AddRewinds(d.FS, d.Root(), r)
	}
	lock, err := d.lockCheckpoints(d.Root()) // other processes may have other logs of the directory open
	if err != nil {
		return err
	}
	return errors.Join(deletions.AddRewinds(d.FS, d.Root(), r), lock.Close())
}
