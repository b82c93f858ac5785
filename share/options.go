package share

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/brokermeta"
)

// Topic is the name of the topic that stores the states of records.
const Topic = brokermeta.ShareTopic

// Options are the settings of a Coordinator. The zero value is useful.
type Options struct {
	// Partitions is share.coordinator.state.topic.num.partitions. It applies only when the state topic is
	// created. Default: 50.
	Partitions int32
	// TopicID is the id that the state topic gets when it is created.
	TopicID [16]byte
	// Sync is the sync policy. With seglog.SyncAlways, which is the zero value, an acknowledgement is on disk
	// when Acknowledge returns, and Fetch delivers only records that are on disk.
	Sync seglog.SyncPolicy

	// Defaults are the settings for groups that do not have their own.
	Defaults Settings
	// GroupSettings, if not nil, returns the settings of one group. A zero field in the result is taken from
	// Options.Defaults. The function is called for each request, from several goroutines at a time, and must
	// not call the Coordinator.
	GroupSettings func(group string) Settings
	// MaxMembers is group.share.max.size. Default: 200.
	MaxMembers int
	// PruneInterval is share.coordinator.state.topic.prune.interval.ms: the time between two background calls
	// of Maintain. Default: 5 minutes. A negative value disables those calls.
	PruneInterval time.Duration

	// DeadLetterPrefix is errors.deadletterqueue.topic.name.prefix: the prefix with which a dead-letter topic's
	// name must begin. Default: "dlq.". If AnyDeadLetterName is set, no prefix is required.
	DeadLetterPrefix  string
	AnyDeadLetterName bool
	// CreateTopic, if not nil, is called to create a missing dead-letter topic with the given settings.
	CreateTopic func(name string, settings map[string]string) error
	// HoldDeadLetters stops the Coordinator from writing dead letters. Records that need a dead letter stay in
	// the state "archiving" until a later Coordinator or a Kafka broker writes the dead letter. Set
	// HoldDeadLetters if you do not know the options of the server that normally runs on the directory.
	HoldDeadLetters bool

	// Logger, if not nil, gets the errors of background work.
	Logger *slog.Logger
}

// Settings are the settings of one share group. Each field's comment names Kafka's setting.
type Settings struct {
	// Lookback is share.auto.offset.reset: where the group begins in a partition for which it has no start
	// offset. A positive value means the first record that is no older than Lookback, Latest means the end of the
	// log, and any other negative value means its start. Default: the start, but Latest in a server, as in Kafka.
	// A topic that is created after a member's heartbeat has subscribed to it is read from its start, unless all such
	// members are gone before the group's next heartbeat for that topic. franz-go sends no heartbeat while none of
	// its topics exists.
	Lookback time.Duration
	// ReadUncommitted is share.isolation.level=read_uncommitted: the group also gets the records of open and aborted
	// transactions. A server sets it by default, as Kafka does.
	ReadUncommitted bool
	// LockDuration is share.record.lock.duration.ms. Default: 30 seconds.
	LockDuration time.Duration
	// DeliveryLimit is share.delivery.count.limit. Default: 5.
	DeliveryLimit int
	// MaxLocks is share.partition.max.record.locks. It limits the number of records in a partition's window,
	// from the oldest unfinished record to the newest delivered record. Finished records in that range count
	// too. Default: 2,000. At most 10,000.
	MaxLocks int
	// NoRenew is share.renew.acknowledge.enable=false.
	NoRenew bool
	// SessionTimeout is share.session.timeout.ms. Default: 45 seconds.
	SessionTimeout time.Duration
	// HeartbeatInterval is share.heartbeat.interval.ms. Default: 5 seconds, or a third of SessionTimeout if
	// that is less.
	HeartbeatInterval time.Duration
	// DeadLetterTopic is errors.deadletterqueue.topic.name. The topic needs the setting
	// errors.deadletterqueue.group.enable=true. Default: none.
	DeadLetterTopic string
	// CopyRecords is errors.deadletterqueue.copy.record.enable: a dead letter includes the key and the value
	// of the failed record.
	CopyRecords bool
}

// Latest is the Settings.Lookback of a group that skips the records that a partition already has.
const Latest time.Duration = math.MinInt64

