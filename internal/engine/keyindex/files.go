package keyindex

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/seglog/seglog/internal/vfs"
)

const suffix = ".keyindex"

// IsFile reports whether a file in a log's directory belongs to its key index.
func IsFile(name string) bool {
	digits, ok := strings.CutSuffix(name, suffix)
	return ok && len(digits) == 20 && strings.Trim(digits, "0123456789") == ""
}

// load reads the runs on disk and removes the files that it cannot use.
func (x *Index) load() error {
	entries, err := x.fs.ReadDir(x.dir)
	if err != nil {
		return err
	}
	end := int64(0)
	for _, e := range entries {
		if !IsFile(e.Name()) {
			continue
		}
		r, err := x.loadRun(e.Name())
		if err != nil || r.name() != e.Name() || r.From < end {
			x.remove(e.Name())
			continue
		}
		x.runs, end = append(x.runs, r), r.To
	}
	x.loaded = true
	return nil
}

func (x *Index) loadRun(name string) (*run, error) {
	f, err := x.fs.OpenFile(filepath.Join(x.dir, name), os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return readRun(f)
}

// reopen makes r an open run, by loading its entries back into memory if r is sealed, and reports
// whether that succeeded. Reopening lets the last run keep growing; otherwise every restart would
// leave one more small file.
func (x *Index) reopen(r *run) bool {
	if r.open != nil {
		return true
	}
	t := x.readTable(r)
	if t == nil {
		return false
	}
	x.unmap(r)
	r.open, r.image = t, nil
	return true
}

// readTable returns the entries of a sealed run, or nil if they cannot be read.
func (x *Index) readTable(r *run) *table {
	t := new(table)
	buf := new(blockBuffer)
	for i := range r.blocks {
		entries, err := x.readBlock(r, i, buf)
		if err != nil {
			return nil
		}
		for j := range entries.len() {
			t.entries = append(t.entries, entries.at(j))
		}
	}
	return t
}

// save writes the sealed runs that exist only in memory. A run that cannot be written stays in memory
// until the next call. The files are not fsynced, because their checksums detect a torn write.
func (x *Index) save() {
	for _, r := range x.runs {
		if r.image == nil {
			continue
		}
		if !x.log.Writable() {
			return
		}
		f, err := x.fs.OpenFile(filepath.Join(x.dir, r.name()), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
		if err != nil {
			return
		}
		_, err = vfs.WriteFull(f, r.image, 0)
		if errors.Join(err, f.Close()) != nil {
			x.remove(r.name())
			return
		}
		r.image = nil
	}
}

// remove deletes an index file. It ignores errors, because the next load will reject the file again.
func (x *Index) remove(name string) {
	if x.log.Writable() {
		_ = x.fs.Remove(filepath.Join(x.dir, name))
	}
}
