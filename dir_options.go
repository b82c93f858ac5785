package seglog

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/handles"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/engine/topicconfig"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/topicfile"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// DirOptions are the settings of a Dir. The zero value is ready to use, and deletes no record.
// [AppDirOptions] has sizes and delays that suit most applications.
type DirOptions struct {
	// Log holds the defaults of all topics. To configure one topic, call [Dir.UpdateTopicSettings].
	//
	// In a broker's directory the broker's metadata overrides them; see also DirEvents.UnknownRetention.
	//
	// In every directory, Kafka's settings for its internal topics override Log. So
	// __consumer_offsets and __transaction_state are compacted, and retention does not apply to them.
	Log Options
	// Topics fixes all options of individual topics, so that neither Log nor stored settings apply to them. You need it
	// only for the fields that have no setting, such as Events and Replicated. Start each entry from a copy of Log. For an internal
	// topic, CleanupDelete (the zero value) selects Kafka's policy for that topic. OpenDir fails if a stored setting of
	// such a topic would keep more records than these options do.
	Topics map[string]Options
	// TransientSettings keeps the directory from remembering these options. It is for a tool that
	// opens the directory of another program.
	//
	// Otherwise the directory remembers each explicit setting that decides what is deleted or tiered.
	// If a later OpenDir leaves such a setting at zero, and the default would delete more, the
	// remembered value applies. docs/reference/settings.md lists the settings.
	TransientSettings bool
	// MetadataDir is metadata.log.dir: the directory that holds __cluster_metadata-0. Set it for a
	// broker that has several directories. seglog only reads MetadataDir. "" means the Dir's own
	// directory.
	MetadataDir string

	// AutoJournal lets partitions share one fsync through a journal, while several of them keep waiting
	// for small syncs. That includes offset commits and transaction markers. At other times there is no
	// journal and no extra write. AppDirOptions sets it.
	//
	// The journal engages when at least three partitions wait at once for syncs of up to 32 KiB, 32 times in one
	// second. A partition still syncs its own files for its first append after that, and after an open, a roll or a
	// truncation. It also does when more than 128 KiB wait for one sync and, without Journal, for an append above
	// 32 KiB. DirEvents.MaintenanceFailed gets the cause if the journal fails.
	//
	// It has no effect in a directory that a Kafka broker could start on: one that a broker has used,
	// or that has a meta.properties. Nor has it on a partition that is a symbolic link.
	AutoJournal bool
	// Journal uses the journal from the first sync until Close, under any load and in any directory.
	// After a crash, a Kafka broker refuses the directory until OpenDir or "logtool replay" has run.
	//
	// A replay needs disk space for the records that it puts back, and memory for the journal. A partition that cannot
	// take its records does not open, and the journal stays for it. A damaged entry leaves a hole, which recovery treats
	// like any other damage. Until the replay, a reader reads the journal once for each partition that was using it.
	// A linked partition that you open at the link's target does not find the journal; see Recovery.JournalMissing.
	Journal bool
	// JournalBytes is the maximum size of the journal on disk, from 1 KiB to 256 MiB. The partitions
	// are synced each time half of the journal fills up. Default: 16 MiB.
	JournalBytes int64

	// ReserveBytes keeps disk space for the writes that must work on a full disk: settings, checkpoints,
	// transaction markers and Kafka's internal topics, which hold groups and transactions. The file
	// seglog.reserve holds the space, but at most an eighth of the disk. Other appends, except for
	// replicated ones, get ErrNoSpace once less than a quarter as much is free beside it; see
	// Dir.CheckSpace. 0 means no reserve. A negative value also removes the file.
	ReserveBytes int64

	// Remote continuously uploads the directory to a remote store, so that the data survives the loss
	// of the disk.
	Remote RemoteOptions

	// MaxOpenSegments limits how many segments keep their files open, across all logs. A sealed
	// segment uses one file descriptor and two memory mappings. The active segment of a log in use
	// takes three descriptors. Above the limit the Dir closes segments, starting with idle segments,
	// and reopens them on demand. Active segments can be closed too.
	//
	// Default: the number of active segments that can be open while 4,096 of the process's
	// descriptors remain free, but at least the default of Options.MaxOpenSegments. See
	// docs/reference/limits.md.
	MaxOpenSegments int
	// LookupBytes is like Options.LookupBytes, but is one limit shared by all logs.
	LookupBytes int64
	// RecoveryThreads is num.recovery.threads.per.data.dir: how many logs are
	// opened or closed at a time. From 32 partitions on, more are closed at a time. Default: 2.
	RecoveryThreads int

	// RetentionCheckInterval is log.retention.check.interval.ms: the time between
	// two rounds of ApplyRetention over all logs. Default: 5 minutes.
	RetentionCheckInterval time.Duration
	// InitialTaskDelay is log.initial.task.delay.ms: the time from OpenDir to the first round of
	// retention, and to the first check for logs to compact. Default: 30 seconds.
	InitialTaskDelay time.Duration
	// RecoveryCheckpointInterval is log.flush.offset.checkpoint.interval.ms. Default:
	// a minute.
	RecoveryCheckpointInterval time.Duration
	// StartCheckpointInterval is log.flush.start.offset.checkpoint.interval.ms.
	// Default: a minute.
	StartCheckpointInterval time.Duration
	// HighWatermarkCheckpointInterval is
	// replica.high.watermark.checkpoint.interval.ms. Default: 5 seconds.
	HighWatermarkCheckpointInterval time.Duration
	// ProducerExpirationCheckInterval is producer.id.expiration.check.interval.ms: the
	// time between two rounds of ExpireProducers over the logs that are open. Default:
	// 10 minutes.
	ProducerExpirationCheckInterval time.Duration
	// Cleaner limits the memory and disk bandwidth that compaction uses, across all logs. A Dir
	// compacts the logs whose Options.CleanupPolicy includes compaction, one at a time, when they
	// exceed MinCleanableDirtyRatio or MaxCompactionLag.
	Cleaner CleanerOptions
	// CleanerBackoff is log.cleaner.backoff.ms: the pause after the cleaner has found no log
	// to compact. Default: 15 seconds.
	CleanerBackoff time.Duration
	// ManualCleaning is log.cleaner.enable=false: a log is compacted only when Clean, or
	// Log.Compact, is called.
	ManualCleaning bool
	// RemovalBytesPerSecond limits how fast the files of deleted segments and
	// partitions are removed. Default: no limit.
	RemovalBytesPerSecond int64
	// ScrubInterval is seglog.scrub.interval.ms: the time between the beginnings of two rounds of the
	// background scrub, which reads all local segments to find damage. See Dir.Scrub. A negative
	// value turns the background scrub off. Default: 7 days.
	ScrubInterval time.Duration
	// ScrubBytesPerSecond is seglog.scrub.bytes.per.second: how fast the scrub reads. Default: 8 MiB.
	ScrubBytesPerSecond int64
	// ManualMaintenance turns all background work off, Options.FlushInterval included.
	// You call Maintain, Clean and Scrub instead.
	ManualMaintenance bool

	// ReadOnly opens an existing directory without taking its lock or changing a byte, even while a
	// broker or another Dir writes to it. It lists the partitions that existed at OpenDir, or at
	// the last Refresh. Its logs are read-only, and each shows its state at its first use.
	ReadOnly bool

	// Served says that Kafka clients read the directory. They detect lost records only by leader epochs
	// (KIP-320), so a log then begins an epoch after a crash or a truncation even if the program has chosen
	// epochs too. A directory that a server has used before counts as served without this option.
	//
	// With Served, a default policy that compacts also stays when a start omits it, unless the directory is a Kafka
	// broker's. In any other program, the zero CleanupPolicy ends the compaction.
	Served bool

	// Identity, if not nil, must match the directory's meta.properties. If the file is missing,
	// OpenDir writes it, as "kafka-storage format" does. A broker refuses a directory without
	// meta.properties.
	Identity *Identity

	// Events are the callbacks for the directory. The callbacks for a single log are in
	// Options.Events.
	Events DirEvents
	// Logger gets the same events as text, and is the default for logs without a Logger. nil means
	// that nothing is logged.
	Logger *slog.Logger

	// FS is the file system of the directory and all its logs. nil means the operating system's.
	FS FS

	// levels holds a broker's compression level for each codec. It is used for topics whose codec
	// differs from Log.Compression.
	levels [record.Zstd + 1]string
	// named has the settings of Log that DirOptionsFromProperties was given, even as zeros.
	named      map[string]bool
	opensNoLog bool // so offloaded segments need no store
	// heartbeat is nil unless OpenStandby opens the directory.
	heartbeat *backup.Heartbeat
}

