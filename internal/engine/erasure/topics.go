package erasure

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/vfs"
)

// This file has what an erasure must know of topics.

// IsInternal reports whether Kafka, a schema registry or seglog keeps its own state in the topic.
func IsInternal(topic string) bool {
	return brokermeta.IsInternal(topic) || topic == "_seglog_copy" || topic == "_schemas"
}

// JobsTopic has the records that package schedule delivers later. A record's key is the id of its job, and the header
// JobKeyHeader has the key that it gets in its target. An erasure looks for keys in both.
const JobsTopic, JobKeyHeader = "_seglog_schedule", "seglog.job.key.v1"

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

// CopyTopics finds the topics of a log directory that may have retries, dead letters or waiting jobs of another.
type CopyTopics struct {
	all []string // sorted
	// ofAny may have records of any topic. Any share group may have used any dead-letter topic, and may have
	// done so before its setting was removed.
	ofAny []string
}

// NewCopyTopics takes all topics, in any order and with repetitions.
func NewCopyTopics(all []string, settings func(topic string) map[string]string) *CopyTopics {
	c := &CopyTopics{all: slices.Compact(slices.Sorted(slices.Values(all)))}
	for _, topic := range c.all {
		if topic == JobsTopic || strings.HasPrefix(topic, "dlq.") || isTrue(settings(topic)["errors.deadletterqueue.group.enable"]) {
			c.ofAny = append(c.ofAny, topic)
		}
	}
	return c
}

// Of returns the sorted topics that may have copies of the records of the topic `source`.
func (c *CopyTopics) Of(source string) []string {
	found := slices.DeleteFunc(slices.Clone(c.ofAny), func(topic string) bool { return topic == source })
	prefix := source + "."
	for i, _ := slices.BinarySearch(c.all, prefix); i < len(c.all) && strings.HasPrefix(c.all[i], prefix); i++ {
		if queueSuffix.MatchString(c.all[i][len(source):]) {
			found = append(found, c.all[i])
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// FindCopyTopics returns the CopyTopics of a log directory, which has partitions of the given topics. metadata may be nil.
func FindCopyTopics(fsys vfs.FS, dir string, topics []string, metadata *brokermeta.Metadata) *CopyTopics {
	stored, _ := topicfile.Read(fsys, dir, metadata) // without it, only the names of the topics count
	topics = slices.Clip(topics)
	if metadata != nil {
		topics = slices.AppendSeq(topics, maps.Keys(metadata.Topics))
	}
	return NewCopyTopics(topics, func(topic string) map[string]string {
		if own, found := stored.Topics[topic]; found || metadata.Topic(topic) == nil {
			return own.Settings
		}
		return metadata.Topic(topic).Settings
	})
}
