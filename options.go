package seglog

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/seglog/seglog/internal/handles"
	"github.com/seglog/seglog/internal/logfiles"
	"github.com/seglog/seglog/internal/properties"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// Options are the settings of a log. A field at zero means its default, which is Kafka's
// wherever a comment names a setting of Kafka. [AppOptions] suits most applications better.
type Options struct {
	// Sync says when appends reach the disk. Default: SyncAlways, before Append returns.
	Sync SyncPolicy
	// SegmentBytes is segment.bytes: the size at which the active segment is sealed.
	// Retention and compaction work on whole segments. Default: 1 GiB. Range: 14 to
	// 2147483647.
	SegmentBytes int64
	// RetentionBytes is retention.bytes. Retention deletes the oldest segments as long as
	// the rest keeps this size. A Dir checks it after each roll. Default, and -1: no limit.
	RetentionBytes int64
	// RetentionTime is retention.ms. Segments whose newest record is older are deleted: by
	// a Dir on its own, by a lone Log when you call ApplyRetention. Default: 7 days.
	// Forever, or any negative value, keeps all records.
	RetentionTime time.Duration
	// CleanupPolicy is cleanup.policy: delete old segments, compact by key, or both.
	// Default: CleanupDelete.
	CleanupPolicy CleanupPolicy
	// Compression is compression.type, for the batches that Append encodes. Default:
	// record.None. AppendBatch applies it only with AppendOptions.Recompress.
	Compression record.Codec
	// ReadOnly opens an existing log without a lock, and changes nothing. Another process
	// may write meanwhile. You see what was there at Open, or at the last Refresh.
	ReadOnly bool
	// Logger gets the events as text. Default: nothing is logged.
	Logger *slog.Logger
	// Events are called when something happens to the log.
	Events Events
	// MaxBytes limits the size of the log, as Size counts it. Default: no limit.
	//
	// At the limit an append removes the oldest segments that every Hold has passed. If
	// that is not enough, Append returns ErrFull and AppendContext waits. A log without
	// holds, or one that is only compacted, removes nothing for this limit. Transaction
	// markers and replicated batches are always accepted. Segments are sealed at an eighth
	// of the limit, and FileDeleteDelay defaults to none. On a slow disk, removed segments
	// can take about half the limit again until they are unlinked.
	MaxBytes int64
	// KeyIndex keeps an index of keys beside the log, for RecordsByKey, LatestByKey and
	// KeyAt. A background goroutine builds it. It takes 8 to 10 bytes of disk and up to 2 bytes
	// of memory per record, and up to 4 MiB of memory for the newest records. You may delete
	// its files at any time; they are rebuilt. A change applies when the log is next opened.
	KeyIndex bool
	// Pack runs [Log.Pack] in the background on each sealed segment. In a Dir the cleaner does
	// that. The topic setting is seglog.pack. Default: off.
	Pack bool
	// PackCompression is the codec of packed batches. Default: Compression, and without that
	// the codec that the batches had.
	PackCompression record.Codec
	// Linger and LingerBytes are the longest wait and the largest batch of [Log.AppendLater],
	// like linger.ms and batch.size of Kafka's producer. Defaults: 5 ms and 16 KiB.
	Linger      time.Duration
	LingerBytes int

	// FlushMessages is flush.messages, for appends that do not wait for the disk. The append
	// that reaches this many unsynced records waits for a sync. Default: no limit.
	FlushMessages int64
	// FlushBytes is FlushMessages in bytes. Kafka has no such setting.
	FlushBytes int64
	// FlushInterval is flush.ms: the longest time between syncs in the background. Default:
	// no such syncs.
	FlushInterval time.Duration

	// SegmentAge is segment.ms. The first append after this age seals the active segment.
	// Age goes by the records' timestamps, from the segment's first batch on, or by the
	// clock if they have none. Default: 7 days.
	SegmentAge time.Duration
	// SegmentJitter is segment.jitter.ms. Each segment takes a random part of it off
	// SegmentAge, so that many logs do not roll at once. Default: none.
	SegmentJitter time.Duration
	// SegmentIndexBytes is segment.index.bytes. An index that grows to this size seals its
	// segment. Default: 10 MiB.
	SegmentIndexBytes int
	// IndexIntervalBytes is index.interval.bytes: the bytes of log between two index
	// entries. Default: 4096. 1 gives every batch an entry.
	IndexIntervalBytes int

	// MaxMessageBytes is max.message.bytes: the largest batch that Append and AppendBatch
	// accept, as stored. Default: 1 MiB and 12 bytes.
	MaxMessageBytes int
	// MaxDecompressedBytes limits the size of a compressed batch once it is decompressed.
	// Appends refuse a larger batch, and reads return record.ErrTooLarge for one.
	// Default, and the most: 256 MiB.
	MaxDecompressedBytes int64
	// MaxDecompressedRecordBytes is max.decompressed.message.bytes: Append and AppendBatch
	// refuse a compressed batch that has a larger record. Default: no limit.
	MaxDecompressedRecordBytes int
	// CompressionLevel is compression.gzip.level, .lz4.level or .zstd.level. Default: the
	// codec's own.
	CompressionLevel int
	// Uncompressed is compression.type=uncompressed: if Compression is record.None,
	// AppendOptions.Recompress decompresses batches. By default they keep the producer's codec.
	Uncompressed bool
	// TimestampType is message.timestamp.type. Default: record.CreateTime.
	TimestampType record.TimestampType
	// TimestampBeforeMax and TimestampAfterMax are message.timestamp.before.max.ms and
	// message.timestamp.after.max.ms. With CreateTime, Append and AppendBatch refuse a
	// timestamp further in the past or the future. Defaults: no limit, and an hour.
	// Negative: no limit.
	TimestampBeforeMax, TimestampAfterMax time.Duration

	// RetentionCapsTime makes retention use the file's time for a segment with a timestamp
	// in the future. By default that segment and all newer ones stay, as in Kafka.
	RetentionCapsTime bool
	// FileDeleteDelay is file.delete.delay.ms: how long a Dir keeps the files of deleted
	// segments for readers in other processes. A lone Log does not keep them. Default: a
	// minute. Negative: no delay. A delay of exactly a minute does not apply to what
	// RetentionBytes removes after a roll.
	FileDeleteDelay time.Duration
	// MinCleanableDirtyRatio is min.cleanable.dirty.ratio. Compaction is due when the
	// uncompacted part of a log exceeds this share. Default: 0.5. Negative: any share.
	MinCleanableDirtyRatio float64
	// MinCompactionLag is min.compaction.lag.ms. Compaction skips segments with a younger
	// record. Default: none. It must not exceed MaxCompactionLag.
	MinCompactionLag time.Duration
	// MaxCompactionLag is max.compaction.lag.ms. Compaction is due when an uncompacted
	// record is older, whatever the ratio. The next append, or the cleaner of a Dir, seals
	// an active segment of that age. Default: no limit.
	MaxCompactionLag time.Duration
	// DeleteRetention is delete.retention.ms: how long a tombstone, or the marker of an
	// emptied transaction, stays after compaction first sees it. Default: a day. Negative:
	// until the next compaction.
	DeleteRetention time.Duration

	// ProducerIDExpiration is producer.id.expiration.ms: how long the log remembers an idle
	// producer. It goes by the records' timestamps, so a producer of old records may be
	// forgotten at once. Default: a day.
	ProducerIDExpiration time.Duration
	// TransactionMaxTimeout is transaction.max.timeout.ms. Events.LateTransaction reports a
	// transaction that is silent for five minutes longer. Default: 15 minutes.
	TransactionMaxTimeout time.Duration
	// Replicated makes the log one of several replicas. You move its high watermark with
	// SetHighWatermark, and that limits reading, deleting and truncating. By default the
	// high watermark is the log end.
	Replicated bool
	// LeaderEpoch is the lowest epoch that appends put on batches. A higher one in the log,
	// or from SetLeaderEpoch, replaces it. Only replicas need it.
	LeaderEpoch int32
	// StartOffset is the offset of the first record of a new log.
	StartOffset int64
	// RefuseCut makes Open fail with a *CorruptionError, and change nothing, if recovery
	// would cut off good batches that follow damage. By default Open cuts unsynced ones and
	// keeps them aside: see Recovery.SetAside.
	RefuseCut bool

	// MaxOpenSegments limits how many segments keep their files open. Each takes one to
	// three descriptors, and two or three mappings. The others are opened on demand. A
	// writer waits if it fills segments much faster than they are synced. Default: an
	// eighth of the files that the process may open, at most 1024. A
	// Dir uses its own limit.
	//
	// Unless you lower it, up to 8,192 more segments in the process keep their mappings for
	// look-ups, without a descriptor.
	MaxOpenSegments int
	// LookupBytes limits the memory that speeds up Get and OffsetForTime. It is taken on
	// demand. Default: 48 MiB, enough for nine million records; the most is 64 GiB. Negative
	// turns this and mapped reading off, as they always are on Windows and with 32 bits. A Dir
	// uses its own limit.
	LookupBytes int64
	// AheadBytes lets seglog extend the active file by up to this many zeros, so that
	// appends need no system call. A roll, Close, or Open after a crash removes them. Only
	// ext4, xfs and tmpfs on Linux allow it; on Windows and macOS it is off. Default: 4 MiB, and
	// at most an eighth of SegmentBytes. Negative, or below 4096, turns it off.
	AheadBytes int64

	// FS is the file system. Default: that of the operating system. Package logtest has one
	// that fails and loses power.
	FS FS

	retentionUnset bool // RetentionTime was 0; see DirEvents.DefaultRetention
}

