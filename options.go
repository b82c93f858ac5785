package seglog

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"time"

	"github.com/seglog/seglog/internal/engine/handles"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/remote"
	"github.com/seglog/seglog/segment"
)

// Options are the settings of a log. A zero field selects the default, and by default no record is deleted.
// [AppOptions] has smaller segments, which suit most applications.
//
// In a Dir, set them for one topic by name, with [Dir.UpdateTopicSettings]. docs/reference/settings.md has the names.
type Options struct {
	// Sync says when appends reach the disk. Default: SyncAlways, before Append returns.
	Sync SyncPolicy
	// SegmentBytes is segment.bytes: the size at which the active segment is sealed.
	// Retention and compaction work on whole segments. Default: 1 GiB. Range: 14 to
	// 2147483647.
	SegmentBytes int64
	// RetentionBytes is retention.bytes. Retention deletes the oldest segments as long as the
	// remaining segments total at least this size. A Dir checks the limit after each roll. Default:
	// -1, which means no limit.
	RetentionBytes int64
	// RetentionTime is retention.ms. Retention deletes a segment when its newest record is older than
	// this. A Dir applies retention automatically; for a standalone Log, call ApplyRetention.
	// Default: no limit, as with KeepForever or any negative value. Only in the results of
	// [OptionsFromProperties] and [DirOptionsFromProperties] does zero mean Kafka's 7 days.
	RetentionTime time.Duration
	// CleanupPolicy is cleanup.policy: delete old segments, compact by key, or both.
	// Default: CleanupDelete.
	CleanupPolicy CleanupPolicy
	// Compression is compression.type, for the batches that Append encodes. Default:
	// record.None. AppendBatch applies it only with AppendOptions.Recompress.
	Compression record.Codec
	// ReadOnly opens an existing log without locking or changing it. Another process may write to the
	// log meanwhile. You see the log as it was at Open, or at the last Refresh.
	ReadOnly bool
	// Logger gets the events as text. Default: nothing is logged.
	Logger *slog.Logger
	// Events are called when something happens to the log.
	Events Events
	// MaxBytes is seglog.max.bytes. It limits the size of the log, as Size counts it. Default: no limit.
	//
	// When the log is at the limit, an append removes the oldest segments that every Hold has moved
	// past. If that does not free enough space, Append returns ErrFull and AppendContext waits.
	// Nothing is removed for this limit if the log has no holds, or if its CleanupPolicy does not
	// delete. Transaction markers and replicated batches are always accepted. Each of a topic's
	// [Dir.RetentionGroups] counts as a hold.
	//
	// With MaxBytes set, segments are sealed at MaxBytes/8, and FileDeleteDelay defaults to no delay.
	// On a slow disk, removed segments can occupy about MaxBytes/2 more until their files are
	// unlinked.
	MaxBytes int64
	// KeyIndex keeps an index of keys beside the log, for RecordsByKey, LatestByKey and
	// KeyAt. A background goroutine builds it. It takes 8 to 10 bytes of disk and up to 2.2 bytes
	// of memory per record, and up to 4 MiB of memory for the newest records. You may delete
	// its files at any time; they are rebuilt. The topic setting is seglog.key.index, and a change
	// of it applies at once. A read-only log uses the writer's files, and keeps the rest in memory. Damage in the
	// log fails all look-ups by key until you repair it, unless that part was indexed before.
	KeyIndex bool
	// Pack runs [Log.Pack] in the background on each sealed segment. In a Dir the cleaner does the
	// packing. The topic setting is seglog.pack. Default: off.
	Pack bool
	// PackCompression is the codec of packed batches. Default: Compression if it is set, otherwise
	// the codec of the original batches.
	PackCompression record.Codec
	// Linger and LingerBytes are the longest wait and the largest batch of [Log.AppendLater],
	// like linger.ms and batch.size of Kafka's producer. Defaults: 5 ms and 16 KiB.
	Linger      time.Duration
	LingerBytes int

	// Remote ships a standalone log to a remote store, and gives the log access to its remote
	// segments. A log in a Dir uses DirOptions.Remote instead.
	Remote RemoteOptions
	// Tiered is remote.storage.enable. Sealed segments get a readable copy in the remote store, and
	// local retention may then remove (offload) their local files. Reads cover both tiers, and so do
	// RetentionBytes and RetentionTime. A tiered log cannot be compacted, and cannot have MaxBytes.
	// docs/operate/tiers.md has the details.
	Tiered bool
	// LocalRetentionBytes and LocalRetentionTime are local.retention.bytes and local.retention.ms: the
	// limits for the local segments of a tiered log. They are applied in the background, and only to
	// segments that have a remote copy. Defaults: RetentionBytes and RetentionTime. -1 means no limit.
	LocalRetentionBytes int64
	LocalRetentionTime  time.Duration
	// RemoteCopyDisabled is remote.log.copy.disable: no further segment is tiered or offloaded. The
	// remote segments stay readable.
	RemoteCopyDisabled bool
	// RemoteDeleteOnDisable is remote.log.delete.on.disable: if Tiered is false, the remote segments
	// are deleted once no hold or group needs them, and the log starts at its first local segment. By
	// default they stay readable. A log that is opened with this option leaves you time to create holds:
	// it waits for the first round of retention or for Offload, and a standalone log at most 30 seconds. A Dir also
	// waits for the end of PauseRetention.
	RemoteDeleteOnDisable bool

	// FlushMessages is flush.messages. It applies to appends that would not otherwise wait for the
	// disk: an append waits for a sync if it brings the number of unsynced records to this value.
	// Default: no limit.
	FlushMessages int64
	// FlushBytes is like FlushMessages, but counts bytes. Kafka has no such setting.
	FlushBytes int64
	// FlushInterval is flush.ms: the longest time between syncs in the background. Default:
	// no such syncs.
	FlushInterval time.Duration

	// SegmentAge is segment.ms. Once the active segment is this old, the next append seals it. The
	// age is measured with record timestamps, starting at the segment's first batch. If the records
	// have no timestamps, the wall clock is used. A Dir also seals such a segment without an append, if
	// compaction is then due; see Dirtiness.Due. Default: 7 days.
	SegmentAge time.Duration
	// SegmentJitter is segment.jitter.ms. For each segment, a random duration of up to SegmentJitter
	// is subtracted from SegmentAge, so that logs do not all roll at once. Default: none.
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
	// MaxDecompressedBytes limits the decompressed size of a compressed batch. Appends refuse a
	// larger batch, and reading a larger batch returns record.ErrTooLarge. The default, 256 MiB, is
	// also the maximum.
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

	// RetentionCapsTime makes retention use the file's modification time for a segment whose largest
	// timestamp is in the future. By default such a segment and all newer segments are kept, as in
	// Kafka.
	RetentionCapsTime bool
	// FileDeleteDelay is file.delete.delay.ms: how long a Dir keeps the files of deleted segments, so
	// that readers in other processes can finish. A standalone Log does not keep the files. Default:
	// a minute. Negative: no delay. If the value is exactly one minute, as by default, segments that
	// are removed after a roll to enforce RetentionBytes are deleted without the delay.
	FileDeleteDelay time.Duration
	// MinCleanableDirtyRatio is min.cleanable.dirty.ratio. A log needs compaction when its
	// uncompacted part exceeds this fraction of the log. Default: 0.5. Negative: any fraction is
	// enough.
	MinCleanableDirtyRatio float64
	// MinCompactionLag is min.compaction.lag.ms. Compaction skips segments that contain a record
	// younger than this. Default: none. It must not exceed MaxCompactionLag.
	MinCompactionLag time.Duration
	// MaxCompactionLag is max.compaction.lag.ms. A log needs compaction when an uncompacted record is
	// older than this, regardless of the dirty ratio. An active segment of this age is sealed by the
	// next append, or by the cleaner of a Dir. Default: no limit.
	MaxCompactionLag time.Duration
	// DeleteRetention is delete.retention.ms: how long a tombstone, or the marker of an
	// emptied transaction, stays after compaction first sees it. Default: a day. Negative:
	// until the next compaction. KeepForever also keeps those that an earlier compaction has seen.
	DeleteRetention time.Duration

	// ProducerIDExpiration is producer.id.expiration.ms: how long the log remembers an idle producer.
	// Idle time is measured from the timestamp of the producer's last record, so a producer that
	// writes old timestamps may be forgotten immediately. Default: a day.
	ProducerIDExpiration time.Duration
	// TransactionMaxTimeout is transaction.max.timeout.ms. Events.LateTransaction reports an open
	// transaction that has written nothing for this timeout plus five minutes. Default: 15 minutes.
	TransactionMaxTimeout time.Duration
	// Replicated makes the log one of several replicas. You advance its high watermark with
	// SetHighWatermark. The high watermark limits reading, deleting and truncating. By default the
	// high watermark is the log end.
	Replicated bool
	// LeaderEpoch is the lowest leader epoch that appends write into batches. If the log already has
	// a higher epoch, or SetLeaderEpoch sets one, the higher epoch is used. Only replicas need this
	// option.
	LeaderEpoch int32
	// ManualEpochs says that the program chooses the leader epochs, so the log begins none after a crash or a
	// truncation. Set it on every log that your program replicates. A LeaderEpoch above 0 implies it.
	ManualEpochs bool
	// StartOffset is the offset of the first record of a new log.
	StartOffset int64
	// RefuseCut makes Open fail with a *CorruptionError, and change nothing, if recovery would cut
	// off valid batches that follow damage. By default Open cuts off such batches if they were not
	// synced, and saves them in a separate file: see Recovery.SetAside.
	RefuseCut bool
	// CompactOnly is for a tool that opens another program's log only to compact it, as [Compact] does. The
	// log does not record this CleanupPolicy, and a directory of segment.File stays writable by a File. Open
	// fails with a *CorruptionError if recovery would cut records that may have been acknowledged.
	CompactOnly bool

	// MaxOpenSegments limits how many segments keep their files open. An open segment uses one to
	// three file descriptors, and two to four memory mappings. Other segments are opened on demand.
	// A writer waits if it fills segments much faster than they are synced. Default: an eighth of the
	// process's limit on open files, at most 1024. A Dir uses DirOptions.MaxOpenSegments instead.
	//
	// Unless you lower MaxOpenSegments, further segments keep their mappings for look-ups, without
	// holding a descriptor; see MappingLimits.
	MaxOpenSegments int
	// LookupBytes limits the memory that speeds up repeated look-ups in compressed batches, and in batches of at
	// least 4 KiB. The memory is allocated on demand. Default: 48 MiB, enough for the positions of 25 million
	// small records in batches of 100. It also holds decompressed batches that were read twice within a
	// short time. Memory above the default holds them from their fourth read, whenever that comes. So for fast
	// random gets in a compressed log, add 1.2 times the uncompressed size of the records that you read.
	//
	// Maximum: 64 GiB. With 1, nothing is cached. A negative value also disables memory-mapped reads. Both are always
	// disabled on Windows and on 32-bit platforms. A Dir uses DirOptions.LookupBytes instead.
	LookupBytes int64
	// AheadBytes is how many zero bytes seglog may preallocate at the end of the active segment, so
	// that appends need no system call. A roll, Close, or an Open after a crash removes the zeros.
	// Preallocation works only on ext4, xfs and tmpfs on Linux; on Windows and macOS it is off.
	// Default: the smaller of 4 MiB and SegmentBytes/8. A negative value, or a value from 1 to 4095,
	// turns preallocation off.
	AheadBytes int64

	// FS is the file system. Default: the operating system's. Package logtest provides an FS that
	// simulates I/O errors and power loss.
	FS FS

	// kafkaDefaults says that the options come from Kafka's settings, which omit retention.ms.
	kafkaDefaults bool
	// keepsPolicy leaves the recorded policy as it is, for an open that only checks a copy.
	keepsPolicy bool
}

