package app

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// OpenLog opens the log in dir read-only. It takes no lock and changes nothing, so a writer may be
// running. The caller closes the log.
func (a *App) OpenLog(dir string) (*seglog.Log, error) { return a.openLog(dir, a.ReadOptions(dir)) }

// OpenLogWithCache is OpenLog with the position cache that a program gets by default.
func (a *App) OpenLogWithCache(dir string) (*seglog.Log, error) {
	opts := a.ReadOptions(dir)
	opts.LookupBytes = 0
	return a.openLog(dir, opts)
}

func (a *App) openLog(dir string, opts seglog.Options) (*seglog.Log, error) {
	a.Verbosef("opening %s read-only", dir)
	info, err := a.FS.Stat(dir)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return nil, Hint(fmt.Errorf("%s is a file, not the directory of a log", dir), "logtool dump "+typed.ShellWord(dir))
	}
	a.WarnOfJournal(dir)
	a.CheckRemote(dir)
	log, err := seglog.Open(dir, opts)
	if errors.Is(err, logfiles.ErrEmptied) {
		return nil, Hint(err, "put the files back, or give up its records with "+logfiles.RepairCommand(dir))
	} else if errors.Is(err, seglog.ErrNotALog) {
		return nil, Hint(fmt.Errorf("%s: %w", dir, err), "pass the directory of one partition, which contains the .log files")
	}
	if err == nil {
		a.NoteLosses(dir, log)
	}
	return log, err
}

// ReadOptions returns the options with which OpenLog opens the log in dir.
func (a *App) ReadOptions(dir string) seglog.Options {
	return seglog.Options{FS: a.FS, ReadOnly: true, LookupBytes: -1, Remote: a.ReadRemote(dir)}
}

// ShowAsLog makes the open file at path appear in a.FS as a log with one segment. The App closes the file.
func (a *App) ShowAsLog(path string, file vfs.File, info fs.FileInfo, base int64) {
	a.Verbosef("reading %s as a segment with the base offset %d", path, base)
	a.FS = storefs.ShowAsLog(a.FS, path, file, info, base)
	abs, _ := vfs.Abs(a.FS, path) // without it, only a warning is not suppressed
	a.loneSegments[cmp.Or(abs, path)] = file
}

// IsLoneSegment reports whether ShowAsLog was called for the file with an absolute path.
func (a *App) IsLoneSegment(path string) bool { return a.loneSegments[path] != nil }

// Pin serves commands that open segment files by name. Until release is called, a.FS and OpenLog see
// the current segments of dir, even if a writer deletes or replaces them. If dir is not a log, Pin does
// nothing and the command's own open reports the error.
func (a *App) Pin(dir string) (release func()) {
	pinned, err := logfiles.Pin(a.FS, dir, 0, math.MaxInt64)
	if err != nil {
		return func() {}
	}
	before := a.FS
	a.FS = pinned
	a.WarnOfJournal(dir)
	return func() {
		a.FS = before
		pinned.Close()
	}
}

// WarnOfJournal warns if the segment files in dir may lack records, because those are only in a journal.
// Read-only commands show such records if they are given a directory and the journal is there.
func (a *App) WarnOfJournal(dir string) {
	entries, _ := a.FS.ReadDir(dir) // the command reports errors itself
	if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return journal.IsTag(e.Name()) }) {
		return
	}
	if _, appends, _ := logfiles.WithJournal(a.FS, dir); appends > 0 {
		a.WarnOnce("the segment files are incomplete, the newest records are only in the journal: run logtool replay %s", typed.ShellWord(logfiles.JournalDirectory(a.FS, dir)))
	} else {
		a.WarnOfMissingJournal(dir)
	}
}

// WarnOfMissingJournal warns if the log in dir was separated from its journal. Call it before a change,
// which removes the evidence.
func (a *App) WarnOfMissingJournal(dir string) {
	if logfiles.LacksJournal(a.FS, dir) {
		a.WarnOnce(journalMissing, filepath.Clean(dir))
	}
}

