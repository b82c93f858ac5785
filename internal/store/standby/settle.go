package standby

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/repair"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
)

// A folder is settled when it is what a restore would leave: synced, indexed, and opened and closed once. That
// close saves a resume point, so settling the log again reads only its new bytes. A takeover settles the folders
// that have changed, and so does not take longer with the bytes stored.

const (
	// maxBacklog is the backlog at which a busy folder is settled. A new file counts as fileBacklog bytes.
	maxBacklog, fileBacklog = 32 << 20, 1 << 20
	// idleTimeouts is for how many timeouts a folder is unchanged before it is settled.
	idleTimeouts = 5
	// Once in earlyTimeouts, half a timeout is enough.
	earlyTimeouts = 50
	// scrubRate is how many bytes of the copy are compared with their checksums in a second.
	scrubRate = 4 << 20
	// verifiedBytes is how many bytes of segments are compared just before a takeover.
	verifiedBytes = 16 << 20
)

// settle settles the folders for which that is due, or all.
func (r *replica) settle(ctx context.Context, all bool) error {
	var dirs []string
	for dir, d := range r.folders {
		switch idle := time.Since(d.changed); {
		case d.settled:
		case all, d.backlog >= maxBacklog, idle >= idleTimeouts*r.Timeout:
			dirs = append(dirs, dir)
		case idle >= r.Timeout/2 && time.Since(d.settledEarly) >= earlyTimeouts*r.Timeout:
			dirs = append(dirs, dir)
			d.settledEarly = time.Now()
		}
	}
	return r.forEach(dirs, func(i int) error { return r.settleFolder(ctx, dirs[i]) })
}

