package logdir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/internal/store/refetch"
)

// maxMissing bounds the result of Missing, since a partition can have any number.
const maxMissing = 100

// Missing returns the partitions that should have a directory, but have none or an emptied one.
func (d *Dir) Missing() []layout.Dir { return d.MissingAmong(anyPartition) }

func anyPartition(layout.Dir) bool { return true }

func (d *Dir) MissingAmong(wanted func(layout.Dir) bool) []layout.Dir {
	missing := d.ListedButAbsent(wanted)
	for _, p := range d.inferMissing() {
		if len(missing) < maxMissing && wanted(p) && !slices.Contains(missing, p) {
			missing = append(missing, p)
		}
	}
	return missing
}

// RefuseLost returns an error if the directory lists a partition that is absent.
func (d *Dir) RefuseLost() error {
	lost := d.ListedButAbsent(anyPartition)
	if len(lost) == 0 {
		return nil
	}
	return fmt.Errorf("%s: %w", d.PartitionPath(lost[0]), logfiles.AbsenceError(d.PartitionPath(lost[0])))
}

// Offline returns the partitions that a server would keep offline, by name, with the reasons.
func (d *Dir) Offline() map[string]error {
	if d.offline != nil || !d.Has(partitionlist.FileName) && !d.Has(layout.ServerStateName) {
		return d.offline
	}
	d.offline, _ = seglog.OfflinePartitions(d.Path, d.App.FS) // other checks report the files that cannot be read
	if len(d.offline) > 0 {
		// A writer may have deleted or replaced a partition during the first look.
		again, _ := seglog.OfflinePartitions(d.Path, d.App.FS)
		maps.DeleteFunc(d.offline, func(name string, _ error) bool { return again[name] == nil })
	}
	return d.offline
}

// Misplaced returns why a server keeps the log offline, if it belongs to another topic or to a deleted one. The
// checkpoints of the log directory do not describe such a log.
func (t Target) Misplaced() error {
	if t.Home == nil || t.Home.Offline()[t.Name()] == nil {
		return nil
	}
	if vacant, _ := refetch.IsVacant(t.Home.App.FS, t.Path); vacant { // an unreadable directory is not empty
		return nil
	}
	return t.Home.Offline()[t.Name()]
}

// ExplainAbsent adds advice to err if it comes from a partition at path that is absent, and was not deleted.
func ExplainAbsent(a *app.App, path string, err error) error {
	if _, absent := a.FS.Stat(path); !errors.Is(absent, fs.ErrNotExist) {
		return err
	}
	if !IsMissing(a, path) {
		return err
	}
	return app.Hint(app.Damagef("%w", err), "the partition's directory is missing: put it back, fetch it with repair --remote URL if it was shipped, "+
		"restore a one-time backup, or give it up with repair --yes; see docs/operate/absent-partition.md")
}

// IsMissing reports whether path is that of a partition in the result of Missing.
func IsMissing(a *app.App, path string) bool {
	path = filepath.Clean(path)
	name, err := layout.ParseDir(filepath.Base(path))
	d := At(a, filepath.Dir(path))
	return err == nil && d != nil && len(d.MissingAmong(func(p layout.Dir) bool { return p == name })) > 0
}

// ListedButAbsent uses seglog.partitions. That is valid beside a writer, which records a deletion before it
// renames the directory.
func (d *Dir) ListedButAbsent(wanted func(layout.Dir) bool) (missing []layout.Dir) {
	if d.BelongsToBroker() {
		return nil
	}
	list, _ := partitionlist.Read(d.App.FS, d.Path) // a list that cannot be read is empty
	for _, name := range append(list.Names(), list.Names(partitionlist.Lost)...) {
		p, err := layout.ParseDir(name)
		if err != nil || list.Get(name).WasDeleted() || len(missing) == maxMissing || !wanted(p) {
			continue
		}
		path := filepath.Join(d.Path, name)
		_, err = d.App.FS.Stat(path)
		absent := errors.Is(err, fs.ErrNotExist) && (list.Get(name).State == partitionlist.Lost || isExpected(d.App, path))
		if absent || err == nil && isVacated(d.App, path) {
			missing = append(missing, layout.Dir{Topic: p.Topic, Partition: p.Partition})
		}
	}
	return missing
}

// isVacated reports whether a partition's directory has lost its segments and its state, as a mount point does without
// its disk.
func isVacated(a *app.App, path string) bool {
	_, err := a.FS.Stat(filepath.Join(path, layout.SeglogStateName))
	return errors.Is(err, fs.ErrNotExist) && logfiles.IsEmptied(a.FS, path)
}