// DirEvents are callbacks for events that an operator may want to know about. Any callback may be
// nil. Callbacks may run concurrently, and the Dir waits for them to return. So a callback must not
// close the Dir or run its maintenance, and must not open or delete the partition that the event is
// about.
type DirEvents struct {
	// SetAside is called when a partition cannot be opened. The Dir tries again after five minutes, unless the
	// partition is damaged.
	SetAside func(topic string, partition int32, cause error)
	// Damaged is called when a segment is added to Dir.Damage.
	Damaged func(SegmentDamage)
	// Cleaned is called when the Dir has compacted a log.
	Cleaned func(topic string, partition int32, result CompactResult)
	// Uncleanable is called when a log cannot be compacted. Compaction is retried after a few
	// minutes. A damaged log is retried only after it has been reopened.
	Uncleanable func(topic string, partition int32, cause error)
	// LateTransaction is like Events.LateTransaction, but is called for every open log of the Dir.
	LateTransaction func(topic string, partition int32, t Transaction)
	// MaintenanceFailed is called when a maintenance task fails. The task is retried at its next
	// scheduled time.
	MaintenanceFailed func(cause error)
	// UnknownRetention is called once, by OpenDir, for a broker's directory. It lists the topics
	// whose retention is set neither in DirOptions nor in the broker's metadata. No retention is
	// applied to these topics.
	UnknownRetention func(topics []string)
	// ReplicaChanged is like Events.ReplicaChanged, but is called for every log of the Dir.
	ReplicaChanged func(topic string, partition int32, otherNodes []int32)
	// ShippingEnded is called once if the Dir can never ship to its remote store again, as after
	// ErrTakenOver. It must not call Close.
	ShippingEnded func(cause error)
}

