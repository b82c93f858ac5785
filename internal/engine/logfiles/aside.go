package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/segment"
)

// SetAside retires a segment and renames its files to names that the log ignores.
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

// PutAside renames a file to a name that the log ignores.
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

// FreeName returns an unused name under which a file can be set aside.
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
