package properties

import (
	"slices"
	"sync"
)

// appliedAtOnce are the server's own settings that it can change while it runs.
var appliedAtOnce = []string{
	"max.connections", "max.connections.per.ip", "max.connections.per.ip.overrides",
	"remote.fetch.max.wait.ms", "remote.list.offsets.request.timeout.ms",
}

// Changeable reports whether a broker setting can change while the server runs. Kafka must be able to
// change it too, and it must be a default of topics, one of appliedAtOnce, or without an effect.
func (s *Setting) Changeable() bool {
	return s.Dynamic && (s.Topic != "" || s.Inert != "" || slices.Contains(appliedAtOnce, s.Name))
}

// tuningRows are the settings that Kafka's tools and operators change on a running broker, and that a
// server.properties does not need to know.
func tuningRows() (rows []*Setting) {
	for _, name := range []string{"leader.replication.throttled.rate", "follower.replication.throttled.rate", "replica.alter.log.dirs.io.max.bytes.per.second"} {
		rows = append(rows, &Setting{Name: name, Type: Long, Default: Null, In: longs(0), Dynamic: true, Inert: inertReplication})
	}
	for _, name := range []string{"background.threads", "num.io.threads", "num.network.threads", "num.replica.fetchers"} {
		rows = append(rows, &Setting{Name: name, Type: Int, Default: Null, In: ints(1), Dynamic: true, Inert: "there are no pools of threads"})
	}
	return rows
}

// The settings of a single group.
const (
	GroupSession   = "consumer.session.timeout.ms"
	GroupHeartbeat = "consumer.heartbeat.interval.ms"
)

// groupRows derives each numeric setting of a group from the broker setting that is its default. The broker
// setting has the prefix "group.".
func groupRows() (rows []*Setting) {
	for _, name := range []string{GroupHeartbeat, GroupSession, ShareSession, ShareHeartbeat, ShareLockDuration, ShareDeliveryLimit, ShareMaxLocks} {
		b := OfBrokers().Get("group." + name)
		rows = append(rows, &Setting{Name: name, Type: b.Type, Default: b.Default, In: b.In, Doc: b.Doc})
		if name == ShareDeliveryLimit {
			rows[len(rows)-1].In.High = 25 // Kafka allows a group more than the default
		}
	}
	return append(rows, shareGroupRows()...)
}

var (
	// OfRunningBrokers returns the settings of OfBrokers, plus those that are accepted only from clients.
	OfRunningBrokers = sync.OnceValue(func() *Table { return newTable(slices.Concat(defaultRows(), dirRows(), serverRows(), tuningRows())) })
	// OfGroups returns the settings of a single group.
	OfGroups = sync.OnceValue(func() *Table { return newTable(groupRows()) })
)
