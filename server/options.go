package server

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/netip"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/share"
	"github.com/seglog/seglog/txn"
)

// Options are the settings of a Server. The zero value is useful. The settings of topics
// and of maintenance are those of the Dir.
type Options struct {
	// Sync says what a produce with acks=all and an offset commit wait for. With
	// seglog.SyncAlways, the default, the records are on disk. With seglog.SyncNever the
	// operating system has them, as with Kafka: a power loss can take them.
	//
	// If the Dir has Remote.Sync, they are in the remote store too, as are the ends of
	// transactions and changes of topics. New then refuses seglog.SyncNever. If
	// seglog.OpenStandby has opened the Dir, a produce with acks=1 waits as one with acks=all does.
	Sync seglog.SyncPolicy
	// Partitions is num.partitions: what a new topic gets unless the client says. Default: 1.
	Partitions int32
	// NoAutoCreate is auto.create.topics.enable=false.
	NoAutoCreate bool
	// NoDeleteTopics is delete.topic.enable=false.
	NoDeleteTopics bool
	// NodeID is node.id. A broker's meta.properties in the directory wins. Default: 1.
	// For the id 0, set Zero.
	NodeID int32
	// ClusterID is cluster.id. A directory stores the id of its first start, and New refuses another
	// id with seglog.ErrIdentity. Default: the directory's id, which is random for a new one.
	ClusterID string
	// AcceptAnyReplicationFactor is seglog.accept.any.replication.factor: a new topic may ask for
	// several replicas. The server still keeps one copy, and logs that once.
	AcceptAnyReplicationFactor bool
	// Groups are the settings of consumer groups. A new group waits for more members only
	// if you set InitialRebalanceDelay. The server sets Sync, TopicID, Topics and GroupTimes.
	Groups offsetslog.Options
	// Transactions are the settings of transactions. The server sets Sync and TopicID.
	Transactions txn.Options
	// Shares are the settings of share groups. The server sets Sync, TopicID, GroupSettings and CreateTopic.
	Shares share.Options
	// CreateDeadLetterTopics is errors.deadletterqueue.auto.create.topics.enable.
	CreateDeadLetterTopics bool

	// MaxRequestBytes is socket.request.max.bytes. Default: 100 MiB.
	MaxRequestBytes int32
	// MaxFetchBytes is fetch.max.bytes. Default: 55 MiB.
	MaxFetchBytes int32
	// NoFetchChecksums is seglog.fetch.check.crcs=false: as in Kafka, fetches and share fetches leave the
	// checksums of local batches to the client.
	NoFetchChecksums bool
	// IdleTimeout is connections.max.idle.ms: the time that a client has to send its next
	// request. Default: 10 minutes.
	IdleTimeout time.Duration
	// RemoteFetchWait is remote.fetch.max.wait.ms: how long a fetch without any records waits for
	// the remote store, if its own limit is shorter. Default: 500 ms.
	RemoteFetchWait time.Duration
	// RemoteListTimeout is remote.list.offsets.request.timeout.ms: how long a look-up by time
	// waits for the remote store, unless the request has a timeout. Default: 30 seconds.
	RemoteListTimeout time.Duration
	// Limits has the other limits. The server also has defaults for Groups.MaxGroups
	// (10,000), Groups.MaxGroupSize (1,000) and Transactions.MaxIDs (100,000).
	Limits Limits
	// ConnectionOverrides is max.connections.per.ip.overrides: Limits.ConnectionsPerAddress for
	// single IP addresses or host names. Here 0 allows no connection. New resolves the names.
	ConnectionOverrides map[string]int

	// Security has the users and their rights.
	Security Security
	// IgnoreEarlierUsers lets New serve a directory without Security.Users although it has been served with them.
	// New then neither checks that record nor makes it. "logtool serve --without-users" removes it.
	IgnoreEarlierUsers bool
	// AllowUnauthenticatedNetwork allows any listener beyond loopback. Without
	// Security.Users, everybody who reaches it can read, write and delete everything.
	AllowUnauthenticatedNetwork bool
	// AllowUnencryptedNetwork allows a listener beyond loopback with SASL but no TLS.
	AllowUnencryptedNetwork bool

	// Logger gets refused connections, storage errors and changes of topics. At the debug
	// level it gets every request. Default: no logging.
	Logger *slog.Logger
	// Observer, if set, gets the events for metrics.
	Observer Observer
	// Faults, if set, is asked before each request how to misbehave. It is called from
	// many goroutines. Package servertest builds on it.
	Faults func(request kmsg.Key) Fault

	given     *givenSettings     // by ConfigFromProperties
	overrides map[netip.Addr]int // ConnectionOverrides, resolved
}

