package offsetslog

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seglog/seglog/offsetslog/internal/consumergroup"
)

// A member sends one of these special epochs in a heartbeat to join or leave the group.
const (
	JoinEpoch  = 0
	LeaveEpoch = -1
	// StaticLeaveEpoch makes a static member leave temporarily. Its partitions stay reserved until its
	// session expires.
	StaticLeaveEpoch = consumergroup.Away
)

// ConsumerHeartbeatRequest is a heartbeat of the consumer protocol (KIP-848). After the first
// heartbeat, which joins the group, you can omit fields that have not changed.
type ConsumerHeartbeatRequest struct {
	Group string
	// Member identifies the sender. Member.Generation is the member epoch from the previous result, or
	// JoinEpoch, LeaveEpoch or StaticLeaveEpoch. If a joining member has no ID, the Store generates an
	// ID.
	Member Member
	// ClientID, ClientHost and Rack are shown to operators.
	ClientID, ClientHost, Rack string
	// RebalanceTimeout is how long the member may take to revoke partitions before it is removed from
	// the group.
	RebalanceTimeout time.Duration
	// Topics and Pattern are the subscription. Pattern is a regular expression that must match the
	// whole topic name. For each field, nil means unchanged, and an empty value clears the field.
	Topics  []string
	Pattern *string
	// Visible, if not nil, filters the topics for Pattern: a topic matches only if Visible returns true
	// for it. The Store does not remember the function, so set it in every heartbeat. The function must
	// not call the Store.
	Visible func(topic string) bool
	// Assignor is "uniform" or "range". The group uses the assignor that most members request.
	Assignor string
	// Owned lists the partitions that the member is currently reading. nil means unchanged.
	Owned []TopicPartitions
}

// ConsumerHeartbeatResult is the response to a heartbeat.
type ConsumerHeartbeatResult struct {
	// Member is the identity to pass in the next heartbeat and in commits.
	Member Member
	// Interval is how long the member should wait before its next heartbeat.
	Interval time.Duration
	// Assignment is nil if the member's assignment has not changed. Otherwise it lists all partitions
	// that the member may read. The member must then stop reading any partition that is not listed.
	// Once it has stopped, it must acknowledge the assignment by setting Owned in its next request.
	Assignment []TopicPartitions
}

// waitingInterval caps the heartbeat interval of a member that is waiting for other members to release
// partitions. It is short because a released partition is not consumed until the waiting member's next
// heartbeat.
const waitingInterval = 500 * time.Millisecond

// ConsumerHeartbeat sends a KIP-848 heartbeat, which joins a group, keeps the membership alive, or
// leaves the group. The Store assigns the partitions, so Options.Topics must be set. The call returns
// once the result is on disk, unless Options.Sync is seglog.SyncNever. After ErrFencedMemberEpoch or
// ErrUnknownMember, revoke all partitions and join again.
//
// A group can mix members that use ConsumerHeartbeat with members that use JoinGroup. The group is a
// ConsumerGroup while it has a member that uses ConsumerHeartbeat.
func (s *Store) ConsumerHeartbeat(ctx context.Context, r ConsumerHeartbeatRequest) (ConsumerHeartbeatResult, error) {
	var result ConsumerHeartbeatResult
	if s.opts.Topics == nil {
		return result, fmt.Errorf("%w: the consumer protocol needs Options.Topics", ErrUnsupportedVersion)
	}
	if err := r.check(); err != nil {
		return result, err
	}
	if r.Member.ID == "" {
		r.Member.ID = rand.Text()
	}
	p, err := s.groupOrNew(ctx, r.Group)
	if err != nil {
		return result, err
	}
	written, err := p.consumerHeartbeat(&r, func(c *consumergroup.Group) (err error) {
		result, err = s.answerHeartbeat(c, &r)
		return err
	})
	if err == nil {
		err = p.awaitApplied(ctx, written)
	}
	if err != nil {
		return ConsumerHeartbeatResult{}, err
	}
	return result, nil
}

func (r *ConsumerHeartbeatRequest) check() error {
	invalid := func(why string) error { return fmt.Errorf("%w: %s", ErrInvalidRequest, why) }
	switch m := r.Member; {
	case r.Group == "":
		return invalid("the group id is empty")
	case max(len(m.ID), len(m.InstanceID), len(r.ClientID), len(r.ClientHost), len(r.Rack), len(orEmpty(r.Pattern))) > maxString,
		slices.ContainsFunc(r.Topics, func(t string) bool { return len(t) > maxString }):
		return invalid("a name or pattern is longer than 32767 bytes")
	case m.Generation < StaticLeaveEpoch:
		return invalid("the member epoch is below -2")
	case m.Generation != JoinEpoch && m.ID == "":
		return invalid("the member id is empty")
	case m.Generation == StaticLeaveEpoch && m.InstanceID == "":
		return invalid("the member epoch -2 needs an instance id")
	case m.Generation == JoinEpoch && (!r.full() || len(r.Owned) > 0):
		return invalid("a join needs a rebalance timeout, a subscription and an empty list of owned partitions")
	case r.Assignor != "" && r.Assignor != consumergroup.Uniform && r.Assignor != consumergroup.Range:
		return fmt.Errorf("%w %.100q: use uniform or range", ErrUnsupportedAssignor, r.Assignor)
	}
	return nil
}

