package offsetslog

import "sync"

// AppOptions returns the settings that suit a Store inside an application: committed
// offsets never expire, and the first member of a group does not wait for others.
func AppOptions() Options {
	return Options{Retention: -1, InitialRebalanceDelay: -1}
}

// InProcess as JoinRequest.ClientHost marks a member that lives in the process of the
// Store. The next Store of the directory drops such a member at once, unless it is static.
// Package consumer sets it.
const InProcess = "in-process"

// dropInProcess removes the loaded members that have ended with their process. It writes
// nothing, because every later load decides the same.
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
		p.prepareRebalance(g)
	}
}

// HoldOffsets keeps the offsets of a group from expiring until release is called. It is for
// readers that commit without being members. A consumer that uses Assign calls it.
func (s *Store) HoldOffsets(group string) (release func()) {
	p := s.partitions[PartitionFor(group, s.Partitions())]
	add := func(n int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.mu.held[group] += n; p.mu.held[group] == 0 {
			delete(p.mu.held, group)
		}
	}
	add(1)
	return sync.OnceFunc(func() { add(-1) })
}

// Closed reports whether Close was called.
func (s *Store) Closed() bool { return s.closed.Load() }