const (
	// mostLocks is the hard limit on the records in a window. It makes sure that a snapshot of the window
	// fits in one batch of the state topic. A fetch may exceed Settings.MaxLocks to acquire the rest of a
	// fetched batch, but it never exceeds mostLocks.
	mostLocks     = 10_000
	maxPartitions = 100_000
	maxTimeout    = math.MaxInt32 * time.Millisecond
)

var standard = Settings{LockDuration: 30 * time.Second, DeliveryLimit: 5, MaxLocks: 2000, SessionTimeout: 45 * time.Second, HeartbeatInterval: 5 * time.Second}

// Over returns a copy of s in which each zero field has the value from `base`.
//
// HeartbeatInterval has two more rules. If s.HeartbeatInterval is at least as long as the resulting
// SessionTimeout, the interval from `base` replaces it. If s sets SessionTimeout, an interval taken from
// `base` is capped at a third of s.SessionTimeout.
func (s Settings) Over(base Settings) Settings {
	or := func(own, inherited time.Duration) time.Duration {
		return min(cmp.Or(max(own, 0), inherited), maxTimeout)
	}
	if s.SessionTimeout > 0 {
		base.HeartbeatInterval = min(base.HeartbeatInterval, max(s.SessionTimeout/3, time.Millisecond))
	}
	s.LockDuration, s.SessionTimeout = or(s.LockDuration, base.LockDuration), or(s.SessionTimeout, base.SessionTimeout)
	if s.HeartbeatInterval <= 0 || s.HeartbeatInterval >= s.SessionTimeout {
		s.HeartbeatInterval = base.HeartbeatInterval
	}
	s.DeliveryLimit = min(cmp.Or(max(s.DeliveryLimit, 0), base.DeliveryLimit), math.MaxInt16-1)
	s.MaxLocks = min(cmp.Or(max(s.MaxLocks, 0), base.MaxLocks), mostLocks)
	s.Lookback, s.DeadLetterTopic = cmp.Or(s.Lookback, base.Lookback), cmp.Or(s.DeadLetterTopic, base.DeadLetterTopic)
	s.ReadUncommitted, s.NoRenew, s.CopyRecords = s.ReadUncommitted || base.ReadUncommitted, s.NoRenew || base.NoRenew, s.CopyRecords || base.CopyRecords
	return s
}

func (o Options) withDefaults() (Options, error) {
	given, session := o.Defaults, cmp.Or(o.Defaults.SessionTimeout, standard.SessionTimeout)
	o.Partitions, o.MaxMembers, o.PruneInterval = cmp.Or(o.Partitions, 50), cmp.Or(o.MaxMembers, 200), cmp.Or(o.PruneInterval, 5*time.Minute)
	o.Defaults, o.DeadLetterPrefix = given.Over(standard), cmp.Or(o.DeadLetterPrefix, "dlq.")
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return o, errors.Join(
		inRange("Partitions", o.Partitions, 1, maxPartitions),
		inRange("Sync", o.Sync, seglog.SyncAlways, seglog.SyncNever),
		inRange("MaxMembers", o.MaxMembers, 1, math.MaxInt),
		inRange("LockDuration", given.LockDuration, 0, maxTimeout),
		inRange("DeliveryLimit", given.DeliveryLimit, 0, math.MaxInt16-1),
		inRange("MaxLocks", given.MaxLocks, 0, mostLocks),
		inRange("SessionTimeout", given.SessionTimeout, 0, maxTimeout),
		inRange("HeartbeatInterval", given.HeartbeatInterval, 0, session-time.Nanosecond),
	)
}

func inRange[T cmp.Ordered](field string, v, low, high T) error {
	if v < low || v > high {
		return &seglog.OptionError{Field: field, Value: fmt.Sprint(v), Want: fmt.Sprintf("%v to %v", low, high)}
	}
	return nil
}

// Options returns the options in effect, with their defaults filled in.
func (c *Coordinator) Options() Options { return c.opts }

// Settings returns the settings in effect for a group.
func (c *Coordinator) Settings(group string) Settings {
	if c.opts.GroupSettings == nil {
		return c.opts.Defaults
	}
	return c.opts.GroupSettings(group).Over(c.opts.Defaults)
}