// FS is a file system; see Options.FS. To write one, embed the result of OSFS, and replace some of its methods:
//
//   - OpenFile, Stat, ReadDir, MkdirAll, Rename, Link, Remove, SyncDir and SetModTime work on files.
//   - Lock, LockData, LockHeld and CheckHolder take locks and find their holders.
//   - Abs, Resolve, IgnoresCase and Revalidate answer questions about names.
//   - FreeSpace and TotalSpace describe the disk.
//
// A file system that rewrites paths must replace all of them. Your error for a full disk should wrap [ErrNoSpace].
// [vfs.FS] has the contract of each method.
type FS = vfs.FS

// File is an open file of an FS. Its methods are ReadAt, WriteAt, Close, Name, Stat, Size, Unlinked, Chmod, Chown,
// Truncate, Sync, Preallocate and Map. If you wrap a File, all appends go through its WriteAt. See [vfs.File].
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

// KeepForever means that nothing expires, in every option for a retention or an expiration: RetentionTime,
// LocalRetentionTime, DeleteRetention, ProducerIDExpiration, a store's Window, and those of the packages offsetslog,
// txn, consumer and compaction. It is the largest Duration.
const KeepForever time.Duration = math.MaxInt64

// noLimit is Kafka's value for a retention time without a limit.
const noLimit time.Duration = -1

