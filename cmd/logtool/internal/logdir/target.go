package logdir

import (
	"cmp"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
)

// Target is one log that a command works on.
type Target struct {
	layout.Dir        // topic and partition, if the directory name has them
	Path       string // the log's directory
	File       string // set if the argument named a file of the log
	Home       *Dir   // its log directory; nil for a standalone log
	Implicit   bool   // it was selected by naming its log directory, or its broker
	// Broker is set for a partition of a running broker. Path is then its URL.
	Broker *kafka.Partition

	compaction checkpoint.Compaction // of a standalone log
}

// Name is "topic-partition", or the path if the directory is not named like a partition.
func (t Target) Name() string {
	if t.Topic == "" {
		return t.Path
	}
	return fmt.Sprintf("%s-%d", t.Topic, t.Partition)
}

// Internal reports whether the log belongs to one of Kafka's internal topics.
func (t Target) Internal() bool {
	return (t.Home != nil || t.Broker != nil) && brokermeta.IsInternal(t.Topic)
}

// TargetAt returns the log at path with its enclosing log directory. It resolves "." and symbolic
// links.
func TargetAt(a *app.App, path string) Target {
	t := Target{Path: path}
	for _, place := range []string{filepath.Clean(path), RealPath(a, path)} {
		name, err := layout.ParseDir(filepath.Base(place))
		if err != nil || name.State != layout.Live {
			continue
		}
		t.Dir = name
		if d := At(a, filepath.Dir(place)); d != nil && d.Marked {
			t.Home = d
			return t
		}
	}
	t.compaction = checkpoint.ReadCompaction(a.FS, path)
	return t
}

// ForceName is the argument of --force for t: its topic, or else the name of its directory.
func (t Target) ForceName() string { return cmp.Or(t.Topic, filepath.Base(t.Path)) }

// OtherReplicas returns the other nodes that host this partition according to the cluster metadata.
func (t Target) OtherReplicas() []int32 {
	if t.Home == nil {
		return nil
	}
	cluster, _ := t.Home.Cluster()
	return cluster.OtherReplicas(t.Topic, t.Partition)
}

// TopicID returns the id of the log's topic, or zero if it has none.
func (t Target) TopicID(a *app.App) checkpoint.UUID {
	if t.Broker != nil {
		return t.Broker.TopicID()
	}
	m, err := checkpoint.ReadPartitionMetadata(a.FS, filepath.Join(t.Path, layout.PartitionMetadataName))
	if err != nil {
		return checkpoint.UUID{}
	}
	return m.TopicID
}

// Incarnation returns a text that changes when the log is deleted and created again, or "" if that cannot be told.
// It also changes when the log gets a topic id, or its manifest is rebuilt.
func (t Target) Incarnation(a *app.App) string {
	if id := t.TopicID(a); !id.IsZero() {
		return id.String()
	}
	recorded := manifest.File{FS: a.FS, Path: filepath.Join(t.Path, layout.ManifestName)}
	if t.Broker != nil || recorded.Read(0) != nil || recorded.Manifest().ID == 0 {
		return ""
	}
	return fmt.Sprint(recorded.Manifest().ID)
}

// OpenTarget opens a log for reading. The caller closes it.
func OpenTarget(a *app.App, t Target) (*seglog.Log, error) {
	log, err := OpenAside(a, t)
	if err == nil {
		a.NoteLosses(t.Path, log)
	}
	return log, err
}

// OpenAside is OpenTarget for a partition of a log directory whose losses do not concern the command.
func OpenAside(a *app.App, t Target) (*seglog.Log, error) {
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

// OpenExisting opens a log, and fails instead of creating it.
func OpenExisting(a *app.App, path string, opts seglog.Options) (*seglog.Log, error) {
	log, err := a.OpenLog(path)
	if err != nil {
		return nil, err
	}
	if err := log.Close(); err != nil {
		return nil, err
	}
	if opts.ReadOnly {
		opts.Remote = a.ReadRemote(path)
		return seglog.Open(path, opts)
	}
	return a.OpenToWrite(path, opts)
}
