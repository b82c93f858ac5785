package txn

import (
	"cmp"
	"fmt"
	"maps"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// Topic is the name of the topic that holds the state of transactions.
const Topic = "__transaction_state"

const (
	defaultPartitions = 50
	maxPartitions     = 100_000
)

// Options are the settings of a Coordinator. The zero value is useful.
type Options struct {
	// Partitions is transaction.state.log.num.partitions, for a new topic. Default: 50. An
	// existing topic keeps its number.
	Partitions int32
	// TopicID is the id that a new topic gets. Default: none.
	TopicID [16]byte
	// Sync defaults to seglog.SyncAlways: transactions stay whole at a power cut, whatever
	// the sync policy of their logs. With seglog.SyncNever they stay whole only when the
	// process dies, as on a single Kafka broker.
	Sync seglog.SyncPolicy
	// MaxTimeout is transaction.max.timeout.ms. Default: 15 minutes.
	MaxTimeout time.Duration
	// IDExpiration is transactional.id.expiration.ms: the coordinator forgets an id that
	// was idle so long. Default: 7 days. seglog.KeepForever, or a negative value: never.
	IDExpiration time.Duration
	// MaxIDs is the most transactional ids. A new one beyond it evicts the id that has been
	// idle for longest, as if that had expired. It gets ErrTooManyIDs only if every id has an
	// open transaction. Default: no limit.
	MaxIDs int
	// CheckInterval is the time between two rounds of Maintain. Default: 1 second.
	// Negative: only you call Maintain.
	CheckInterval time.Duration
	// AlarmAfter is the limit for Events.LongTransaction and Events.Stalled. Default: 5
	// minutes. Negative: no alarms.
	AlarmAfter time.Duration
	// NoProducers is for a tool that opens a directory between two runs of its server, and lets no producer
	// write. Otherwise Open fences all producers if the directory last ran with Remote.Sync, now runs
	// without, and could not tell its store.
	NoProducers bool

	Events Events
}

// Events tell an operator what happens. Any may be nil. They may be called concurrently, and
// must not call Maintain or Close. The Dir's logger gets the same as text.
type Events struct {
	// TimedOut gets a transaction as it was before its timeout aborted it.
	TimedOut func(Metadata)
	// LongTransaction is called once for a transaction that is open past AlarmAfter.
	LongTransaction func(Metadata)
	// Stalled is called once when a last stable offset has stood still for AlarmAfter.
	Stalled func(Stall)
	// Failed gets the errors of Open's recovery and of background rounds of Maintain. An
	// error that repeats is reported once.
	Failed func(error)
}

func (o Options) withDefaults() (Options, error) {
	refuse := func(field string, value any, want string) (Options, error) {
		return o, &seglog.OptionError{Field: field, Value: fmt.Sprint(value), Want: want}
	}
	switch {
	case o.Partitions < 0 || o.Partitions > maxPartitions:
		return refuse("Partitions", o.Partitions, fmt.Sprintf("0 to %d", maxPartitions))
	case o.Sync != seglog.SyncAlways && o.Sync != seglog.SyncNever:
		return refuse("Sync", o.Sync, "SyncAlways or SyncNever")
	case o.MaxTimeout < 0 || o.MaxTimeout > noTimeout:
		return refuse("MaxTimeout", o.MaxTimeout, fmt.Sprintf("0 to %v", noTimeout))
	}
	o.Partitions = cmp.Or(o.Partitions, defaultPartitions)
	o.MaxTimeout = cmp.Or(o.MaxTimeout, 15*time.Minute)
	o.IDExpiration = cmp.Or(o.IDExpiration, 7*24*time.Hour)
	o.CheckInterval = cmp.Or(o.CheckInterval, time.Second)
	o.AlarmAfter = cmp.Or(o.AlarmAfter, 5*time.Minute)
	return o, nil
}

// Configure returns opts with the settings that __transaction_state and __consumer_offsets
// have on a broker, unless opts.Topics names them. A Dir gives them these settings by itself.
// Configure also makes it ignore what the directory has stored for them.
func Configure(opts seglog.DirOptions) seglog.DirOptions {
	// Both topics have the same settings on a broker.
	topics := offsetslog.Configure(seglog.DirOptions{Log: opts.Log}).Topics
	topics[Topic] = topics[offsetslog.Topic]
	maps.Copy(topics, opts.Topics)
	opts.Topics = topics
	return opts
}
