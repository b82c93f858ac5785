package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server/internal/limit"
)

// Limits bound what clients can use. 0 means the default. docs/reference/limits.md says what a client
// sees beyond each.
type Limits struct {
	// Connections is max.connections. Default: 10,000, or half of the process's limit of
	// open files if that is less.
	Connections int
	// ConnectionsPerAddress is max.connections.per.ip. Default: 1,000, except for loopback.
	ConnectionsPerAddress int
	// InFlight is how many produces of one connection can wait for the disk. A connection's
	// other requests run one at a time. Default: 64.
	InFlight int
	// RequestMemory is queued.max.request.bytes: the memory for all requests and responses
	// together. Default: 256 MiB.
	RequestMemory int64
	// LoginTimeout is the time for the TLS handshake and the SASL login. Default: 10 seconds.
	LoginTimeout time.Duration
	// TransferTimeout is the time to send the body of a request, or to read a response.
	// Default: 1 minute.
	TransferTimeout time.Duration
	// Topics and Partitions count all but the internal topics. Defaults: 10,000 and 20,000.
	Topics, Partitions int
	// Producers is how many idempotent producers a partition remembers. Default: 100,000.
	Producers int
	// ShareSessions is group.share.max.share.sessions: how many members of share groups can fetch at a
	// time. Default: 2,000.
	ShareSessions int
}

func (l *Limits) fillDefaults() error {
	l.Connections = cmp.Or(l.Connections, min(10_000, vfs.FileLimit()/2))
	l.InFlight = cmp.Or(l.InFlight, 64)
	l.RequestMemory = cmp.Or(l.RequestMemory, defaultRequestMemory)
	l.LoginTimeout = cmp.Or(l.LoginTimeout, 10*time.Second)
	l.TransferTimeout = cmp.Or(l.TransferTimeout, time.Minute)
	l.Topics, l.Partitions = cmp.Or(l.Topics, 10_000), cmp.Or(l.Partitions, 20_000)
	l.Producers, l.ShareSessions = cmp.Or(l.Producers, 100_000), cmp.Or(l.ShareSessions, 2000)
	return errors.Join(
		inRange("Connections", number(l.Connections), 0, math.MaxInt),
		inRange("ConnectionsPerAddress", number(l.ConnectionsPerAddress), 0, math.MaxInt),
		inRange("InFlight", l.InFlight, 1, properties.MaxInFlight),
		inRange("RequestMemory", l.RequestMemory, 1, properties.MaxRequestMemory),
		inRange("LoginTimeout", l.LoginTimeout, time.Millisecond, math.MaxInt64),
		inRange("TransferTimeout", l.TransferTimeout, time.Millisecond, math.MaxInt64),
		inRange("Topics", l.Topics, 1, math.MaxInt),
		inRange("Partitions", l.Partitions, 1, math.MaxInt),
		inRange("Producers", l.Producers, 1, math.MaxInt),
		inRange("ShareSessions", l.ShareSessions, 1, math.MaxInt),
	)
}

const (
	// entryBytes is about what an entry of a request takes once it is decoded and answered.
	entryBytes = 256
	// manyEntries make a request too large to keep its structures for the next.
	manyEntries = 4096
	// sectionCost lets the budget of memory also bound the descriptors that responses hold.
	sectionCost = 64 << 10
)

// usage is what all clients together use.
type usage struct {
	connections       limit.Connections
	memory            limit.Memory
	sessions          limit.Memory // what connections keep between fetches
	produced, fetched limit.Rates
	closings, denials limit.Lines
	refusals          limit.Lines
	outages           limit.Lines
}

func newUsage(l Limits) *usage {
	return &usage{
		memory:   limit.Memory{Max: l.RequestMemory},
		sessions: limit.Memory{Max: l.RequestMemory},
	}
}

