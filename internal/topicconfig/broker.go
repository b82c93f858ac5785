package topicconfig

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/brokermeta"
	"github.com/seglog/seglog/internal/checkpoint"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/internal/properties"
)

const policy = "cleanup.policy"

// Partition describes a partition in a broker's log directory.
type Partition struct {
	Topic, Path string
	Compacted   bool // according to the cleaner's checkpoint
}

// AdoptBroker applies the topic settings that a broker had. The metadata may be nil. The argument
// `here` lists the partitions in the directory, and hasRetention says whether the program has set a
// retention limit or cleanup policy for the directory. AdoptBroker returns the sorted names of the
// topics whose retention is unknown.
func (s *Set[O]) AdoptBroker(metadata *brokermeta.Metadata, here []Partition, hasRetention bool) (unknown []string) {
	s.metadata = metadata
	settings := s.brokerSettings()
	present, doubtful := map[string]bool{}, map[string]bool{}
	for _, p := range here {
		if settings[p.Topic] == nil {
			settings[p.Topic] = Settings{}
		}
		_, hasPolicy := settings[p.Topic][policy]
		present[p.Topic] = true
		doubtful[p.Topic] = doubtful[p.Topic] || s.contradicts(p, hasPolicy || hasRetention)
	}
	for topic, props := range settings {
		if _, fixed := s.fixed[topic]; fixed {
			continue
		}
		o, kept, safe := s.lenient(topic, props)
		if safe = safe && !doubtful[topic]; !safe {
			o = s.owner.KeepingAll(o)
		}
		s.adopted[topic] = o
		s.config(topic).kept = kept
		if known := safe && (hasRetention || saysRetention(props)); present[topic] && !known {
			unknown = append(unknown, topic)
		}
	}
	slices.Sort(unknown)
	return unknown
}

func (s *Set[O]) brokerDefaults() (defaults Settings) {
	if s.metadata != nil {
		defaults, _ = properties.DefaultsIn(s.metadata.BrokerSettings())
	}
	return defaults
}

// brokerSettings returns the settings of Kafka's internal topics, and of the topics in the metadata.
func (s *Set[O]) brokerSettings() map[string]Settings {
	settings, defaults := brokermeta.InternalTopics(), s.brokerDefaults()
	if s.metadata != nil {
		for name, t := range s.metadata.Topics {
			settings[name] = merged(defaults, settings[name], t.Settings)
		}
	}
	return settings
}

// contradicts reports whether a partition shows that the metadata is outdated or incomplete. Either
// the partition's topic id differs from the id in the metadata, or the broker compacted the partition
// although no cleanup policy is known, so the policy must have come from its server.properties.
func (s *Set[O]) contradicts(p Partition, policyKnown bool) bool {
	t := s.metadata.Topic(p.Topic)
	if t == nil || brokermeta.IsInternal(p.Topic) {
		return false
	}
	own, err := checkpoint.ReadPartitionMetadata(s.fs, filepath.Join(p.Path, layout.PartitionMetadataName))
	return err == nil && own.TopicID != t.ID || p.Compacted && !policyKnown
}

// saysRetention reports whether the settings, which must be valid, determine which records retention
// deletes.
func saysRetention(props Settings) bool {
	_, byTime := props["retention.ms"]
	_, bySize := props["retention.bytes"]
	policies, hasPolicy := props[policy]
	return byTime || bySize || hasPolicy && !strings.Contains(policies, "delete")
}

// lenient applies settings that a newer Kafka may have written, and never rejects a setting. The
// result `kept` holds the settings that O cannot represent. The result `safe` is false if a known
// setting has a value that seglog cannot honor, or if a broker tiers the topic, because removing
// records could then be wrong.
func (s *Set[O]) lenient(topic string, props Settings) (o O, kept Settings, safe bool) {
	usable := Settings{}
	kept, safe = Settings{}, true
	for key, value := range props {
		p := properties.OfTopics().Get(key)
		ok := p != nil
		if ok {
			_, ok = p.Check(value)
			ok = ok && s.checkTiers(topic, Settings{key: value}) == nil
			safe = safe && ok
		}
		if ok && p.Inert == "" {
			usable[key] = value
		} else {
			kept[key] = value
		}
	}
	o, err := s.owner.With(s.defaultsOf(topic), usable)
	if err != nil { // the default retention may have dropped below the topic's local retention
		o, err = s.owner.With(s.defaultsOf(topic), merged(usable, withoutLocalLimits))
	}
	if err != nil {
		return s.defaultsOf(topic), kept, false
	}
	return o, kept, safe
}