// FS is a file system; see Options.FS. To write one, embed the result of OSFS and
// replace some methods: OpenFile, Stat, ReadDir, MkdirAll, Rename, Remove, SyncDir, Lock,
// SetModTime and FreeSpace. Your error for a full disk should wrap [ErrNoSpace].
type FS = vfs.FS

// File is an open file of an FS. Its methods are ReadAt, WriteAt, Close, Name, Stat,
// Truncate, Sync, Preallocate and Map.
type File = vfs.File

// Mapping is the result of File.Map. Its methods are Bytes, Flush and Unmap.
type Mapping = vfs.Mapping

// LockMode says whether FS.Lock takes an exclusive or a shared lock.
type LockMode = vfs.LockMode

// The modes of FS.Lock.
const (
	LockExclusive = vfs.Exclusive
	LockShared    = vfs.Shared
)

// OSFS returns the file system of the operating system.
func OSFS() FS { return vfs.OS }

// Forever as Options.RetentionTime keeps records regardless of their age.
const Forever time.Duration = -1

// AppOptions returns the settings that suit a log inside an application. Unlike Kafka's
// defaults, which the zero Options have, they keep records for ever. Segments of 16 MiB
// let compaction, DeleteBefore and Backup work on small logs.
func AppOptions() Options {
	return Options{RetentionTime: Forever, SegmentBytes: 16 << 20, FileDeleteDelay: -1}
}

