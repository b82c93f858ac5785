package properties

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// TopicDefaults are the settings of a broker that give topics their defaults.
func TopicDefaults[S any]() Table[S] {
	const minute, hour = 60_000, 3_600_000
	m := Table[S]{
		"log.roll.ms":                     defaultOf[S]("segment.ms", 0, 1, 1, math.MaxInt64),
		"log.roll.hours":                  defaultOf[S]("segment.ms", 1, hour, 1, math.MaxInt32),
		"log.roll.jitter.ms":              defaultOf[S]("segment.jitter.ms", 0, 1, 0, math.MaxInt64),
		"log.roll.jitter.hours":           defaultOf[S]("segment.jitter.ms", 1, hour, 0, math.MaxInt32),
		"log.retention.ms":                retentionTime[S](0, 1, math.MaxInt64),
		"log.retention.minutes":           retentionTime[S](1, minute, math.MaxInt32),
		"log.retention.hours":             retentionTime[S](2, hour, math.MaxInt32),
		"log.flush.interval.ms":           defaultOf[S]("flush.ms", 0, 1, 0, math.MaxInt64),
		"log.flush.scheduler.interval.ms": defaultOf[S]("flush.ms", 1, 1, 0, math.MaxInt64),
	}
	for broker, topic := range sameValue {
		m[broker] = Property[S]{Topic: topic, Apply: anything[S]}
	}
	return m
}

// sameValue maps broker settings to the topic settings that take the same values.
var sameValue = map[string]string{
	"log.segment.bytes":                       "segment.bytes",
	"log.index.size.max.bytes":                "segment.index.bytes",
	"log.index.interval.bytes":                "index.interval.bytes",
	"log.flush.interval.messages":             "flush.messages",
	"log.retention.bytes":                     "retention.bytes",
	"log.local.retention.ms":                  "local.retention.ms",
	"log.local.retention.bytes":               "local.retention.bytes",
	"log.remote.copy.lag.ms":                  "remote.copy.lag.ms",
	"log.remote.copy.lag.bytes":               "remote.copy.lag.bytes",
	"max.decompressed.message.bytes":          "max.decompressed.message.bytes",
	"seglog.pack":                             "seglog.pack",
	"message.max.bytes":                       "max.message.bytes",
	"log.segment.delete.delay.ms":             "file.delete.delay.ms",
	"log.cleanup.policy":                      "cleanup.policy",
	"log.cleaner.delete.retention.ms":         "delete.retention.ms",
	"log.cleaner.min.compaction.lag.ms":       "min.compaction.lag.ms",
	"log.cleaner.max.compaction.lag.ms":       "max.compaction.lag.ms",
	"log.cleaner.min.cleanable.ratio":         "min.cleanable.dirty.ratio",
	"unclean.leader.election.enable":          "unclean.leader.election.enable",
	"min.insync.replicas":                     "min.insync.replicas",
	"compression.type":                        "compression.type",
	"compression.gzip.level":                  "compression.gzip.level",
	"compression.lz4.level":                   "compression.lz4.level",
	"compression.zstd.level":                  "compression.zstd.level",
	"log.preallocate":                         "preallocate",
	"log.message.format.version":              "message.format.version",
	"log.message.timestamp.type":              "message.timestamp.type",
	"log.message.timestamp.difference.max.ms": "message.timestamp.difference.max.ms",
	"log.message.timestamp.before.max.ms":     "message.timestamp.before.max.ms",
	"log.message.timestamp.after.max.ms":      "message.timestamp.after.max.ms",
	"log.message.downconversion.enable":       "message.downconversion.enable",
}

// Translate returns the value that the topic's setting has.
func (p Property[S]) Translate(value string) string {
	if p.unit == 0 {
		return value
	}
	n, _ := strconv.ParseInt(value, 10, 64) // apply has refused what is not one
	if n < 0 {
		return "-1"
	}
	if n > math.MaxInt64/p.unit {
		return strconv.FormatInt(math.MaxInt64, 10)
	}
	return strconv.FormatInt(n*p.unit, 10)
}

// defaultOf is a number that is the default of a topic's setting.
func defaultOf[S any](topic string, rank int, unit, low, high int64) Property[S] {
	p := Whole[S](low, high, nil)
	p.Topic, p.Rank, p.unit = topic, rank, unit
	return p
}

// retentionTime: a broker refuses 0, and takes any negative number for "never"
// (KafkaConfig.logRetentionTimeMillis).
func retentionTime[S any](rank int, unit, high int64) Property[S] {
	p := defaultOf[S]("retention.ms", rank, unit, math.MinInt64, high)
	number := p.Apply
	p.Apply = func(o *S, value string) (string, bool) {
		if _, ok := number(o, value); !ok || value == "0" {
			return fmt.Sprintf("-1, or 1 to %d", high), false
		}
		return "", true
	}
	return p
}

// DefaultsIn translates the valid settings of a broker to the topic settings whose defaults
// they are. names says which of the broker's settings gave each value.
func DefaultsIn(broker map[string]string) (defaults, names map[string]string) {
	known := TopicDefaults[struct{}]()
	defaults, names = map[string]string{}, map[string]string{}
	for key, value := range broker {
		p, ok := known[key]
		if before, twice := names[p.Topic]; !ok || twice && known[before].Rank < p.Rank {
			continue
		}
		value = strings.TrimSpace(value)
		if _, ok := p.Apply(&struct{}{}, value); ok {
			defaults[p.Topic], names[p.Topic] = p.Translate(value), key
		}
	}
	return defaults, names
}