// inferMissing uses the journal, the checkpoints and the numbers of the partitions. It returns none while a
// writer runs, which may be deleting a topic.
func (d *Dir) inferMissing() (missing []layout.Dir) {
	// Errors are ignored: verify reports the files that cannot be read.
	listed, _ := journal.KeptFor(d.App.FS, d.Path)
	if !d.BelongsToBroker() { // a broker moves partitions between its directories
		checkpointed, _ := checkpoint.MissingPartitions(d.App.FS, d.Path)
		list, _ := partitionlist.Read(d.App.FS, d.Path)
		listed = slices.DeleteFunc(append(listed, checkpointed...), func(line checkpoint.OffsetEntry) bool {
			return list.Get(fmt.Sprintf("%s-%d", line.Topic, line.Partition)).WasDeleted()
		})
		missing = d.gaps()
	}
	for _, line := range listed {
		if p := (layout.Dir{Topic: line.Topic, Partition: line.Partition}); len(missing) < maxMissing && !slices.Contains(missing, p) {
			missing = append(missing, p)
		}
	}
	if missing == nil || ondisk.HeldByWriter(d.App.FS, d.Path) {
		return nil
	}
	return missing
}

// isExpected reports whether path is that of a partition which its log directory has not deleted.
func isExpected(a *app.App, path string) bool {
	path = filepath.Clean(path)
	list, _ := partitionlist.Read(a.FS, filepath.Dir(path)) // the caller reports that the path does not exist
	_, err := layout.ParseDir(filepath.Base(path))
	return err == nil && list.Get(filepath.Base(path)).Exists()
}

// gaps returns the partitions that have no directory although a later one of their topic has. It looks
// only at directories of the server, which numbers a topic's partitions without gaps. A Go program may
// use any numbers.
func (d *Dir) gaps() (missing []layout.Dir) {
	internal := brokermeta.InternalTopics() // their partitions are created on demand
	var next layout.Dir
	for _, p := range d.Partitions {
		if p.Topic != next.Topic {
			next = layout.Dir{Topic: p.Topic}
		}
		for ; next.Partition < p.Partition && internal[p.Topic] == nil && len(missing) < maxMissing; next.Partition++ {
			missing = append(missing, next)
		}
		next.Partition = p.Partition + 1
	}
	if missing == nil {
		return nil
	}
	if _, err := d.App.FS.Stat(filepath.Join(d.Path, layout.ServerStateName)); err != nil {
		return nil
	}
	// A crash may have interrupted the creation or deletion of one topic. The next start removes it.
	state, _ := serverfile.Read(d.App.FS, d.Path)
	return slices.DeleteFunc(missing, func(p layout.Dir) bool { return p.Topic == state.Unfinished.Topic })
}

// MissingText names the result of Missing in a sentence, or returns "".
func (d *Dir) MissingText() string { return d.describe(d.Missing()) }

func (d *Dir) describe(missing []layout.Dir) string {
	var names app.OrderedSet
	for _, p := range missing {
		names.AddIf(true, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
	}
	if len(names.List) == 0 {
		return ""
	}
	return fmt.Sprintf("%s lacks partitions of its topics: %s", d.Path, names.String())
}

// LeaveOut gives the run exit status 3 if any of the wanted partitions is missing, or is back after its deletion.
func (d *Dir) LeaveOut(wanted func(layout.Dir) bool) {
	for _, deleted := range d.deleted {
		if p, _ := layout.ParseDir(filepath.Base(deleted.Path)); wanted(p) {
			LeaveOutDeleted(d.App, deleted)
		}
	}
	if missing := d.MissingAmong(wanted); len(missing) > 0 {
		d.App.Incomplete("%s; to see what you can do, run logtool repair %s", d.describe(missing), typed.ShellWord(d.PartitionPath(missing[0])))
	}
}

func LeaveOutDeleted(a *app.App, deleted *logfiles.DeletedError) {
	a.Incomplete("%s is left out: %v", deleted.Path, deleted)
}

// DeletedError returns an error if the target is the folder of a deleted partition.
func (t Target) DeletedError() *logfiles.DeletedError {
	if t.Home != nil {
		for _, deleted := range t.Home.deleted {
			if filepath.Base(deleted.Path) == t.Name() {
				return deleted
			}
		}
	}
	return nil
}

// CoverTopics gives the run exit status 3 if the log directory at path lacks a partition of the given topics, or without
// topics, of any. It serves commands that do not call Select.
func CoverTopics(a *app.App, path string, topics ...string) {
	if d, ok, _ := Find(a, path); ok { // the command reports errors itself
		d.LeaveOut(func(p layout.Dir) bool { return cmp.Or(topics...) == "" || slices.Contains(topics, p.Topic) })
	}
}

// WarnIfIncomplete warns of each partition in the log directory at path that was separated from its journal. It
// serves commands that do not open their logs through OpenTarget.
func WarnIfIncomplete(a *app.App, path string) {
	if d, ok, _ := Find(a, path); ok { // the command reports errors itself
		for _, p := range d.Partitions {
			a.WarnOfMissingJournal(d.PartitionPath(p))
		}
	}
}