// SyncPolicy says what is on disk when an append returns.
type SyncPolicy int8

const (
	// SyncAlways waits until the batch and all before it are on disk. Concurrent appends share
	// one sync.
	SyncAlways SyncPolicy = iota
	// SyncNever does not wait for the disk. Records are durable after Sync, WaitDurable,
	// Close, or a sync by FlushMessages, FlushBytes or FlushInterval. A crash of the process
	// loses nothing. A power loss may cut off any tail of the unsynced records, also of those
	// that Open found after a crash.
	SyncNever
)

func (p SyncPolicy) String() string {
	switch p {
	case SyncAlways:
		return "always"
	case SyncNever:
		return "never"
	}
	return fmt.Sprintf("SyncPolicy(%d)", int8(p))
}

const (
	defaultSegmentBytes       = 1 << 30
	defaultSegmentAge         = 7 * 24 * time.Hour
	defaultMaxMessageBytes    = 1<<20 + 12
	defaultLookupBytes        = 48 << 20
	maxLookupBytes            = 64 << 30 // up to a sixteenth is for a table of them
	defaultAheadBytes         = 4 << 20
	defaultRetentionTime      = 7 * 24 * time.Hour
	defaultTimestampAfterMax  = time.Hour
	defaultProducerExpiration = 24 * time.Hour
	defaultTransactionTimeout = 15 * time.Minute
	defaultDirtyRatio         = 0.5
	defaultDeleteRetention    = 24 * time.Hour
	noTimeLimit               = time.Duration(math.MaxInt64)
	defaultFileDeleteDelay    = time.Minute

	leastAhead      = 4096
	minSegmentBytes = 14
)

