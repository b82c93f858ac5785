// Package lonesegment lets commands read a segment that was renamed, or copied out of its log.
package lonesegment

import (
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// checkLone reads a whole segment, because a log ends silently where its last segment stops making sense: a writer may
// be at work there. It returns a warning for such an end, and an error if a reader would omit valid batches.
func checkLone(path string, file io.ReaderAt, size, base int64) (warning string, err error) {
	var w segment.Walker
	var it record.Iterator
	defer it.Close()
	next, end := base, int64(0)
	inSnapshot := false
	for w.Reset(file, base, 0, size); w.Next(); {
		switch part := w.Part(); {
		case part.Kind == segment.Zeros && part.Position == end:
			end = size
		case part.Kind != segment.Whole:
		case part.Summary.BaseOffset < next || part.Summary.LastOffset-base > math.MaxInt32:
			return "", app.Hint(app.Damagef("%s is not one segment: the batch at position %d has the offset %d, and follows offset %d",
				path, part.Position, part.Summary.BaseOffset, next-1), "logtool dump --records "+typed.ShellWord(path))
		default:
			next, end = part.Summary.LastOffset+1, part.Position+part.Size
			if b, err := w.Batch(); err == nil && b.IsControl() && it.Reset(b) == nil && it.Next() {
				kind, _, _ := record.ParseControl(it.Record().Key)
				inSnapshot = kind == record.SnapshotHeader || (inSnapshot && kind != record.SnapshotFooter)
			}
		}
	}
	if end < size {
		warning = fmt.Sprintf("%s is truncated or damaged at its end: the records in its last %s are omitted", path, app.Plural(size-end, "byte", "bytes"))
	} else if inSnapshot {
		warning = path + " is an incomplete snapshot: it has no footer"
	}
	return warning, w.Err()
}

// ShowAsLogs makes each argument that is a lone segment appear in a.FS as a log with that one segment. `check` is
// false for a command that reports all damage itself.
func ShowAsLogs(a *app.App, args []string, check bool) error {
	paths := expandGlobs(a, args)
	isLive := func(path string) bool {
		f, ours := layout.ParseFile(filepath.Base(path))
		return ours && f.State == layout.Live
	}
	for _, path := range paths {
		if isLive(path) {
			continue
		}
		// A glob such as orders-0/* names one log, also with the leftovers in its directory.
		if ondisk.IsLogFile(path) && slices.ContainsFunc(paths, func(other string) bool { return isLive(other) && filepath.Dir(other) == filepath.Dir(path) }) {
			continue
		}
		if err := showAsLog(a, path, check); err != nil {
			return err
		}
	}
	return nil
}

// ShowSnapshotsAsLogs is ShowAsLogs for KRaft snapshots under their own names. For a command that does not call it,
// a snapshot stands for its log, like any other file there.
func ShowSnapshotsAsLogs(a *app.App, args []string) error {
	paths := expandGlobs(a, args)
	for _, path := range paths {
		f, _ := layout.ParseFile(filepath.Base(path))
		// A glob such as data/* names the partitions, and not the bootstrap snapshot among them.
		beside := func(other string) bool { return other != path && filepath.Dir(other) == filepath.Dir(path) }
		named := f.Kind == layout.KRaftCheckpoint || (f.Kind == layout.KRaftBootstrap && !slices.ContainsFunc(paths, beside))
		if !named {
			continue
		}
		if err := showAsLog(a, path, true); err != nil {
			return err
		}
	}
	return nil
}

func expandGlobs(a *app.App, args []string) (paths []string) {
	for _, arg := range args {
		if matches, _ := filepath.Glob(arg); len(matches) > 0 && !ondisk.Exists(a, arg) { // a malformed glob has no matches
			paths = append(paths, matches...)
		} else {
			paths = append(paths, arg)
		}
	}
	return paths
}

// showAsLog does nothing if the file cannot be read or has no batch. The command reports that.
func showAsLog(a *app.App, path string, check bool) error {
	info, err := a.FS.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	file, size, err := a.OpenFile(path)
	if err != nil {
		return nil
	}
	base, found := storefs.SegmentBase(path, file, size)
	if !found {
		file.Close()
		return nil
	}
	a.ShowAsLog(path, file, info, base)
	if !check {
		return nil
	}
	warning, err := checkLone(path, file, size, base)
	if warning != "" && err == nil {
		a.WarnOfArgument(warning)
	}
	return err
}

// WarnOfRenamed warns of the files in a log's directory that look like segments, but are no part of the log.
func WarnOfRenamed(a *app.App, dir string) {
	entries, _ := a.FS.ReadDir(dir) // the open reports the error
	for _, e := range entries {
		_, cut := layout.CutOf(e.Name())
		if _, named := storefs.BaseInName(e.Name()); named && strings.HasSuffix(e.Name(), layout.Log.Suffix()) && !cut && !ondisk.IsLogFile(e.Name()) {
			a.Warnf("%s is not read, because its name is not that of a segment; name the file to read it", filepath.Join(dir, e.Name()))
		}
	}
}
