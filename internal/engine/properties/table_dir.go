package properties

import (
	"cmp"
	"math"
)

// MaxRecoveryThreads is the maximum value of DirOptions.RecoveryThreads.
const MaxRecoveryThreads = 1 << 16

func anything(string) (string, bool) { return "", true }

// dirRows are the broker settings about a log directory. A Dir ignores the server-only settings,
// because its caller names the directory and creates the partitions.
func dirRows() []*Setting {
	often := zeroAs(millisecond)
	offOrOften := func(n int64) int64 { return cmp.Or(n, millisecond) }
	return []*Setting{
		{Name: "log.initial.task.delay.ms", Type: Long, Default: "30000", In: longs(0), Dir: "InitialTaskDelay", Store: often, Origin: Internal,
			Doc: "Time from the start to the first retention and compaction."},
		{Name: "log.retention.check.interval.ms", Type: Long, Default: "300000", In: longs(1), Dir: "RetentionCheckInterval",
			Doc: "Time between rounds of retention."},
		{Name: "log.cleaner.enable", Type: Boolean, Default: "true", Dir: "!ManualCleaning",
			Doc: "Whether logs are compacted in the background."},
		{Name: "log.cleaner.backoff.ms", Type: Long, Default: "15000", In: longs(0), Dir: "CleanerBackoff", Store: often, Dynamic: true,
			Doc: "Pause when no log is due for compaction."},
		{Name: "log.cleaner.dedupe.buffer.size", Type: Long, Default: "134217728", In: longs(1), Dir: "Cleaner.MapBytes", Store: within(1, math.MaxInt32), Dynamic: true,
			Doc: "Most memory for the keys of a compaction, up to 2 GiB."},
		{Name: "log.cleaner.io.buffer.load.factor", Type: Double, Default: "0.9", Dir: "Cleaner.LoadFactor", Dynamic: true,
			Doc: "How full that memory may get, from 0.01 to 1. Other values are clamped to that range."},
		{Name: "log.cleaner.io.max.bytes.per.second", Type: Double, Default: "1.7976931348623157E308", Dir: "Cleaner.BytesPerSecond", Store: neverAsZero, Dynamic: true,
			Doc: "Speed of compaction."},
		{Name: "num.recovery.threads.per.data.dir", Type: Int, Default: "2", In: ints(1), Dir: "RecoveryThreads", Store: within(1, MaxRecoveryThreads), Dynamic: true,
			Doc: "Logs that are opened or closed at a time."},
		{Name: "seglog.max.open.segments", Type: Int, Default: "32768", In: ints(1), Dir: "MaxOpenSegments", Origin: Seglog,
			Doc: "Segments with open files. A partition in use has at least one, which takes three descriptors. The default is lower where the limits of open files and of mappings demand it."},
		{Name: "seglog.scrub.interval.ms", Type: Long, Default: "604800000", In: longs(-1), Dir: "ScrubInterval", Store: offOrOften, Negative: "-1", Origin: Seglog,
			Doc: "Time between rounds of the scrub, which reads all local segments to find damage. -1 turns the scrub off."},
		{Name: "seglog.scrub.bytes.per.second", Type: Long, Default: "8388608", In: longs(1), Dir: "ScrubBytesPerSecond", Origin: Seglog,
			Doc: "Speed of the scrub."},
		{Name: "remote.log.index.file.cache.total.size.bytes", Type: Long, Default: "1073741824", In: longs(1), Dir: "Remote.CacheBytes", Store: within(1<<20, math.MaxInt64/8), Dynamic: true,
			Doc: "Disk space for what was read from remote segments. Unlike in Kafka, it covers records as well as indexes. Less than 1 MiB counts as 1 MiB."},
		{Name: "log.flush.offset.checkpoint.interval.ms", Type: Int, Default: "60000", In: longs(0), Dir: "RecoveryCheckpointInterval", Store: often,
			Doc: "Time between checkpoints of the recovery points."},
		{Name: "log.flush.start.offset.checkpoint.interval.ms", Type: Int, Default: "60000", In: longs(0), Dir: "StartCheckpointInterval", Store: often,
			Doc: "Time between checkpoints of the log starts."},
		{Name: "replica.high.watermark.checkpoint.interval.ms", Type: Long, Default: "5000", Dir: "HighWatermarkCheckpointInterval", Store: zeroAs(math.MaxInt64),
			Doc: "Time between checkpoints of the high watermarks. With 0 or less, only a clean stop writes one."},
		{Name: "producer.id.expiration.ms", Type: Int, Default: "86400000", In: ints(1), Dir: "Log.ProducerIDExpiration", Dynamic: true,
			Doc: "How long a partition remembers an idle producer."},
		{Name: "producer.id.expiration.check.interval.ms", Type: Int, Default: "600000", In: longs(1), Dir: "ProducerExpirationCheckInterval", Origin: Internal,
			Doc: "Time between searches for idle producers."},
		{Name: "transaction.max.timeout.ms", Type: Int, Default: "900000", In: ints(1), Dir: "Log.TransactionMaxTimeout", Server: "Transactions.MaxTimeout",
			Doc: "Longest timeout that a transactional producer can ask for. A transaction is reported as late 5 minutes after it."},

		{Name: "log.dirs", Type: List, Default: Null, OfServer: true,
			Doc: "The log directory. Of several, the server uses the one that has partitions, or else the first. It refuses partitions in more than one."},
		{Name: "log.dir", Type: List, Default: Null, OfServer: true,
			Doc: "Applies unless log.dirs is set."},
		{Name: "num.partitions", Type: Int, Default: "1", In: ints(1), Server: "Partitions",
			Doc: "Partitions of a new topic, unless the client names a number."},
		{Name: "auto.create.topics.enable", Type: Boolean, Default: "true", Server: "!NoAutoCreate",
			Doc: "Whether the first use of a topic creates it."},

		{Name: "log.cleaner.threads", Type: Int, Default: "1", check: anything, Dynamic: true, Inert: "one log is compacted at a time"},
		{Name: "log.cleaner.io.buffer.size", Type: Int, Default: "524288", check: anything, Dynamic: true, Inert: "buffers are as large as the batches that are compacted"},
		{Name: "log.dir.failure.timeout.ms", Type: Long, Default: "30000", check: anything, Inert: "there is one log directory"},
		{Name: "cordoned.log.dirs", Type: List, Dynamic: true, Inert: "there is one log directory"},
		{Name: "create.topic.policy.class.name", Type: Class, Default: Null, Inert: "Java classes cannot be loaded"},
		{Name: "alter.config.policy.class.name", Type: Class, Default: Null, Inert: "Java classes cannot be loaded"},
	}
}
