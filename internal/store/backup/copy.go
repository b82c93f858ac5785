package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sort"
	"time"

	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/remote"
)

// Copy is the store's copy of one folder, as of the newest point. It is meant for the directory that has
// written that point.
type Copy struct {
	tier.Origin
	Folder
}

// HasRecords reports whether c, which may be nil, is a log that was appended to.
func (c *Copy) HasRecords() bool { return c != nil && c.Log != nil && c.Log.End > 0 }

// copyOf returns the copy of the folder dir, or nil if s has no such folder. It also returns nil if the
// directory was restored to an earlier point and has not shipped since. In that case, s describes files that
// the directory has abandoned.
func (s *State) copyOf(dir string, store remote.Store) *Copy {
	f := s.Folders[dir]
	if f == nil || s.Claim.Earlier {
		return nil
	}
	return &Copy{tier.Origin{History: s.History, Store: store.String()}, Folder{f.Log, maps.Clone(f.Files), f.Remote}}
}

// Copy returns the store's copy of a folder, or nil. It makes no request to the store, and does not wait for
// a running request. The result `known` is false before the claim.
func (w *Writer) Copy(dir string) (_ *Copy, known bool) {
	w.stateMu.Lock()
	defer w.stateMu.Unlock()
	if w.state == nil {
		return nil, false
	}
	return w.state.copyOf(dir, w.Store), true
}

// Logs returns the paths of the logs for which Copy does not return nil.
func (w *Writer) Logs() (dirs []string) {
	w.stateMu.Lock()
	defer w.stateMu.Unlock()
	if w.state == nil || w.state.Claim.Earlier {
		return nil
	}
	for dir, f := range w.state.Folders {
		if f.Log != nil {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// FindCopy is like Writer.Copy, for a process that has no claim. `path` is either the directory of one log
// or a log directory. FindCopy returns nil unless the store's current writer is that directory or its parent.
func (r Reader) FindCopy(ctx context.Context, fsys vfs.FS, path string) (*Copy, error) {
	// The directory may claim the store during this call, which replaces its tie. The state that is read then
	// matches either the tie from before the call, or the one from after it.
	folders, before := map[string]string{path: ".", filepath.Dir(path): filepath.Base(path)}, map[string]ties{}
	for root := range folders {
		before[root], _ = readTies(fsys, root) // a damaged seglog.remote counts as empty
	}
	h, err := r.c.listHistory(ctx)
	if err != nil {
		return nil, err
	}
	s, err := h.state(ctx, time.Time{})
	if isDamage(err) {
		s, err = h.salvage(ctx)
	}
	if err != nil {
		return nil, err
	}
	for root, dir := range folders {
		after, _ := readTies(fsys, root)
		if before[root].continues(s) || after.continues(s) {
			return s.copyOf(dir, r.c.store), nil
		}
		if s.History == "" && slices.Contains(ShippedTo(fsys, root), r.c.store.String()) {
			return nil, errors.New("the store is empty, although this directory has shipped to it; mount it")
		}
		if c := s.copyOf(dir, r.c.store); s.Claim.Owner == "" && c != nil && c.Log != nil && isBackupOf(fsys, path, c.Log) {
			return c, nil
		}
	}
	return nil, nil
}

// isBackupOf reports whether a one-time backup was made of the log at path, and has no record that a compaction
// or a repair has removed since.
func isBackupOf(fsys vfs.FS, path string, stored *Log) bool {
	f := manifest.File{FS: fsys, Path: filepath.Join(path, layout.ManifestName)}
	if f.Read(0) != nil || f.Manifest().ID == 0 || f.Manifest().ID != stored.Manifest {
		return false
	}
	_, changed := f.Manifest().Explain(stored.Point(), manifest.Range{Next: math.MaxInt64})
	return !changed
}

// Ping returns an error unless the store answers.
func (r Reader) Ping(ctx context.Context) error {
	_, err := r.c.listHistory(ctx)
	return err
}

// TieredFile describes the .log object of a tiered segment as a file.
func TieredFile(s *tier.Segment) File {
	objects := objectsOf(s)
	return File{Stamp{Modified: time.UnixMilli(s.Modified).UnixNano()}, s.Size, objects[:1]}
}

// Open opens a stored file for reading. A read returns a *DamageError if an extent is lost or damaged.
//
// An extent that covers a whole object may be too large for one request. The checksum of such an extent is
// verified only if the extent is read sequentially from its start. The read that reaches the extent's end
// then reports a mismatch.
func (r Reader) Open(ctx context.Context, name string, f File) vfs.File {
	ends := make([]int64, len(f.Extents))
	var size int64
	for i, e := range f.Extents {
		size += e.Size
		ends[i] = size
	}
	var sum *extentSum // the checksum of the large extent being read, up to the file position `summed`
	var summed int64
	load := func(position int64) (int64, []byte, error) {
		i := sort.Search(len(ends), func(i int) bool { return ends[i] > position })
		if i == len(ends) {
			return position, nil, nil
		}
		e := f.Extents[i]
		from := ends[i] - e.Size
		if e.Size <= maxExtent {
			j := i + 1
			for j < len(ends) && ends[j]-from <= maxFetch && f.Extents[j].Size <= maxExtent {
				j++
			}
			data, err := r.ReadExtents(ctx, f.Extents[i:j], func(string, int64, int64) {})
			return from, data, err
		}
		length := min(maxFetch, ends[i]-position)
		data, err := r.c.readAll(ctx, e.Object, e.At+position-from, length)
		if err != nil {
			return 0, nil, err
		} else if int64(len(data)) != length {
			return 0, nil, &DamageError{e.Object, fmt.Errorf("it ends before position %d", e.At+e.Size)}
		}
		if position == from {
			sum, summed = e.newSum(), from
		}
		if position == summed {
			sum.add(data)
			if summed += length; summed == ends[i] && !sum.matches() {
				return 0, nil, &DamageError{e.Object, errors.New("it does not match its checksum")}
			}
		}
		return position, data, nil
	}
	return vfs.ReadOnlyFile(name, size, time.Unix(0, f.Modified), &tier.Window{Load: load})
}

// Matches reports whether the bytes at `position` in the local file f match the extent's checksum.
func (e Extent) Matches(f vfs.File, position int64) bool { return hasExtent(f, position, e) }