// Identity names the cluster and node that own a log directory (meta.properties,
// MetaProperties.java).
type Identity struct {
	ClusterID string
	NodeID    int32
	// DirectoryID is the id of the directory itself, 22 characters as Kafka prints
	// it; "" if it has none.
	DirectoryID string
}

const (
	defaultJournalBytes            = 16 << 20
	defaultRecoveryThreads         = 2
	defaultRetentionCheckInterval  = 5 * time.Minute
	defaultInitialTaskDelay        = 30 * time.Second
	defaultCheckpointInterval      = time.Minute
	defaultProducerExpirationCheck = 10 * time.Minute
	defaultCleanerBackoff          = 15 * time.Second
	defaultScrubInterval           = 7 * 24 * time.Hour
	defaultScrubBytesPerSecond     = 8 << 20
)

func (o DirOptions) resolve() (DirOptions, error) {
	setDefault(&o.MaxOpenSegments, handles.DirLimit())
	setDefault(&o.JournalBytes, defaultJournalBytes)
	setDefault(&o.LookupBytes, defaultLookupBytes)
	setDefault(&o.RecoveryThreads, defaultRecoveryThreads)
	setDefault(&o.RetentionCheckInterval, defaultRetentionCheckInterval)
	setDefault(&o.InitialTaskDelay, defaultInitialTaskDelay)
	setDefault(&o.RecoveryCheckpointInterval, defaultCheckpointInterval)
	setDefault(&o.StartCheckpointInterval, defaultCheckpointInterval)
	setDefault(&o.HighWatermarkCheckpointInterval, defaultHighWatermarkCheckpoint)
	setDefault(&o.ProducerExpirationCheckInterval, defaultProducerExpirationCheck)
	setDefault(&o.CleanerBackoff, defaultCleanerBackoff)
	setDefault(&o.ScrubInterval, defaultScrubInterval)
	setDefault(&o.ScrubBytesPerSecond, defaultScrubBytesPerSecond)
	setDefault(&o.FS, FS(vfs.OS))
	errs := []error{
		inRange("MaxOpenSegments", o.MaxOpenSegments, 1, math.MaxInt32),
		inRange("JournalBytes", o.JournalBytes, journal.MinBytes, journal.MaxBytes),
		inRange("LookupBytes", o.LookupBytes, math.MinInt64, maxLookupBytes),
		inRange("RecoveryThreads", o.RecoveryThreads, 1, properties.MaxRecoveryThreads),
		inRange("RetentionCheckInterval", o.RetentionCheckInterval, time.Millisecond, math.MaxInt64),
		inRange("InitialTaskDelay", o.InitialTaskDelay, 0, math.MaxInt64),
		inRange("RecoveryCheckpointInterval", o.RecoveryCheckpointInterval, time.Millisecond, math.MaxInt64),
		inRange("StartCheckpointInterval", o.StartCheckpointInterval, time.Millisecond, math.MaxInt64),
		inRange("HighWatermarkCheckpointInterval", o.HighWatermarkCheckpointInterval, time.Millisecond, math.MaxInt64),
		inRange("ProducerExpirationCheckInterval", o.ProducerExpirationCheckInterval, time.Millisecond, math.MaxInt64),
		inRange("CleanerBackoff", o.CleanerBackoff, time.Millisecond, math.MaxInt64),
		inRange("RemovalBytesPerSecond", o.RemovalBytesPerSecond, 0, math.MaxInt64),
		inRange("ScrubBytesPerSecond", o.ScrubBytesPerSecond, 1, math.MaxInt64),
		identityFits(o.Identity),
		o.Remote.resolve(o.ReadOnly),
	}
	logs, err := o.ofLog(o.Log)
	errs = append(errs, err, o.storeFits(logs))
	o.Log = logs
	topics := make(map[string]Options, len(o.Topics))
	for topic, settings := range o.Topics {
		settings, err := o.ofLog(settings.forTopic(topic))
		if err := errors.Join(err, o.storeFits(settings)); err != nil {
			errs = append(errs, fmt.Errorf("topic %q: %w", topic, err))
		}
		topics[topic] = settings
	}
	o.Topics = topics
	return o, errors.Join(errs...)
}

