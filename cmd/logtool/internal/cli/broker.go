package cli

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/vfs"
)

// brokerConfig is what the user has told of the broker, beyond its log directories.
type brokerConfig struct {
	metadataDir string
	properties  map[string]string // of server.properties, if that was named
	defaults    seglog.Options    // of topics, from properties
}

// readServerProperties takes in a broker's settings and returns its directories.
func (app *App) readServerProperties(path string) ([]string, error) {
	data, err := vfs.ReadFile(app.FS, path, 1<<20)
	if err != nil {
		return nil, err
	}
	props, err := parseServerProperties(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %v", path, err)
	}
	dirs := splitList(cmp.Or(props["log.dirs"], props["log.dir"]) + "," + props["metadata.log.dir"])
	if len(dirs) == 0 {
		return nil, fmt.Errorf("%s has no log.dirs", path)
	}
	ofLogs := maps.Clone(props)
	maps.DeleteFunc(ofLogs, func(key, value string) bool {
		_, err := seglog.DirOptionsFromProperties(seglog.DirOptions{}, map[string]string{key: value})
		return errors.Is(err, seglog.ErrUnknownProperty)
	})
	opts, err := seglog.DirOptionsFromProperties(seglog.DirOptions{Log: seglog.Options{RetentionTime: kafkaRetention}}, ofLogs)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	app.broker.properties, app.broker.defaults = props, opts.Log
	return dirs, nil
}

// kafkaRetention is Kafka's default of retention.ms.
const kafkaRetention = 7 * 24 * time.Hour

func (d *logDir) has(name string) bool {
	_, err := d.app.FS.Stat(filepath.Join(d.path, name))
	return err == nil
}

func (d *logDir) isBrokers() bool {
	return d.has(layout.MetaPropertiesName) || brokermeta.HadBroker(d.app.FS, d.path)
}

func (d *logDir) identity() (checkpoint.MetaProperties, error) {
	return checkpoint.ReadMetaProperties(d.app.FS, filepath.Join(d.path, layout.MetaPropertiesName))
}

// metadataDir is where the broker of this directory has its metadata, or "".
func (d *logDir) metadataDir() string {
	if given := d.app.broker.metadataDir; given != "" {
		if filepath.Base(given) == brokermeta.DirName {
			return filepath.Dir(filepath.Clean(given))
		}
		return given
	}
	if len(d.metadata) > 0 {
		return d.path
	}
	own, _ := d.identity()
	for _, path := range slices.Sorted(maps.Keys(d.app.logDirs)) {
		if other := d.app.logDirs[path]; other != nil && len(other.metadata) > 0 {
			if id, err := other.identity(); err == nil && id.ClusterID == own.ClusterID && id.NodeID == own.NodeID {
				return other.path
			}
		}
	}
	return ""
}

func (d *logDir) readCluster() (*brokermeta.Metadata, error) {
	m, err := brokermeta.Read(d.app.FS, cmp.Or(d.metadataDir(), d.path))
	if own, unknown := d.identity(); err == nil && unknown == nil {
		m.NodeID = own.NodeID // the metadata may be a controller's copy
	}
	return m, err
}

// checkpointed returns what a checkpoint of the directory says of a partition. The good
// lines of a damaged file count.
func (d *logDir) checkpointed(file string, p layout.Dir) (int64, bool) {
	lines, read := d.checkpoints[file]
	if !read {
		entries, _, _ := checkpoint.ReadOffsets(d.app.FS, filepath.Join(d.path, file))
		lines = map[layout.Dir]int64{}
		for _, e := range entries {
			lines[layout.Dir{Topic: e.Topic, Partition: e.Partition}] = e.Offset
		}
		d.checkpoints[file] = lines
	}
	offset, ok := lines[p]
	return offset, ok
}

// topicSettings are the settings of a topic, and how sure they are.
type topicSettings struct {
	seglog.Options
	policyKnown, timeKnown bool
}

// settings returns what the directory says of a topic. Kafka's defaults fill the rest.
func (t target) settings() topicSettings {
	s := topicSettings{Options: seglog.Options{RetentionTime: kafkaRetention, RetentionBytes: -1}}
	d := t.home
	if d == nil || d.open() != nil {
		return s
	}
	s.Options = d.logs.TopicOptions(t.Topic)
	cluster, _ := d.cluster()
	own, broker := d.logs.TopicSettings(t.Topic), map[string]string{}
	says := func(key string) bool { return own[key]+broker["log."+key] != "" }
	if cluster.Topic(t.Topic) != nil {
		broker, s.policyKnown = cluster.BrokerSettings(), true
	}
	s.timeKnown = says("retention.ms") || s.policyKnown && d.app.broker.properties != nil
	// A directory of logtool serve stores the settings of all topics.
	s.policyKnown = s.policyKnown || s.CleanupPolicy.Compacts() || t.internal() || len(own) > 0 || d.has(layout.ServerStateName) && !d.isBrokers()
	s.timeKnown = s.timeKnown || s.RetentionTime != kafkaRetention
	if !s.CleanupPolicy.Compacts() && !says("cleanup.policy") && (d.wasCompacted(t.Topic) || t.Topic == brokermeta.OffsetsTopic) {
		s.CleanupPolicy, s.policyKnown = seglog.CleanupCompact, true
	}
	return s
}

func (d *logDir) wasCompacted(topic string) bool {
	return slices.ContainsFunc(d.partitions, func(p layout.Dir) bool {
		if p.Topic != topic {
			return false
		}
		cleanedTo, _ := d.checkpointed(layout.CleanerOffsetName, p)
		return cleanedTo > 0
	})
}
