package logfiles

import (
	"errors"
	"io/fs"

	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/vfs"
)

// Stamps describe the log files at one moment, by base offset. A reader compares two Stamps values to
// learn what a writer in another process has done.
type Stamps []stamp

type stamp struct {
	suffix string
	base   int64
	info   fs.FileInfo
	end    int64 // end position of the file's batches, or -1 if the reader has not read the file
}

// Stamps returns the current stamps of the log files. The argument `set` holds the segments that the
// reader already knows.
func (d *Dir) Stamps(set *segmentset.Set) (all Stamps, err error) {
	var found Found
	d.Retry(func() bool {
		found, err = d.Find(set.Bases(), true)
		return errors.Is(err, fs.ErrNotExist)
	})
	if err != nil {
		return nil, err
	}
	for _, base := range found.Bases {
		end := int64(-1)
		if s := set.Floor(base); s != nil && s.Base() == base {
			end = s.End()
		}
		all = append(all, stamp{found.Suffix[base], base, found.Logs[base], end})
	}
	return all, nil
}

// SealedAbove reports whether a sealed segment may have offsets at or above offset.
func (s Stamps) SealedAbove(offset int64) bool { return len(s) > 0 && s[len(s)-1].base > offset }

// Extends reports whether the writer has only appended and rolled since the stamps in `before` were
// taken. A file may still have shrunk, because a roll trims the zeros after the last batch.
func (s Stamps) Extends(before Stamps) bool {
	if len(s) < len(before) {
		return false
	}
	for i, was := range before {
		is := s[i]
		if is.base != was.base || is.suffix != was.suffix || !vfs.SameFile(is.info, was.info) {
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

// GrewAt reports whether a segment with a base offset <= base was created or written to since the
// stamps in `before` were taken. A truncation followed by appends has that effect.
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