// storeFits refuses a program's options that ask for tiers without a store.
func (o DirOptions) storeFits(l Options) error {
	if l.Tiered && o.Remote.Store == nil && !o.ReadOnly {
		return &OptionError{Field: "Tiered", Value: "true", Want: "false without DirOptions.Remote.Store"}
	}
	return nil
}

// ofLog returns the settings of a log in this directory.
func (o DirOptions) ofLog(l Options) (Options, error) {
	var err error
	if l.ReadOnly && !o.ReadOnly {
		err = &OptionError{Field: "ReadOnly", Value: "true", Want: "false for a log in a Dir"}
	}
	if l.FS != nil {
		err = errors.Join(err, &OptionError{Field: "FS", Value: "set", Want: "nil for a log in a Dir; set DirOptions.FS instead"})
	}
	if l.Remote.Store != nil || l.Remote.Sync {
		err = errors.Join(err, &OptionError{Field: "Remote", Value: "set", Want: "none for a log in a Dir; set DirOptions.Remote instead"})
	}
	l.FS, l.ReadOnly = o.FS, o.ReadOnly
	setDefault(&l.Logger, o.Logger)
	l, rerr := l.resolve()
	return l, errors.Join(err, rerr)
}

func (i Identity) properties() checkpoint.MetaProperties {
	id, _ := checkpoint.ParseUUID(i.DirectoryID)
	return checkpoint.MetaProperties{Version: 1, ClusterID: i.ClusterID, NodeID: i.NodeID, DirectoryID: id}
}

func identityFits(i *Identity) error {
	if i == nil {
		return nil
	}
	if _, ok := checkpoint.ParseUUID(i.DirectoryID); !ok && i.DirectoryID != "" {
		return &OptionError{Field: "Identity.DirectoryID", Value: i.DirectoryID, Want: "22 characters, an id as Kafka prints it"}
	}
	if _, err := checkpoint.AppendMetaProperties(nil, i.properties(), time.Time{}); err != nil {
		return &OptionError{Field: "Identity", Value: fmt.Sprintf("%+v", *i), Want: "a node id from 0 and a cluster id of letters, digits, dots, dashes and underscores"}
	}
	return nil
}

// AppDirOptions returns the settings that suit a Dir inside an application: AppOptions for
// every topic, AutoJournal, and maintenance that starts after a second.
func AppDirOptions() DirOptions {
	return DirOptions{Log: AppOptions(), Topics: map[string]Options{}, AutoJournal: true, InitialTaskDelay: time.Second}
}

