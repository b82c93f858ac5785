package standby

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/resume"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// parallelFolders is how many folders are compared or settled at a time.
const parallelFolders = 8

// replica is the directory as a copy of the followed state. What it knows of the files is only in memory. The
// directory has seglog.restoring, so nothing opens it, and a new replica compares every byte with its checksum.
// Therefore files are changed in place, and are synced only when their folder is settled.
type replica struct {
	*Config
	fs       vfs.FS
	follower *backup.Follower
	history  string
	folders  map[string]*folder
	scrubbed scrubbing
}

// folder is the top directory, or one directly below it.
type folder struct {
	files map[string]*file
	// settled says that the folder is ready to be opened, and has not changed since; see settle.go.
	settled bool
	changed time.Time
	backlog int64 // about how many bytes settling the folder must read
	// active is the name of the log's last segment when it was last settled, if all segments have only grown since.
	active string
}

// file is a file that the store has, or that the open of its log has written.
type file struct {
	// have describes the start of the local file. Its bytes have matched their checksums.
	have []backup.Extent
	// size is that of the local file, or unknown.
	size     int64
	stamp    backup.Stamp // in the store
	modified time.Time    // of the local file when it was settled; zero if it has changed since
	indexed  bool         // it is a sealed segment with complete indexes
}

const unknown = -1

func newReplica(c *Config, f *backup.Follower) *replica {
	f.Changed["."] = true
	for dir := range f.Folders {
		f.Changed[dir] = true
	}
	return &replica{Config: c, fs: c.Restore.FS, follower: f, history: f.History, folders: map[string]*folder{}}
}

func (r *replica) path(elem ...string) string {
	return filepath.Join(r.Restore.Target, filepath.Join(elem...))
}

// distrust makes the next update compare all bytes of a folder, and drop its indexes.
func (r *replica) distrust(dir string) {
	delete(r.folders, dir)
	r.follower.Changed[dir] = true
}

// wanted returns the files that a folder must have. The result is nil if the folder must not exist.
func (r *replica) wanted(dir string) map[string]backup.File {
	stored, _ := r.follower.Local(dir)
	switch {
	case dir == "." && stored == nil:
		return map[string]backup.File{}
	case dir == ".":
		files := maps.Clone(stored.Files)
		maps.DeleteFunc(files, func(name string, _ backup.File) bool { return backup.IsLocal(name) })
		return files
	case stored == nil:
		return nil
	}
	return stored.Files
}

// update makes the changed folders equal to the followed state.
func (r *replica) update(ctx context.Context) error {
	for _, m := range r.follower.Moves {
		if d := r.folders[m.Dir]; d != nil && d.files[m.Name] != nil && slices.Equal(d.files[m.Name].have, m.From) {
			d.files[m.Name].have = m.To
		}
	}
	var dirs []string
	var wants []map[string]backup.File
	var isNew []bool
	for dir := range r.follower.Changed {
		want := r.wanted(dir)
		if dir != "." && backup.IsLocal(dir) {
			continue
		} else if want == nil {
			delete(r.folders, dir)
			if err := vfs.RemoveTree(r.fs, r.path(dir)); err != nil {
				return err
			}
			continue
		}
		dirs, wants, isNew = append(dirs, dir), append(wants, want), append(isNew, r.folders[dir] == nil)
		if r.folders[dir] == nil {
			r.folders[dir] = &folder{files: map[string]*file{}}
		}
	}
	parts := make([][]backup.Part, len(dirs))
	err := waiting.InParallel(ctx, parallelFolders, len(dirs), func(ctx context.Context, i int) (err error) {
		parts[i], err = r.prepare(ctx, dirs[i], wants[i], isNew[i])
		return err
	})
	if err != nil {
		for _, dir := range dirs {
			r.distrust(dir)
		}
		return err
	}
	if err := r.follower.Download(ctx, r.Restore, slices.Concat(parts...)); err != nil {
		return err
	}
	for i, dir := range dirs {
		for name, want := range wants[i] {
			f := r.folders[dir].files[name]
			f.have, f.size = want.Extents, want.Size
		}
	}
	clear(r.follower.Changed)
	return nil
}

