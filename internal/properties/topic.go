package properties

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog/fault"
	"github.com/seglog/seglog/record"
)

// Topic points to the fields of seglog.Options that Kafka's topic settings stand for. There 0
// means the default, so Kafka's 0 is stored as the nearest value with its effect. The zero
// Topic checks values and stores none.
type Topic struct {
	SegmentBytes, RetentionBytes, FlushMessages       *int64
	SegmentIndexBytes, IndexIntervalBytes             *int
	MaxMessageBytes, MaxRecordBytes, CompressionLevel *int
	Pack                                              *bool

	SegmentAge, SegmentJitter, FlushInterval        *time.Duration
	RetentionTime, FileDeleteDelay, DeleteRetention *time.Duration
	MinCompactionLag, MaxCompactionLag              *time.Duration
	TimestampBeforeMax, TimestampAfterMax           *time.Duration

	DirtyRatio    *float64
	Compression   *record.Codec
	TimestampType *record.TimestampType
	// Policy is "delete", "compact", "compact,delete" or "none".
	Policy string

	// These settings depend on each other. Finish stores them.
	codec                     *record.Codec
	levels                    map[record.Codec]int
	minLag, maxLag            *int64
	difference, before, after *time.Duration
}

// MinIndexBytes holds two time index entries. One is reserved for sealing the segment.
const MinIndexBytes = 24

// OfTopics returns all topic settings of Kafka's LogConfig.java. Do not change the table.
var OfTopics = sync.OnceValue(func() Table[Topic] {
	return Join(ofSegments(), ofCleanup(), ofBatches(), inertOfTopics[Topic]())
})

// Finish stores the settings that depend on each other, after all were applied.
func (t *Topic) Finish() error {
	if t.codec != nil && *t.codec != *t.Compression {
		*t.Compression, *t.CompressionLevel = *t.codec, 0
	}
	if level, given := t.levels[*t.Compression]; given {
		*t.CompressionLevel = level
	}
	// The older message.timestamp.difference.max.ms counts where its two successors are not given.
	*t.TimestampBeforeMax = *cmp.Or(t.before, t.difference, t.TimestampBeforeMax)
	*t.TimestampAfterMax = *cmp.Or(t.after, t.difference, t.TimestampAfterMax)

	least, most := t.MinCompactionLag.Milliseconds(), int64(math.MaxInt64)
	if t.minLag != nil {
		least, *t.MinCompactionLag = *t.minLag, Duration(*t.minLag)
	}
	if t.maxLag != nil {
		most, *t.MaxCompactionLag = *t.maxLag, Duration(zeroForNever(*t.maxLag))
	} else if *t.MaxCompactionLag > 0 {
		most = t.MaxCompactionLag.Milliseconds()
	}
	if least > most {
		return &fault.OptionError{Field: "min.compaction.lag.ms", Value: fmt.Sprint(least), Want: fmt.Sprintf("at most max.compaction.lag.ms, %d", most)}
	}
	return nil
}

func store[T any](field *T, value T) {
	if field != nil {
		*field = value
	}
}

func zeroForNever[T ~int64](n T) T {
	if n == math.MaxInt64 {
		return 0
	}
	return n
}

func ofSegments() Table[Topic] {
	return Table[Topic]{
		"segment.bytes":        Whole(14, math.MaxInt32, func(t *Topic, n int64) { store(t.SegmentBytes, n) }),
		"segment.ms":           millis(1, func(t *Topic, d time.Duration) { store(t.SegmentAge, d) }),
		"segment.jitter.ms":    millis(0, func(t *Topic, d time.Duration) { store(t.SegmentJitter, d) }),
		"segment.index.bytes":  Whole(4, math.MaxInt32, func(t *Topic, n int64) { store(t.SegmentIndexBytes, int(max(n, MinIndexBytes))) }),
		"index.interval.bytes": Whole(0, math.MaxInt32, func(t *Topic, n int64) { store(t.IndexIntervalBytes, int(max(n, 1))) }),
		"flush.messages":       Whole(1, math.MaxInt64, func(t *Topic, n int64) { store(t.FlushMessages, zeroForNever(n)) }),
		"flush.ms":             millis(0, func(t *Topic, d time.Duration) { store(t.FlushInterval, zeroForNever(max(d, time.Millisecond))) }),
	}
}