// DirOptionsFromProperties returns base with broker settings applied: the settings for log
// directories, and topic defaults such as "log.retention.hours". If a setting is given in several
// units, the finest unit takes precedence. The errors are the same as for [OptionsFromProperties].
// Other broker settings, such as listeners, are rejected as unknown keys. If neither base nor props sets a
// retention time, Kafka's 7 days apply, unless the directory remembers a longer time or is a broker's.
func DirOptionsFromProperties(base DirOptions, props map[string]string) (DirOptions, error) {
	o := base
	errs := checkProperties(properties.OfDirs(), props)
	defaults, names := properties.DefaultsIn(props)
	if defaults["retention.ms"] == "0" { // 0 is valid as a topic setting, but not as a broker setting
		errs = append(errs, &OptionError{Field: names["retention.ms"], Value: `"0"`, Want: "-1, or 1 or more"})
	}
	settings, err := OptionsFromProperties(o.Log, defaults)
	if err := errors.Join(append(errs, brokerNames(err, names)...)...); err != nil {
		return base, err
	}
	o.Log, o.named = settings, map[string]bool{}
	maps.Copy(o.named, base.named)
	for key := range defaults {
		o.named[key] = true
	}
	if maps.Equal(explicitSettings(o.Log, o.named), explicitSettings(o.Log, nil)) {
		o.named = nil // the fields say it all, so the result equals the same options written in code
	}
	for _, s := range properties.OfDirs().Rows {
		if value, given := props[s.Name]; given && s.Dir != "" {
			s.Set(&o, s.Dir, value)
		}
	}
	for codec := range record.Zstd + 1 {
		if s := properties.LevelOf(codec); s != nil && defaults[s.Name] != "" {
			o.levels[codec] = defaults[s.Name]
		}
	}
	return o, nil
}

// brokerNames replaces the topic setting names in err with the broker setting names that the caller
// used.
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

// The rest of this file applies the settings that a directory remembers to the options that a start omits.
// internal/engine/topicconfig/remembered.go decides which of them apply.

// readRemembered returns the stored settings. It ignores a damaged file, which adoptSettings reports.
func (d *Dir) readRemembered() topicfile.Content {
	content, _ := topicfile.Read(d.opts.FS, d.path, nil)
	if !content.Remembered.HasExplicit() {
		content.Remembered = topicfile.RememberedByServer(d.opts.FS, d.path)
		maps.DeleteFunc(content.Remembered.Defaults, func(key, value string) bool {
			s := properties.OfTopics().Get(key)
			return s == nil || value == s.Default // that file does not say whether a value was explicit
		})
	}
	return content
}