// resolve puts defaults in place of zeros and refuses what cannot work.
func (o Options) resolve() (Options, error) {
	o = o.withDefaults()
	return o, o.check()
}

func (o Options) withDefaults() Options {
	setDefault(&o.SegmentBytes, defaultSegmentBytes)
	setDefault(&o.SegmentAge, defaultSegmentAge)
	setDefault(&o.SegmentIndexBytes, logfiles.DefaultIndexBytes)
	setDefault(&o.IndexIntervalBytes, logfiles.DefaultIndexIntervalBytes)
	setDefault(&o.MaxMessageBytes, defaultMaxMessageBytes)
	setDefault(&o.MaxOpenSegments, handles.LogLimit())
	setDefault(&o.LookupBytes, defaultLookupBytes)
	o.retentionUnset = o.RetentionTime == 0 || o.retentionUnset && o.RetentionTime == defaultRetentionTime
	setDefault(&o.RetentionTime, defaultRetentionTime)
	setDefault(&o.RetentionBytes, -1)
	setDefault(&o.TimestampBeforeMax, noTimeLimit)
	setDefault(&o.TimestampAfterMax, defaultTimestampAfterMax)
	setDefault(&o.ProducerIDExpiration, defaultProducerExpiration)
	setDefault(&o.TransactionMaxTimeout, defaultTransactionTimeout)
	setDefault(&o.MinCleanableDirtyRatio, defaultDirtyRatio)
	setDefault(&o.DeleteRetention, defaultDeleteRetention)
	for _, limit := range []*time.Duration{&o.TimestampBeforeMax, &o.TimestampAfterMax} {
		if *limit < 0 {
			*limit = noTimeLimit
		}
	}
	setDefault(&o.MaxDecompressedBytes, record.DefaultMaxDecompressed)
	if o.MaxBytes > 0 {
		setDefault(&o.FileDeleteDelay, -1)
	}
	setDefault(&o.FileDeleteDelay, defaultFileDeleteDelay)
	if o.FS == nil {
		o.FS = vfs.OS
	}
	return o
}

