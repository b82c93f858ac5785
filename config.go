package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/properties"
	"github.com/seglog/seglog/record"
)

// ErrUnknownProperty: Kafka has no setting of that name.
var ErrUnknownProperty = errors.New("unknown property")

// UnknownPropertyError is a key that is no setting, and those it may be meant for. It
// matches ErrUnknownProperty and ErrOption.
type UnknownPropertyError struct {
	Key  string
	Near []string // the most similar first; may be empty
}

func unknownTopicProperty(key string) error {
	return &UnknownPropertyError{Key: key, Near: properties.Similar(key, maps.Keys(topicProperties()))}
}

func (e *UnknownPropertyError) Error() string {
	if len(e.Near) == 0 {
		return fmt.Sprintf("%v %.300q", ErrUnknownProperty, e.Key)
	}
	return fmt.Sprintf("%v %.300q, did you mean %s?", ErrUnknownProperty, e.Key, strings.Join(e.Near, " or "))
}

// Unwrap returns ErrUnknownProperty and ErrOption.
func (e *UnknownPropertyError) Unwrap() []error { return []error{ErrUnknownProperty, ErrOption} }

// OptionsFromProperties returns base with the topic settings in props, which has Kafka's
// names and values. docs/configuration.md lists them. flush.messages and flush.ms never
// weaken base.Sync.
//
// An unknown key is an *UnknownPropertyError. A value that Kafka refuses or seglog cannot
// follow is an *OptionError with the key as its field. The error joins all of them.
func OptionsFromProperties(base Options, props map[string]string) (Options, error) {
	s := topicSettings{Options: base, minLag: base.MinCompactionLag.Milliseconds(), maxLag: math.MaxInt64}
	if base.MaxCompactionLag > 0 {
		s.maxLag = base.MaxCompactionLag.Milliseconds()
	}
	known := topicProperties()
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(props)) {
		p, ok := known[key]
		if !ok {
			errs = append(errs, &UnknownPropertyError{Key: key, Near: properties.Similar(key, maps.Keys(known))})
			continue
		}
		if want, ok := p.Apply(&s, strings.TrimSpace(props[key])); !ok {
			errs = append(errs, &OptionError{Field: key, Value: strconv.Quote(props[key]), Want: want})
		}
	}
	if s.minLag > s.maxLag {
		errs = append(errs, &OptionError{Field: "min.compaction.lag.ms", Value: fmt.Sprint(s.minLag), Want: fmt.Sprintf("at most max.compaction.lag.ms, %d", s.maxLag)})
	}
	if err := errors.Join(errs...); err != nil {
		return base, err
	}
	return s.options(base), nil
}

// topicSettings are options in the making.
type topicSettings struct {
	Options
	levels         map[record.Codec]int
	minLag, maxLag int64
	// difference is message.timestamp.difference.max.ms, which counts for those of the
	// other two that are not given, as it did before it was replaced by them.
	difference, before, after *time.Duration
}

func (s *topicSettings) options(base Options) Options {
	o := s.Options
	if level, given := s.levels[o.Compression]; given {
		o.CompressionLevel = level
	} else if o.Compression != base.Compression {
		o.CompressionLevel = 0
	}
	if d := cmp.Or(s.before, s.difference); d != nil {
		o.TimestampBeforeMax = *d
	}
	if d := cmp.Or(s.after, s.difference); d != nil {
		o.TimestampAfterMax = *d
	}
	age := o.SegmentAge
	setDefault(&age, defaultSegmentAge)
	o.SegmentJitter = min(o.SegmentJitter, age) // as LogConfig.randomSegmentJitter
	return o
}

// property is a setting of a topic.
type property = properties.Property[topicSettings]

// topicProperties are all settings of a topic that LogConfig.java defines.
func topicProperties() map[string]property {
	return properties.Join(segmentProperties(), cleanupProperties(), flushProperties(), batchProperties(), properties.InertOfTopics[topicSettings]())
}

func segmentProperties() map[string]property {
	return map[string]property{
		"segment.bytes":        properties.Whole(14, math.MaxInt32, func(s *topicSettings, n int64) { s.SegmentBytes = n }),
		"segment.ms":           properties.Millis(1, func(s *topicSettings, d time.Duration) { s.SegmentAge = d }),
		"segment.jitter.ms":    properties.Millis(0, func(s *topicSettings, d time.Duration) { s.SegmentJitter = d }),
		"segment.index.bytes":  properties.Whole(4, math.MaxInt32, func(s *topicSettings, n int64) { s.SegmentIndexBytes = int(max(n, minIndexBytes)) }),
		"index.interval.bytes": properties.Whole(0, math.MaxInt32, func(s *topicSettings, n int64) { s.IndexIntervalBytes = int(max(n, 1)) }),
		"max.message.bytes":    properties.Whole(0, math.MaxInt32, func(s *topicSettings, n int64) { s.MaxMessageBytes = int(max(n, record.HeaderSize)) }),
	}
}

