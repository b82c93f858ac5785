package properties

import (
	"cmp"
	"math"
	"strconv"

	"github.com/seglog/seglog/record"
)

const (
	inertReplication = "nothing is replicated"
	inertCopyLag     = "sealed segments are uploaded at once, for the backup"
)

// topicRows returns the topic settings, which follow Kafka's LogConfig.java. They are applied in this
// order.
func topicRows() []*Setting {
	return []*Setting{
		{Name: "cleanup.policy", Type: List, Default: "delete", Choices: []string{"compact", "delete"}, Log: "CleanupPolicy",
			Doc: "Delete old segments, compact by key, or both. An empty list does neither."},
		{Name: "retention.ms", Type: Long, Default: "604800000", In: longs(-1), Log: "RetentionTime", Negative: "-1",
			Store: func(n int64) int64 { return cmp.Or(n, millisecond) },
			Doc:   "Age at which a segment is deleted. -1 means no limit."},
		{Name: "retention.bytes", Type: Long, Default: "-1", Log: "RetentionBytes", Negative: "-1",
			Store: func(n int64) int64 { return cmp.Or(max(n, -1), 1) },
			Doc:   "Size of a partition down to which old segments are deleted. -1 means no limit, and 0 keeps only the newest segment."},
		{Name: RetentionGroups, Type: List, Origin: Seglog, check: groupNames,
			Doc: "Groups that hold the topic: retention deletes only what all of them have committed, and a tombstone expires only after that. A program sets it with UpdateTopicSettings. Replacing all settings keeps it."},
		{Name: MaxBytes, Type: Long, Default: "-1", check: limitOrNone, Log: "MaxBytes", Store: atLeast(0), Origin: Seglog,
			Doc: "Size at which a partition deletes what its groups and holds have consumed, and otherwise refuses appends. It also makes 0 the default of file.delete.delay.ms."},
		{Name: "seglog.retention.caps.time", Type: Boolean, Default: "false", Log: "RetentionCapsTime", Origin: Seglog,
			Doc: "Whether a segment with a timestamp in the future ages by the time of its file."},
		{Name: "file.delete.delay.ms", Type: Long, Default: "60000", In: longs(0), Log: "FileDeleteDelay", Store: zeroAs(-1),
			Doc: "How long the files of deleted segments stay. At the default value, segments that retention.bytes removes after a roll are deleted immediately."},

		{Name: Tiered, Type: Boolean, Default: "false", Log: "Tiered",
			Doc: "Whether sealed segments may leave the disk for the remote store. retention.ms and retention.bytes then cover both tiers."},
		{Name: "local.retention.ms", Type: Long, Default: "-2", In: longs(-2), Log: "LocalRetentionTime", Store: localLimit(millisecond), Negative: "-1",
			Doc: "Age at which a tiered segment leaves the disk. -2 means retention.ms, and -1 no limit."},
		{Name: "local.retention.bytes", Type: Long, Default: "-2", In: longs(-2), Log: "LocalRetentionBytes", Store: localLimit(1), Negative: "-1",
			Doc: "Size on disk down to which the tiered segments of a partition leave the disk. -2 means retention.bytes, and -1 no limit."},
		{Name: "remote.log.copy.disable", Type: Boolean, Default: "false", Log: "RemoteCopyDisabled",
			Doc: "Tier no more segments. Remote segments stay readable, and the backup continues."},
		{Name: "remote.log.delete.on.disable", Type: Boolean, Default: "false", Log: "RemoteDeleteOnDisable",
			Doc: "Allows remote.storage.enable to change to false, which deletes the records that are only in the store."},

		{Name: "segment.bytes", Type: Int, Default: "1073741824", In: ints(14), Log: "SegmentBytes",
			Doc: "Size at which a segment is sealed."},
		{Name: "internal.segment.bytes", Type: Int, Default: Null, In: ints(14), Log: "SegmentBytes", Origin: Internal,
			Doc: "Replaces segment.bytes. Kafka's tests use it for segments below 1 MiB."},
		{Name: "segment.ms", Type: Long, Default: "604800000", In: longs(1), Log: "SegmentAge",
			Doc: "Age after which the next append seals a segment. In a compacted topic the cleaner does too, if it has work there."},
		{Name: "segment.jitter.ms", Type: Long, Default: "0", In: longs(0), Log: "SegmentJitter",
			Doc: "Maximum random jitter subtracted from segment.ms."},
		{Name: "segment.index.bytes", Type: Int, Default: "10485760", In: ints(4), Log: "SegmentIndexBytes", Store: atLeast(MinIndexBytes),
			Doc: "Index size at which a segment is sealed. Less than 24 counts as 24."},
		{Name: "index.interval.bytes", Type: Int, Default: "4096", In: ints(0), Log: "IndexIntervalBytes", Store: zeroAs(1),
			Doc: "Bytes of log between index entries."},
		{Name: "seglog.ahead.bytes", Type: Int, Default: "4194304", In: ints(0), Log: "AheadBytes", Origin: Seglog,
			Store: func(n int64) int64 { return defaultAsZero(4 << 20)(cmp.Or(n, -1)) },
			Doc:   "Space that is preallocated in the active segment. The default is also at most an eighth of segment.bytes. Less than 4096 means none."},
		{Name: "seglog.key.index", Type: Boolean, Default: "false", Log: "KeyIndex", Origin: Seglog,
			Doc: "Keep an index for look-ups by key."},

		{Name: "seglog.sync", Type: String, Default: "always", Choices: []string{"always", "never"}, Log: "Sync", Origin: Seglog,
			Doc: "Whether a program's appends wait for the disk. It has no effect on the server's producers or on transactions."},
		{Name: "flush.messages", Type: Long, Default: maxLong, In: longs(1), Log: "FlushMessages", Store: neverAsZero,
			Doc: "Most unsynced records, for appends that do not wait for the disk."},
		{Name: "seglog.flush.bytes", Type: Long, Default: maxLong, In: longs(1), Log: "FlushBytes", Store: neverAsZero, Origin: Seglog,
			Doc: "Most unsynced bytes, for appends that do not wait for the disk."},
		{Name: "flush.ms", Type: Long, Default: maxLong, In: longs(0), Log: "FlushInterval",
			Store: func(n int64) int64 { return neverAsZero(max(n, millisecond)) },
			Doc:   "Longest time between syncs, for appends that do not wait for the disk. 0 counts as 1."},
		{Name: "seglog.linger.ms", Type: Long, Default: "5", In: longs(0), Log: "Linger", Store: zeroAs(1), Origin: Seglog,
			Doc: "Longest time for which AppendLater collects records."},
		{Name: "seglog.linger.bytes", Type: Int, Default: "16384", In: ints(1), Log: "LingerBytes", Origin: Seglog,
			Doc: "Largest batch that AppendLater collects."},

		{Name: "min.cleanable.dirty.ratio", Type: Double, Default: "0.5", In: Range{0, 1}, Log: "MinCleanableDirtyRatio",
			Doc: "Uncompacted share of a log at which compaction is due."},
		{Name: "min.compaction.lag.ms", Type: Long, Default: "0", In: longs(0), Log: "MinCompactionLag",
			Doc: "Age below which no record is compacted."},
		{Name: "max.compaction.lag.ms", Type: Long, Default: maxLong, In: longs(1), Log: "MaxCompactionLag", Store: neverAsZero,
			Doc: "Age at which compaction is due, whatever the uncompacted share."},
		{Name: "delete.retention.ms", Type: Long, Default: "86400000", In: longs(0), Log: "DeleteRetention", Store: zeroAs(-1),
			Doc: "How long tombstones stay."},
		{Name: "seglog.pack", Type: Boolean, Default: "false", Log: "Pack", Origin: Seglog,
			Doc: "Join the small batches of sealed segments in the background."},
		{Name: "seglog.pack.compression.type", Type: String, Default: "default", Choices: []string{"default", "gzip", "snappy", "lz4", "zstd"}, Log: "PackCompression", Origin: Seglog,
			Doc: "Codec of joined batches. By default it is that of compression.type, or else that of the original batches."},
		{Name: "seglog.producer.id.expiration.ms", Type: Long, Default: "86400000", In: longs(1), Log: "ProducerIDExpiration", Origin: Seglog,
			Doc: "Replaces the broker's producer.id.expiration.ms for this topic."},

		{Name: "max.message.bytes", Type: Int, Default: "1048588", In: ints(0), Log: "MaxMessageBytes", Store: atLeast(record.HeaderSize),
			Doc: "Largest batch, both as sent and as stored."},
		{Name: "max.decompressed.message.bytes", Type: Int, Default: "2147483639", In: ints(1), Log: "MaxDecompressedRecordBytes", Store: defaultAsZero(2147483639), Origin: Kafka44,
			Doc: "Largest record in a compressed batch."},
		{Name: "seglog.max.decompressed.bytes", Type: Int, Default: "268435456", In: Range{1, record.DefaultMaxDecompressed}, Log: "MaxDecompressedBytes", Origin: Seglog,
			Doc: "Largest size of a compressed batch after decompression. Reads of stored batches that are larger fail too."},
		{Name: "compression.type", Type: String, Default: "producer", Choices: []string{"uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"},
			Doc: "Codec of stored batches. The server recompresses a batch that has another codec; producer keeps each batch as it is."},
		{Name: "compression.gzip.level", Type: Int, Default: "-1", check: gzipLevel,
			Doc: "Level for compression.type=gzip. -1 means 6."},
		{Name: "compression.lz4.level", Type: Int, Default: "9", In: Range{1, 17},
			Doc: "Level for compression.type=lz4."},
		{Name: "compression.zstd.level", Type: Int, Default: "3", In: Range{-131072, 22},
			Doc: "Level for compression.type=zstd."},

		{Name: "message.timestamp.type", Type: String, Default: "CreateTime", Choices: []string{"CreateTime", "LogAppendTime"}, Log: "TimestampType",
			Doc: "Whether the producer or the log sets timestamps."},
		{Name: "message.timestamp.before.max.ms", Type: Long, Default: maxLong, In: longs(0), Log: "TimestampBeforeMax", Store: zeroAs(1), Negative: maxLong,
			Doc: "How far in the past a producer's timestamp may be."},
		{Name: "message.timestamp.after.max.ms", Type: Long, Default: "3600000", In: longs(0), Log: "TimestampAfterMax", Store: zeroAs(1), Negative: maxLong,
			Doc: "How far in the future a producer's timestamp may be."},
		{Name: "message.timestamp.difference.max.ms", Type: Long, Default: Null, In: longs(0), Origin: Kafka3,
			Doc: "Sets whichever of the two timestamp limits you leave out."},

		{Name: "message.format.version", Type: String, Default: Null, Origin: Kafka3, Inert: "batches are stored in the format of version 2"},
		{Name: "message.downconversion.enable", Type: Boolean, Default: Null, Origin: Kafka3, Inert: "no old consumers are served"},
		{Name: "preallocate", Type: Boolean, Default: "false", Inert: "seglog.ahead.bytes preallocates space instead"},
		{Name: "errors.deadletterqueue.group.enable", Type: Boolean, Default: "false", Origin: Kafka44, Doc: "Whether share groups may write dead letters to the topic."},
		{Name: "unclean.leader.election.enable", Type: Boolean, Default: "false", Inert: inertReplication},
		{Name: "min.insync.replicas", Type: Int, Default: "1", In: ints(1), Inert: inertReplication},
		{Name: "leader.replication.throttled.replicas", Type: List, Inert: inertReplication},
		{Name: "follower.replication.throttled.replicas", Type: List, Inert: inertReplication},
		{Name: "remote.copy.lag.ms", Type: Long, Default: "0", In: longs(-1), Origin: Kafka44, Inert: inertCopyLag},
		{Name: "remote.copy.lag.bytes", Type: Long, Default: "-1", In: longs(-1), Origin: Kafka44, Inert: inertCopyLag},
	}
}

