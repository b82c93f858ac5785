package topicconfig

import (
	"maps"

	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/topicfile"
)

// This file records the options of the directory's program, so that tools can follow them while it is stopped.

// used returns the record of the options that the program has started with. A Kafka broker's directory has none,
// because the broker would not update it.
func (s *Set[O]) used() topicfile.Used {
	if s.kafka.Used {
		return topicfile.Used{}
	}
	used := topicfile.Used{Defaults: s.describe(s.static), Topics: map[string]Settings{}}
	for topic, o := range s.fixed {
		used.Topics[topic] = s.describe(o)
	}
	return used
}

// describe returns the cleanup policy, and the other settings that differ from Kafka's defaults.
func (s *Set[O]) describe(o O) Settings {
	settings := s.owner.Format(o)
	maps.DeleteFunc(settings, func(key, value string) bool {
		return key != policy && value == properties.OfTopics().Get(key).Default
	})
	return settings
}