const journalMissing = "%s: the journal that it was using is not here: after a power cut, the newest records may be missing"

// OpenToWrite opens the log in dir for writing and reports on stderr what recovery did. It fails if
// recovery would truncate valid batches, unless opts allow that.
func (a *App) OpenToWrite(dir string, opts seglog.Options) (*seglog.Log, error) {
	a.Verbosef("opening %s for writing", dir)
	opts.FS, opts.Remote = a.FS, a.WriteRemote(dir)
	opts.Tiered = opts.Tiered && opts.Remote.Store != nil
	log, err := seglog.Open(dir, opts)
	if errors.Is(err, seglog.ErrCorrupt) {
		return nil, Hint(err, "logtool repair "+typed.ShellWord(dir)+" to see the possible repairs, or logtool verify "+typed.ShellWord(dir))
	}
	if err != nil {
		return nil, err
	}
	if err := a.ReportRecovery(dir, log); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return log, nil
}

// ReportRecovery prints what recovery found and changed when the log was opened for writing.
func (a *App) ReportRecovery(dir string, log *seglog.Log) error {
	s, err := log.Stats()
	if err != nil {
		return err
	}
	r := s.Recovery
	for _, c := range r.Cut {
		a.Warnf("%s: cut %s at position %d%s", filepath.Join(dir, c.File), Plural(c.Bytes, "byte", "bytes"), c.Position, reasonText(c.Reason))
	}
	ended := len(r.Cut) > 0
	for _, name := range r.SetAside {
		what := "a file that was set aside"
		f, ok := layout.CutOf(name)
		switch {
		case ok && f.Kind == layout.Log:
			what = "valid batches that were cut off"
		case ok && f.Kind.Segment():
			what = fmt.Sprintf("the %s of a segment that was cut off", f.Kind)
		case ok:
			what = fmt.Sprintf("a copy of the damaged %s", f.Kind)
		}
		ended = ended || f.Kind.Segment()
		a.Warnf("%s contains %s", filepath.Join(dir, name), what)
	}
	if ended {
		a.Warnf("%s: the log continues at offset %d", dir, s.End)
	}
	for _, damage := range r.Damaged {
		a.Incomplete("%s: not repaired: %v", dir, damage)
	}
	for _, m := range r.Missing {
		a.Incomplete("%s: %s", dir, logfiles.DescribeMissing(a.FS, dir, m))
	}
	if r.StateLost {
		a.Warnf("%s: the state file is lost: records that were deleted from the start of the log may reappear", dir)
	}
	if r.JournalMissing {
		a.WarnOnce(journalMissing, filepath.Clean(dir))
	}
	if r.Restarted {
		a.Warnf("%s: the log ended below its start, and continues at offset %d", dir, s.End)
	}
	for _, base := range r.Split {
		a.Warnf("%s: the segment at offset %d was split: it was too large for its indexes", dir, base)
	}
	for _, name := range r.Swapped {
		a.Verbosef("completed the swap of %s", filepath.Join(dir, name))
	}
	for _, name := range r.Removed {
		a.Verbosef("removed the leftover file %s", filepath.Join(dir, name))
	}
	return nil
}

// reasonText formats the reason for a truncation, with the first affected offset if it is known.
func reasonText(err error) string {
	var damage *seglog.CorruptionError
	switch {
	case err == nil:
		return ""
	case !errors.As(err, &damage):
		return ": " + err.Error()
	case damage.FirstOffset < 0:
		return ": " + damage.Err.Error()
	}
	return fmt.Sprintf(", from offset %d on: %v", damage.FirstOffset, damage.Err)
}

// OpenFile opens a regular file for reading and returns its current size. The caller closes it.
func (a *App) OpenFile(path string) (vfs.File, int64, error) {
	a.Verbosef("reading %s", path)
	f, err := a.FS.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = &fs.PathError{Op: "read", Path: path, Err: errors.New("not a regular file")}
	}
	if err != nil {
		f.Close()
		return nil, 0, err
	}
	return f, info.Size(), nil
}
