// Package plaindir lets segment.File and a Log take turns in a directory.
//
// A plain directory has segments, but none of the files in which a log or a broker describes them. A File writes
// only there. It locks its .log file and then calls Check, and a Log locks the directory and then calls Idle, so
// at least one of them notices the other. A compaction or a repair adds the files of a log, and Reclaim removes them again.
package plaindir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// ErrInterrupted is the error of Reclaim for a directory whose log was not closed.
var ErrInterrupted = errors.New("a compaction or a repair of the directory was interrupted")

// logFile returns the name of a file that shows that dir is not plain, or "".
func logFile(fsys vfs.FS, dir string) (string, error) {
	for _, name := range []string{layout.SeglogStateName, layout.SeglogStateCopyName, layout.ManifestName, layout.LeaderEpochCheckpointName} {
		if _, err := fsys.Stat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return name, err
		}
	}
	return "", nil
}

func checkUnlocked(fsys vfs.FS, path string) error {
	held, err := fsys.LockHeld(path)
	if held {
		return &vfs.LockError{Name: path}
	}
	return err
}

// Check returns an error unless dir is plain, and no Log has locked it.
func Check(fsys vfs.FS, dir string) error {
	locked := checkUnlocked(fsys, filepath.Join(dir, layout.LockFileName)) // first, because a Log may close meanwhile
	name, err := logFile(fsys, dir)
	if name != "" && err == nil {
		return fmt.Errorf("%s has %s, so it belongs to a log: write to it with seglog.Open", dir, name)
	}
	return cmp.Or(err, locked)
}

// Idle returns the number of segments in a plain directory, or 0 for any other. It returns a *vfs.LockError if
// a File is writing one of them.
func Idle(fsys vfs.FS, dir string) (segments int, err error) {
	if name, err := logFile(fsys, dir); name != "" {
		return 0, err
	}
	bases, err := Bases(fsys, dir)
	for _, base := range bases {
		// The open of the log reports a file that cannot be read.
		if err := checkUnlocked(fsys, filepath.Join(dir, layout.LogName(base))); errors.Is(err, vfs.ErrLocked) {
			return 0, err
		}
	}
	return len(bases), err
}

// Bases returns the base offsets of the segments in dir, in order.
func Bases(fsys vfs.FS, dir string) (bases []int64, err error) {
	entries, err := fsys.ReadDir(dir)
	for _, e := range entries {
		if f, _ := layout.ParseFile(e.Name()); f.Kind == layout.Log && f.State == layout.Live {
			bases = append(bases, f.Base)
		}
	}
	return bases, err
}

// Reclaim makes a directory plain again if it was opened only for compactions and repairs. It leaves any other alone. A
// File is about to append at the offset that `next` returns, to the segment `resumed`, or to a new one if that
// is -1. After a crash the directory is still a valid log, and Reclaim can be called again.
func Reclaim(fsys vfs.FS, dir string, resumed int64, next func() (int64, error)) (err error) {
	files := checkpoint.StateFiles{FS: fsys, Dir: dir}
	if state, _ := files.Read(); !state.SegmentFiles { // Check refuses a state that cannot be read
		return nil
	}
	lock, err := fsys.Lock(filepath.Join(dir, layout.LockFileName), vfs.Exclusive)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	state, err := files.Read()
	if err != nil || !state.SegmentFiles || state.Producers {
		return err
	}
	if state.Clean == nil {
		return ErrInterrupted
	}
	if offset, err := next(); err != nil {
		return err
	} else if end := state.Clean.EndOffset; offset != end {
		return fmt.Errorf("%s belongs to a log that continues at offset %d, not at %d", dir, end, offset)
	}
	state.Manifest = 0 // so the manifest does not count as lost
	if err := errors.Join(files.Write(state), files.Sync()); err != nil {
		return err
	}
	return removeLogFiles(fsys, dir, state.Clean.Segment, resumed)
}

// removeLogFiles removes what a compaction or a repair has added, including an empty last segment that is not resumed.
func removeLogFiles(fsys vfs.FS, dir string, last, resumed int64) error {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	derived := []string{layout.DurableEndName, layout.ManifestName, layout.LeaderEpochCheckpointName}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), layout.DeletedSuffix) && strings.HasPrefix(e.Name(), "seglog.") { // resume points
			derived = append(derived, e.Name())
		}
	}
	steps := [][]string{derived}
	info, err := fsys.Stat(filepath.Join(dir, layout.LogName(last)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil && info.Size() == 0 && last != resumed {
		// An index without its .log file would show a lost segment.
		steps = append(steps, []string{layout.OffsetIndexName(last), layout.TimeIndexName(last)}, []string{layout.LogName(last)})
	}
	for _, names := range append(steps, []string{layout.SeglogStateCopyName, layout.SeglogStateName, layout.LockFileName}) {
		for _, name := range names {
			if err := fsys.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
		if err := fsys.SyncDir(dir); err != nil {
			return err
		}
	}
	return nil
}
