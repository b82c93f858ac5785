package properties

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The settings of a single share group. Those with a number have a default in the broker setting with the
// prefix "group.".
const (
	ShareSession       = "share.session.timeout.ms"
	ShareHeartbeat     = "share.heartbeat.interval.ms"
	ShareLockDuration  = "share.record.lock.duration.ms"
	ShareDeliveryLimit = "share.delivery.count.limit"
	ShareMaxLocks      = "share.partition.max.record.locks"
	ShareReset         = "share.auto.offset.reset"
	ShareIsolation     = "share.isolation.level"
	ShareRenew         = "share.renew.acknowledge.enable"
	DeadLetterTopic    = "errors.deadletterqueue.topic.name"
	DeadLetterCopy     = "errors.deadletterqueue.copy.record.enable"
)

// DeadLetterPrefix is the only setting of the server for which an empty value differs from none.
const DeadLetterPrefix = "errors.deadletterqueue.topic.name.prefix"

// shareRows have the widest ranges that a Kafka broker can be set to accept.
func shareRows() []*Setting {
	return []*Setting{
		{Name: "group." + ShareSession, Type: Int, Default: "45000", In: ints(2), Server: "Shares.Defaults.SessionTimeout",
			Doc: "Time after which a silent member of a share group is removed."},
		{Name: "group." + ShareHeartbeat, Type: Int, Default: "5000", In: ints(1), Server: "Shares.Defaults.HeartbeatInterval",
			Doc: "Time within which a member of a share group learns of a new partition. The default is at most a third of the session."},
		{Name: "group." + ShareLockDuration, Type: Int, Default: "30000", In: Range{1000, hour}, Server: "Shares.Defaults.LockDuration",
			Doc: "Time that a member of a share group has to acknowledge a record."},
		{Name: "group." + ShareDeliveryLimit, Type: Int, Default: "5", In: Range{2, 10}, Server: "Shares.Defaults.DeliveryLimit",
			Doc: "Deliveries after which a share group gives up on a record."},
		{Name: "group." + ShareMaxLocks, Type: Int, Default: "2000", In: Range{100, 10_000}, Server: "Shares.Defaults.MaxLocks",
			Doc: "Most records of a partition that a share group gets from its oldest unfinished one on."},
		{Name: "group.share.max.size", Type: Int, Default: "200", In: Range{1, 1000}, Server: "Shares.MaxMembers",
			Doc: "Most members of a share group."},
		{Name: "group.share.max.share.sessions", Type: Int, Default: "2000", In: ints(1), Server: "Limits.ShareSessions",
			Doc: "Most members of all share groups that fetch at a time."},
		{Name: "share.coordinator.state.topic.num.partitions", Type: Int, Default: "50", In: ints(1), Server: "Shares.Partitions", Store: within(1, MaxPartitions),
			Doc: "Partitions of __share_group_state when it is created, up to 10,000."},
		{Name: "share.coordinator.state.topic.prune.interval.ms", Type: Int, Default: "300000", In: ints(1), Server: "Shares.PruneInterval", Negative: maxInt, Origin: Internal,
			Doc: "Time between removals of old records from __share_group_state."},
		{Name: DeadLetterPrefix, Type: String, Default: "dlq.", Server: "Shares.DeadLetterPrefix", Origin: Kafka44,
			Doc: "How the name of a share group's dead-letter topic must begin. An empty value allows every name."},
		{Name: "errors.deadletterqueue.auto.create.topics.enable", Type: Boolean, Default: "false", Server: "CreateDeadLetterTopics", Origin: Kafka44,
			Doc: "Whether a missing dead-letter topic is created."},
	}
}

// shareGroupRows are the settings of a share group that have no default in a broker setting.
func shareGroupRows() []*Setting {
	return []*Setting{
		{Name: ShareReset, Type: String, Default: "latest", Doc: "Where a share group begins in a partition that it has not read.",
			check: func(value string) (string, bool) {
				_, ok := Lookback(value)
				return "earliest, latest, or by_duration: and a duration such as P1DT12H", ok
			}},
		{Name: ShareIsolation, Type: String, Default: "read_uncommitted", Choices: []string{"read_committed", "read_uncommitted"},
			Doc: "Whether a share group gets the records of open and aborted transactions."},
		{Name: ShareRenew, Type: Boolean, Default: "true", Doc: "Whether members may renew their locks."},
		{Name: DeadLetterTopic, Type: String, Origin: Kafka44, Doc: "The topic that gets a record for each one that a share group gives up on.",
			check: func(value string) (string, bool) {
				return "a name that does not begin with __", !strings.HasPrefix(value, "__")
			}},
		{Name: DeadLetterCopy, Type: Boolean, Default: "false", Origin: Kafka44, Doc: "Whether a dead letter gets the key and the value of its record."},
	}
}

var isoDuration = regexp.MustCompile(`^by_duration:(?i)P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d{0,9})?)S)?)?$`)

// Lookback parses a value of share.auto.offset.reset. The result is 0 for the end of the log, and negative for
// its start.
func Lookback(value string) (d time.Duration, ok bool) {
	switch value = strings.TrimSpace(value); value {
	case "latest":
		return 0, true
	case "earliest":
		return -1, true
	}
	parts := isoDuration.FindStringSubmatch(value)
	if parts == nil || strings.Join(parts[1:], "") == "" || strings.HasSuffix(strings.ToUpper(value), "T") {
		return 0, false
	}
	var total float64
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		n, _ := strconv.ParseFloat(parts[i+1], 64)
		total += n * float64(unit)
	}
	return time.Duration(min(total, math.MaxInt64/2)), true
}
