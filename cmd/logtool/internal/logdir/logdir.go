// Package logdir resolves the PATH arguments of logtool to logs, reads what a log directory records
// about its broker and topics, and refuses changes that would harm them (Guard).
package logdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sort"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/health"
	"github.com/seglog/seglog/cmd/logtool/internal/interrupt"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/topicconfig"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/partitionlist"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/vfs"
)

// Dir is a log directory: a directory of partitions, like one entry of a broker's log.dirs. Dir locks
// and writes nothing, so a broker may be running.
type Dir struct {
	App        *app.App
	Path       string
	Marked     bool         // it has a file that only log directories have, such as a checkpoint
	Partitions []layout.Dir // live partitions, sorted by topic and number
	metadata   []layout.Dir // the log of the KRaft controller, if it is here
	Others     []otherDir
	Logs       *seglog.Dir // nil until Open is called

	Cluster     func() (*brokermeta.Metadata, error) // read once
	Overflows   func() []health.IndexOverflow        // found once
	checkpoints map[string]map[layout.Dir]int64      // cache, by file name
	used        func() topicfile.Used                // read once
	settingsErr func() error                         // read once
	groups      func() *topicconfig.Groups

	offline map[string]error         // see Offline
	deleted []*logfiles.DeletedError // the folders in Others that belong to deleted partitions
}

// otherDir is a directory that holds no live partition.
type otherDir struct{ Name, State string }

// Find lists path and reports whether it is a log directory: it has no segment of its own, and has
// subdirectories named like partitions or a file that only log directories have.
func Find(a *app.App, path string) (*Dir, bool, error) {
	entries, err := a.FS.ReadDir(path)
	if err != nil {
		return nil, false, err
	}
	d := &Dir{App: a, Path: path, checkpoints: map[string]map[layout.Dir]int64{}}
	d.Cluster = sync.OnceValues(d.readCluster)
	d.Overflows = sync.OnceValue(d.findOverflows)
	d.used = sync.OnceValue(d.readUsed)
	d.settingsErr = sync.OnceValue(d.checkSettings)
	d.groups = sync.OnceValue(d.readGroups)
	parse := logfiles.FolderParser(a.FS, path)
	for _, e := range entries {
		if f, ok := layout.ParseFile(e.Name()); ok && !e.IsDir() {
			if f.Kind == layout.Log {
				return nil, false, nil
			}
			d.Marked = d.Marked || f.Kind == layout.RecoveryPoint || f.Kind == layout.MetaProperties || f.Kind == layout.KRaftBootstrap
		}
		d.Marked = d.Marked || e.Name() == topicfile.Name || e.Name() == partitionlist.FileName
		d.add(e, parse)
	}
	slices.SortFunc(d.Partitions, compareDirs)
	return d, d.Marked || len(d.Partitions) > 0, nil
}

func (d *Dir) add(e fs.DirEntry, parse func(folder string) (layout.Dir, error)) {
	if !vfs.IsDir(d.App.FS, d.Path, e) {
		return
	}
	name, err := parse(e.Name())
	switch {
	case layout.ReservedDir(e.Name()):
		if err == nil {
			d.metadata = append(d.metadata, name)
		}
	case err != nil: // not a partition
		d.Others = append(d.Others, otherDir{e.Name(), "unknown"})
		if deleted, ok := errors.AsType[*logfiles.DeletedError](err); ok {
			d.deleted = append(d.deleted, deleted)
		}
	case name.State == layout.Live:
		d.Partitions = append(d.Partitions, name)
	default:
		d.Others = append(d.Others, otherDir{e.Name(), name.State.String()})
	}
}

// PartitionsOf returns the part of Partitions that belongs to a topic.
func (d *Dir) PartitionsOf(topic string) []layout.Dir {
	first := sort.Search(len(d.Partitions), func(i int) bool { return d.Partitions[i].Topic >= topic })
	rest := d.Partitions[first:]
	return rest[:sort.Search(len(rest), func(i int) bool { return rest[i].Topic > topic })]
}

