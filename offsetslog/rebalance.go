package offsetslog

import (
	"maps"
	"slices"
	"time"

	"github.com/seglog/seglog"
)

// rebalance starts a rebalance. If a rebalance is already in its join phase, it completes that phase if
// possible. (maybePrepareRebalanceOrCompleteJoin)
func (p *partition) rebalance(g *group, reason string) {
	if g.classic.state == PreparingRebalance {
		p.maybeCompleteJoin(g)
	} else {
		p.prepareRebalance(g, reason)
	}
}

// prepareRebalance asks all members to rejoin. If the group was empty, it waits for
// Options.InitialRebalanceDelay so that more members can join.
func (p *partition) prepareRebalance(g *group, reason string) {
	c := g.classic
	c.reason = reason
	if c.state == CompletingRebalance {
		c.propagate(nil, ErrRebalancing)
	}
	clear(c.toSync)
	initial := c.state == Empty
	c.become(PreparingRebalance)
	delay := p.store.opts.InitialRebalanceDelay
	switch {
	case initial && delay > 0:
		p.delayInitial(g, delay, max(c.rebalanceTimeout()-delay, 0))
	case c.allJoined():
		p.completeJoin(g)
	default:
		p.schedule(g, c.rebalanceTimeout(), p.completeJoin)
	}
}

// delayInitial waits for more members to join. If a member joins during the wait, delayInitial waits
// again. The total wait is limited to the rebalance timeout. (tryCompleteInitialRebalanceElseSchedule)
func (p *partition) delayInitial(g *group, delay, remaining time.Duration) {
	p.schedule(g, delay, func(g *group) {
		if !g.classic.newcomer || remaining == 0 {
			p.completeJoin(g)
			return
		}
		g.classic.newcomer = false
		p.delayInitial(g, min(p.store.opts.InitialRebalanceDelay, remaining), max(remaining-delay, 0))
	})
}

// schedule calls the function `do` after a delay, unless the group's current join or sync phase ends
// first. The call runs on a timer goroutine with p.order and p.mu held.
func (p *partition) schedule(g *group, after time.Duration, do func(*group)) {
	c := g.classic
	c.endPhase()
	phase := c.phases
	c.phase = time.AfterFunc(after, func() {
		p.lock()
		defer p.unlock()
		if !p.mu.closed && g.classic == c && c.phases == phase {
			do(g)
		}
	})
}

func (c *classic) endPhase() {
	c.phases++
	if c.phase != nil {
		c.phase.Stop()
	}
}

func (p *partition) maybeCompleteJoin(g *group) {
	if c := g.classic; c.state == PreparingRebalance && c.allJoined() && (c.before != Empty || p.store.opts.InitialRebalanceDelay < 0) {
		p.completeJoin(g)
	}
}

// completeJoin starts a new generation with the members that have joined. Static members stay even if
// they have not joined, because only the session timeout removes them.
func (p *partition) completeJoin(g *group) {
	c := g.classic
	c.endPhase()
	for _, m := range slices.Backward(c.sorted()) { // in reverse, so the leader is not replaced repeatedly
		if m.join == nil && m.instanceID == "" {
			p.store.logExpelled(g, m.id, m.clientID, m.clientHost, missedJoin)
			c.remove(m, ErrUnknownMember)
		}
	}
	if len(c.members) > 0 && !c.electJoined() {
		p.schedule(g, c.rebalanceTimeout(), p.completeJoin)
		return
	}
	c.newcomer = false
	c.nextGeneration()
	p.store.logRebalanced(g, c.generation, len(c.members), c.reason)
	if c.state == Empty {
		p.writeGroup(g, nil)
		return
	}
	for _, m := range c.members {
		m.reply(c.joined(m), nil)
		m.renewSession()
		c.toSync[m.id] = struct{}{}
	}
	p.schedule(g, c.rebalanceTimeout(), p.expireSync)
}

// electJoined ensures that the leader is a member that has joined. It returns false if no member has
// joined.
func (c *classic) electJoined() bool {
	if m := c.members[c.leader]; m != nil && m.join != nil {
		return true
	}
	for _, m := range c.sorted() {
		if m.join != nil {
			c.leader = m.id
			return true
		}
	}
	return false
}

// expireSync removes the members that joined but did not call SyncGroup in time. (expirePendingSync)
func (p *partition) expireSync(g *group) {
	c := g.classic
	if c.state != CompletingRebalance && c.state != Stable || len(c.toSync) == 0 {
		return
	}
	for id := range maps.Clone(c.toSync) {
		if m := c.members[id]; m != nil {
			p.store.logExpelled(g, m.id, m.clientID, m.clientHost, missedSync)
			c.remove(m, ErrUnknownMember)
		}
	}
	p.prepareRebalance(g, "a member was expelled")
}

// writeGroup writes the record of a group, and returns the last offset for awaitApplied. If the write
// fails, the log still holds an earlier generation. After the next load, the sessions of that
// generation's members expire.
func (p *partition) writeGroup(g *group, assignments map[string][]byte) (last int64, err error) {
	e := newEncoder()
	defer e.free()
	e.group(g.id, g.classic.value(assignments))
	err = p.appendMembership(g, e)
	return g.written, err
}

// appendMembership appends the records of e as one batch. The records are not replayed, because the
// caller updates the in-memory group directly. p.order and p.mu must be held.
func (p *partition) appendMembership(g *group, e *encoder) error {
	log, err := p.writable()
	if err != nil {
		return err
	}
	at, err := log.Append(e.build(time.Now().UnixMilli()), &seglog.AppendOptions{Sync: &never})
	if err != nil {
		return coordinatorError(err)
	}
	p.mu.queue = append(p.mu.queue, change{base: at.BaseOffset, last: at.LastOffset})
	if p.store.opts.Sync == seglog.SyncNever {
		p.applyLocked(at.LastOffset)
	}
	g.written = at.LastOffset
	return nil
}
