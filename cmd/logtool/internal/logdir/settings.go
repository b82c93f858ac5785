package logdir

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/store/refetch"
)

// This file is the one source of the options with which commands read and change a stopped directory. They
// are those of its broker, server or program, so a command does the same with and without a server.

// readUsed returns the options of the directory's last server or program. The result is zero if they are
// unknown, or if a broker's settings or the user's server.properties apply instead.
func (d *Dir) readUsed() topicfile.Used {
	if d.App.Broker.Properties != nil || brokermeta.HadBroker(d.App.FS, d.Path) {
		return topicfile.Used{}
	}
	content, _ := topicfile.Read(d.App.FS, d.Path, nil) // CheckSettings reports the error
	earlier := content.Remembered
	if !earlier.Used.IsZero() || d.BelongsToBroker() {
		return earlier.Used
	}
	// Releases before 0.6.0 recorded only the settings that decide what is deleted.
	if served := serverfile.ReadDefaults(d.App.FS, d.Path); served.Retention() != nil {
		return topicfile.Used{Defaults: served.OfTopics()}
	}
	maps.DeleteFunc(earlier.Topics, func(topic string, _ map[string]string) bool {
		return len(content.Topics[topic].Settings) > 0
	})
	return topicfile.Used{Defaults: earlier.Defaults, Topics: earlier.Topics}
}

// optionsOf converts recorded settings. It leaves out those that only a newer seglog understands.
func optionsOf(settings map[string]string) (seglog.Options, error) {
	settings = maps.Clone(settings)
	maps.DeleteFunc(settings, func(key, _ string) bool { return properties.OfTopics().Get(key) == nil })
	return seglog.OptionsFromProperties(seglog.Options{RetentionTime: kafkaRetention, RetentionBytes: -1}, settings)
}

// defaults returns the options of a topic without settings of its own.
func (d *Dir) defaults() seglog.Options {
	if o, err := optionsOf(d.used().Defaults); err == nil && !d.used().IsZero() {
		return o
	}
	return d.App.Broker.Defaults
}

// DefaultPolicy returns the cleanup policy of a topic without settings of its own.
func (d *Dir) DefaultPolicy() seglog.CleanupPolicy { return d.defaults().CleanupPolicy }

// TopicSettings are a topic's settings. PolicyKnown and TimeKnown are false if the cleanup policy or
// the retention time is only assumed from Kafka's defaults.
type TopicSettings struct {
	seglog.Options
	PolicyKnown, TimeKnown bool
	// ByProgram says that only the options of an embedding program show that the topic is not compacted.
	ByProgram bool
	// Recorded says that Options are those with which a server or a program last used the topic.
	Recorded bool
}

// Settings returns the topic's settings as the log directory or a single log records them, with
// Kafka's defaults for the rest.
func (t Target) Settings() TopicSettings {
	s := TopicSettings{Options: seglog.Options{RetentionTime: kafkaRetention, RetentionBytes: -1}}
	d := t.Home
	if d == nil {
		s.adopt(t.compaction)
	}
	if d == nil || d.Open() != nil {
		return s
	}
	s.Options = d.Logs.TopicOptions(t.Topic)
	recorded := !d.used().IsZero()
	if own, ok := d.used().Topics[t.Topic]; ok {
		if o, err := optionsOf(own); err == nil {
			s.Options = o
			recorded = true
		}
	}
	wasCompacted := !recorded && d.wasCompacted(t.Topic) || t.Topic == brokermeta.OffsetsTopic
	if wasCompacted && !s.CleanupPolicy.Compacts() && !t.stores("cleanup.policy") {
		s.CleanupPolicy = seglog.CleanupCompact
	}

	cluster, _ := d.Cluster()
	inCluster := cluster.Topic(t.Topic) != nil
	own := d.Logs.TopicSettings(t.Topic)
	delete(own, properties.RetentionGroups) // a program stores them beside its options
	hasOwn := len(own) > 0
	declared := inCluster || hasOwn || s.CleanupPolicy.Compacts() || t.Internal() || d.isServers()
	s.PolicyKnown = declared || recorded
	s.ByProgram, s.Recorded = recorded && !declared, recorded
	s.TimeKnown = recorded || t.stores("retention.ms") || s.RetentionTime != kafkaRetention ||
		inCluster && d.App.Broker.Properties != nil
	if !s.PolicyKnown && !d.BelongsToBroker() { // the directory may be just the parent of single logs
		s.adopt(checkpoint.ReadCompaction(d.App.FS, t.Path))
		s.ByProgram = s.PolicyKnown && !s.CleanupPolicy.Compacts()
	}
	return s
}