func (o *Options) connectionLimits() limit.ConnectionLimits {
	l := &o.Limits
	return limit.ConnectionLimits{
		Max: number(l.Connections), PerAddress: number(cmp.Or(l.ConnectionsPerAddress, 1000)), ExemptLocal: l.ConnectionsPerAddress == 0, Overrides: o.overrides,
	}
}

// byAddress resolves the hosts of Options.ConnectionOverrides.
func byAddress(overrides map[string]int) (map[netip.Addr]int, error) {
	limits := map[netip.Addr]int{}
	for host, most := range overrides {
		addresses, err := net.DefaultResolver.LookupNetIP(context.Background(), "ip", host)
		if err != nil {
			return nil, fmt.Errorf("max.connections.per.ip.overrides: %w", err)
		}
		for _, a := range addresses {
			limits[a.Unmap()] = most
		}
	}
	return limits, nil
}

// RequestMemory returns how much of Limits.RequestMemory is in use.
func (s *Server) RequestMemory() int64 { return s.usage.memory.Used() }

// warn logs something that any client can cause.
func (s *Server) warn(lines *limit.Lines, message string, args ...any) {
	s.logRepeating(lines, "", slog.LevelWarn, message, args...)
}

// throttle counts bytes against the user's quota, and returns the pause in milliseconds.
func (c *conn) throttle(bytes int) int32 {
	var pause time.Duration
	switch c.header.key {
	case kmsg.Produce:
		pause = c.usage.produced.Add(c.may.User(), bytes, c.may.Quota().Produce)
	case kmsg.Fetch, kmsg.ShareFetch:
		pause = c.usage.fetched.Add(c.may.User(), bytes, c.may.Quota().Fetch)
	}
	return int32(pause.Milliseconds())
}

// awaitQuota holds back a client that ignores the throttle time, or opens a new connection
// to escape it. It waits only for the pause that was due on arrival, so nobody starves.
func (c *conn) awaitQuota() error {
	due := millis(int64(c.throttle(0)))
	for waited := time.Duration(0); waited < due && c.throttle(0) > 0 && c.ctx.Err() == nil; waited += time.Second {
		if waited >= c.opts.Limits.TransferTimeout {
			return fmt.Errorf("user %q is %v ahead of the quota", c.may.User(), due-waited)
		}
		_ = waiting.Sleep(c.ctx, min(due-waited, time.Second)) // the quota may be lifted meanwhile
	}
	return nil
}

// fetchLimit shrinks responses when memory is short, and to one second of a quota.
func (c *conn) fetchLimit() int32 {
	most := min(int64(c.opts.MaxFetchBytes), max(c.usage.memory.Spare()/3, limit.Small/4))
	if rate := c.may.Quota().Fetch; rate > 0 && rate < float64(most) {
		most = int64(rate)
	}
	return int32(most)
}

// chargeFetch counts a response against the quota, and its descriptors against the memory.
func (c *conn) chargeFetch(r *fetchResponse) error {
	bytes, cost := 0, 0
	for i := range r.parts {
		if bytes += r.parts[i].size(); r.parts[i].section.Len() > 0 {
			cost += sectionCost
		}
	}
	r.throttle = c.throttle(bytes)
	return c.lease.Hold(cost)
}

// trimFetcher forgets a session for which there is no room. Its client starts another.
func (c *conn) trimFetcher() {
	f := &c.fetcher
	if c.size+c.entries*entryBytes > limit.Small {
		f.req, f.single = kmsg.FetchRequest{}, fetchSession{}
	}
	cost := (cap(f.session.parts) + cap(f.session.served)) * entryBytes
	for i := range f.session.parts {
		cost = min(cost+len(f.session.parts[i].name), 1<<30)
	}
	if c.kept.Release(); !c.kept.Borrow(cost) {
		f.session = fetchSession{}
	}
}

// once remembers the entries of a request. An entry with a large answer gets it only once,
// however often the request repeats it.
type once[T comparable] map[T]bool

func (o once[T]) repeats(entry T) bool {
	seen := o[entry]
	o[entry] = true
	return seen
}
