package logfiles

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
)

// LowerCheckpoints lowers the log's recovery point to filesEnd, and its entry in the cleaner checkpoint to offset. It
// must precede a truncation. Otherwise the next broker would treat the records that are appended afterwards as durable
// and clean, and drop tombstones before the records that they delete.
func (d *Dir) LowerCheckpoints(filesEnd, offset int64) error {
	if target := d.linkTarget(); target != nil {
		if err := target.LowerCheckpoints(filesEnd, offset); err != nil {
			return err
		}
	}
	if d.Host != nil {
		return d.Host.LowerEnd(filesEnd, offset)
	}
	return errors.Join(d.lowerLine(filesEnd, layout.RecoveryPointName), d.lowerLine(offset, layout.CleanerOffsetName))
}

// LowerCheckpointedStart lowers the log's entry in the checkpoint of log starts, after a truncation.
func (d *Dir) LowerCheckpointedStart(offset int64) error {
	if target := d.linkTarget(); target != nil {
		if err := target.LowerCheckpointedStart(offset); err != nil {
			return err
		}
	}
	if d.Host != nil {
		return d.Host.LowerStart(offset)
	}
	return d.lowerLine(offset, layout.LogStartName)
}

// lowerLine keeps an entry that is already lower, and adds no missing one. Both only cost a broker time.
func (d *Dir) lowerLine(offset int64, name string) error {
	return d.changeLines(func(old int64) int64 { return min(old, offset) }, name)
}

// RaiseRecoveryLine raises or adds this log's entry in the recovery point checkpoint of its log directory. A standalone log
// calls it after a clean close, as a Dir does, so that an older copy of the partition is not taken for it. A broker's
// checkpoint stays as it is.
func (d *Dir) RaiseRecoveryLine(end int64) error {
	return d.changeLines(func(old int64) int64 {
		if max(old, 0) >= end || d.InBrokersDirectory() {
			return old
		}
		return end
	}, layout.RecoveryPointName)
}

// noLine is the offset of a partition that has no entry in a checkpoint.
const noLine = -1

func (d *Dir) changeLines(change func(int64) int64, names ...string) error {
	root := filepath.Dir(d.Path)
	dir, err := layout.ParseDir(filepath.Base(d.Path))
	if err != nil || !IsLogDirectory(d.FS, root) {
		return nil
	}
	for _, name := range names {
		path := filepath.Join(root, name)
		_, changed, err := d.changedLines(path, dir, change)
		if err == nil && changed {
			err = d.rewriteLine(path, dir, change)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// changedLines reads a checkpoint, changes the partition's entries in memory, and reports
// whether any is different. It uses the valid lines of a damaged file.
func (d *Dir) changedLines(path string, dir layout.Dir, change func(int64) int64) (lines []checkpoint.OffsetEntry, changed bool, err error) {
	lines, _, err = checkpoint.ReadOffsets(d.FS, path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, checkpoint.ErrCorrupt) {
		err = nil
	}
	found := false
	for i := range lines {
		if e := &lines[i]; e.Topic == dir.Topic && e.Partition == dir.Partition {
			old := e.Offset
			e.Offset = change(old)
			found, changed = true, changed || e.Offset != old
		}
	}
	if !found {
		if offset := change(noLine); offset != noLine {
			lines, changed = append(lines, checkpoint.OffsetEntry{Topic: dir.Topic, Partition: dir.Partition, Offset: offset}), true
		}
	}
	return lines, changed, err
}

// rewriteLine rewrites a checkpoint under the checkpoint lock. The log directory's lock excludes a
// broker and a Dir, but not other standalone logs, because they share that lock.
func (d *Dir) rewriteLine(path string, dir layout.Dir, change func(int64) int64) error {
	lock, err := checkpoint.Lock(d.FS, filepath.Dir(path))
	if err != nil {
		return err
	}
	lines, changed, err := d.changedLines(path, dir, change)
	if err == nil && changed {
		err = checkpoint.WriteOffsets(d.FS, path, lines)
	}
	return errors.Join(err, lock.Close())
}
