package properties

import (
	"strconv"
	"strings"
	"sync"
)

// Synonyms returns the broker settings that give a topic setting its default, in descending order of
// precedence.
func Synonyms(topic string) []*Setting { return synonyms()[topic] }

var synonyms = sync.OnceValue(func() map[string][]*Setting {
	all := map[string][]*Setting{}
	for _, s := range OfDirs().Rows {
		if s.Topic != "" {
			all[s.Topic] = append(all[s.Topic], s)
		}
	}
	return all
})

// DefaultsIn returns the topic defaults that a broker's settings define, ignoring invalid values. The
// result `names` maps each topic setting to the broker setting that supplied its value.
func DefaultsIn(broker map[string]string) (defaults, names map[string]string) {
	defaults, names = map[string]string{}, map[string]string{}
	for _, s := range OfDirs().Rows {
		value, given := broker[s.Name]
		if !given || s.Topic == "" || names[s.Topic] != "" {
			continue
		}
		if _, ok := s.Check(value); ok {
			defaults[s.Topic], names[s.Topic] = s.translate(strings.TrimSpace(value)), s.Name
		}
	}
	return defaults, names
}

// translate converts the value of a broker setting to the value of the corresponding topic setting.
func (s *Setting) translate(value string) string {
	switch n := s.number(value); {
	case s.Topic == "retention.ms" && n < 0: // as KafkaConfig.logRetentionTimeMillis
		return "-1"
	case s.Unit != 0:
		return strconv.FormatInt(times(n, s.Unit), 10)
	}
	return value
}