// full reports whether the request includes the rebalance timeout, the subscription and the owned
// partitions. A client sends such a full request when it joins, and after any error.
func (r *ConsumerHeartbeatRequest) full() bool {
	return r.RebalanceTimeout > 0 && (r.Topics != nil || r.Pattern != nil) && r.Owned != nil
}

// consumerHeartbeat finds or creates the consumer group, and calls the function `answer` on it. It
// returns the offset of the group's last record.
func (p *partition) consumerHeartbeat(r *ConsumerHeartbeatRequest, answer func(*consumergroup.Group) error) (written int64, err error) {
	p.lock()
	defer p.unlock()
	if p.mu.closed {
		return 0, ErrNotAvailable
	}
	g := p.mu.group([]byte(r.Group))
	defer p.mu.tidy(g)
	switch {
	case g.consumer() != nil:
		err = p.changeConsumer(g, answer)
	case g.modern != nil:
		err = fmt.Errorf("%w: the name belongs to a %s group", ErrGroupNotFound, g.modern.kind())
	case r.Member.Generation != JoinEpoch:
		err = ErrUnknownMember
	default:
		err = p.upgrade(g, answer)
	}
	return g.written, err
}

func (s *Store) answerHeartbeat(c *consumergroup.Group, r *ConsumerHeartbeatRequest) (ConsumerHeartbeatResult, error) {
	result := ConsumerHeartbeatResult{Member: r.Member}
	epoch, owned := r.Member.Generation, setOf(r.Owned)
	m, err := s.sender(c, r.Group, r.Member)
	if err != nil {
		return result, err
	}
	switch {
	case epoch == LeaveEpoch:
		c.Remove(m.ID)
		return result, nil
	case epoch == StaticLeaveEpoch:
		m.Epoch, m.State, m.Revoking, m.Due = epoch, consumergroup.Stable, nil, time.Time{}
		return result, nil
	case !m.AcceptsEpoch(epoch, owned):
		return result, fmt.Errorf("%w: the member's epoch is %d, not %d", ErrFencedMemberEpoch, m.Epoch, epoch)
	}
	if err := s.updateMember(c, m, r); err != nil {
		return result, err
	}
	before, missed := m.Assigned, epoch != m.Epoch // an earlier response was lost
	c.Refresh(m, s.lookup, time.Now())
	c.Reconcile(m, owned, time.Now())
	result.Member.Generation, result.Interval = m.Epoch, s.timesOf(r.Group).HeartbeatInterval
	if m.State == consumergroup.Unreleased || c.Epoch > c.TargetEpoch {
		result.Interval = min(result.Interval, waitingInterval)
	}
	if r.full() || missed || !maps.Equal(before, m.Assigned) {
		result.Assignment = []TopicPartitions{}
		for _, t := range m.Assigned.ByTopic() {
			result.Assignment = append(result.Assignment, TopicPartitions(t))
		}
	}
	return result, nil
}

// sender finds the member that sent a heartbeat, or adds the member if it is joining. It renews the
// member's session and returns an editable copy of the member.
func (s *Store) sender(c *consumergroup.Group, group string, who Member) (m *consumergroup.Member, err error) {
	holder := c.Static(who.InstanceID)
	switch {
	case who.Generation != JoinEpoch:
		if m, err = editMember(c, who); err == nil && m.Classic != nil {
			err = ErrUnknownMember
		}
	case holder != nil && holder.ID != who.ID && holder.Classic == nil && holder.Epoch != StaticLeaveEpoch:
		err = fmt.Errorf("%w: member %s holds it until that member leaves or its session expires", ErrUnreleasedInstance, holder.ID)
	default:
		m, err = s.admit(c, who)
	}
	if err == nil {
		m.Classic = nil
		s.renew(group, m)
	}
	return m, err
}

func (s *Store) updateMember(c *consumergroup.Group, m *consumergroup.Member, r *ConsumerHeartbeatRequest) error {
	joins := r.Member.Generation == JoinEpoch
	m.ClientID, m.ClientHost, m.Rack = cmp.Or(r.ClientID, m.ClientID), cmp.Or(r.ClientHost, m.ClientHost), cmp.Or(r.Rack, m.Rack)
	if r.RebalanceTimeout > 0 {
		m.RebalanceTimeout = min(r.RebalanceTimeout, maxTimeout)
	}
	if (joins || r.Assignor != "") && r.Assignor != m.Assignor {
		m.Assignor = r.Assignor
		c.Outdate()
	}
	if joins || r.Topics != nil {
		c.Subscribe(m, r.Topics)
	}
	if joins || r.Pattern != nil {
		c.SubscribePattern(m, orEmpty(r.Pattern))
	}
	if m.Pattern == "" {
		return nil
	}
	if err := c.Match(m, s.opts.Topics.Names(), r.Visible); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidPattern, err)
	}
	return nil
}
