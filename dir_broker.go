package seglog

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
)

// isBrokers reports whether a Kafka broker has formatted or used the directory.
func (d *Dir) isBrokers() bool {
	if d.opts.MetadataDir != "" || d.brokerEpoch >= 0 || brokermeta.HadBroker(d.opts.FS, d.path) {
		return true
	}
	found, err := checkpoint.ReadMetaProperties(d.opts.FS, d.file(layout.MetaPropertiesName))
	if errors.Is(err, fs.ErrNotExist) {
		return false
	}
	return d.opts.Identity == nil || found != d.opts.Identity.properties()
}

// adoptBrokerSettings gives the topics of a broker's directory the settings that the
// broker had. given is DirOptions.Log before defaults were filled in. The broker's
// server.properties is out of reach, so Kafka's default of seven days would be a guess.
func (d *Dir) adoptBrokerSettings(given Options) error {
	if !d.isBrokers() {
		return nil
	}
	if given.RetentionTime == 0 {
		d.opts.Log.RetentionTime = -1
	}
	callerSays := given.RetentionTime != 0 || given.RetentionBytes != 0 || given.CleanupPolicy != CleanupDelete
	var defaults map[string]string
	var err error
	switch d.metadata, err = brokermeta.Read(d.opts.FS, cmp.Or(d.opts.MetadataDir, d.path)); {
	case err == nil:
		defaults = topicDefaults(d.metadata.BrokerSettings())
	case !errors.Is(err, brokermeta.ErrNone):
		// The unreadable part may say of any topic that it is to be kept.
		d.findings = append(d.findings, err)
		d.opts.Log.CleanupPolicy, callerSays = CleanupNone, false
	case d.opts.MetadataDir != "":
		return &OptionError{Field: "MetadataDir", Value: d.opts.MetadataDir, Want: "a directory that holds " + brokermeta.DirName}
	}

	present := d.Topics()
	settings := d.brokerTopicSettings(defaults)
	doubtful := d.contradictedTopics(settings, callerSays)
	var unknown []string
	for topic, props := range settings {
		if _, named := d.opts.Topics[topic]; named {
			continue
		}
		o, kept, safe := optionsOfBroker(d.opts.Log, props)
		if safe = safe && !doubtful[topic]; !safe {
			o.CleanupPolicy = CleanupNone
		}
		d.opts.Topics[topic] = o
		d.config(topic).kept = kept
		known := safe && (callerSays || saysRetention(props, o))
		if _, here := slices.BinarySearch(present, topic); here && !known {
			unknown = append(unknown, topic)
		}
	}
	d.tellUnknownRetention(unknown)
	return nil
}

// brokerTopicSettings returns what the broker says about each topic that is here, is in
// its metadata or is internal.
func (d *Dir) brokerTopicSettings(defaults map[string]string) map[string]map[string]string {
	settings := map[string]map[string]string{}
	for _, topic := range d.Topics() {
		settings[topic] = nil
	}
	internal := brokermeta.InternalTopics()
	maps.Copy(settings, internal)
	if d.metadata == nil {
		return settings
	}
	for name, t := range d.metadata.Topics {
		props := maps.Clone(defaults)
		maps.Copy(props, internal[name])
		maps.Copy(props, t.Settings)
		settings[name] = props
	}
	return settings
}

// contradictedTopics finds the topics whose files show that the metadata is not the
// whole truth: a partition has the id of another topic of that name, or the broker has
// compacted it by a default in its server.properties.
func (d *Dir) contradictedTopics(settings map[string]map[string]string, callerSays bool) map[string]bool {
	found := map[string]bool{}
	for _, p := range d.all() {
		t := d.metadata.Topic(p.topic)
		if t == nil || brokermeta.IsInternal(p.topic) {
			continue
		}
		own, err := checkpoint.ReadPartitionMetadata(d.opts.FS, filepath.Join(p.path, layout.PartitionMetadataName))
		cleanedTo, _ := d.checkpoints.cleaned.Find(p.topic, p.partition)
		_, hasPolicy := settings[p.topic]["cleanup.policy"]
		if err == nil && own.TopicID != t.ID || !hasPolicy && !callerSays && cleanedTo > 0 {
			found[p.topic] = true
		}
	}
	return found
}

// saysRetention reports whether a broker's settings say what is to be removed.
func saysRetention(props map[string]string, o Options) bool {
	_, byTime := props["retention.ms"]
	_, bySize := props["retention.bytes"]
	_, hasPolicy := props["cleanup.policy"]
	return byTime || bySize || hasPolicy && !o.CleanupPolicy.Deletes()
}

// topicDefaults translates the settings of a broker to the topic settings whose defaults
// they are.
func topicDefaults(broker map[string]string) map[string]string {
	known := dirProperties()
	defaults, ranks := map[string]string{}, map[string]int{}
	for key, value := range broker {
		p := known[key]
		if rank, twice := ranks[p.Topic]; p.Topic == "" || twice && rank < p.Rank {
			continue
		}
		value = strings.TrimSpace(value)
		if _, ok := p.Apply(new(DirOptions), value); ok {
			defaults[p.Topic], ranks[p.Topic] = p.Translate(value), p.Rank
		}
	}
	return defaults
}

// optionsOfBroker is OptionsFromProperties for a broker's own files, which a newer Kafka
// may have written. It refuses nothing. kept are the settings that Options cannot hold.
// safe is false if a known setting has a value that seglog cannot follow, such as
// remote.storage.enable=true: removing records could then be wrong.
func optionsOfBroker(base Options, props map[string]string) (o Options, kept map[string]string, safe bool) {
	known := topicProperties()
	usable := map[string]string{}
	kept, safe = map[string]string{}, true
	for key, value := range props {
		p, ok := known[key]
		if ok {
			_, ok = p.Apply(new(topicSettings), strings.TrimSpace(value))
			safe = safe && ok
		}
		if ok && p.Inert == "" {
			usable[key] = value
		} else {
			kept[key] = value
		}
	}
	o, err := OptionsFromProperties(base, usable)
	if err == nil {
		o, err = o.resolve()
	}
	if err != nil {
		return base, kept, false
	}
	return o, kept, safe
}

func (d *Dir) tellUnknownRetention(topics []string) {
	if len(topics) == 0 {
		return
	}
	slices.Sort(topics)
	if !d.opts.ReadOnly {
		d.logger().Warn("the broker's retention for these topics is unknown, so none is applied", "topics", topics)
	}
	if f := d.opts.Events.UnknownRetention; f != nil {
		f(topics)
	}
}

// replicaChanged raises the Dir's event if the partition has other replicas, and
// returns their nodes.
func (p *partition) replicaChanged() []int32 {
	others := p.dir.metadata.OtherReplicas(p.topic, p.partition)
	if f := p.dir.opts.Events.ReplicaChanged; f != nil && len(others) > 0 {
		f(p.topic, p.partition, others)
	}
	return others
}