// prepare removes what a folder must not have, and returns the parts that it lacks.
func (r *replica) prepare(ctx context.Context, dir string, want map[string]backup.File, isNew bool) (parts []backup.Part, err error) {
	d := r.folders[dir]
	if isNew || d.settled {
		if err := r.removeStrays(dir, want, isNew); err != nil {
			return nil, err
		}
	}
	d.settled = false
	if !isNew { // a new folder is settled at once
		d.changed = time.Now()
	}
	for name := range d.files {
		if _, ok := want[name]; !ok {
			delete(d.files, name)
			if err := errors.Join(r.removeIndexes(dir, name), vfs.RemoveIfExists(r.fs, r.path(dir, name))); err != nil {
				return nil, err
			}
		}
	}
	for name, stored := range want {
		if d.files[name] == nil {
			d.files[name] = &file{size: unknown}
			d.backlog += fileBacklog
		}
		missing, err := r.compare(ctx, dir, name, stored)
		if err != nil {
			return nil, err
		}
		for _, p := range missing {
			d.backlog += p.Size
		}
		parts = append(parts, missing...)
	}
	return parts, nil
}

// removeStrays removes the files that the store does not have. Unless the folder is new, it keeps those that
// let the next open of the log skip what the last one has read.
func (r *replica) removeStrays(dir string, want map[string]backup.File, isNew bool) error {
	if err := r.fs.MkdirAll(r.path(dir), 0o755); err != nil {
		return err
	}
	entries, err := r.fs.ReadDir(r.path(dir))
	for _, e := range entries {
		name := e.Name()
		parsed, _ := layout.ParseFile(name)
		_, wanted := want[name]
		switch {
		case err != nil:
			return err
		case wanted && !e.IsDir(), strings.HasSuffix(name, layout.CutSuffix):
		case dir == "." && (r.follower.Folders[name] != nil || backup.IsLocal(name)):
		case !isNew && (slices.Contains(indexKinds, parsed.Kind) || resume.IsFile(name) || name == layout.UntouchedName):
		case e.IsDir():
			err = vfs.RemoveTree(r.fs, r.path(dir, name))
		default:
			err = r.fs.Remove(r.path(dir, name))
		}
	}
	return err
}

var indexKinds = []layout.Kind{layout.OffsetIndex, layout.TimeIndex, layout.TxnIndex}

// removeIndexes removes the indexes of a file, if it is a segment.
func (r *replica) removeIndexes(dir, name string) (err error) {
	if parsed, _ := layout.ParseFile(name); parsed.Kind == layout.Log {
		for _, kind := range indexKinds {
			err = errors.Join(err, vfs.RemoveIfExists(r.fs, r.path(dir, layout.SegmentFileName(kind, parsed.Base, layout.Live))))
		}
	}
	return err
}

// compare gives a file no more than its stored size, and returns the parts that it lacks. Bytes that match
// their checksums are not downloaded again.
func (r *replica) compare(ctx context.Context, dir, name string, stored backup.File) (parts []backup.Part, err error) {
	f := r.folders[dir].files[name]
	same := commonPrefix(f.have, stored.Extents)
	if f.stamp != stored.Stamp {
		f.stamp, f.modified = stored.Stamp, time.Time{}
	}
	if same == len(stored.Extents) && f.size == stored.Size {
		return nil, nil
	}
	local, err := r.Restore.OpenFile(dir, name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, local.Close()) }()
	info, err := local.Stat()
	if err != nil {
		return nil, err
	}
	if f.size != unknown && f.size != info.Size() { // somebody else has changed it
		same = 0
	}
	var position int64
	for i, e := range stored.Extents {
		if position+e.Size > info.Size() || i >= same && !e.Matches(local, position) {
			parts = append(parts, backup.Part{Extent: e, Dir: dir, Name: name, Position: position})
		}
		if position += e.Size; i >= same && ctx.Err() != nil {
			return nil, waiting.Err(ctx)
		}
	}
	if len(parts) == 0 && info.Size() == stored.Size {
		return nil, nil
	}
	f.have, f.size, f.modified, f.indexed = stored.Extents[:same], unknown, time.Time{}, false
	if stored.Size >= info.Size() && parts[0].Position >= info.Size() {
		return parts, nil
	}
	// The file is not just extended. Resume points describe the segments before theirs too.
	if parsed, _ := layout.ParseFile(name); parsed.Kind == layout.Log {
		r.folders[dir].active = ""
		points := resume.Files{FS: r.fs, Dir: r.path(dir), CheckPath: func() error { return nil }}
		err = errors.Join(r.removeIndexes(dir, name), points.Forget())
	}
	return parts, errors.Join(err, local.Truncate(min(stored.Size, info.Size())))
}

// commonPrefix returns how many extents at the start of a and b are equal.
func commonPrefix(a, b []backup.Extent) (n int) {
	limit := min(len(a), len(b))
	if limit > 0 && &a[0] == &b[0] { // no element of a file's extents is ever overwritten
		return limit
	}
	for n < limit && a[n] == b[n] {
		n++
	}
	return n
}

// ignoreAbsent returns nil if err says that a file does not exist.
func ignoreAbsent(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
