package offsetslog

import (
	"context"
	"time"
)

// Heartbeat renews a member's session. In a classic group, a commit also renews the session.
// ErrRebalancing means that the member must rejoin; the session is renewed in that case too.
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
	g.classic.members[m.ID].renewSession()
	if g.classic.state == PreparingRebalance {
		return ErrRebalancing
	}
	return nil
}

// beginSession starts a member's session timer. A member that is waiting in JoinGroup or SyncGroup
// does not expire.
func (p *partition) beginSession(g *group, m *member) {
	c := g.classic
	m.deadline = time.Now().Add(m.sessionTimeout)
	m.session = time.AfterFunc(m.sessionTimeout, func() {
		p.lock()
		defer p.unlock()
		if p.mu.closed || g.classic != c || c.members[m.id] != m || time.Now().Before(m.deadline) || m.join != nil || m.sync != nil {
			return
		}
		p.store.logExpelled(g, m.id, m.clientID, m.clientHost, sessionExpired)
		p.removeMember(g, m, "a member was expelled")
	})
}

// beginSessionsLocked starts the session timers of the members that were loaded from the log. Each
// member then has one session timeout in which to send a heartbeat.
func (p *partition) beginSessionsLocked() {
	for _, g := range p.mu.groups {
		if !p.store.whole || p.store.homeOf(g.id) == p { // gather moves the others
			p.resumeLocked(g)
		}
	}
}

func (p *partition) resumeLocked(g *group) {
	if g.consumer() != nil {
		p.resumeConsumer(g)
	}
	if g.classic != nil {
		p.dropInProcess(g)
		if g.classic.leaderless && g.classic.state == Stable {
			p.prepareRebalance(g, "the group was loaded without a leader")
		}
		for _, m := range g.classic.members {
			p.beginSession(g, m)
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
