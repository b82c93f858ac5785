package offsetslog

import (
	"fmt"

	"github.com/seglog/seglog/offsetslog/internal/consumergroup"
)

// upgrade converts a new or classic group to a consumer group, and calls the function `join` on the
// result. If `join` fails, the group is left unchanged. Classic members keep their partitions. p.order
// and p.mu must be held. (GroupMetadataManager.convertToConsumerGroup)
func (p *partition) upgrade(g *group, join func(*consumergroup.Group) error) error {
	e := newEncoder()
	defer e.free()
	old, next := g.classic, consumergroup.New()
	next.Begin()
	if old != nil {
		if err := p.store.adopt(next, old); err != nil {
			return fmt.Errorf("%w: the classic group cannot change its protocol while it has members: %v", ErrGroupNotFound, err)
		}
		e.tombstone(Key{Type: GroupKey, Group: g.id})
	}
	if err := join(next); err != nil {
		return err
	}
	if err := p.storeConsumer(g, e, next); err != nil {
		return err
	}
	p.store.logRebalanced(g, next.Epoch, len(next.Members), "a member joined")
	if old == nil {
		return nil
	}
	g.classic = nil
	old.endPhase()
	for _, m := range old.members {
		m.endSession()
		m.replySync(nil, ErrRebalancing)
		if m.join != nil {
			m.reply(p.joinConsumer(g, m.joinRequest()))
		}
	}
	return nil
}

// adopt adds the members of a classic group to c.
func (s *Store) adopt(c *consumergroup.Group, old *classic) error {
	if len(old.members) > 0 && old.protocolType != ConsumerProtocol {
		return fmt.Errorf("their protocol type is %q", old.protocolType)
	}
	c.TargetEpoch = old.generation
	c.Outdate()
	owners := map[consumergroup.Partition]*consumergroup.Member{}
	for _, from := range old.sorted() {
		m := c.Edit(from.id)
		m.InstanceID, m.Epoch, m.PreviousEpoch = from.instanceID, old.generation, old.generation
		m.Assigned, m.Target = consumergroup.Set{}, consumergroup.Set{}
		owned, err := s.updateClassic(c, m, from.joinRequest())
		if err != nil {
			return err
		}
		assignment, err := ParseAssignment(from.assignment)
		if len(from.assignment) > 0 && (err != nil || len(assignment.UserData) > 0) {
			return fmt.Errorf("their assignor %q uses custom user data", orEmpty(old.protocol))
		}
		// During a rebalance, a cooperative member may still own partitions that no assignment lists.
		for p := range owned {
			if owners[p] == nil {
				owners[p] = m
			}
		}
		for p := range s.byIDs(assignment.Partitions) {
			owners[p] = m
		}
	}
	for p, m := range owners {
		m.Assigned[p], m.Target[p] = old.generation, 0
	}
	c.Index()
	return nil
}

// joinRequest reconstructs the member's last JoinRequest.
func (m *member) joinRequest() *JoinRequest {
	return &JoinRequest{
		MemberID: m.id, InstanceID: m.instanceID, ClientID: m.clientID, ClientHost: m.clientHost,
		SessionTimeout: m.sessionTimeout, RebalanceTimeout: m.rebalanceTimeout, ProtocolType: ConsumerProtocol, Protocols: m.protocols,
	}
}

// maybeDowngrade converts a consumer group that has only classic members to a classic group. If the
// records for the conversion cannot be written, the group remains a consumer group.
// (GroupMetadataManager.convertToClassicGroup)
func (p *partition) maybeDowngrade(g *group) {
	if !readyToDowngrade(g.consumer()) {
		return
	}
	c := p.store.classicOf(g.consumer())
	e := newEncoder()
	defer e.free()
	for _, key := range g.modern.removals(false) {
		e.rawTombstone(key)
	}
	value := c.value(c.assignments())
	value.Leader = nil // so that the rebalance below also happens after a restart
	e.group(g.id, value)
	if p.appendMembership(g, e) != nil {
		return
	}
	g.modern.stopTimers()
	g.modern, g.classic = nil, c
	for _, m := range c.members {
		p.beginSession(g, m)
	}
	p.prepareRebalance(g, "the group went back to the classic protocol") // only a rebalance can tell a member that it is the leader
}

// readyToDowngrade reports whether all members use the classic protocol, have the same epoch, and have
// no revocation, join or sync outstanding. The common epoch becomes the classic group's generation, so
// every member can still commit.
func readyToDowngrade(c *consumergroup.Group) bool {
	var last *consumergroup.Member
	for _, m := range c.Members {
		if m.Classic == nil || !m.Due.IsZero() || last != nil && m.Epoch != last.Epoch {
			return false
		}
		last = m
	}
	return last != nil
}

func (s *Store) classicOf(from *consumergroup.Group) *classic {
	c := newClassic()
	for _, m := range from.Sorted() {
		to := &member{
			id: m.ID, instanceID: m.InstanceID, clientID: m.ClientID, clientHost: m.ClientHost,
			sessionTimeout: m.Classic.SessionTimeout, rebalanceTimeout: m.RebalanceTimeout,
			assignment: Assignment{Partitions: s.byNames(m.Assigned)}.AppendTo(nil),
		}
		for _, p := range m.Classic.Protocols {
			to.protocols = append(to.protocols, Protocol(p))
		}
		c.add(to)
		c.generation = m.Epoch
	}
	c.state, c.protocolType, c.protocol = Stable, ConsumerProtocol, orNil(c.choose())
	c.learnSubscriptions()
	return c
}
