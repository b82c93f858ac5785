package erasure

import (
	"regexp"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/brokermeta"
)

// This file has what an erasure must know of topics.

// IsInternal reports whether Kafka, a schema registry or seglog keeps its own state in the topic.
func IsInternal(topic string) bool {
	return brokermeta.IsInternal(topic) || topic == "_seglog_copy" || topic == "_schemas"
}

// KafkaTiers says why a topic with Kafka's tiered storage is refused, and KafkaTiersAdvice names the way out.
const (
	KafkaTiers       = "has remote.storage.enable=true in Kafka, whose remote storage would bring the records back"
	KafkaTiersAdvice = "in Kafka, set remote.storage.enable=false and remote.log.delete.on.disable=true, " +
		"which deletes all records that are only in that storage, and then erase"
)

// HasKafkaTiers reports whether a Kafka broker copies the topic's segments to its remote storage. metadata may be nil.
func HasKafkaTiers(metadata *brokermeta.Metadata, topic string) bool {
	t := metadata.Topic(topic)
	return t != nil && isTrue(t.Settings["remote.storage.enable"])
}

func isTrue(setting string) bool { return strings.EqualFold(strings.TrimSpace(setting), "true") }

// queueSuffix is what a consumer.Queue appends to its topic's name for a topic of retries or dead letters.
var queueSuffix = regexp.MustCompile(`^\..+\.(retry\.[0-9]+|dead)$`)

// CopyTopics returns the sorted topics among `all` that may have retries or dead letters of the topic `source`. Any
// share group may have used any dead-letter topic, and may have done so before its setting was removed.
func CopyTopics(source string, all []string, settings func(topic string) map[string]string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(all))), func(topic string) bool {
		suffix, derived := strings.CutPrefix(topic, source)
		ofQueue := derived && queueSuffix.MatchString(suffix)
		ofShareGroup := strings.HasPrefix(topic, "dlq.") || isTrue(settings(topic)["errors.deadletterqueue.group.enable"])
		return topic == source || !(ofQueue || ofShareGroup)
	})
}