// recallTopics changes d.opts so that no omitted setting deletes more than before. It returns what to
// remember from now on, and the conflicts with the given settings. The partitions must be listed.
func (d *Dir) recallTopics(given DirOptions) (_ topicfile.Remembered, conflicts error) {
	keep := func(o Options, kept map[string]string, of string) Options {
		o, err := topicconfig.Keep(topicOwner{d}, o, kept)
		if err != nil {
			conflicts = errors.Join(conflicts, fmt.Errorf("%s: %w", of, err))
		}
		return o
	}
	const ofDefaults = "defaults of topics"
	stored := d.readRemembered()
	earlier, defaults := stored.Remembered, explicitSettings(given.Log, given.named)
	if given.Served && !given.Log.Tiered { // other programs end compaction with the zero policy
		kept := topicconfig.OmittedCompaction(earlier, defaults)
		d.warnOfKept(kept)
		d.opts.Log = keep(d.opts.Log, kept, ofDefaults)
		maps.Copy(defaults, kept)
	}
	next := earlier
	next.Defaults, next.Topics = topicconfig.Updated(earlier.Defaults, defaults), map[string]map[string]string{}
	d.opts.Log = keep(d.opts.Log, d.omitted(d.opts.Log, earlier.Defaults, defaults), ofDefaults)
	noteUnlimited(next.Defaults, d.opts.Log)
	if earlier.IsZero() && len(given.Topics) == 0 && d.isBrokers() { // omitting these deletes nothing there, so they need no file
		maps.DeleteFunc(next.Defaults, func(key, value string) bool {
			return key == "retention.ms" || key == "retention.bytes" || key == "cleanup.policy" && value == "delete"
		})
	}
	changed := topicconfig.Changed(earlier.Defaults, defaults)
	// A new limit must not bring compaction to a topic that the program has exempted from it.
	newDefault := len(changed) > 0 && (!d.opts.Log.CleanupPolicy.Compacts() || topicconfig.Compacts(changed))
	for topic, settings := range earlier.Topics {
		if len(settings) == 0 && newDefault { // as in Kafka, only a topic's own settings outrank a default
			continue
		}
		next.Topics[topic] = settings
		if _, fixed := given.Topics[topic]; !fixed {
			d.omitted(d.opts.Log, next.Topics[topic], nil, "topic", topic) // topicconfig applies them
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(given.Topics)) {
		if brokermeta.IsInternal(topic) {
			continue
		}
		before, listed := earlier.Topics[topic]
		if !listed && d.hasTopic(topic) {
			before = topicconfig.Updated(earlier.Defaults, stored.Topics[topic].Settings)
		}
		own := explicitSettings(given.Topics[topic], nil)
		next.Topics[topic] = topicconfig.Updated(before, own)
		o := d.opts.Topics[topic]
		d.opts.Topics[topic] = keep(o, d.omitted(o, before, own, "topic", topic), "topic "+topic)
		if len(next.Topics[topic]) > 0 || next.Defaults["retention.ms"] != "-1" { // otherwise it follows the defaults
			noteUnlimited(next.Topics[topic], d.opts.Topics[topic])
		}
	}
	return next, conflicts
}

// noteUnlimited adds to the settings to remember that o has no age limit, whether the program has set that or not. So a
// later start with Kafka's defaults keeps the records too. With CleanupNone it is the policy that keeps them.
func noteUnlimited(remembered map[string]string, o Options) {
	if o.RetentionTime < 0 && o.CleanupPolicy != CleanupNone {
		remembered["retention.ms"] = "-1"
	}
}

// omitted logs and returns the earlier values of the settings with which o would delete more.
func (d *Dir) omitted(o Options, earlier, given map[string]string, attrs ...any) map[string]string {
	kept := topicconfig.Omitted(earlier, properties.FormatTopic(&o), given)
	d.warnOfKept(kept, attrs...)
	return kept
}

func (d *Dir) warnOfKept(kept map[string]string, attrs ...any) {
	if len(kept) > 0 && !d.opts.ReadOnly {
		condition.Notice.Warn(d.logger(), "keeping settings of an earlier start that this one omits; set them to change them", append(attrs, "settings", kept)...)
	}
}

// explicitSettings returns the remembered settings that a program has set in o, whose defaults are not filled
// in. `named` has the settings that were given as properties. It is nil if o was filled in code, where a
// zero cannot be told from an omission: CleanupDelete then counts as explicit beside a limit.
func explicitSettings(o Options, named map[string]bool) map[string]string {
	hasTime := o.RetentionTime != 0 && !o.hasKafkaRetention()
	set := map[string]bool{
		"cleanup.policy":          o.CleanupPolicy != CleanupDelete || named == nil && (hasTime || o.RetentionBytes > 0),
		"retention.ms":            hasTime,
		"retention.bytes":         o.RetentionBytes != 0,
		"delete.retention.ms":     o.DeleteRetention != 0,
		"min.compaction.lag.ms":   o.MinCompactionLag != 0,
		properties.Tiered:         o.Tiered || o.RemoteDeleteOnDisable,
		"local.retention.ms":      o.Tiered || o.LocalRetentionTime != 0,
		"local.retention.bytes":   o.Tiered || o.LocalRetentionBytes != 0,
		"remote.log.copy.disable": o.Tiered || o.RemoteCopyDisabled,
	}
	o = o.withDefaults()
	return topicconfig.Explicit(properties.FormatTopic(&o), func(key string) bool { return set[key] || named[key] })
}

// RememberedLimit is for code that deletes something from a Dir after a time, as package offsetslog deletes
// offsets. If `given` is not 0, the directory remembers it under the name, and it is the result. Otherwise
// the result is the remembered time if that is longer than `standard`, and else 0. A negative time means
// no limit.
func (d dirHooks) RememberedLimit(name string, given, standard time.Duration) (time.Duration, error) {
	if err := d.begin(); err != nil {
		return 0, fmt.Errorf("remember %s: %w", name, err)
	}
	defer d.working.Done()
	ms, err := d.topics.Limit(name, toMillis(given))
	if err != nil {
		return 0, fmt.Errorf("remember %s: %w", name, err)
	}
	if earlier := fromMillis(ms); given == 0 && (earlier < 0 || earlier > standard) {
		return earlier, nil
	}
	return given, nil
}

func toMillis(t time.Duration) int64 {
	if t <= 0 {
		return int64(max(t, -1))
	}
	return max(t.Milliseconds(), 1)
}

func fromMillis(ms int64) time.Duration {
	if ms < 0 {
		return noLimit
	}
	if ms >= KeepForever.Milliseconds() {
		return KeepForever
	}
	return time.Duration(ms) * time.Millisecond
}
