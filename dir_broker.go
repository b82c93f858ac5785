package seglog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/seglog/seglog/internal/properties"
	"github.com/seglog/seglog/internal/topicfile"
)

// BrokerSettings are the broker settings that a directory stores, under Kafka's names. Kafka calls them
// dynamic. They override the program's options, and Node overrides Cluster.
//
// A Dir applies the defaults of topics among them, such as log.retention.ms. It stores the others for a
// server. docs/settings.md lists the settings that can be stored.
type BrokerSettings struct {
	// Cluster has the settings for all brokers, as "kafka-configs --entity-default" sets them.
	Cluster map[string]string
	// Node has the settings for the broker that serves the directory, whatever its id.
	Node map[string]string
}

// BrokerSettings returns what StoreBrokerSettings has stored. The caller owns the maps, which are never
// nil.
func (d *Dir) BrokerSettings() BrokerSettings {
	stored, own := d.topics.Broker(), BrokerSettings{map[string]string{}, map[string]string{}}
	maps.Copy(own.Cluster, stored.Cluster)
	maps.Copy(own.Node, stored.Node)
	return own
}

// CheckBrokerSettings is a dry run of StoreBrokerSettings.
func (d *Dir) CheckBrokerSettings(s BrokerSettings) error { return d.storeBroker(s, true) }

// StoreBrokerSettings replaces the stored broker settings. They apply immediately, and again after every
// later OpenDir, to each topic that does not override them. They do not apply to the topics in
// DirOptions.Topics, or after SetTopicOptions.
//
// It refuses a setting that cannot change at run time, and a default that contradicts the settings of a
// topic. These errors match ErrOption, and nothing has changed after them.
func (d *Dir) StoreBrokerSettings(s BrokerSettings) error {
	if err := d.change(func() error { return d.storeBroker(s, false) }); err != nil {
		return fmt.Errorf("store broker settings: %w", err)
	}
	d.logger().Info("broker settings changed", "cluster", s.Cluster, "node", s.Node)
	d.retainSoon(d.topicNames()...)
	return nil
}

func (d *Dir) storeBroker(s BrokerSettings, dryRun bool) error {
	before := d.topics.Broker()
	if err := checkBrokerSettings(s.Cluster, before.Cluster); err != nil {
		return err
	}
	if err := checkBrokerSettings(s.Node, before.Node); err != nil {
		return err
	}
	return d.topics.StoreBroker(topicfile.Broker{Cluster: maps.Clone(s.Cluster), Node: maps.Clone(s.Node)}, d.topicNames(), dryRun)
}

// checkBrokerSettings accepts every setting that is unchanged, because a newer seglog may have stored it.
func checkBrokerSettings(settings, before map[string]string) error {
	known := properties.OfRunningBrokers()
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		value, s := settings[key], known.Get(key)
		if old, ok := before[key]; ok && old == value {
			continue
		}
		if s == nil {
			return &UnknownPropertyError{Key: key, Near: known.Similar(key)}
		}
		want, ok := s.Check(value)
		switch {
		case !s.Changeable():
			want, ok = "its present value: this setting changes only with a restart", false
		case ok && s.Topic == "retention.ms" && s.Normal(value) == "0": // as in DirOptionsFromProperties
			want, ok = "-1, or 1 or more", false
		}
		if !ok {
			return &OptionError{Field: key, Value: fmt.Sprintf("%.100q", value), Want: want}
		}
	}
	return nil
}

// topicNames returns the topics that have partitions.
func (d *Dir) topicNames() []string {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return slices.Collect(maps.Keys(d.mu.perTopic))
}
