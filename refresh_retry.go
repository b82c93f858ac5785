package seglog

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/segmentset"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// A reader holds no lock, so the log can change under it. Files are gone then, and what is
// left can look like damage or a gap. After any error a reader asks retry whether that is so.

// errStale: the reader has noticed the change itself.
var errStale = errors.New("the log has changed meanwhile")

// maxRetries is how often a reader meets an error before it believes it, though the log keeps
// changing.
const maxRetries = 10

// attempt is what a read went by.
type attempt struct {
	set        *segmentset.Set
	generation int64
	retries    int
}

func (l *Log) newAttempt() attempt {
	v := l.view.Load()
	return attempt{set: v.set, generation: v.generation}
}

// retrying calls read until it works, or its error stands.
func (l *Log) retrying(read func() error) error {
	for a := l.newAttempt(); ; {
		err := read()
		if err == nil {
			return nil
		}
		if err := l.retry(&a, err); err != nil {
			return err
		}
	}
}

// retry returns nil if the read is to be tried again, and else the error to report. The caller
// holds no lock and no segment.
func (l *Log) retry(a *attempt, err error) error {
	var lost *unlistedError
	if errors.As(err, &lost) {
		err = l.listAborted(lost.s)
	}
	switch damaged := errors.Is(err, ErrCorrupt); {
	case errors.Is(err, errStale):
		err = nil
	case errors.Is(err, segment.ErrRetired):
		err = l.awaitOtherSet(a.set)
	case (damaged || errors.Is(err, ErrNoRecord)) && l.generation() != a.generation:
		err = nil
	case l.opts.ReadOnly && (damaged || fileWentAway(err)) && a.retries < maxRetries:
		err = l.refreshAfter(a, err)
	}
	v := l.view.Load()
	a.set, a.generation = v.set, v.generation
	return err
}

// fileWentAway reports whether err is about a file that another process has removed or cut.
func fileWentAway(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF)
}

// awaitOtherSet follows a retired segment in set. Whoever retires a segment has published a set
// without it, or holds the append lock until then.
func (l *Log) awaitOtherSet(set *segmentset.Set) error {
	if l.set() == set {
		l.append.Lock()
		defer l.append.Unlock()
		if l.set() == set {
			return cmp.Or(l.failureLocked(), ErrClosed)
		}
	}
	if l.closed() {
		return ErrClosed
	}
	return nil
}

// refreshAfter refreshes a read-only log whose files have changed. Otherwise cause stands.
func (l *Log) refreshAfter(a *attempt, cause error) error {
	var damage *CorruptionError
	concerns := int64(math.MaxInt64)
	if errors.As(cause, &damage) {
		concerns = damage.BaseOffset
	}
	if _, err := l.refreshIfChanged(concerns); err != nil {
		return errors.Join(cause, err)
	}
	if l.set() == a.set {
		return cause
	}
	if !errors.Is(cause, fs.ErrNotExist) { // a writer may remove segments all the time
		a.retries++
	}
	return nil
}

// fileSet is by what a log is known to have no other records than before, but for those
// that were appended. A log knows what it does itself. Of a read-only one that is in the
// hands of another process the files tell.
type fileSet struct {
	swaps, generation, start int64
	files                    []segmentFile // by name
}

type segmentFile struct {
	name string
	base int64
	info fs.FileInfo
	end  int64 // of its batches, or -1 if the log has not read it
}

func (l *Log) currentFileSet() (now fileSet, err error) {
	if l.opts.ReadOnly {
		now.files, err = l.segmentFiles()
	}
	now.swaps, now.generation, now.start = l.view.Load().swaps, l.generation(), l.logStart()
	return now, err
}

// same reports whether s is still as before. The last segment of before may have grown,
// and others been begun behind it; and what is cut off a sealed one may be room that was
// made ahead.
func (s *fileSet) same(before *fileSet) bool {
	if s.swaps != before.swaps || s.generation != before.generation || s.start != before.start || len(s.files) < len(before.files) {
		return false
	}
	for i, was := range before.files {
		is := s.files[i]
		if is.name != was.name || !vfs.SameFile(is.info, was.info) {
			return false
		}
		size, last := is.info.Size(), i+1 == len(before.files)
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

// segmentFiles are the log files of a directory, and those that are about to take the
// place of others.
func (l *Log) segmentFiles() ([]segmentFile, error) {
	found, err := l.files.List()
	if err != nil {
		return nil, err
	}
	var all []segmentFile
	for _, f := range append(found.Live, found.Swap...) {
		if !logfiles.IsLog(f) {
			continue
		}
		info, err := l.opts.FS.Stat(filepath.Join(l.files.Path, f.Name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was removed, or renamed, this moment
		}
		if err != nil {
			return nil, err
		}
		end := int64(-1)
		if s := l.set().Floor(f.Base); s != nil && s.Base() == f.Base {
			end = s.End()
		}
		all = append(all, segmentFile{f.Name, f.Base, info, end})
	}
	slices.SortFunc(all, func(a, b segmentFile) int { return cmp.Compare(a.name, b.name) })
	return all, nil
}

// refreshIfChanged refreshes a read-only log if its files are not those of the last look.
// Appends count as a change only if they can concern the segment with the given base offset.
func (l *Log) refreshIfChanged(concerns int64) (fileSet, error) {
	now, err := l.currentFileSet()
	if !l.opts.ReadOnly || err != nil {
		return now, err
	}
	if before := l.lastFileSet.Load(); before != nil && now.same(before) && !now.grewAt(concerns, before) {
		return now, nil
	}
	if err := l.Refresh(); err != nil {
		return now, err
	}
	now.generation, now.start = l.generation(), l.logStart()
	l.lastFileSet.Store(&now)
	return now, nil
}

// grewAt reports whether a segment at or below base is new or was written to. A truncation with
// appends after it looks like that.
func (s *fileSet) grewAt(base int64, before *fileSet) bool {
	for i := max(0, len(before.files)-1); i < len(s.files) && s.files[i].base <= base; i++ {
		if i == len(before.files) {
			return true
		}
		if is, was := s.files[i].info, before.files[i].info; is.Size() != was.Size() || !is.ModTime().Equal(was.ModTime()) {
			return true
		}
	}
	return false
}
