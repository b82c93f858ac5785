package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

const (
	// parallelFolders is how many folders are compared or settled at a time.
	parallelFolders = 8
	// From manyFolders on, up to sharingFolders are settled at a time, and share their fsyncs. Each gets
	// filesPerFolder of the process's descriptors.
	manyFolders, sharingFolders, filesPerFolder = 32, 128, 32
)

// replica is the directory as a copy of the followed state. The directory has seglog.restoring, so nothing opens it
// for writing, and a new replica compares every byte with its checksum. Therefore appended bytes are synced only
// when their folder is settled, or for a truncation (see rewinds.go). Between two updates, each log is as a killed writer would leave it.
type replica struct {
	*Config
	fs       vfs.FS
	follower *backup.Follower
	position backup.Position // as recorded in the directory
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
	// settledEarly is when the folder was last settled after a short idle time.
	settledEarly time.Time

	// log and remote are as in the store. state is what describe has written, or nil if the log was opened since.
	log    *backup.Log
	remote []*tier.Segment
	state  *checkpoint.State
}

// file is a file that the store has, or that the open of its log has written.
type file struct {
	// have describes the start of the local file. Its bytes have matched their checksums.
	have []backup.Extent
	// stored is the store's version. It differs from `have` if the open of the log has replaced the file.
	stored []backup.Extent
	// size is that of the local file, or unknown.
	size     int64
	stamp    backup.Stamp // in the store
	modified time.Time    // of the local file when it was settled; zero if it has changed since
	indexed  bool         // it is a sealed segment with complete indexes
}

const unknown = -1

func (f *file) equals(stored backup.File) bool {
	return f.size == stored.Size && commonPrefix(f.have, stored.Extents) == len(stored.Extents)
}

