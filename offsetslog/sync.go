package offsetslog

import (
	"bytes"
	"context"
	"errors"

	"github.com/seglog/seglog"

	"github.com/seglog/seglog/internal/base/waiting"
)

// SyncRequest asks for a member's assignment.
type SyncRequest struct {
	Group  string
	Member Member
	// Assignments maps each member id to its assignment. Only the leader sets this field. See
	// JoinResult.Assign.
	Assignments map[string][]byte
	// ProtocolType and Protocol, if set, must match the group's protocol type and protocol.
	ProtocolType, Protocol string
}

// SyncGroup returns the assignment that the leader computed for a member. It waits until the leader has
// called SyncGroup and the assignments are on disk. The caller owns the returned bytes. For consumers,
// the bytes are an encoded Assignment, or empty.
func (s *Store) SyncGroup(ctx context.Context, r SyncRequest) ([]byte, error) {
	p, err := s.group(ctx, Read, r.Group)
	if err != nil {
		return nil, err
	}
	wait, finish, err := p.sync(&r)
	if err != nil {
		return nil, err
	}
	if finish != nil {
		finish(context.WithoutCancel(ctx)) // ignore cancellation, because other members wait for this step
	}
	select {
	case reply := <-wait:
		return bytes.Clone(reply.assignment), reply.err
	case <-ctx.Done():
		return nil, waiting.Err(ctx)
	}
}

func (p *partition) sync(r *SyncRequest) (wait chan syncReply, finish func(context.Context), err error) {
	p.lock()
	defer p.unlock()
	g := p.mu.groups[r.Group]
	if p.mu.closed {
		return nil, nil, ErrNotAvailable
	}
	wait = make(chan syncReply, 1)
	if g.consumer() != nil {
		assignment, err := p.syncConsumer(g, r)
		written := g.written
		return wait, func(ctx context.Context) { wait <- syncReply{assignment, p.awaitApplied(ctx, written)} }, err
	}
	if err := g.mayAct(&r.Member); err != nil {
		return nil, nil, err
	}
	c := g.classic
	if r.ProtocolType != "" && r.ProtocolType != c.protocolType || r.Protocol != "" && r.Protocol != orEmpty(c.protocol) {
		return nil, nil, ErrInconsistentProtocol
	}
	m := c.members[r.Member.ID]
	switch c.state {
	case PreparingRebalance:
		return nil, nil, ErrRebalancing
	case Stable:
		delete(c.toSync, m.id)
		wait <- syncReply{assignment: m.assignment}
		return wait, nil, nil
	}
	delete(c.toSync, m.id)
	m.replySync(nil, ErrRebalancing) // fail any earlier SyncGroup call of this member
	m.sync = wait
	if m.id != c.leader {
		return wait, nil, nil
	}
	assignments := make(map[string][]byte, len(c.members))
	for id := range c.members {
		assignments[id] = bytes.Clone(r.Assignments[id])
	}
	last, failed := p.writeGroup(g, assignments)
	generation := c.generation
	return wait, func(ctx context.Context) {
		if failed == nil {
			failed = p.awaitApplied(ctx, last)
		}
		p.finishSync(g, c, generation, assignments, failed)
	}, nil
}

// finishSync gives all members their assignments, unless the group's state or generation has changed
// in the meantime.
func (p *partition) finishSync(g *group, c *classic, generation int32, assignments map[string][]byte, err error) {
	p.lock()
	defer p.unlock()
	if p.mu.closed || g.classic != c || c.state != CompletingRebalance || c.generation != generation {
		return
	}
	// Members that end with this process need no record. Reading may be how their program frees the disk.
	needless := errors.Is(err, seglog.ErrNoSpace) && c.isInProcess()
	if err != nil && !needless {
		c.propagate(nil, err)
		p.prepareRebalance(g, "the assignment could not be stored")
		return
	}
	c.propagate(assignments, nil)
	c.become(Stable)
}

// propagate sets every member's assignment, and replies to the members waiting in SyncGroup.
func (c *classic) propagate(assignments map[string][]byte, err error) {
	for id, m := range c.members {
		m.assignment = assignments[id]
		if m.sync != nil {
			m.replySync(m.assignment, err)
			m.renewSession()
		}
	}
}

// mayAct checks that m is a member of the current generation. g may be nil, for a group that does not
// exist.
func (g *group) mayAct(m *Member) error {
	switch {
	case g == nil || g.classic == nil:
		return ErrUnknownMember
	case g.classic.state == Dead:
		return ErrNotAvailable
	}
	if err := g.classic.check(m); err != nil {
		return err
	}
	if m.Generation != g.classic.generation {
		return ErrIllegalGeneration
	}
	return nil
}
