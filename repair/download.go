package repair

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/backup"
	"github.com/seglog/seglog/internal/crc32c"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
)

// storeTimeout is how long a download may make no progress.
const storeTimeout = 10 * time.Second

// useCopies replaces each segment that the plan would take records from by its tiered copy, if that copy is
// intact. It reports whether it has changed a file. A dry run only checks the copies, and corrects the report.
func (r *repairing) useCopies() (changed bool, err error) {
	list, err := tier.ReadList(r.log.FS, r.log.Path)
	if err != nil || list == nil {
		return false, nil // the findings have a damaged list
	}
	for i, base := range r.dir.Bases[:len(r.dir.Bases)-1] {
		name, next := layout.LogName(base), r.dir.Bases[i+1]
		inFile := func(d DamagedRange) bool { return d.File == name }
		atEnd := func(gap segment.OffsetRange) bool { return gap.First >= base && gap.Next <= next }
		if !slices.ContainsFunc(r.report.Removed, inFile) && !slices.ContainsFunc(r.report.Gaps, atEnd) {
			continue
		}
		copies := slices.Collect(list.Between(base, next))
		if len(copies) != 1 || copies[0].BaseOffset != base || copies[0].Next != next {
			continue
		}
		if r.opts.Remote == nil {
			r.report.InStore = append(r.report.InStore, name)
			continue
		}
		if err := r.download(copies[0]); errors.Is(err, errBadCopy) {
			continue
		} else if err != nil {
			return false, err
		}
		r.report.Downloaded = append(r.report.Downloaded, name)
		r.report.Removed, r.report.Gaps = slices.DeleteFunc(r.report.Removed, inFile), slices.DeleteFunc(r.report.Gaps, atEnd)
	}
	return r.opts.Apply && len(r.report.Downloaded) > 0, nil
}

var errBadCopy = errors.New("the tiered copy is lost or damaged")

// download checks the copy of a segment. Unless this is a dry run, it also replaces the segment's .log file.
func (r *repairing) download(s *tier.Segment) error {
	if !r.opts.Apply {
		return r.readCopy(s, nil)
	}
	fsys, path := r.log.FS, filepath.Join(r.log.Path, layout.LogName(s.BaseOffset))
	temporary := path + layout.CleanedSuffix // the next open removes such a file
	f, err := fsys.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if err = r.readCopy(s, f); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		_ = fsys.SetModTime(temporary, time.UnixMilli(s.Modified)) // it matters only for records without timestamps
		err = fsys.Rename(temporary, path)
	}
	if err != nil {
		_ = fsys.Remove(temporary)
		return err
	}
	return fsys.SyncDir(r.log.Path)
}

// readCopy writes the copy to f, unless f is nil.
func (r *repairing) readCopy(s *tier.Segment, f vfs.File) error {
	var size int64
	var sum uint32
	var written error
	buf := make([]byte, 256<<10)
	err := backup.NewReader(r.opts.Remote, storeTimeout).Read(r.ctx, s.Key+tier.LogSuffix, 0, s.Size, func(body io.Reader) error {
		for size, sum = 0, 0; written == nil; {
			n, err := body.Read(buf)
			if f != nil {
				_, written = vfs.WriteFull(f, buf[:n], size)
			}
			if size, sum = size+int64(n), crc32c.Update(sum, buf[:n]); err == io.EOF {
				break
			} else if err != nil {
				return err
			}
		}
		return nil
	})
	switch {
	case errors.Is(err, remote.ErrNotFound):
		return errBadCopy
	case err != nil || written != nil:
		return errors.Join(err, written)
	case size != s.Size || sum != s.LogCRC:
		return errBadCopy
	}
	return nil
}