func newReplica(c *Config, f *backup.Follower, at backup.Position) *replica {
	f.Changed["."] = true
	for dir := range f.Folders {
		f.Changed[dir] = true
	}
	return &replica{Config: c, fs: c.Restore.FS, follower: f, position: at, folders: map[string]*folder{}}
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

// update makes the changed folders equal to the followed state, unless the copy has more than that.
func (r *replica) update(ctx context.Context) error {
	if err := r.Restore.CheckPosition(r.follower.State, r.position); err != nil {
		return err
	}
	changes := r.changes()
	before := r.position
	next := r.follower.Position(backup.Copied)
	if len(changes) > 0 || next.Term != before.Term {
		r.position = r.follower.Position(backup.Updating)
		if before.Stage == backup.Filling {
			r.position.Stage = backup.Filling
		}
		if err := r.position.Save(r.fs, r.Restore.Target); err != nil {
			return r.abandon(changes, before, err)
		}
	}
	if err := r.download(ctx, changes); err != nil {
		return r.abandon(changes, before, err)
	}
	if err := r.finishInOrder(changes); err != nil {
		return err
	}
	clear(r.follower.Changed)
	if r.position.Stage == backup.Copied || next.Time.IsZero() {
		return nil
	}
	if err := next.Write(r.fs, r.Restore.Target); err != nil {
		return err
	}
	r.position = next
	return nil
}

// changes returns a change for each folder that may differ from the followed state.
func (r *replica) changes() (all []*change) {
	for _, m := range r.follower.Moves {
		if d := r.folders[m.Dir]; d != nil && d.files[m.Name] != nil && slices.Equal(d.files[m.Name].have, m.From) {
			d.files[m.Name].have = m.To
		}
	}
	for dir := range r.follower.Changed {
		if dir != "." && r.follower.Folders[dir] == nil {
			delete(r.folders, dir)
			r.follower.Changed["."] = true // its change removes the folder
		}
	}
	for dir := range r.follower.Changed {
		want := r.wanted(dir)
		if want == nil || dir != "." && backup.IsLocal(dir) || r.staysSettled(dir) {
			continue
		}
		isNew := r.folders[dir] == nil
		if isNew {
			r.folders[dir] = &folder{files: map[string]*file{}}
		}
		all = append(all, &change{replica: r, folder: r.folders[dir], dir: dir, want: want, isNew: isNew})
	}
	return all
}

// staysSettled reports whether the writer has only closed a settled log, or has moved its bytes in the store.
// A close writes the state of the producers, which the copy has from its own close.
func (r *replica) staysSettled(dir string) bool {
	d := r.folders[dir]
	stored, _ := r.follower.Local(dir)
	if d == nil || !d.settled || d.log == nil || stored.Log == nil || *d.log != *stored.Log ||
		!slices.Equal(d.remote, stored.Remote) {
		return false
	}
	ofClose := func(name string) bool {
		return name == producerstate.RecentName || name == layout.SnapshotName(d.log.End)
	}
	sameBytes := func(a, b backup.Extent) bool { return a.Size == b.Size && a.CRC == b.CRC }
	for name, f := range d.files {
		if _, ok := stored.Files[name]; !ok && (isSegment(name) || f.stored != nil && !isSnapshot(name)) {
			return false
		}
	}
	for name, want := range stored.Files {
		switch f := d.files[name]; {
		case f == nil:
			return false
		case !isSegment(name):
			if !ofClose(name) && !slices.EqualFunc(f.stored, want.Extents, sameBytes) {
				return false
			}
		case !f.equals(want):
			return false
		case f.stamp != want.Stamp:
			if _, err := r.check(dir, name, 0, 0); err != nil { // the new time would hide a change
				r.noteDamage(place{dir: dir, name: name}, err)
				return false
			}
			f.stamp, f.modified = want.Stamp, time.Time{}
			if r.noteSettled(dir, name, f, d.log) != nil {
				return false
			}
		}
	}
	return true
}

func isSegment(name string) bool {
	parsed, _ := layout.ParseFile(name)
	return parsed.Kind == layout.Log
}

func isSnapshot(name string) bool {
	parsed, _ := layout.ParseFile(name)
	return parsed.Kind == layout.Snapshot
}

func (r *replica) download(ctx context.Context, changes []*change) error {
	err := waiting.InParallel(ctx, parallelFolders, len(changes), func(ctx context.Context, i int) error {
		return changes[i].plan(ctx)
	})
	if err != nil {
		for _, c := range changes {
			r.distrust(c.dir)
		}
		return err
	}
	var parts []backup.Part
	for _, c := range changes {
		parts = append(parts, c.parts...)
	}
	return r.follower.Download(ctx, r.Restore, parts)
}

// abandon ends changes whose download has failed, and returns the cause. It brings the copy back to the position
// `before`. A first copy keeps what it has, and on a full disk the removals go first.
func (r *replica) abandon(changes []*change, before backup.Position, cause error) error {
	undone := before.Stage != backup.Filling && !vfs.IsNoSpace(cause)
	for _, c := range changes {
		var err error
		if before.Stage != backup.Filling {
			err = c.undo()
		}
		if vfs.IsNoSpace(cause) {
			err = errors.Join(err, c.removeUnwanted())
			c.settled = false
		}
		undone = undone && err == nil
		if err != nil || c.isNew {
			r.distrust(c.dir)
		}
	}
	if undone && before.Write(r.fs, r.Restore.Target) == nil {
		r.position = before
	}
	return cause
}

// forEach works on folders concurrently. It distrusts those that fail, and returns the first error.
func (r *replica) forEach(dirs []string, do func(i int) error) (first error) {
	workers := parallelFolders
	var group *vfs.SyncGroup
	if len(dirs) >= manyFolders {
		group = vfs.NewSyncGroup(r.fs, r.Restore.Target)
	}
	defer group.Close()
	if group != nil {
		workers = max(workers, min(sharingFolders, vfs.FileLimit()/filesPerFolder))
	}
	group.AddWorkers(min(workers, len(dirs)))
	errs := make([]error, len(dirs))
	var done atomic.Int64
	waiting.ForEach(workers, len(dirs), func(i int) {
		defer group.Share(r.path(dirs[i]))()
		errs[i] = do(i)
		if len(dirs)-int(done.Add(1)) < workers {
			group.AddWorkers(-1)
		}
	})
	for i, err := range errs {
		if err != nil {
			r.distrust(dirs[i])
			first = cmp.Or(first, fmt.Errorf("the copy of %s: %w", dirs[i], err))
		}
	}
	return first
}

// describe writes the files of a log that the store has only as values, so that the log can be read without the store.
func (r *replica) describe(dir string) error {
	d := r.folders[dir]
	stored, list := r.follower.Local(dir)
	if stored == nil || stored.Log == nil {
		return nil
	}
	if d.state == nil || d.log.Start != stored.Log.Start || !slices.Equal(d.remote, stored.Remote) {
		var err error
		if list != nil {
			err = tier.WriteList(r.fs, r.path(dir), list)
		} else {
			err = vfs.RemoveIfExists(r.fs, r.path(dir, layout.TiersName))
		}
		if err != nil {
			return err
		}
	}
	sameLineage := d.log != nil && d.log.Manifest == stored.Log.Manifest && d.log.Lineage == stored.Log.Lineage
	d.log, d.remote = stored.Log, stored.Remote
	if state := d.toRecover(*stored.Log).State(); d.state == nil || *d.state != state {
		d.state = &state
		if err := writeState(r.fs, r.path(dir), state); err != nil {
			return err
		}
	}
	if sameLineage { // the copy's own manifest has it, and saves reading the segments
		return nil
	}
	return stored.Log.ForCopy().Write(r.fs, r.path(dir, layout.ManifestName))
}

func writeState(fsys vfs.FS, log string, state checkpoint.State) error {
	return vfs.WriteCopiesAtomic(fsys, checkpoint.AppendState(nil, state),
		filepath.Join(log, layout.SeglogStateName), filepath.Join(log, layout.SeglogStateCopyName))
}

func (r *replica) edit(dir, name string, do func(vfs.File) error) error {
	return editFile(r.fs, r.path(dir, name), do)
}

// editFile calls `do` with an existing file that is open for writing.
func editFile(fsys vfs.FS, path string, do func(vfs.File) error) error {
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	return errors.Join(do(f), f.Close())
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