func ofCleanup() Table[Topic] {
	return Table[Topic]{
		"cleanup.policy":       {Apply: cleanupPolicy},
		"retention.bytes":      Whole(math.MinInt64, math.MaxInt64, func(t *Topic, n int64) { store(t.RetentionBytes, cmp.Or(max(n, -1), 1)) }),
		"retention.ms":         millis(-1, func(t *Topic, d time.Duration) { store(t.RetentionTime, cmp.Or(d, time.Millisecond)) }),
		"file.delete.delay.ms": millis(0, func(t *Topic, d time.Duration) { store(t.FileDeleteDelay, cmp.Or(d, -1)) }),

		"delete.retention.ms":       millis(0, func(t *Topic, d time.Duration) { store(t.DeleteRetention, cmp.Or(d, -1)) }),
		"min.compaction.lag.ms":     Whole(0, math.MaxInt64, func(t *Topic, n int64) { t.minLag = &n }),
		"max.compaction.lag.ms":     Whole(1, math.MaxInt64, func(t *Topic, n int64) { t.maxLag = &n }),
		"min.cleanable.dirty.ratio": {Apply: dirtyRatio},
	}
}

func ofBatches() Table[Topic] {
	return Table[Topic]{
		"max.message.bytes":              Whole(0, math.MaxInt32, func(t *Topic, n int64) { store(t.MaxMessageBytes, int(max(n, record.HeaderSize))) }),
		"max.decompressed.message.bytes": Whole(1, math.MaxInt32, func(t *Topic, n int64) { store(t.MaxRecordBytes, int(n)) }),

		"seglog.pack":            Boolean(func(t *Topic, on bool) { store(t.Pack, on) }),
		"compression.type":       {Apply: compressionType},
		"compression.gzip.level": level(record.Gzip, -1, 1, 9, "-1 or 1 to 9"),
		"compression.lz4.level":  level(record.LZ4, 9, 1, 17, "1 to 17"),
		"compression.zstd.level": level(record.Zstd, 3, -131072, 22, "-131072 to 22"),

		"message.timestamp.type":              {Apply: timestampType},
		"message.timestamp.before.max.ms":     timestampLimit(func(t *Topic, d time.Duration) { t.before = &d }),
		"message.timestamp.after.max.ms":      timestampLimit(func(t *Topic, d time.Duration) { t.after = &d }),
		"message.timestamp.difference.max.ms": timestampLimit(func(t *Topic, d time.Duration) { t.difference = &d }),
	}
}

func timestampLimit(set func(*Topic, time.Duration)) Property[Topic] {
	return millis(0, func(t *Topic, d time.Duration) { set(t, max(d, 1)) })
}

func level(c record.Codec, standard, low, high int, want string) Property[Topic] {
	return Property[Topic]{Apply: func(t *Topic, value string) (string, bool) {
		n, err := strconv.Atoi(value)
		if err != nil || n != standard && (n < low || n > high) {
			return want, false
		}
		if n == standard {
			n = 0
		}
		if t.levels == nil {
			t.levels = map[record.Codec]int{}
		}
		t.levels[c] = n
		return "", true
	}}
}

// compressionType takes "producer" for no compression. AppendBatch always keeps a producer's
// codec, and Append has no producer to ask.
func compressionType(t *Topic, value string) (string, bool) {
	c, ok := map[string]record.Codec{"producer": record.None, "uncompressed": record.None,
		"gzip": record.Gzip, "snappy": record.Snappy, "lz4": record.LZ4, "zstd": record.Zstd}[value]
	if ok {
		t.codec = &c
	}
	return "uncompressed, zstd, lz4, snappy, gzip or producer", ok
}