// PartitionPath returns the path of a partition's directory.
func (d *Dir) PartitionPath(p layout.Dir) string {
	return filepath.Join(d.Path, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
}

// Target returns a partition as a log that was selected by naming the whole directory.
func (d *Dir) Target(p layout.Dir) Target {
	return Target{Dir: p, Path: d.PartitionPath(p), Home: d, Implicit: true}
}

// Open opens the directory read-only, so that its checkpoints and metadata are read once for all logs.
// It disables mmap, because a scan would keep every page resident.
func (d *Dir) Open() (err error) {
	if d.Logs == nil {
		opts := seglog.DirOptions{ReadOnly: true, LookupBytes: -1, MetadataDir: d.MetadataDir(), Log: d.defaults(), Remote: d.App.ReadRemote(d.Path)}
		opts.Log.RetentionTime = cmp.Or(opts.Log.RetentionTime, kafkaRetention)
		d.Logs, err = seglog.OpenDir(d.Path, opts)
	}
	return err
}

// OpenTarget opens a log for reading. The caller closes it.
func OpenTarget(a *app.App, t Target) (*seglog.Log, error) {
	log, err := openAside(a, t)
	if err == nil {
		a.NoteLosses(t.Path, log)
	}
	return log, err
}

// openAside is OpenTarget for a partition of a log directory whose losses do not concern the command.
func openAside(a *app.App, t Target) (*seglog.Log, error) {
	if !t.Implicit || t.Topic == brokermeta.MetadataTopic || stores.IsURL(t.Path) {
		return a.OpenLog(t.Path)
	}
	if err := t.Home.Open(); err != nil {
		return nil, err
	}
	a.Verbosef("opening %s read-only", t.Path)
	a.WarnOfJournal(t.Path)
	a.CheckRemote(t.Path)
	return t.Home.Logs.Partition(t.Topic, t.Partition)
}

// EachLog calls do for each log that path names. several reports whether the results must name their
// log.
func EachLog(a *app.App, path string, do func(partition string, log *seglog.Log) error) (several bool, err error) {
	s, err := SelectWhole(a, []string{path}, nil)
	if err != nil {
		return false, err
	}
	err = s.Each(context.Background(), func(t Target, log *seglog.Log) error { return do(s.Label(t), log) })
	return !s.Single, cmp.Or(err, s.Unread())
}

// Each opens each log read-only and calls do. Errors are handled as in Visit.
func (s *Selection) Each(ctx context.Context, do func(Target, *seglog.Log) error) error {
	return s.Visit(ctx, func(t Target) error {
		log, err := OpenTarget(s.App, t)
		if err != nil {
			return err
		}
		defer log.Close()
		return do(t, log)
	})
}

// Visit calls do for each log. If there are several logs, a failure is printed and counted for Unread,
// and the remaining logs are still visited.
func (s *Selection) Visit(ctx context.Context, do func(Target) error) error {
	for _, t := range s.Logs {
		if err := s.HandleError(ctx, t, do(t)); err != nil {
			return err
		}
	}
	return nil
}

// HandleError returns the error of one log if it must end the command. Otherwise it prints and counts
// the error and returns nil.
func (s *Selection) HandleError(ctx context.Context, t Target, err error) error {
	if err == nil || ctx.Err() != nil {
		return app.Interrupted(ctx)
	}
	if s.Single || interrupt.ClosedPipe(err) || errors.Is(err, seglog.ErrLocked) || errors.Is(err, seglog.ErrOption) || errors.Is(err, app.ErrUsage) ||
		errors.Is(err, kafka.ErrUnreachable) {
		return err
	}
	s.CannotRead(t, err)
	return nil
}

// CannotRead prints why a partition cannot be read, and returns its state. A partition that has
// disappeared counts as deleted, unless its directory expects it, because a broker may be running. So does one whose
// creation is unfinished.
func (s *Selection) CannotRead(t Target, err error) (state string) {
	_, serr := s.App.FS.Stat(t.Path)
	if t.Broker == nil && errors.Is(serr, fs.ErrNotExist) && !isMissing(s.App, t.Path) || errors.As(err, new(*kafka.MissingError)) {
		return layout.Deleted.String()
	}
	if errors.Is(err, seglog.ErrNotALog) && logfiles.New(s.App.FS, t.Path, true).IsUnfinished() {
		s.App.WarnOnce("%s is left out: its creation or truncation is unfinished, and it has no records", t.Path)
		return layout.Deleted.String()
	}
	s.App.Report(fmt.Errorf("%s: %w", t.Path, err))
	if app.IsDamage(err) || errors.Is(err, seglog.ErrNotALog) {
		s.Damaged++
		return "damaged"
	}
	s.Unreadable++
	return "unreadable"
}

// Unread returns an error if some partitions could not be read.
func (s *Selection) Unread() error { return s.Failure("cannot be read") }

// Failure returns the error "N partitions <verb>" for the logs that failed, or nil if none did.
func (s *Selection) Failure(verb string) error {
	what := app.Plural(int64(s.Damaged+s.Unreadable), "partition", "partitions") + " " + verb
	switch {
	case s.Unreadable > 0:
		return errors.New(what)
	case s.Damaged > 0 && len(ByBroker(s.Logs)) > 0:
		return app.Hint(app.Damagef("%s", what), "logtool verify on the broker's log directory")
	case s.Damaged > 0:
		return app.Hint(app.Damagef("%s", what), "logtool verify "+s.String())
	}
	return nil
}

// WithPartition prepends the column LOG if several logs are listed.
func WithPartition(several bool, columns []app.Column) []app.Column {
	if several {
		return append([]app.Column{app.Left("LOG")}, columns...)
	}
	return columns
}

// InPartition prepends the cell for the column of WithPartition.
func InPartition(several bool, name string, cells []any) []any {
	if several {
		return append([]any{name}, cells...)
	}
	return cells
}

// At returns the log directory at path, or nil. Each is listed once in a run.
func At(a *app.App, path string) *Dir {
	key := realPath(a, path)
	if _, seen := a.LogDirs[key]; !seen {
		a.LogDirs[key] = nil
		if d, ok, err := Find(a, path); ok && err == nil {
			a.LogDirs[key] = d
		}
	}
	return listed(a, key)
}

// listed returns the log directory that this run has found at a real path, or nil.
func listed(a *app.App, path string) *Dir {
	d, _ := a.LogDirs[path].(*Dir)
	return d
}

// Forget closes the log directories that this run has listed, so that it lists them again.
func Forget(a *app.App) {
	for path := range a.LogDirs {
		if d := listed(a, path); d != nil {
			d.Close() // it was only read
		}
	}
	clear(a.LogDirs)
}

// Close closes the directory if it was opened. The App calls it at the end of the run.
func (d *Dir) Close() error {
	if d.Logs == nil {
		return nil
	}
	return d.Logs.Close()
}
