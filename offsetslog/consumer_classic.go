package offsetslog

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/offsetslog/internal/consumergroup"
)

// This file handles requests from the classic-protocol members of a KIP-848 consumer group. Such a
// group has no leader, and a joining member does not wait for the other members. The member epoch
// serves as the generation. Callers of these functions must hold p.order and p.mu.

// joinConsumer handles JoinGroup in a consumer group. It moves the member one step toward its target
// assignment, as ConsumerHeartbeat does for KIP-848 members.
func (p *partition) joinConsumer(g *group, r *JoinRequest) (result JoinResult, err error) {
	s := p.store
	err = p.changeConsumer(g, func(c *consumergroup.Group) error {
		m, err := s.joiner(c, r)
		if err != nil {
			return err
		}
		owned, err := s.updateClassic(c, m, r)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(r.Protocols, func(p Protocol) bool { return knownToAll(c, p.Name) }) {
			return ErrInconsistentProtocol // a downgrade to a classic group needs a common protocol
		}
		c.Refresh(m, s.lookup, time.Now())
		c.Reconcile(m, owned, time.Now())
		if m.State != consumergroup.Unrevoked {
			m.Due = time.Now().Add(m.RebalanceTimeout) // deadline for SyncGroup
		}
		result = JoinResult{Member: Member{m.ID, m.InstanceID, m.Epoch}, ProtocolType: ConsumerProtocol, Protocol: r.Protocols[0].Name}
		return nil
	})
	return result, err
}

func (s *Store) joiner(c *consumergroup.Group, r *JoinRequest) (*consumergroup.Member, error) {
	if r.MemberID != "" {
		return editMember(c, Member{ID: r.MemberID, InstanceID: r.InstanceID})
	}
	id := r.NewMemberID
	if id == "" || c.Members[id] != nil {
		id = newMemberID(r)
	}
	return s.admit(c, Member{ID: id, InstanceID: r.InstanceID})
}

// updateClassic copies a join request into m, and returns the partitions that the client owns.
func (s *Store) updateClassic(c *consumergroup.Group, m *consumergroup.Member, r *JoinRequest) (consumergroup.Set, error) {
	if r.ProtocolType != ConsumerProtocol || len(r.Protocols) == 0 {
		return nil, ErrInconsistentProtocol
	}
	sub, err := ParseSubscription(r.Protocols[0].Metadata)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInconsistentProtocol, err)
	}
	m.ClientID, m.ClientHost, m.Rack, m.Assignor = r.ClientID, r.ClientHost, orEmpty(sub.Rack), ""
	m.RebalanceTimeout, m.Classic = r.RebalanceTimeout, &consumergroup.Classic{SessionTimeout: r.SessionTimeout}
	for _, p := range r.Protocols {
		m.Classic.Protocols = append(m.Classic.Protocols, consumergroup.Protocol(p))
	}
	c.Subscribe(m, sub.Topics)
	c.SubscribePattern(m, "")
	s.renew(r.Group, m)
	return s.byIDs(sub.Owned), nil
}

func knownToAll(c *consumergroup.Group, protocol string) bool {
	for _, m := range c.Members {
		if m.Classic != nil && !slices.ContainsFunc(m.Classic.Protocols, func(p consumergroup.Protocol) bool { return p.Name == protocol }) {
			return false
		}
	}
	return true
}

// asClassic validates a classic member, renews its session and calls the function `do`.
func (p *partition) asClassic(g *group, who Member, do func(*consumergroup.Group, *consumergroup.Member)) error {
	return p.changeConsumer(g, func(c *consumergroup.Group) error {
		m, err := editMember(c, who)
		switch {
		case err != nil:
			return err
		case m.Classic == nil:
			return ErrUnknownMember
		case m.Epoch != who.Generation:
			return ErrIllegalGeneration
		}
		p.store.renew(g.id, m)
		do(c, m)
		return nil
	})
}

func (p *partition) syncConsumer(g *group, r *SyncRequest) (assignment []byte, err error) {
	if r.ProtocolType != "" && r.ProtocolType != ConsumerProtocol {
		return nil, ErrInconsistentProtocol
	}
	var answer error
	err = p.asClassic(g, r.Member, func(c *consumergroup.Group, m *consumergroup.Member) {
		switch {
		case m.State == consumergroup.Unrevoked: // keep the deadline for revoking partitions
		case m.Epoch != c.TargetEpoch:
			answer = ErrRebalancing
		default:
			m.Due = time.Time{}
		}
		assignment = Assignment{Partitions: p.store.byNames(m.Assigned)}.AppendTo(nil)
	})
	return assignment, cmp.Or(err, answer)
}

func (p *partition) heartbeatConsumer(g *group, who Member) error {
	var answer error
	err := p.asClassic(g, who, func(c *consumergroup.Group, m *consumergroup.Member) {
		if c.Refresh(m, p.store.lookup, time.Now()); c.MustRejoin(m) {
			m.Hurry(time.Now())
			answer = ErrRebalancing
		}
	})
	return cmp.Or(err, answer)
}

// leaveConsumer handles LeaveGroup in a consumer group. It removes KIP-848 members as well as classic
// members, because admin clients expect that.
func (p *partition) leaveConsumer(g *group, who Member) error {
	return p.changeConsumer(g, func(c *consumergroup.Group) error {
		if m := c.Static(who.InstanceID); m != nil && who.ID == "" {
			who.ID = m.ID
		}
		err := checkMember(c, who)
		if err == nil {
			c.Remove(who.ID)
		}
		return err
	})
}
