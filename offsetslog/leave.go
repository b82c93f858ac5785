package offsetslog

import (
	"context"
)

// LeaveGroup ends a membership. If the group is empty then, it returns when that is on
// disk. For a static member the instance id is enough; if you restart soon, do not leave.
// The generation does not matter.
func (s *Store) LeaveGroup(ctx context.Context, group string, m Member) error {
	p, err := s.group(ctx, Read, group)
	if err != nil {
		return err
	}
	if err := p.leave(group, m); err != nil {
		return err
	}
	return p.settleAll(ctx)
}

func (p *partition) leave(group string, m Member) error {
	p.lock()
	defer p.unlock()
	g := p.mu.groups[group]
	switch {
	case p.mu.closed:
		return ErrNotAvailable
	case g.consumer() != nil:
		return p.leaveConsumer(g, m)
	case g == nil || g.classic == nil:
		return ErrUnknownMember
	}
	if m.ID == "" && m.InstanceID != "" {
		m.ID = g.classic.static[m.InstanceID]
	}
	if err := g.classic.check(&m); err != nil {
		return err
	}
	p.removeMember(g, g.classic.members[m.ID], ErrUnknownMember)
	return nil
}

// removeMember takes a member out and has the others go on.
// (removeMemberAndUpdateClassicGroup)
func (p *partition) removeMember(g *group, m *member, why error) {
	c := g.classic
	c.remove(m, why)
	switch c.state {
	case Stable, CompletingRebalance:
		p.prepareRebalance(g)
	case PreparingRebalance:
		p.maybeCompleteJoin(g)
	}
}

// RemoveMembers takes all members out of a group, of any type, as if their sessions had
// ended, and returns when that is on disk. It is for members that are known to be gone,
// as those of a broker that has stopped; until their sessions end they keep a group from
// being reset or deleted. A member that is there after all learns from its next request
// that it is none, joins again, and begins where the offsets of the group say.
// ErrGroupNotFound says that there is no such group.
func (s *Store) RemoveMembers(ctx context.Context, group string) error {
	p, err := s.group(ctx, Read, group)
	if err != nil {
		return err
	}
	return p.update(func(e *encoder) error { return p.mu.groups[group].removeMembers(e) })
}

// removeMembers empties the group and adds the records that say so. g may be nil.
func (g *group) removeMembers(e *encoder) error {
	if g == nil {
		return ErrGroupNotFound
	}
	if c := g.classic; c != nil && c.state != Empty {
		c.endPhase()
		for _, m := range c.sorted() {
			c.remove(m, ErrUnknownMember)
		}
		c.nextGeneration()
		e.group(g.id, c.value(nil))
	}
	if g.modern != nil {
		for _, key := range g.modern.removals(true) {
			e.rawTombstone(key)
		}
	}
	return nil
}