// AppOptions returns the settings that suit a log inside an application. Segments are 16 MiB, so that compaction,
// DeleteBefore and Backup work on small logs, and deleted segments leave the disk at once. RetentionTime is
// set, so records are kept for ever even if you pass the result to [OptionsFromProperties].
func AppOptions() Options {
	return Options{RetentionTime: -1, SegmentBytes: 16 << 20, FileDeleteDelay: -1}
}

// SyncPolicy says what is on disk when an append returns.
type SyncPolicy int8

const (
	// SyncAlways waits until the batch and all earlier batches are on disk. Concurrent appends share
	// one sync.
	SyncAlways SyncPolicy = iota
	// SyncNever does not wait for the disk. Records are durable after Sync, WaitDurable, Close, or a
	// sync triggered by FlushMessages, FlushBytes or FlushInterval. A crash of the process loses
	// nothing. A power loss may cut off any tail of the unsynced records. That includes unsynced
	// records that Open recovered after a process crash.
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
	maxLookupBytes            = 64 << 30 // the cache's hash table can take up to a sixteenth of this size
	defaultAheadBytes         = 4 << 20
	kafkaRetentionTime        = 7 * 24 * time.Hour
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

// resolve replaces zero fields with their defaults, and rejects invalid values.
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
	if o.kafkaDefaults {
		setDefault(&o.RetentionTime, kafkaRetentionTime)
	}
	setDefault(&o.RetentionTime, noLimit)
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
	setDefault(&o.FS, FS(vfs.OS))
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
		o.tiersFit(),
		inRange("LocalRetentionBytes", o.LocalRetentionBytes, sameAsTotal, math.MaxInt64),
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

// lagsFit checks that MinCompactionLag <= MaxCompactionLag, as Kafka's LogConfig.validateValues does.
func lagsFit(least, most time.Duration) error {
	if most <= 0 || least <= most {
		// A MaxCompactionLag of 0 means no limit, and a negative value gets its own error.
		return nil
	}
	return &OptionError{Field: "MinCompactionLag", Value: fmt.Sprint(least), Want: fmt.Sprintf("at most MaxCompactionLag, %v", most)}
}

func levelFits(c record.Codec, level int) error {
	if !c.Valid() || c.HasLevel(level) {
		return nil // an invalid codec gets its own error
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

// RemoteOptions make a Dir or a standalone Log ship (upload) its changes to a remote store. Each shipment adds a restore
// point to the store's history. [RestoreFrom] can restore the directory to any point within Window.
// docs/operate/backup.md describes the guarantees and costs.
//
// The store must be empty, or hold this directory's own history. OpenDir refuses any other store with
// ErrInvalidBackup or ErrTakenOver. To replace a lost directory, see [TakeOver].
type RemoteOptions struct {
	// Store is the remote store that receives the shipments. nil means that nothing is shipped.
	Store remote.Store
	// With Sync, a record counts as durable only when it is both on disk and in the store. This
	// applies in all partitions to SyncAlways, Log.Sync, Log.WaitDurable, Offsets.Durable and readers
	// that set Durable. Concurrent callers share one upload. With Sync, OpenDir returns only when the
	// store has the whole directory.
	Sync bool
	// Interval is the time between two shipments. Default: 1 second.
	Interval time.Duration
	// MinInterval is the shortest time between two shipments, even if callers wait. With Sync it limits the
	// number of requests, and adds up to that much to each wait. Default: 0. Maximum: half of Timeout.
	MinInterval time.Duration
	// Window is how long a restore point is kept. The newest restore point never expires. Default: 24
	// hours, or the last window that was given for the store, if that is longer.
	Window time.Duration
	// Timeout is how long a request to the store may stall. A large request that has stalled gets more time
	// in its next attempt, so a slow link makes progress. With Sync, Timeout also limits calls that
	// take no context: such a call returns ErrNotShipped if it has waited this long for the store. A
	// read of remote records returns ErrRemoteUnavailable after this time. Default: 30 seconds.
	Timeout time.Duration
	// Progress, if not nil, is called during large uploads, such as the initial upload, with the bytes
	// uploaded so far and the total. Calls do not overlap.
	Progress func(done, total int64)
	// CacheBytes limits the cache of remote indexes and records, which is on the local disk and is
	// emptied at Close. Default: 1 GiB. Minimum: 1 MiB. With ReadOnly, and while the disk is full, the
	// cache is in memory and takes at most 64 MiB.
	CacheBytes int64
	// NoShipping uses the store only to read remote segments. ReadOnly implies it. Use it to change a
	// single partition of a Dir that ships to the store: the Dir ships the changes at its next start.
	NoShipping bool

	windowOmitted bool // Window was 0
}

const (
	defaultRemoteInterval = time.Second
	defaultRemoteWindow   = 24 * time.Hour
	defaultCacheBytes     = 1 << 30
	// claimWait is how long OpenDir waits for an unreachable store, if OpenDir can continue without the
	// store. It can continue if RemoteOptions.Sync is off and the directory has shipped before.
	claimWait = 3 * time.Second
)

func (o *RemoteOptions) resolve(readOnly bool) error {
	if o.Store == nil && !o.Sync {
		return nil
	}
	setDefault(&o.Interval, defaultRemoteInterval)
	o.windowOmitted = o.Window == 0 || o.windowOmitted && o.Window == defaultRemoteWindow
	setDefault(&o.Window, defaultRemoteWindow)
	setDefault(&o.Timeout, backup.DefaultTimeout)
	setDefault(&o.CacheBytes, defaultCacheBytes)
	o.NoShipping = o.NoShipping || readOnly
	var err error
	if o.Store == nil {
		err = &OptionError{Field: "Remote.Sync", Value: "true", Want: "false without Remote.Store"}
	} else if o.NoShipping && o.Sync {
		err = &OptionError{Field: "Remote.Sync", Value: "true", Want: "false with ReadOnly or Remote.NoShipping"}
	}
	return errors.Join(err,
		inRange("Remote.Interval", o.Interval, time.Millisecond, math.MaxInt64/4),
		inRange("Remote.MinInterval", o.MinInterval, 0, max(0, o.Timeout/2)),
		inRange("Remote.Window", o.Window, time.Millisecond, math.MaxInt64),
		inRange("Remote.Timeout", o.Timeout, time.Millisecond, math.MaxInt64),
		inRange("Remote.CacheBytes", o.CacheBytes, 1<<20, math.MaxInt64/8),
	)
}

func (o *RemoteOptions) ships() bool { return o.Store != nil && !o.NoShipping }

// refuseStoreInside returns an error if the store is a local directory inside dir, because the backup
// would be lost together with dir.
func refuseStoreInside(fsys vfs.FS, dir string, store remote.Store, field string) error {
	local, ok := backup.LocalPath(store)
	if !ok {
		return nil
	}
	for _, pair := range [][2]string{{dir, local}, {vfs.ResolveExisting(fsys, dir), vfs.ResolveExisting(fsys, local)}} {
		if rel, err := filepath.Rel(pair[0], pair[1]); err == nil && filepath.IsLocal(rel) {
			return &OptionError{Field: field, Value: local, Want: "a directory outside of " + dir}
		}
	}
	return nil
}

// sameAsTotal is Kafka's value for a local retention limit that equals the limit of the whole log.
const sameAsTotal = -2

// resolveRemote checks the options that only a standalone log has.
func (o *Options) resolveRemote() error {
	if o.Tiered && o.Remote.Store == nil && !o.ReadOnly {
		return &OptionError{Field: "Tiered", Value: "true", Want: "false without Remote.Store"}
	}
	return o.Remote.resolve(o.ReadOnly)
}

func (o *Options) tiersFit() error {
	switch {
	case o.Tiered && o.CleanupPolicy.Compacts():
		return &OptionError{Field: "Tiered", Value: "true", Want: "false for a compacted log"}
	case o.Tiered && o.MaxBytes > 0:
		return &OptionError{Field: "MaxBytes", Value: fmt.Sprint(o.MaxBytes), Want: "no limit for a tiered log; set LocalRetentionBytes instead"}
	}
	return nil
}

var errNoShipping error = &OptionError{Field: "Remote.Store", Value: "nil", Want: "a store to ship to"}

// forTopic adjusts o if topic is one of Kafka's internal topics, so that the default CleanupDelete
// does not delete the state stored there. Any other policy was chosen by the application, and is
// kept. An internal topic is never tiered.
func (o Options) forTopic(topic string) Options {
	o.Tiered = o.Tiered && !brokermeta.IsInternal(topic)
	switch {
	case o.CleanupPolicy != CleanupDelete || !brokermeta.IsInternal(topic):
	case topic == brokermeta.OffsetsTopic || topic == brokermeta.TransactionsTopic:
		o.CleanupPolicy = CleanupCompact
	default: // Kafka trims the other internal topics by offset, not by time or size
		o.RetentionTime, o.RetentionBytes = noLimit, -1
	}
	return o
}

// MappingLimits limits the mappings that only make reads faster: those of log files and key indexes, and the indexes of
// idle segments. All logs of a process share them. Beyond the limits a look-up uses pread, and takes about twice as long.
// Mappings that are no longer used then make room for others.
//
// seglog stays below these limits where the system requires it. It leaves an eighth of vm.max_map_count free, and under
// RLIMIT_AS it takes only a quarter of what would remain if the program grew by the size of the machine's memory.
type MappingLimits struct {
	// Bytes is their total size. Each GiB can take 2 MiB of page tables. Default: 8 GiB.
	Bytes int64
	// Count is their number. Default: three eighths of vm.max_map_count, which is 24,573 on many systems, and at most 65,536.
	Count int
}

// SetMappingLimits changes the limits of the process, and returns the previous ones. A field that is 0 gets its default,
// and a negative one allows no such mapping. Mappings beyond the new limits are removed, unless they are being read.
func SetMappingLimits(limits MappingLimits) (previous MappingLimits) {
	b := vfs.DefaultMapBudget()
	setDefault(&limits.Bytes, b.Bytes)
	setDefault(&limits.Count, b.Count)
	return MappingLimits(vfs.SetMapBudget(vfs.MapBudget(limits)))
}
