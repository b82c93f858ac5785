package seglog

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog/internal/properties"
)

// DirOptionsFromProperties returns base with a broker's settings for log directories, and
// for the defaults of topics, such as "log.retention.hours". Of several names for one
// setting, the finest unit counts. The errors are those of [OptionsFromProperties]. Other
// settings of a broker, such as its listeners, are unknown keys.
func DirOptionsFromProperties(base DirOptions, props map[string]string) (DirOptions, error) {
	o := base
	known := dirProperties()
	topic := map[string]string{}
	names := map[string]string{} // of a topic's setting: the broker's that is used
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(props)) {
		value := strings.TrimSpace(props[key])
		p, ok := known[key]
		if !ok {
			errs = append(errs, &UnknownPropertyError{Key: key, Near: properties.Similar(key, maps.Keys(known))})
			continue
		}
		if want, ok := p.Apply(&o, value); !ok {
			errs = append(errs, &OptionError{Field: key, Value: strconv.Quote(props[key]), Want: want})
			continue
		}
		if p.Topic == "" {
			continue
		}
		if before, twice := names[p.Topic]; !twice || p.Rank < known[before].Rank {
			topic[p.Topic], names[p.Topic] = p.Translate(value), key
		}
	}
	settings, err := OptionsFromProperties(o.Log, topic)
	o.Log = settings
	if errs = append(errs, brokerNames(err, names)...); errors.Join(errs...) != nil {
		return base, errors.Join(errs...)
	}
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

// cleanerSpeed: more than a count of bytes can be is Kafka's way to say no limit.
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
