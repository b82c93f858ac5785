package offsetslog

import (
	"context"
	"time"
)

// Heartbeat keeps a member's session alive; commits do, too. ErrRebalancing, which does
// as well, says that it has to join again.
func (s *Store) Heartbeat(ctx context.Context, group string, m Member) error {
	p, err := s.group(ctx, Read, group)
	if err != nil {
		return err
	}
	p.lock()
	defer p.unlock()
	if p.mu.closed {
		return ErrNotAvailable
	}
	g := p.mu.groups[group]
	if g.consumer() != nil {
		return p.heartbeatConsumer(g, m)
	}
	if err := g.mayAct(&m); err != nil {
		return err
	}
	g.classic.members[m.ID].heard()
	if g.classic.state == PreparingRebalance {
		return ErrRebalancing
	}
	return nil
}

// beginSession watches over a member. Who waits in JoinGroup or SyncGroup lives.
func (p *partition) beginSession(g *group, m *member) {
	c := g.classic
	m.deadline = time.Now().Add(m.sessionTimeout)
	m.session = time.AfterFunc(m.sessionTimeout, func() {
		p.lock()
		defer p.unlock()
		if p.mu.closed || g.classic != c || c.members[m.id] != m || time.Now().Before(m.deadline) || m.join != nil || m.sync != nil {
			return
		}
		p.removeMember(g, m, ErrUnknownMember)
	})
}

// beginSessionsLocked gives the members that were loaded the time of a session to show
// that they are there.
func (p *partition) beginSessionsLocked() {
	for _, g := range p.mu.groups {
		if g.consumer() != nil {
			p.resumeConsumer(g)
		}
		if g.classic != nil {
			p.dropInProcess(g)
			if g.classic.leaderless && g.classic.state == Stable {
				p.prepareRebalance(g)
			}
			for _, m := range g.classic.members {
				p.beginSession(g, m)
			}
		}
	}
}

func (p *partition) endSessionsLocked() {
	for _, g := range p.mu.groups {
		g.modern.stopTimers()
		if g.classic == nil {
			continue
		}
		g.classic.endPhase()
		for _, m := range g.classic.members {
			m.reply(JoinResult{}, ErrNotAvailable)
			m.replySync(nil, ErrNotAvailable)
			m.endSession()
		}
	}
}