func (r *replica) settleFolder(ctx context.Context, dir string) error {
	if err := waiting.Err(ctx); err != nil {
		return err
	}
	d := r.folders[dir]
	for name, f := range d.files {
		// The open of a log may replace such a file, so afterwards a difference would not show damage.
		if parsed, _ := layout.ParseFile(name); parsed.Kind != layout.Log {
			if _, err := r.check(dir, name, 0, f.size); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	if err := r.syncFiles(dir); err != nil {
		return err
	}
	if dir == "." {
		if err := backup.CheckVitalFiles(r.fs, r.Restore.Target); err != nil {
			return fmt.Errorf("the writer has shipped a damaged file: %w", err)
		}
	}
	var log *backup.Log
	if stored, _ := r.follower.Local(dir); stored != nil && stored.Log != nil {
		log = d.toRecover(*stored.Log)
		if err := r.openLog(ctx, dir, stored, log); err != nil {
			return err
		}
		d.active = layout.LogName(stored.Log.RecoveryPoint)
	}
	for name, f := range d.files {
		if err := r.noteSettled(dir, name, f, log); err != nil {
			return err
		}
	}
	if log != nil {
		if err := r.noteOwnFiles(dir); err != nil {
			return err
		}
	}
	d.settled, d.backlog = true, 0
	return r.fs.SyncDir(r.path(dir))
}

// syncFiles fsyncs the files of a folder that have changed since it was settled.
func (r *replica) syncFiles(dir string) error {
	for name, f := range r.folders[dir].files {
		// Other people's files may be read-only. Those that the standby has written are synced.
		if f.modified.IsZero() && (dir != "." || backup.IsOwn(name, layout.InDir)) {
			if err := r.edit(dir, name, vfs.File.Sync); err != nil {
				return err
			}
		}
	}
	return nil
}

// toRecover lowers the recovery point of a log that has only rolled since it was settled. Recovery then continues at
// its resume point and seals that segment, which would otherwise be read whole. Recovery accepts no gap.
func (d *folder) toRecover(log backup.Log) *backup.Log {
	if active, _ := layout.ParseFile(d.active); d.files[d.active] != nil && max(log.FirstDirty, log.KnownGaps, log.Joined, log.Packed) <= active.Base {
		log.RecoveryPoint = min(log.RecoveryPoint, active.Base)
	}
	return &log
}

// openLog indexes the segments below the recovery point of `log`, and has the log recover the others.
func (r *replica) openLog(ctx context.Context, dir string, stored *backup.Folder, log *backup.Log) error {
	r.folders[dir].state = nil
	var bases []int64
	for _, s := range stored.Segments() {
		f := r.folders[dir].files[layout.LogName(s.First)]
		if s.First < log.RecoveryPoint && !f.indexed {
			bases = append(bases, s.First)
		}
		f.indexed = s.First < stored.Log.RecoveryPoint // after an error the folder is distrusted
	}
	if len(bases) > 0 {
		opts := repair.ReindexOptions{FS: r.fs, Only: bases}
		if _, err := repair.Reindex(ctx, r.path(dir), opts, &repair.Holder{}); err != nil {
			return err
		}
	}
	return r.CheckLog(dir, *log, r.follower.State)
}

// noteSettled records a file as the open of its log has left it. log is nil if the folder is none.
func (r *replica) noteSettled(dir, name string, f *file, log *backup.Log) error {
	if parsed, _ := layout.ParseFile(name); log != nil && parsed.Kind != layout.Log {
		_, err := r.check(dir, name, 0, f.size)
		if ignoreAbsent(err) != nil && parsed.Kind == layout.Snapshot && parsed.Base != log.End && parsed.Base <= log.RecoveryPoint {
			return fmt.Errorf("%s: %w", name, err) // the log had no reason to write it
		} else if err != nil { // the log has its own version, such as of its leader epochs
			*f = file{size: unknown, stored: f.stored}
			return nil
		}
	} else if !f.modified.IsZero() && (log == nil || parsed.Base < log.RecoveryPoint) {
		return nil
	}
	// Retention uses the modification time if the records have no timestamps, and the writer recognizes a file by it.
	if dir != "." {
		if err := r.fs.SetModTime(r.path(dir, name), time.Unix(0, f.stamp.Modified)); err != nil {
			return err
		}
	}
	info, err := r.fs.Stat(r.path(dir, name))
	if err != nil {
		return err
	} else if info.Size() != f.size {
		return fmt.Errorf("%s has %d bytes, want %d", name, info.Size(), f.size)
	}
	f.modified = info.ModTime()
	return nil
}

// noteOwnFiles takes the checksums of the files that the open of a log has written, and that a writer would ship.
func (r *replica) noteOwnFiles(dir string) error {
	const maxBytes = 1 << 30
	files := r.folders[dir].files
	entries, err := r.fs.ReadDir(r.path(dir))
	for _, e := range entries {
		parsed, _ := layout.ParseFile(e.Name())
		shipped := parsed.Kind == layout.Snapshot || parsed.Kind == layout.LeaderEpochCheckpoint || e.Name() == producerstate.RecentName
		if f := files[e.Name()]; !shipped || parsed.State != layout.Live || f != nil && f.size != unknown {
			continue
		}
		data, err := vfs.ReadFile(r.fs, r.path(dir, e.Name()), maxBytes)
		if err != nil {
			return err
		}
		f := cmp.Or(files[e.Name()], new(file))
		f.size = int64(len(data))
		f.have = []backup.Extent{{Size: f.size, CRC: crc32c.Sum(data)}}
		files[e.Name()] = f
	}
	return err
}

// check compares a file with what is known of it, and the extents that overlap [from, to) with their checksums.
// It returns the position after the last of those extents.
func (r *replica) check(dir, name string, from, to int64) (position int64, err error) {
	f := r.folders[dir].files[name]
	local, err := r.fs.OpenFile(r.path(dir, name), os.O_RDONLY, 0)
	if err != nil {
		return 0, err
	}
	defer local.Close()
	info, err := local.Stat()
	if err != nil {
		return 0, err
	} else if info.Size() != f.size {
		return 0, fmt.Errorf("it has %d bytes, want %d", info.Size(), f.size)
	}
	if !f.modified.IsZero() && !f.modified.Equal(info.ModTime()) {
		from, to = 0, f.size
	}
	for _, e := range f.have {
		if position >= to {
			break
		}
		if position+e.Size > from && !e.Matches(local, position) {
			return 0, fmt.Errorf("the bytes %d to %d do not match their checksum", position, position+e.Size)
		}
		position += e.Size
	}
	return position, nil
}

type place struct {
	dir, name string
	size      int64
}

// places returns the files whose content is known.
func (r *replica) places() (all []place) {
	for dir, d := range r.folders {
		for name, f := range d.files {
			if f.size != unknown {
				all = append(all, place{dir, name, f.size})
			}
		}
	}
	return all
}

func (r *replica) noteDamage(p place, cause error) {
	condition.Notice.Warn(r.Logger, "the standby's copy is damaged, and is fetched again", "file", r.path(p.dir, p.name), "cause", cause)
	r.distrust(p.dir)
}

// verify reports whether the copy is intact, as far as a short check can tell. It checks the size and the time of
// every file, and the bytes of the smallest segments and of all other files. Readers check each batch of a segment,
// but the writer would ship any other file as it is.
func (r *replica) verify() (intact bool) {
	all, budget := r.places(), int64(verifiedBytes)
	slices.SortFunc(all, func(a, b place) int { return cmp.Compare(a.size, b.size) })
	for _, p := range all {
		if r.folders[p.dir] == nil {
			continue
		}
		end := p.size
		if parsed, _ := layout.ParseFile(p.name); parsed.Kind == layout.Log {
			if budget -= p.size; budget < 0 {
				end = 0
			}
		}
		if _, err := r.check(p.dir, p.name, 0, end); err != nil {
			r.noteDamage(p, err)
		}
	}
	return len(r.follower.Changed) == 0
}

// scrubbing is the progress of the comparison that runs between polls.
type scrubbing struct {
	left     []place
	position int64     // in left[0]
	next     time.Time // when the next bytes may be read
}

// scrub compares the next bytes of the copy with their checksums. A round begins at most once per timeout.
func (r *replica) scrub() {
	const step, perFile = 1 << 20, 16 << 10
	s, now := &r.scrubbed, time.Now()
	if now.Before(s.next) {
		return
	}
	if len(s.left) == 0 {
		s.left, s.next = r.places(), now.Add(r.Timeout)
		return
	}
	var read int64
	for read < step && len(s.left) > 0 {
		p, end := s.left[0], int64(0)
		if d := r.folders[p.dir]; d != nil && d.files[p.name] != nil && d.files[p.name].size != unknown {
			var err error
			if end, err = r.check(p.dir, p.name, s.position, s.position+step); err != nil {
				r.noteDamage(p, err)
			}
		}
		read += max(end-s.position, perFile)
		if end <= s.position || end >= p.size {
			s.left, end = s.left[1:], 0
		}
		s.position = end
	}
	s.next = now.Add(time.Duration(read) * time.Second / scrubRate)
}
