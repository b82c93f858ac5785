package logfiles

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// LowerLines sees to it that the named checkpoints of the log directory that a log lies
// in, which was opened alone, say no more than offset of it. It is part of a truncation, as
// with a Dir: a broker that gets the directory next takes what was appended instead for
// durable and for clean otherwise, and drops tombstones before what they delete. Lines that
// say less stay, and none is added: that costs a broker time only.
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

// linesAbove reads a checkpoint with the lines of a partition lowered to offset, and
// reports whether there were any to lower. Of a damaged file the good lines count.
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

// lowerLine writes a checkpoint anew. Broker and Dir are kept out by the lock of the log
// directory, but other logs, which were opened alone, too, share that.
func (d *Dir) lowerLine(path string, dir layout.Dir, offset int64) error {
	lock, err := d.lockCheckpoints(filepath.Dir(path))
	if err != nil {
		return err
	}
	lines, above, err := d.linesAbove(path, dir, offset)
	if err == nil && above {
		err = checkpoint.WriteOffsets(d.FS, path, lines)
	}
	return errors.Join(err, lock.Close())
}

// lockCheckpoints waits for those who have the lock, which is as long as it takes to
// write a small file.
func (d *Dir) lockCheckpoints(root string) (io.Closer, error) {
	for began := time.Now(); ; {
		lock, err := d.FS.Lock(filepath.Join(root, layout.CheckpointLockName), vfs.Exclusive)
		if !errors.Is(err, vfs.ErrLocked) || time.Since(began) > 5*time.Second {
			return lock, err
		}
		time.Sleep(time.Millisecond)
	}
}
