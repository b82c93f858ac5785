package offsetslog

import (
	"sync"
	"time"
)

// AppOptions returns the settings that suit a Store inside an application: the first member of a group
// does not wait for others.
func AppOptions() Options {
	return Options{Retention: -1, InitialRebalanceDelay: -1}
}

// InProcess is a value for JoinRequest.ClientHost. It marks a member that runs in the same process as
// the Store. Such a member cannot outlive the Store, so the next Store that opens the directory does
// not wait for the session timeout. It removes the member immediately, unless the member is static.
// Package consumer sets this value.
const InProcess = "in-process"

// dropInProcess removes the dynamic InProcess members of a group that has just been loaded. Those
// members stopped when the previous Store did. The removal is not written to the log, because every
// later load removes the same members.
func (p *partition) dropInProcess(g *group) {
	c := g.classic
	before := len(c.members)
	for _, m := range c.members {
		if m.clientHost == InProcess && m.instanceID == "" {
			c.remove(m, ErrUnknownMember)
		}
	}
	switch len(c.members) {
	case before:
	case 0:
		c.nextGeneration()
	default:
		p.prepareRebalance(g, "the members of an earlier process were removed")
	}
}

// HoldOffsets keeps the offsets of a group from expiring until the returned function is called. It is
// for readers that commit without being members, such as a consumer that uses Assign. Meanwhile the group is
// not empty: Reset and deletions fail with ErrAssigned, and the commits of Kafka clients that are no members with
// ErrUnknownMember. See also MarkAssigned.
func (s *Store) HoldOffsets(group string) (release func()) {
	p := s.partitions[PartitionFor(group, s.Partitions())]
	add := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.held[group] += n
		if p.mu.held[group] == 0 {
			delete(p.mu.held, group)
		}
	}
	add(1)
	return sync.OnceFunc(func() {
		add(-1)
		s.endIdle(group)
	})
}

// OffsetRetention returns the effective Options.Retention for the offsets of a topic. A negative result, or
// seglog.KeepForever, means that they never expire.
func (s *Store) OffsetRetention(topic string) time.Duration { return s.retention(topic) }

// Closed reports whether Close was called.
func (s *Store) Closed() bool { return s.closed.Load() }
