package standby

import (
	"slices"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/backup"
)

// A crash must never leave a truncated log with the groups' earlier offsets, and without the rewind that lowers them.
// After a promotion the groups would skip records. So a point that truncates a log, or changes seglog.rewound, reaches
// the disk in this order: the coordinators' partitions, the top folder, and then the truncated logs.

// finishInOrder calls finish for all changes.
func (r *replica) finishInOrder(changes []*change) error {
	rewinding := map[string]bool{}
	for _, c := range changes {
		if r.position.Stage != backup.Filling && c.rewinds() {
			rewinding[c.dir] = true
		}
	}
	if len(rewinding) == 0 {
		return r.finishAll(changes, func(string) bool { return true })
	}
	isTop := func(dir string) bool { return dir == "." }
	for _, stage := range []func(string) bool{isCoordinators, isTop} {
		if err := r.finishAll(changes, stage); err != nil {
			return err
		}
		if err := r.syncAll(stage); err != nil {
			return err
		}
	}
	if err := r.finishAll(changes, func(dir string) bool { return !isCoordinators(dir) && !isTop(dir) }); err != nil {
		return err
	}
	return r.syncAll(func(dir string) bool { return rewinding[dir] && !isCoordinators(dir) && !isTop(dir) })
}

func isCoordinators(dir string) bool {
	name, err := layout.ParseDir(dir)
	return err == nil && brokermeta.IsInternal(name.Topic)
}

// rewinds reports whether a planned change truncates its log, or changes the directory's rewinds.
func (c *change) rewinds() bool {
	if c.dir == "." {
		want, wanted := c.want[layout.RewoundName]
		have := c.files[layout.RewoundName]
		return have != nil && (!wanted || !have.equals(want)) || c.isNew
	}
	stored, _ := c.follower.Local(c.dir)
	if stored.Log == nil || stored.Log.Truncations == 0 || c.created {
		return false
	}
	if c.log != nil {
		return c.log.Truncations != stored.Log.Truncations
	}
	state, err := (&checkpoint.StateFiles{FS: c.fs, Dir: c.path(c.dir)}).Read()
	return err != nil || state.Truncations != stored.Log.Truncations
}

// finishAll finishes the changes of the chosen folders.
func (r *replica) finishAll(changes []*change, chosen func(dir string) bool) error {
	changes = slices.DeleteFunc(slices.Clone(changes), func(c *change) bool { return !chosen(c.dir) })
	dirs := make([]string, len(changes))
	for i, c := range changes {
		dirs[i] = c.dir
	}
	return r.forEach(dirs, func(i int) error { return changes[i].finish() })
}

// syncAll makes the chosen folders durable, with what earlier points have added to them.
func (r *replica) syncAll(chosen func(dir string) bool) error {
	var dirs []string
	for dir, d := range r.folders {
		if chosen(dir) && !d.settled {
			dirs = append(dirs, dir)
		}
	}
	return r.forEach(dirs, func(i int) error {
		if err := r.syncFiles(dirs[i]); err != nil {
			return err
		}
		return r.fs.SyncDir(r.path(dirs[i]))
	})
}
