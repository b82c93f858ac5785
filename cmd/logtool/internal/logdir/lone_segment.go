package logdir

import (
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/storefs"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/segment"
)

// This file lets commands read a segment that was renamed, or copied out of its log.

// checkLone reads a whole segment, because a log ends silently where its last segment stops making sense: a writer may
// be at work there. It returns a warning for such an end, and an error if a reader would omit valid batches.
func checkLone(path string, file io.ReaderAt, size, base int64) (warning string, err error) {
	var w segment.Walker
	next, end := base, int64(0)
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
		}
	}
	if end < size {
		warning = fmt.Sprintf("%s is truncated or damaged at its end: the records in its last %s are omitted", path, app.Plural(size-end, "byte", "bytes"))
	}
	return warning, w.Err()
}

// ShowAsLogs makes each argument that is a lone segment appear in a.FS as a log with that one segment. `check` is
// false for a command that reports all damage itself.
func ShowAsLogs(a *app.App, args []string, check bool) error {
	var paths []string
	for _, arg := range args {
		if matches, _ := filepath.Glob(arg); len(matches) > 0 && !exists(a, arg) { // a malformed glob has no matches
			paths = append(paths, matches...)
		} else {
			paths = append(paths, arg)
		}
	}
	isLive := func(path string) bool {
		f, ours := layout.ParseFile(filepath.Base(path))
		return ours && f.State == layout.Live
	}
	for _, path := range paths {
		info, err := a.FS.Stat(path)
		if err != nil || !info.Mode().IsRegular() || isLive(path) {
			continue
		}
		// A glob such as orders-0/* names one log, also with the leftovers in its directory.
		if IsLogFile(path) && slices.ContainsFunc(paths, func(other string) bool { return isLive(other) && filepath.Dir(other) == filepath.Dir(path) }) {
			continue
		}
		file, size, err := a.OpenFile(path)
		if err != nil {
			continue // the command reports that
		}
		base, found := storefs.SegmentBase(path, file, size)
		if !found {
			file.Close()
			continue
		}
		a.ShowAsLog(path, file, info, base)
		if !check {
			continue
		}
		if warning, err := checkLone(path, file, size, base); err != nil {
			return err
		} else if warning != "" {
			a.WarnOfArgument(warning)
		}
	}
	return nil
}

// WarnOfRenamed warns of the files in a log's directory that look like segments, but are no part of the log.
func WarnOfRenamed(a *app.App, dir string) {
	entries, _ := a.FS.ReadDir(dir) // the open reports the error
	for _, e := range entries {
		_, cut := layout.CutOf(e.Name())
		if _, named := storefs.BaseInName(e.Name()); named && strings.HasSuffix(e.Name(), layout.Log.Suffix()) && !cut && !IsLogFile(e.Name()) {
			a.Warnf("%s is not read, because its name is not that of a segment; name the file to read it", filepath.Join(dir, e.Name()))
		}
	}
}