// MaxBytes is the topic setting that makes a partition a bounded buffer.
const MaxBytes = "seglog.max.bytes"

func limitOrNone(value string) (string, bool) {
	n, err := strconv.ParseInt(value, 10, 64)
	return "-1, or 1 or more", err == nil && (n == -1 || n >= 1)
}

// defaultAsZero returns a Store function for a field whose zero is not quite the same as the setting's default.
func defaultAsZero(standard int64) func(int64) int64 {
	return func(n int64) int64 {
		if n == standard {
			return 0
		}
		return n
	}
}

func gzipLevel(value string) (string, bool) {
	n, err := strconv.Atoi(value)
	return "-1 or 1 to 9", err == nil && (n == -1 || n >= 1 && n <= 9)
}

// defaultRows are the broker settings that give topics their defaults.
func defaultRows() []*Setting {
	// The function `same` builds a broker setting that accepts the same values as the given topic
	// setting.
	same := func(name, topic string) *Setting {
		t := OfTopics().Get(topic)
		return &Setting{Name: name, Topic: topic, Type: t.Type, Default: t.Default, In: t.In, Choices: t.Choices, check: t.check,
			Inert: t.Inert, Origin: t.Origin, Dynamic: t.Origin != Seglog}
	}
	return []*Setting{
		same("log.cleanup.policy", "cleanup.policy"),
		{Name: "log.retention.ms", Topic: "retention.ms", Type: Long, Default: Null, Dynamic: true,
			Doc: "Age at which a segment is deleted. A negative value means no limit, and 0 is an error."},
		{Name: "log.retention.minutes", Topic: "retention.ms", Type: Int, Default: Null, Unit: minute, In: Range{math.MinInt64, math.MaxInt32},
			Doc: "It applies unless log.retention.ms is set."},
		{Name: "log.retention.hours", Topic: "retention.ms", Type: Int, Default: "168", Unit: hour, In: Range{math.MinInt64, math.MaxInt32},
			Doc: "It applies unless log.retention.ms or log.retention.minutes is set."},
		same("log.retention.bytes", "retention.bytes"),
		same("log.segment.delete.delay.ms", "file.delete.delay.ms"),

		same("log.segment.bytes", "segment.bytes"),
		{Name: "log.roll.ms", Topic: "segment.ms", Type: Long, Default: Null, In: longs(1), Dynamic: true},
		{Name: "log.roll.hours", Topic: "segment.ms", Type: Int, Default: "168", Unit: hour, In: ints(1),
			Doc: "It applies unless log.roll.ms is set."},
		{Name: "log.roll.jitter.ms", Topic: "segment.jitter.ms", Type: Long, Default: Null, In: longs(0), Dynamic: true},
		{Name: "log.roll.jitter.hours", Topic: "segment.jitter.ms", Type: Int, Default: "0", Unit: hour, In: ints(0),
			Doc: "It applies unless log.roll.jitter.ms is set."},
		same("log.index.size.max.bytes", "segment.index.bytes"),
		same("log.index.interval.bytes", "index.interval.bytes"),
		same("log.flush.interval.messages", "flush.messages"),
		{Name: "log.flush.interval.ms", Topic: "flush.ms", Type: Long, Default: Null, In: longs(0), Dynamic: true},
		{Name: "log.flush.scheduler.interval.ms", Topic: "flush.ms", Type: Long, Default: maxLong,
			Doc: "It applies unless log.flush.interval.ms is set."},

		same("log.cleaner.min.cleanable.ratio", "min.cleanable.dirty.ratio"),
		same("log.cleaner.min.compaction.lag.ms", "min.compaction.lag.ms"),
		same("log.cleaner.max.compaction.lag.ms", "max.compaction.lag.ms"),
		same("log.cleaner.delete.retention.ms", "delete.retention.ms"),
		same("seglog.pack", "seglog.pack"),

		same("message.max.bytes", "max.message.bytes"),
		same("max.decompressed.message.bytes", "max.decompressed.message.bytes"),
		same("compression.type", "compression.type"),
		same("compression.gzip.level", "compression.gzip.level"),
		same("compression.lz4.level", "compression.lz4.level"),
		same("compression.zstd.level", "compression.zstd.level"),
		same("log.message.timestamp.type", "message.timestamp.type"),
		same("log.message.timestamp.before.max.ms", "message.timestamp.before.max.ms"),
		same("log.message.timestamp.after.max.ms", "message.timestamp.after.max.ms"),
		same("log.message.timestamp.difference.max.ms", "message.timestamp.difference.max.ms"),

		same("log.message.format.version", "message.format.version"),
		same("log.message.downconversion.enable", "message.downconversion.enable"),
		same("log.preallocate", "preallocate"),
		same("unclean.leader.election.enable", "unclean.leader.election.enable"),
		same("min.insync.replicas", "min.insync.replicas"),
		same("log.remote.copy.lag.ms", "remote.copy.lag.ms"),
		same("log.remote.copy.lag.bytes", "remote.copy.lag.bytes"),
		same("log.local.retention.ms", "local.retention.ms"),
		same("log.local.retention.bytes", "local.retention.bytes"),
	}
}