func timestampType(t *Topic, value string) (string, bool) {
	kind, ok := map[string]record.TimestampType{"CreateTime": record.CreateTime, "LogAppendTime": record.LogAppendTime}[value]
	if ok {
		store(t.TimestampType, kind)
	}
	return "CreateTime or LogAppendTime", ok
}

func cleanupPolicy(t *Topic, value string) (string, bool) {
	if value == "" {
		t.Policy = "none"
		return "", true
	}
	named := map[string]bool{}
	for policy := range strings.SplitSeq(value, ",") {
		if policy = strings.TrimSpace(policy); policy != "compact" && policy != "delete" {
			return "delete, compact, or both with a comma", false
		}
		named[policy] = true
	}
	t.Policy = strings.Join(slices.Sorted(maps.Keys(named)), ",")
	return "", true
}

func dirtyRatio(t *Topic, value string) (string, bool) {
	f, err := strconv.ParseFloat(value, 64)
	if err != nil || !(f >= 0 && f <= 1) {
		return "0 to 1", false
	}
	store(t.DirtyRatio, cmp.Or(f, -1))
	return "", true
}

// Format returns the fields under Kafka's names. Their defaults must be filled in.
func (t *Topic) Format() map[string]string {
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	props := map[string]string{
		"segment.bytes":        number(*t.SegmentBytes),
		"segment.ms":           formatMillis(*t.SegmentAge),
		"segment.jitter.ms":    formatMillis(*t.SegmentJitter),
		"segment.index.bytes":  number(int64(*t.SegmentIndexBytes)),
		"index.interval.bytes": number(int64(*t.IndexIntervalBytes)),
		"max.message.bytes":    number(int64(*t.MaxMessageBytes)),

		"retention.bytes":      number(*t.RetentionBytes),
		"retention.ms":         "-1",
		"cleanup.policy":       t.Policy,
		"file.delete.delay.ms": formatMillis(*t.FileDeleteDelay),

		"flush.messages": numberOrNever(*t.FlushMessages),
		"flush.ms":       millisOrNever(*t.FlushInterval),

		"compression.type":       "producer",
		"compression.gzip.level": "-1",
		"compression.lz4.level":  "9",
		"compression.zstd.level": "3",

		"message.timestamp.type":          t.TimestampType.String(),
		"message.timestamp.before.max.ms": formatMillis(*t.TimestampBeforeMax),
		"message.timestamp.after.max.ms":  formatMillis(*t.TimestampAfterMax),

		"delete.retention.ms":       formatMillis(*t.DeleteRetention),
		"min.compaction.lag.ms":     formatMillis(*t.MinCompactionLag),
		"max.compaction.lag.ms":     millisOrNever(*t.MaxCompactionLag),
		"min.cleanable.dirty.ratio": strconv.FormatFloat(max(0, *t.DirtyRatio), 'g', -1, 64),
	}
	if *t.Pack { // tools that copy settings to Kafka must not see it otherwise
		props["seglog.pack"] = "true"
	}
	if *t.MaxRecordBytes > 0 {
		props["max.decompressed.message.bytes"] = strconv.Itoa(*t.MaxRecordBytes)
	}
	if *t.RetentionTime >= 0 {
		props["retention.ms"] = formatMillis(*t.RetentionTime)
	}
	if t.Policy == "none" {
		props["cleanup.policy"] = ""
	}
	if *t.Compression != record.None {
		props["compression.type"] = t.Compression.String()
		if level := "compression." + t.Compression.String() + ".level"; *t.CompressionLevel != 0 && props[level] != "" {
			props[level] = number(int64(*t.CompressionLevel))
		}
	}
	return props
}