// adopt applies the policy that the program of a single log has recorded, if there is one.
func (s *TopicSettings) adopt(recorded checkpoint.Compaction) {
	if recorded.Policy != 0 {
		s.Options, _ = optionsOf(recorded.Settings()) // they are valid
		s.PolicyKnown = true
	}
}

// isServers reports whether the directory is one of logtool serve, which stores the settings of all topics.
func (d *Dir) isServers() bool { return d.Has(layout.ServerStateName) && !d.BelongsToBroker() }

// stores reports whether the open directory stores a setting for the topic, or a broker's default for it.
func (t Target) stores(key string) bool {
	stored := t.Home.Logs.Hooks().BrokerSettings()
	ofBrokers := []map[string]string{stored.Cluster, stored.Node}
	if cluster, _ := t.Home.Cluster(); cluster.Topic(t.Topic) != nil {
		ofBrokers = append(ofBrokers, cluster.BrokerSettings())
	}
	for _, settings := range ofBrokers {
		if defaults, _ := properties.DefaultsIn(settings); defaults[key] != "" {
			return true
		}
	}
	return t.Home.Logs.TopicSettings(t.Topic)[key] != ""
}

// knows reports whether Settings has the value that the topic's owner uses for a setting.
func (t Target) knows(key string) bool {
	d := t.Home
	if d == nil || d.Open() != nil {
		return false
	}
	return !d.used().IsZero() || d.isServers() || t.stores(key)
}

func (d *Dir) wasCompacted(topic string) bool {
	return slices.ContainsFunc(d.Partitions, func(p layout.Dir) bool {
		if p.Topic != topic {
			return false
		}
		cleanedTo, _ := d.Checkpointed(layout.CleanerOffsetName, p)
		return cleanedTo > 0
	})
}

// WriteOptions returns the options with which a command opens the log for writing. A limit on appends whose
// value is unknown does not apply.
func (t Target) WriteOptions() seglog.Options {
	o := forCommand(t.Settings().Options)
	o.MaxMessageBytes = cmp.Or(o.MaxMessageBytes, kafkaMaxMessageBytes)
	if !t.knows("max.message.bytes") {
		o.MaxMessageBytes = 1 << 30
	}
	if !t.knows("message.timestamp.after.max.ms") {
		o.TimestampAfterMax = -1
	}
	o.ProducerIDExpiration = math.MaxInt64 // the owner's value may not be recorded
	return o
}

// IndexInterval returns the interval for the indexes that a command rebuilds.
func (t Target) IndexInterval() int { return t.Settings().IndexIntervalBytes }

// WriteDirOptions returns the options with which a command opens the log directory at path for writing. The
// directory need not exist. It runs no maintenance, and does not remember these options.
func WriteDirOptions(a *app.App, path string) seglog.DirOptions {
	opts := seglog.DirOptions{ManualMaintenance: true, TransientSettings: true, Remote: a.WriteRemote(path)}
	if d := At(a, path); d != nil {
		opts.Log = d.defaults()
		if d.BelongsToBroker() {
			opts.MetadataDir = d.MetadataDir()
		}
	}
	opts.Log, _ = seglog.OptionsFromProperties(forCommand(opts.Log), nil) // what is not recorded has Kafka's default
	opts.Log.Tiered = false                                               // the directory turns it on again if the command has the store
	return opts
}

// forCommand changes an owner's options so that an open truncates no valid batch, starts no background work, and syncs.
func forCommand(o seglog.Options) seglog.Options {
	o.FS = nil
	o.ReadOnly = false
	o.RefuseCut = true
	o.Pack, o.KeyIndex = false, false
	o.Sync = seglog.SyncAlways
	return o
}

func (d *Dir) checkSettings() error {
	_, err := topicfile.Read(d.App.FS, d.Path, nil)
	return cmp.Or(err, refetch.CheckSettings(d.App.FS, d.Path))
}
