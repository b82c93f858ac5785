package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
)

// LowerLines lowers this log's entries in the named checkpoint files of its log directory to at most
// offset. A standalone log calls it during a truncation, as a Dir does. Otherwise the next broker
// would treat records appended after the truncation as durable and clean, and drop tombstones before
// the records they delete. Entries that are already lower are kept, and missing entries are not
// added; both cases only cost a broker extra time.
func (d *Dir) LowerLines(offset int64, names ...string) error {
	root := filepath.Dir(d.Path)
	dir, err := layout.ParseDir(filepath.Base(d.Path))
	if err != nil || !IsLogDirectory(d.FS, root) {
		return nil
	}
	for _, name := range names {
		path := filepath.Join(root, name)
		_, above, err := d.linesAbove(path, dir, offset)
		if err == nil && above {
			err = d.lowerLine(path, dir, offset)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// linesAbove reads a checkpoint, lowers the partition's entries to offset in memory, and reports
// whether any was higher. It uses the valid lines of a damaged file.
func (d *Dir) linesAbove(path string, dir layout.Dir, offset int64) (lines []checkpoint.OffsetEntry, above bool, err error) {
	lines, _, err = checkpoint.ReadOffsets(d.FS, path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, checkpoint.ErrCorrupt) {
		err = nil
	}
	for i := range lines {
		if e := &lines[i]; e.Topic == dir.Topic && e.Partition == dir.Partition && e.Offset > offset {
			e.Offset, above = offset, true
		}
	}
	return lines, above, err
}

// lowerLine rewrites a checkpoint under the checkpoint lock. The log directory's lock excludes a
// broker and a Dir, but not other standalone logs, because they share that lock.
func (d *Dir) lowerLine(path string, dir layout.Dir, offset int64) error {
	lock, err := checkpoint.Lock(d.FS, filepath.Dir(path))
	if err != nil {
		return err
	}
	lines, above, err := d.linesAbove(path, dir, offset)
	if err == nil && above {
		err = checkpoint.WriteOffsets(d.FS, path, lines)
	}
	return errors.Join(err, lock.Close())
}
