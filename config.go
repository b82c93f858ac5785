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
)

// ErrUnknownProperty: Kafka has no setting of that name.
var ErrUnknownProperty = errors.New("unknown property")

// UnknownPropertyError reports a key that names no setting, and suggests similar ones.
// It matches ErrUnknownProperty and ErrOption.
type UnknownPropertyError struct {
	Key  string
	Near []string // the most similar first; may be empty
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
	o := base
	t := o.topicFields()
	errs := applyProperties(properties.OfTopics(), t, props)
	if err := errors.Join(append(errs, t.Finish())...); err != nil {
		return base, err
	}
	for policy := range CleanupNone + 1 {
		if policy.String() == t.Policy {
			o.CleanupPolicy = policy
		}
	}
	if _, given := props["retention.ms"]; given {
		o.retentionUnset = false
	}
	o.SegmentJitter = min(o.SegmentJitter, cmp.Or(o.SegmentAge, defaultSegmentAge)) // as LogConfig.randomSegmentJitter
	return o, nil
}

func (o *Options) topicFields() *properties.Topic {
	return &properties.Topic{
		SegmentBytes: &o.SegmentBytes, SegmentAge: &o.SegmentAge, SegmentJitter: &o.SegmentJitter,
		SegmentIndexBytes: &o.SegmentIndexBytes, IndexIntervalBytes: &o.IndexIntervalBytes,
		FlushMessages: &o.FlushMessages, FlushInterval: &o.FlushInterval,
		RetentionBytes: &o.RetentionBytes, RetentionTime: &o.RetentionTime, FileDeleteDelay: &o.FileDeleteDelay,
		Policy: o.CleanupPolicy.String(), DirtyRatio: &o.MinCleanableDirtyRatio, DeleteRetention: &o.DeleteRetention,
		MinCompactionLag: &o.MinCompactionLag, MaxCompactionLag: &o.MaxCompactionLag,
		MaxMessageBytes: &o.MaxMessageBytes, MaxRecordBytes: &o.MaxDecompressedRecordBytes,
		Compression: &o.Compression, CompressionLevel: &o.CompressionLevel, Pack: &o.Pack,
		TimestampType: &o.TimestampType, TimestampBeforeMax: &o.TimestampBeforeMax, TimestampAfterMax: &o.TimestampAfterMax,
	}
}

func applyProperties[S any](known properties.Table[S], s *S, props map[string]string) (errs []error) {
	for _, key := range slices.Sorted(maps.Keys(props)) {
		if p, ok := known[key]; !ok {
			errs = append(errs, &UnknownPropertyError{Key: key, Near: properties.Similar(key, maps.Keys(known))})
		} else if want, ok := p.Apply(s, strings.TrimSpace(props[key])); !ok {
			errs = append(errs, &OptionError{Field: key, Value: strconv.Quote(props[key]), Want: want})
		}
	}
	return errs
}

// DirOptionsFromProperties returns base with a broker's settings for log directories, and
// for the defaults of topics, such as "log.retention.hours". Of several names for one
// setting, the finest unit counts. The errors are those of [OptionsFromProperties]. Other
// settings of a broker, such as its listeners, are unknown keys.
func DirOptionsFromProperties(base DirOptions, props map[string]string) (DirOptions, error) {
	o := base
	errs := applyProperties(dirProperties(), &o, props)
	defaults, names := properties.DefaultsIn(props)
	settings, err := OptionsFromProperties(o.Log, defaults)
	if err := errors.Join(append(errs, brokerNames(err, names)...)...); err != nil {
		return base, err
	}
	o.Log = settings
	return o, nil
}

// brokerNames puts the names that the caller used in place of the topic's.
func brokerNames(err error, names map[string]string) []error {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return []error{err}
	}
	var errs []error
	for _, err := range joined.Unwrap() {
		var option *OptionError
		if errors.As(err, &option) && names[option.Field] != "" {
			option.Field = names[option.Field]
		}
		errs = append(errs, err)
	}
	return errs
}

// dirProperty is a setting of a broker.
type dirProperty = properties.Property[DirOptions]

// dirProperties are those of ServerLogConfigs.java and CleanerConfig.java, and of others
// those that are about a log directory.
func dirProperties() map[string]dirProperty {
	return properties.Join(properties.TopicDefaults[DirOptions](), properties.InertOfBrokers[DirOptions](), map[string]dirProperty{
		"log.retention.check.interval.ms":               interval(1, func(o *DirOptions) *time.Duration { return &o.RetentionCheckInterval }),
		"log.initial.task.delay.ms":                     interval(0, func(o *DirOptions) *time.Duration { return &o.InitialTaskDelay }),
		"log.flush.offset.checkpoint.interval.ms":       interval(0, func(o *DirOptions) *time.Duration { return &o.RecoveryCheckpointInterval }),
		"log.flush.start.offset.checkpoint.interval.ms": interval(0, func(o *DirOptions) *time.Duration { return &o.StartCheckpointInterval }),
		"replica.high.watermark.checkpoint.interval.ms": interval(1, func(o *DirOptions) *time.Duration { return &o.HighWatermarkCheckpointInterval }),
		"producer.id.expiration.check.interval.ms":      interval(1, func(o *DirOptions) *time.Duration { return &o.ProducerExpirationCheckInterval }),
		"producer.id.expiration.ms":                     properties.Whole(1, math.MaxInt32, func(o *DirOptions, n int64) { o.Log.ProducerIDExpiration = properties.Duration(n) }),
		"transaction.max.timeout.ms":                    properties.Whole(1, math.MaxInt32, func(o *DirOptions, n int64) { o.Log.TransactionMaxTimeout = properties.Duration(n) }),
		"log.cleaner.enable":                            properties.Boolean(func(o *DirOptions, on bool) { o.ManualCleaning = !on }),
		"log.cleaner.backoff.ms":                        interval(0, func(o *DirOptions) *time.Duration { return &o.CleanerBackoff }),
		"log.cleaner.dedupe.buffer.size":                properties.Whole(1, math.MaxInt64, func(o *DirOptions, n int64) { o.Cleaner.MapBytes = min(n, math.MaxInt32) }),
		"log.cleaner.io.buffer.load.factor":             properties.Fraction(1, func(o *DirOptions, f float64) { o.Cleaner.LoadFactor = f }),
		"log.cleaner.io.max.bytes.per.second":           properties.Fraction(math.MaxFloat64, cleanerSpeed),
		"num.recovery.threads.per.data.dir":             properties.Whole(1, math.MaxInt32, func(o *DirOptions, n int64) { o.RecoveryThreads = int(min(n, maxRecoveryThreads)) }),
	})
}

// cleanerSpeed takes a value beyond int64, which is Kafka's default, for no limit.
func cleanerSpeed(o *DirOptions, bytesPerSecond float64) {
	o.Cleaner.BytesPerSecond = 0
	if bytesPerSecond < math.MaxInt64 {
		o.Cleaner.BytesPerSecond = max(1, int64(bytesPerSecond))
	}
}

// interval is a time between two turns. 0 is Kafka's way to say as often as it can.
func interval(low int64, field func(*DirOptions) *time.Duration) dirProperty {
	return properties.Whole(low, math.MaxInt64, func(o *DirOptions, n int64) { *field(o) = max(properties.Duration(n), time.Millisecond) })
}
