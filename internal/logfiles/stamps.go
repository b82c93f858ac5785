package logfiles

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/internal/vfs"
)

// Stamps describe the log files at one moment, sorted by name. A reader compares two to learn
// what a writer in another process has done.
type Stamps []stamp

type stamp struct {
	name string
	base int64
	info fs.FileInfo
	end  int64 // of its batches, or -1 if the reader has not read it
}

// Stamps describes the log files, and those that are about to replace them. set has the
// segments that the reader knows.
func (d *Dir) Stamps(set *segmentset.Set) (Stamps, error) {
	found, err := d.List()
	if err != nil {
		return nil, err
	}
	var all Stamps
	for _, f := range append(found.Live, found.Swap...) {
		if !isLog(f) {
			continue
		}
		info, err := d.FS.Stat(filepath.Join(d.Path, f.Name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was removed, or renamed, this moment
		}
		if err != nil {
			return nil, err
		}
		end := int64(-1)
		if s := set.Floor(f.Base); s != nil && s.Base() == f.Base {
			end = s.End()
		}
		all = append(all, stamp{f.Name, f.Base, info, end})
	}
	slices.SortFunc(all, func(a, b stamp) int { return cmp.Compare(a.name, b.name) })
	return all, nil
}

// Extends reports whether the writer has only appended and rolled since before. A roll may
// shorten a file by the zeros after its last batch.
func (s Stamps) Extends(before Stamps) bool {
	if len(s) < len(before) {
		return false
	}
	for i, was := range before {
		is := s[i]
		if is.name != was.name || !vfs.SameFile(is.info, was.info) {
			return false
		}
		size, last := is.info.Size(), i+1 == len(before)
		switch {
		case size < was.info.Size():
			if is.end < 0 || size < is.end {
				return false
			}
		case !last && (size > was.info.Size() || !is.info.ModTime().Equal(was.info.ModTime())):
			return false
		}
	}
	return true
}

// GrewAt reports whether a segment at or below base is new or was written to. A truncation with
// appends after it looks like that.
func (s Stamps) GrewAt(base int64, before Stamps) bool {
	for i := max(0, len(before)-1); i < len(s) && s[i].base <= base; i++ {
		if i == len(before) {
			return true
		}
		if is, was := s[i].info, before[i].info; is.Size() != was.Size() || !is.ModTime().Equal(was.ModTime()) {
			return true
		}
	}
	return false
}