// Zero stands for Kafka's 0 in Options.NodeID, Limits.Connections and
// Limits.ConnectionsPerAddress, where 0 means the default.
const Zero = properties.Zero

// number returns what a field that may be Zero stands for.
func number[T int | int32](field T) T {
	if field == Zero {
		return 0
	}
	return field
}

// Fault makes one request go wrong, to test a client. The zero value is no fault.
type Fault struct {
	// Delay passes before the server handles the request.
	Delay time.Duration
	// ErrorCode refuses every partition of a Produce, Fetch, OffsetCommit, ShareFetch or ShareAcknowledge.
	ErrorCode int16
	// DropResponse handles the request, and then closes the connection without a response.
	DropResponse bool
}

func (o Options) withDefaults() (Options, error) {
	o.Partitions = cmp.Or(o.Partitions, 1)
	o.NodeID = number(cmp.Or(o.NodeID, 1))
	o.MaxRequestBytes = cmp.Or(o.MaxRequestBytes, defaultMaxRequestBytes)
	o.MaxFetchBytes = min(cmp.Or(o.MaxFetchBytes, defaultMaxFetchBytes), properties.MaxFetchBytes)
	o.IdleTimeout = cmp.Or(o.IdleTimeout, 10*time.Minute)
	o.RemoteFetchWait = cmp.Or(o.RemoteFetchWait, 500*time.Millisecond)
	o.RemoteListTimeout = cmp.Or(o.RemoteListTimeout, 30*time.Second)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	o.Groups.InitialRebalanceDelay = cmp.Or(o.Groups.InitialRebalanceDelay, -1)
	o.Groups.Sync = o.Sync
	o.Groups.MaxGroups = cmp.Or(o.Groups.MaxGroups, 10_000)
	o.Groups.MaxGroupSize = cmp.Or(o.Groups.MaxGroupSize, 1000)
	o.Transactions.MaxIDs = cmp.Or(o.Transactions.MaxIDs, 100_000)
	var err error
	o.overrides, err = byAddress(o.ConnectionOverrides)
	err = errors.Join(err, o.Limits.fillDefaults(), o.Security.fillDefaults(), checkClusterID(o.ClusterID))
	return o, errors.Join(
		err,
		inRange("Sync", o.Sync, seglog.SyncAlways, seglog.SyncNever),
		inRange("Partitions", o.Partitions, 1, math.MaxInt32),
		inRange("NodeID", o.NodeID, 0, math.MaxInt32),
		inRange("MaxRequestBytes", o.MaxRequestBytes, 1, math.MaxInt32),
		inRange("MaxFetchBytes", o.MaxFetchBytes, 1, properties.MaxFetchBytes),
		inRange("IdleTimeout", o.IdleTimeout, time.Millisecond, math.MaxInt64),
		inRange("RemoteFetchWait", o.RemoteFetchWait, time.Millisecond, math.MaxInt64),
		inRange("RemoteListTimeout", o.RemoteListTimeout, time.Millisecond, math.MaxInt64),
	)
}

func inRange[T cmp.Ordered](field string, v, low, high T) error {
	if v < low || v > high {
		return &seglog.OptionError{Field: field, Value: fmt.Sprint(v), Want: fmt.Sprintf("%v to %v", low, high)}
	}
	return nil
}
