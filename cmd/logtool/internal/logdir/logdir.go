// Package logdir reads what a log directory records about its partitions, its topics and its broker, and opens its logs.
package logdir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/health"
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
	Metadata   []layout.Dir // the log of the KRaft controller, if it is here
	Others     []otherDir
	Logs       *seglog.Dir // nil until Open is called

	Cluster     func() (*brokermeta.Metadata, error) // read once
	Overflows   func() []health.IndexOverflow        // found once
	checkpoints map[string]map[layout.Dir]int64      // cache, by file name
	used        func() topicfile.Used                // read once
	SettingsErr func() error                         // read once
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
	d.SettingsErr = sync.OnceValue(d.checkSettings)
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
	slices.SortFunc(d.Partitions, CompareDirs)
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
			d.Metadata = append(d.Metadata, name)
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

// At returns the log directory at path, or nil. Each is listed once in a run.
func At(a *app.App, path string) *Dir {
	key := RealPath(a, path)
	if _, seen := a.LogDirs[key]; !seen {
		a.LogDirs[key] = nil
		if d, ok, err := Find(a, path); ok && err == nil {
			a.LogDirs[key] = d
		}
	}
	return Listed(a, key)
}

// Listed returns the log directory that this run has found at a real path, or nil.
func Listed(a *app.App, path string) *Dir {
	d, _ := a.LogDirs[path].(*Dir)
	return d
}

// Forget closes the log directories that this run has listed, so that it lists them again.
func Forget(a *app.App) {
	for path := range a.LogDirs {
		if d := Listed(a, path); d != nil {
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

// Topics returns the topic of each partition.
func (d *Dir) Topics() (names []string) {
	for _, p := range d.Partitions {
		names = append(names, p.Topic)
	}
	return slices.Compact(names)
}

func CompareDirs(a, b layout.Dir) int {
	return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

func RealPath(a *app.App, path string) string {
	if abs, err := vfs.Abs(a.FS, path); err == nil {
		path = filepath.Clean(abs)
	}
	return a.FS.Resolve(path)
}
