package logfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/segment"
)

// Found is a reader's listing of the directory.
type Found struct {
	Segments
	Entries []fs.DirEntry
	// Exact is true if Entries and Segments show the same moment. Otherwise some entries may be gone.
	Exact     bool
	Leftovers []layout.File // files that the next writer will remove
}

// Find lists the segments for a reader while a writer may be running. The writer may be any release
// of seglog, or a broker. The result omits no segment below the last segment that it lists. The
// argument `known` holds the base offsets that the caller has seen before. If despiteDamage is set, a
// .swap log that cannot be read to its end is ignored.
//
// Find relies on the order of a swap: the writer renames the new log file to .swap, removes the old
// segments in ascending order, and then gives the new file the name of the first old segment. So a
// segment always has either its .log name or its .swap name. If neither name exists, the preceding
// segment's name refers either to a file that holds the missing segment's records, or to no file.
func (d *Dir) Find(known []int64, despiteDamage bool) (Found, error) {
	listing, err := vfs.List(d.FS, d.Path)
	if err != nil {
		return Found{}, err
	}
	found := Found{Entries: listing.Entries, Exact: listing.Exact}
	if listing.Exact {
		files := d.withoutOutdatedSwap(d.listOf(listing.Entries))
		v, err := decide(files, d.covered)
		if err != nil && despiteDamage && !errors.Is(err, fs.ErrNotExist) {
			v, err = Verdict{keep: files.Live, Remove: append(v.Remove, v.rename...)}, nil
		}
		if err != nil {
			err = fmt.Errorf("check files left by a crash: %w", err)
		} else {
			found.Segments, found.Leftovers = v.Segments(), v.Remove
			err = d.describe(&found.Segments)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return found, err
		}
	}
	found.Leftovers, found.Exact = nil, false
	bases, swapping := candidates(listing, known)
	found.Segments, err = d.probe(bases, swapping)
	if err == nil && len(found.Bases) == 0 && len(bases) > 0 { // every listed segment is gone
		err = &fs.PathError{Op: "list segments", Path: d.Path, Err: fs.ErrNotExist}
	}
	return found, err
}

// describe fills in s.Logs.
func (d *Dir) describe(s *Segments) (err error) {
	s.Logs = make(map[int64]fs.FileInfo, len(s.Bases))
	for _, base := range s.Bases {
		s.Logs[base], err = d.statLog(base, s.Suffix[base])
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *Dir) statLog(base int64, suffix string) (fs.FileInfo, error) {
	return d.FS.Stat(filepath.Join(d.Path, layout.LogName(base)+suffix))
}

// candidates returns the base offsets at which a segment may exist, and marks the offsets that have a
// .swap file. Any file of a segment counts, whatever its suffix. Trailing segments that were created
// while the directory was being listed are omitted, because the listing may have missed an earlier
// segment.
func candidates(listing vfs.Listing, known []int64) (bases []int64, swapping map[int64]bool) {
	bases, swapping = slices.Clone(known), map[int64]bool{}
	last := slices.Max(append(bases, -1))
	for _, e := range listing.Entries {
		if f, ok := layout.ParseFile(e.Name()); ok && f.Kind.Segment() && f.Kind != layout.Snapshot {
			bases = append(bases, f.Base)
			swapping[f.Base] = swapping[f.Base] || f.State == layout.Swap
			if !listing.Late[f.Name] {
				last = max(last, f.Base)
			}
		}
	}
	slices.Sort(bases)
	return slices.DeleteFunc(slices.Compact(bases), func(base int64) bool { return base > last }), swapping
}

// probe stats each segment by name, in ascending order.
func (d *Dir) probe(bases []int64, swapping map[int64]bool) (Segments, error) {
	s, covered := Segments{Suffix: map[int64]string{}, Logs: map[int64]fs.FileInfo{}}, int64(0)
	for _, base := range bases {
		if base < covered {
			continue
		}
		// A concurrent swap can move the segment from the .log name to the .swap name and back, so
		// each name is tried more than once.
		names := []string{layout.SwapSuffix, "", layout.SwapSuffix, "", layout.SwapSuffix, ""}
		if !swapping[base] {
			names = names[1:]
		}
		for _, suffix := range names {
			info, err := d.statLog(base, suffix)
			if err == nil && suffix != "" {
				_, covered, err = d.covered([]layout.File{{Kind: layout.Log, Base: base}})
			}
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, segment.ErrCorrupt) || err == nil && !info.Mode().IsRegular() {
				continue
			}
			if err != nil {
				return s, err
			}
			s.Bases, s.Suffix[base], s.Logs[base] = append(s.Bases, base), suffix, info
			break
		}
	}
	return s, nil
}

// Outdated reports whether the segment that a reader opened as the last segment has been sealed and
// rewritten since the listing. Such a segment may end below offsets that the reader has already seen.
func (d *Dir) Outdated(last *segment.Segment) (bool, error) {
	info, err := d.FS.Stat(last.LogPath())
	if err != nil || !segment.Rewritten(info) {
		return false, err
	}
	now, err := d.Find([]int64{last.Base()}, true)
	i, listed := slices.BinarySearch(now.Bases, last.Base())
	return !listed || i+1 < len(now.Bases) && now.Bases[i+1] != last.NextOffset(), err
}

// maxAttempts bounds Retry when the directory keeps changing but the error has another cause.
const maxAttempts = 1000

// Retry calls the function `read` until it returns false. `read` should return true if a file has
// disappeared. Only a concurrent writer justifies a retry, so Retry gives up once the directory has
// been unchanged for ten attempts.
func (d *Dir) Retry(read func() (again bool)) {
	var before fs.FileInfo
	for n, quiet := 0, 0; read() && n < maxAttempts && quiet < 10; n++ {
		now, err := d.FS.Stat(d.Path)
		if err != nil {
			return
		}
		if quiet++; before != nil && !before.ModTime().Equal(now.ModTime()) {
			quiet = 0
		}
		before = now
	}
}
