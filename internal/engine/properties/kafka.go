package properties

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// kafkaLeast has the lowest value that a Kafka broker works with, where seglog accepts a lower one.
var kafkaLeast = map[string]int64{
	"segment.bytes": 1 << 20, "log.segment.bytes": 1 << 20,
	// Kafka accepts 4, and then cannot create a time index.
	"segment.index.bytes": MinIndexBytes, "log.index.size.max.bytes": MinIndexBytes,
	"fetch.max.bytes": 1024, "log.cleaner.dedupe.buffer.size": 1<<20 + 1,
}

// throttledReplicas follows ThrottledReplicaListValidator.java.
var throttledReplicas = regexp.MustCompile(`^(\*|(\d{1,9}:\d{1,9},?)*)$`)

// ForKafka returns settings of the table t as Kafka 4 accepts them, for a broker without remote storage.
// `changes` describes each setting that it has changed or omitted.
func (t *Table) ForKafka(settings map[string]string) (accepted map[string]string, changes []string) {
	accepted = map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		s, value := t.Get(key), settings[key]
		if why := t.notForKafka(key, settings); why != "" {
			changes = append(changes, fmt.Sprintf("%.100s=%.100s is omitted: %s", key, value, why))
		} else {
			accepted[key] = s.Normal(value)
		}
	}
	replace := func(key string, with ...string) {
		if value, ok := accepted[key]; ok {
			delete(accepted, key)
			for _, other := range with {
				if _, set := accepted[other]; !set || key == internalSegmentBytes {
					accepted[other] = value
				}
			}
			changes = append(changes, fmt.Sprintf("%s=%s is replaced by %s", key, value, strings.Join(with, " and ")))
		}
	}
	replace(internalSegmentBytes, "segment.bytes")
	for _, prefix := range []string{"message.timestamp.", "log.message.timestamp."} {
		replace(prefix+timestampDifference, prefix+"before.max.ms", prefix+"after.max.ms")
	}
	for _, key := range slices.Sorted(maps.Keys(accepted)) {
		s, value := t.Get(key), accepted[key]
		if !s.Type.whole() {
			continue
		}
		bounds := s.Type.bounds()
		bounds.Low = cmp.Or(kafkaLeast[key], bounds.Low)
		if n := s.number(value); n < bounds.Low || n > bounds.High {
			accepted[key] = strconv.FormatInt(min(max(n, bounds.Low), bounds.High), 10)
			changes = append(changes, fmt.Sprintf("%s is changed from %s to %s, Kafka's limit", key, value, accepted[key]))
		}
	}
	return accepted, changes
}

const internalSegmentBytes, timestampDifference = "internal.segment.bytes", "difference.max.ms"

// notForKafka says why Kafka cannot have one of the settings, or returns "".
func (t *Table) notForKafka(key string, settings map[string]string) string {
	s, value := t.Get(key), settings[key]
	if s == nil {
		return "seglog does not know it"
	}
	switch want, valid := s.Check(value); {
	case !valid:
		return "want " + want
	case key == RetentionGroups && len(Items(value)) > 0:
		return NoGroupsInKafka
	case s.Origin == Seglog:
		return "only seglog has it"
	case s.Origin == Kafka3 && !strings.HasSuffix(s.Name, timestampDifference):
		return "Kafka 4 does not have it"
	case strings.Contains(s.Name, "remote.") || strings.Contains(s.Name, "local.retention."):
		return "the broker has no remote storage"
	case strings.HasSuffix(s.Name, ".throttled.replicas") && !throttledReplicas.MatchString(s.Normal(value)):
		return "want PARTITION:BROKER,... or *"
	case s.Inert != "" && s.Topic == "" && t != OfTopics(): // seglog has not checked the value
		return "it had no effect in seglog"
	case !s.Type.whole():
		return ""
	}
	// These are the checks of KafkaConfig.validateValues.
	const requestBytes, overrides = "socket.request.max.bytes", "max.connections.per.ip.overrides"
	switch n := s.number(value); {
	case key == "connections.max.idle.ms" && n >= 0 && n <= 100:
		return "Kafka wants more than 100"
	case key == "queued.max.request.bytes" && n > 0 && n < s.number(cmp.Or(settings[requestBytes], t.Get(requestBytes).Default)):
		return "Kafka wants at least " + requestBytes
	case key == "max.connections.per.ip" && n == 0 && settings[overrides] == "":
		return "Kafka wants " + overrides + " too"
	}
	return ""
}
