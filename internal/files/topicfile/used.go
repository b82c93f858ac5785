package topicfile

import "maps"

// Used has the options of the last program or server that opened the directory, under Kafka's names. A setting
// that is absent had Kafka's default. Only tools apply them. Its maps never change: the methods return copies.
type Used struct {
	Defaults map[string]string `json:"defaults"`
	// Topics has the topics that the program configures itself. They inherit nothing from Defaults.
	Topics map[string]map[string]string `json:"topics,omitempty"`
}

// IsZero reports whether nothing is recorded.
func (u Used) IsZero() bool { return len(u.Defaults) == 0 }

// Equal reports whether both have the same content.
func (u Used) Equal(other Used) bool {
	return maps.Equal(u.Defaults, other.Defaults) && maps.EqualFunc(u.Topics, other.Topics, maps.Equal)
}

// WithTopic returns u with the settings of a topic. A nil map removes them. A zero Used stays zero.
func (u Used) WithTopic(topic string, settings map[string]string) Used {
	if u.IsZero() {
		return u
	}
	u.Topics = with(u.Topics, topic, settings)
	if settings == nil {
		delete(u.Topics, topic)
	}
	return u
}
