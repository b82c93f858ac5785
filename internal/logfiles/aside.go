package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/segment"
)

// SetAside takes a segment out of the log and keeps its files under names that
// nobody looks at.
func (d *Dir) SetAside(s *segment.Segment) error {
	if err := s.Retire(); err != nil {
		return err
	}
	for _, path := range s.Paths() {
		if err := d.PutAside(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// PutAside keeps a file under a name that nobody looks at.
func (d *Dir) PutAside(path string) error {
	name, err := d.FreeName(filepath.Base(path))
	if err != nil {
		return err
	}
	if err := d.FS.Rename(path, filepath.Join(d.Path, name)); err != nil {
		return err
	}
	d.Findings.SetAside = append(d.Findings.SetAside, name)
	return nil
}

// FreeName is the name under which a file is put aside.
func (d *Dir) FreeName(name string) (string, error) {
	for n := 1; ; n++ {
		free := layout.AsideName(name, n)
		_, err := d.FS.Stat(filepath.Join(d.Path, free))
		if errors.Is(err, fs.ErrNotExist) {
			return free, nil
		}
		if err != nil {
			return "", err
		}
	}
}