func cleanupProperties() map[string]property {
	return map[string]property{
		"retention.bytes": properties.Whole(math.MinInt64, math.MaxInt64, func(s *topicSettings, n int64) {
			// 0 is the default of Options. The least there is keeps the newest segment.
			s.RetentionBytes = max(n, -1)
			setDefault(&s.RetentionBytes, 1)
		}),
		"retention.ms": properties.Millis(-1, func(s *topicSettings, d time.Duration) {
			s.RetentionTime, s.retentionUnset = d, false
			setDefault(&s.RetentionTime, time.Millisecond)
		}),
		"cleanup.policy":       {Apply: cleanupPolicy},
		"file.delete.delay.ms": properties.Millis(0, func(s *topicSettings, d time.Duration) { s.FileDeleteDelay = d; setDefault(&s.FileDeleteDelay, -1) }),

		"delete.retention.ms": properties.Millis(0, func(s *topicSettings, d time.Duration) { s.DeleteRetention = d; setDefault(&s.DeleteRetention, -1) }),
		"min.compaction.lag.ms": properties.Whole(0, math.MaxInt64, func(s *topicSettings, n int64) {
			s.minLag, s.MinCompactionLag = n, properties.Duration(n)
		}),
		"max.compaction.lag.ms": properties.Whole(1, math.MaxInt64, func(s *topicSettings, n int64) {
			s.maxLag, s.MaxCompactionLag = n, properties.Duration(n)
			if n == math.MaxInt64 {
				s.MaxCompactionLag = 0
			}
		}),
		"min.cleanable.dirty.ratio": {Apply: ratio},
	}
}

func flushProperties() map[string]property {
	return map[string]property{
		"flush.messages": properties.Whole(1, math.MaxInt64, func(s *topicSettings, n int64) {
			s.FlushMessages = n
			if n == math.MaxInt64 {
				s.FlushMessages = 0
			}
		}),
		"flush.ms": properties.Millis(0, func(s *topicSettings, d time.Duration) {
			s.FlushInterval = max(d, time.Millisecond)
			if d == math.MaxInt64 {
				s.FlushInterval = 0
			}
		}),
	}
}

func batchProperties() map[string]property {
	return map[string]property{
		"compression.type":       {Apply: compressionType},
		"compression.gzip.level": level(record.Gzip, -1, func(n int64) bool { return n == -1 || n >= 1 && n <= 9 }, "-1 or 1 to 9"),
		"compression.lz4.level":  level(record.LZ4, 9, func(n int64) bool { return n >= 1 && n <= 17 }, "1 to 17"),
		"compression.zstd.level": level(record.Zstd, 3, func(n int64) bool { return n >= -131072 && n <= 22 }, "-131072 to 22"),
		"message.timestamp.type": {Apply: timestampType},

		"message.timestamp.before.max.ms":     timestampLimit(func(s *topicSettings, d *time.Duration) { s.before = d }),
		"message.timestamp.after.max.ms":      timestampLimit(func(s *topicSettings, d *time.Duration) { s.after = d }),
		"message.timestamp.difference.max.ms": timestampLimit(func(s *topicSettings, d *time.Duration) { s.difference = d }),
		"max.decompressed.message.bytes":      properties.Whole(1, math.MaxInt32, func(s *topicSettings, n int64) { s.MaxDecompressedRecordBytes = int(n) }),
	}
}

// timestampLimit is a largest difference; 0, which is the default of Options, is the
// least there is.
func timestampLimit(set func(*topicSettings, *time.Duration)) property {
	return properties.Millis(0, func(s *topicSettings, d time.Duration) {
		setDefault(&d, 1)
		set(s, &d)
	})
}

func level(c record.Codec, standard int64, valid func(int64) bool, want string) property {
	return property{Apply: func(s *topicSettings, value string) (string, bool) {
		n, err := strconv.ParseInt(value, 10, 32)
		if err != nil || !valid(n) {
			return want, false
		}
		if n == standard {
			n = 0
		}
		if s.levels == nil {
			s.levels = map[record.Codec]int{}
		}
		s.levels[c] = int(n)
		return "", true
	}}
}

// compressionType: "producer" keeps what a producer sent, which AppendBatch does
// whatever the setting; Append has no producer to ask.
func compressionType(s *topicSettings, value string) (string, bool) {
	codecs := map[string]record.Codec{"producer": record.None, "uncompressed": record.None,
		"gzip": record.Gzip, "snappy": record.Snappy, "lz4": record.LZ4, "zstd": record.Zstd}
	c, ok := codecs[value]
	if ok {
		s.Compression = c
	}
	return "uncompressed, zstd, lz4, snappy, gzip or producer", ok
}

func timestampType(s *topicSettings, value string) (string, bool) {
	switch value {
	case "CreateTime":
		s.TimestampType = record.CreateTime
	case "LogAppendTime":
		s.TimestampType = record.LogAppendTime
	default:
		return "CreateTime or LogAppendTime", false
	}
	return "", true
}

func cleanupPolicy(s *topicSettings, value string) (string, bool) {
	if value == "" { // an empty list
		s.CleanupPolicy = CleanupNone
		return "", true
	}
	compact, remove := false, false
	for policy := range strings.SplitSeq(value, ",") {
		switch strings.TrimSpace(policy) {
		case "compact":
			compact = true
		case "delete":
			remove = true
		default:
			return "delete, compact, or both with a comma", false
		}
	}
	switch {
	case compact && remove:
		s.CleanupPolicy = CleanupCompactDelete
	case compact:
		s.CleanupPolicy = CleanupCompact
	default:
		s.CleanupPolicy = CleanupDelete
	}
	return "", true
}

func ratio(s *topicSettings, value string) (string, bool) {
	f, err := strconv.ParseFloat(value, 64)
	if err != nil || !(f >= 0 && f <= 1) {
		return "0 to 1", false
	}
	s.MinCleanableDirtyRatio = f
	setDefault(&s.MinCleanableDirtyRatio, -1) // 0 is the default of Options
	return "", true
}