func (o *Options) check() error {
	return errors.Join(
		inRange("SegmentBytes", o.SegmentBytes, minSegmentBytes, segment.MaxBytes),
		inRange("SegmentAge", o.SegmentAge, time.Millisecond, math.MaxInt64),
		inRange("SegmentJitter", o.SegmentJitter, 0, max(o.SegmentAge, 0)), // an invalid SegmentAge gets its own error
		inRange("SegmentIndexBytes", o.SegmentIndexBytes, properties.MinIndexBytes, math.MaxInt32),
		inRange("IndexIntervalBytes", o.IndexIntervalBytes, 1, math.MaxInt32),
		inRange("MaxMessageBytes", o.MaxMessageBytes, record.HeaderSize, math.MaxInt32),
		inRange("MaxDecompressedBytes", o.MaxDecompressedBytes, 1, record.DefaultMaxDecompressed),
		inRange("MaxDecompressedRecordBytes", o.MaxDecompressedRecordBytes, 0, math.MaxInt32),
		inRange("MaxBytes", o.MaxBytes, 0, math.MaxInt64),
		inRange("Compression", o.Compression, record.None, record.Zstd),
		inRange("PackCompression", o.PackCompression, record.None, record.Zstd),
		packFits(o.Pack, o.Replicated),
		inRange("Linger", o.Linger, 0, math.MaxInt64),
		inRange("LingerBytes", o.LingerBytes, 0, math.MaxInt32),
		levelFits(o.Compression, o.CompressionLevel),
		inRange("TimestampType", o.TimestampType, record.CreateTime, record.LogAppendTime),
		inRange("CleanupPolicy", o.CleanupPolicy, CleanupDelete, CleanupNone),
		inRange("ProducerIDExpiration", o.ProducerIDExpiration, time.Millisecond, math.MaxInt64),
		inRange("TransactionMaxTimeout", o.TransactionMaxTimeout, time.Millisecond, math.MaxInt64),
		ratioFits(o.MinCleanableDirtyRatio),
		inRange("MinCompactionLag", o.MinCompactionLag, 0, math.MaxInt64),
		inRange("MaxCompactionLag", o.MaxCompactionLag, 0, math.MaxInt64),
		lagsFit(o.MinCompactionLag, o.MaxCompactionLag),
		inRange("LeaderEpoch", o.LeaderEpoch, 0, math.MaxInt32),
		inRange("RetentionBytes", o.RetentionBytes, -1, math.MaxInt64),
		inRange("Sync", o.Sync, SyncAlways, SyncNever),
		inRange("FlushMessages", o.FlushMessages, 0, math.MaxInt64),
		inRange("FlushBytes", o.FlushBytes, 0, math.MaxInt64),
		inRange("FlushInterval", o.FlushInterval, 0, math.MaxInt64),
		inRange("MaxOpenSegments", o.MaxOpenSegments, 1, math.MaxInt32),
		inRange("LookupBytes", o.LookupBytes, math.MinInt64, maxLookupBytes),
		inRange("AheadBytes", o.AheadBytes, math.MinInt64, segment.MaxBytes),
		inRange("StartOffset", o.StartOffset, 0, math.MaxInt64-1),
	)
}

// aheadBytes returns the effective AheadBytes: how much a segment preallocates.
func (o *Options) aheadBytes() int64 {
	ahead := o.AheadBytes
	if ahead == 0 {
		ahead = min(defaultAheadBytes, o.SegmentBytes/8)
	}
	if ahead < leastAhead {
		return 0
	}
	return ahead
}

func ratioFits(ratio float64) error {
	if ratio <= 1 { // also false for NaN
		return nil
	}
	return &OptionError{Field: "MinCleanableDirtyRatio", Value: fmt.Sprint(ratio), Want: "up to 1"}
}

// lagsFit is LogConfig.validateValues.
func lagsFit(least, most time.Duration) error {
	if most <= 0 || least <= most { // there is no limit, or it has an error of its own
		return nil
	}
	return &OptionError{Field: "MinCompactionLag", Value: fmt.Sprint(least), Want: fmt.Sprintf("at most MaxCompactionLag, %v", most)}
}

func levelFits(c record.Codec, level int) error {
	if !c.Valid() || c.HasLevel(level) {
		return nil // the codec has an error of its own
	}
	return &OptionError{Field: "CompressionLevel", Value: fmt.Sprint(level), Want: "0 or a level that " + c.String() + " has"}
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

func inRange[T int | int8 | int32 | int64 | SyncPolicy | CleanupPolicy | record.Codec | record.TimestampType | time.Duration](name string, v, low, high T) error {
	if v < low || v > high {
		return &OptionError{Field: name, Value: fmt.Sprint(v), Want: fmt.Sprintf("%v to %v", low, high)}
	}
	return nil
}
