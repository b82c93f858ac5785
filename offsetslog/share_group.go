package offsetslog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog/internal/consumergroup"
)

// This file has the members of share groups (KIP-932). Package share has the state of their records, and
// is the only intended caller.

// ShareHeartbeatRequest is a heartbeat of a member of a share group.
type ShareHeartbeatRequest struct {
	Group string
	// Member identifies the sender, who chooses its own ID. Member.Generation is the epoch from the
	// previous result, JoinEpoch or LeaveEpoch.
	Member Member
	// ClientID, ClientHost and Rack are shown to operators.
	ClientID, ClientHost, Rack string
	// Topics is the subscription. After the join, nil means unchanged.
	Topics []string
}

// ShareLimits are the limits that apply to one heartbeat.
type ShareLimits struct {
	SessionTimeout time.Duration
	MaxMembers     int
}

// ShareHeartbeatResult is the response to a heartbeat.
type ShareHeartbeatResult struct {
	// Member is the identity to pass in the next heartbeat.
	Member Member
	// Assignment has every partition of the member's topics. Changed means that the member may not know it.
	Assignment []TopicPartitions
	Changed    bool
	// Unlisted means that SharedTopics lacks some of these partitions.
	Unlisted bool
	// Subscribed has the topics to which any member had subscribed before this heartbeat. It is nil unless Unlisted is set.
	Subscribed map[string]bool
}

// SharedTopic lists the partitions of a topic for which a share group has a state in __share_group_state.
type SharedTopic struct {
	Name       string
	ID         [16]byte
	Partitions []int32
	// Deleting means that a Kafka broker has begun to delete the states. Partitions is then empty.
	Deleting bool
}

// share returns the members of g, or nil unless g is a share group. g may be nil.
func (g *group) share() *consumergroup.Share {
	if g == nil || g.modern == nil {
		return nil
	}
	return g.modern.share
}

// replayShare must be called after replayModern, which creates or removes the group.
func (s *state) replayShare(k keyView, value []byte) error {
	g := s.groups[string(k.group)]
	if g == nil || g.modern == nil || value == nil && g.share() == nil {
		return nil
	}
	if g.modern.share == nil {
		g.modern.share = consumergroup.NewShare()
	}
	return g.share().Replay(consumergroup.Record{KeyType: int16(k.kind), Name: string(k.member), Value: value}, decodeError)
}

// ShareHeartbeat joins a share group, keeps the membership alive, or leaves the group. It needs
// Options.Topics, and returns once the result is on disk. Call share.Coordinator.Heartbeat instead, which
// also prepares the partitions for fetching.
func (s storeHooks) ShareHeartbeat(ctx context.Context, r ShareHeartbeatRequest, limits ShareLimits) (ShareHeartbeatResult, error) {
	var result ShareHeartbeatResult
	if s.opts.Topics == nil {
		return result, fmt.Errorf("%w: share groups need Options.Topics", ErrUnsupportedVersion)
	}
	if err := r.check(); err != nil {
		return result, err
	}
	err := s.changeShare(ctx, r.Group, func(p *partition, g *group, members *consumergroup.Share) (err error) {
		result, err = p.shareHeartbeat(g, members, &r, limits)
		return err
	})
	if err != nil {
		return ShareHeartbeatResult{}, err
	}
	return result, nil
}

func (r *ShareHeartbeatRequest) check() error {
	invalid := func(why string) error { return fmt.Errorf("%w: %s", ErrInvalidRequest, why) }
	switch m := r.Member; {
	case r.Group == "":
		return invalid("the group id is empty")
	case m.ID == "":
		return invalid("the member id is empty")
	case max(len(m.ID), len(r.ClientID), len(r.ClientHost), len(r.Rack)) > maxString,
		slices.ContainsFunc(r.Topics, func(t string) bool { return len(t) > maxString }):
		return invalid("a name is longer than 32767 bytes")
	case m.Generation < LeaveEpoch:
		return invalid("the member epoch is below -1")
	case m.Generation == JoinEpoch && len(r.Topics) == 0:
		return invalid("a join needs a subscription")
	}
	return nil
}

// changeShare calls the function `change` with the locks held, and waits until its records are on disk.
// For a group that does not exist, `change` gets an empty one, which exists once it has records.
func (s *Store) changeShare(ctx context.Context, name string, change func(*partition, *group, *consumergroup.Share) error) error {
	p, err := s.groupOrNew(ctx, name)
	if err != nil {
		return err
	}
	written, err := func() (int64, error) {
		p.lock()
		defer p.unlock()
		switch g := p.mu.groups[name]; {
		case p.mu.closed:
			return 0, ErrNotAvailable
		case g != nil && g.share() == nil:
			return 0, g.notShare()
		}
		g := p.mu.group([]byte(name))
		defer p.mu.tidy(g)
		err := change(p, g, cmp.Or(g.share(), consumergroup.NewShare()))
		return g.written, err
	}()
	if err != nil {
		return err
	}
	return p.awaitApplied(ctx, written)
}

func (g *group) notShare() error {
	return fmt.Errorf("%w: the name belongs to a %s group", ErrGroupNotFound, g.listing().Type)
}

func (p *partition) shareHeartbeat(g *group, members *consumergroup.Share, r *ShareHeartbeatRequest, limits ShareLimits) (ShareHeartbeatResult, error) {
	result, epoch := ShareHeartbeatResult{Member: r.Member}, r.Member.Generation
	m, old := consumergroup.Member{ID: r.Member.ID}, members.Members[r.Member.ID]
	switch {
	case old == nil && epoch != JoinEpoch:
		return result, ErrUnknownMember
	case old == nil && len(members.Members) >= limits.MaxMembers:
		return result, fmt.Errorf("%w: the limit is %d members (Options.MaxMembers)", ErrGroupFull, limits.MaxMembers)
	case old == nil:
	case epoch == LeaveEpoch:
		return result, p.removeShareMember(g, m.ID)
	case epoch != JoinEpoch && epoch != old.Epoch && epoch != old.PreviousEpoch:
		return result, fmt.Errorf("%w: the member's epoch is %d, not %d", ErrFencedMemberEpoch, old.Epoch, epoch)
	default:
		m = *old
	}
	known, before := epoch == m.Epoch && r.Topics == nil, m.Assigned
	m.ClientID, m.ClientHost, m.Rack = r.ClientID, r.ClientHost, cmp.Or(r.Rack, m.Rack)
	if r.Topics != nil {
		m.Topics = slices.Compact(slices.Sorted(slices.Values(r.Topics)))
	}
	m.Assigned = p.store.allPartitions(m.Topics)
	result.Unlisted = !members.Lists(m.Assigned)
	if result.Unlisted {
		result.Subscribed = map[string]bool{}
		for _, member := range members.Members {
			for _, topic := range member.Topics {
				result.Subscribed[topic] = true
			}
		}
	}
	if err := p.storeShare(g, members.Put(&m, epoch)); err != nil {
		return result, err
	}
	p.watchShareMember(g, m.ID, limits.SessionTimeout)
	result.Member.Generation, result.Changed = m.Epoch, !known || !maps.Equal(before, m.Assigned)
	for _, t := range m.Assigned.ByTopic() {
		result.Assignment = append(result.Assignment, TopicPartitions(t))
	}
	return result, nil
}

// allPartitions is the assignment of every member. Kafka divides the partitions, to limit the brokers that
// a member talks to. With one broker, that would only leave records waiting for a slow or lost member.
func (s *Store) allPartitions(topics []string) consumergroup.Set {
	set := consumergroup.Set{}
	for _, name := range topics {
		t := s.lookup(name)
		for n := range t.Partitions {
			set[consumergroup.Partition{Topic: t.ID, N: n}] = 0
		}
	}
	return set
}

// storeShare appends the records of a change and applies them. p.order and p.mu must be held.
func (p *partition) storeShare(g *group, records []consumergroup.Record) error {
	if len(records) == 0 {
		return nil
	}
	e := newEncoder()
	defer e.free()
	for _, r := range records {
		e.record(Key{Type: KeyType(r.KeyType), Group: g.id, Member: r.Name}, r.Value)
	}
	if err := p.appendMembership(g, e); errors.Is(err, seglog.ErrMessageTooLarge) {
		return fmt.Errorf("%w: the group's records exceed MaxMessageBytes of %s", ErrGroupFull, Topic)
	} else if err != nil {
		return err
	}
	before := *cmp.Or(g.share(), &consumergroup.Share{})
	members := len(before.Members)
	for _, r := range e.records {
		_ = p.mu.replay(g.written, -1, r.Key, r.Value) // cannot fail: the records were just encoded
	}
	if now := g.share(); now.Epoch != before.Epoch && members+len(now.Members) > 0 {
		p.store.logRebalanced(g, now.Epoch, len(now.Members), consumerChange(members, len(now.Members)))
	}
	return nil
}

func (p *partition) removeShareMember(g *group, id string) error {
	err := p.storeShare(g, g.share().Remove(id))
	if timer := g.modern.timers[id]; err == nil && timer != nil {
		timer.Stop()
		delete(g.modern.timers, id)
	}
	return err
}

// watchShareMember starts the member's session again.
func (p *partition) watchShareMember(g *group, id string, timeout time.Duration) {
	watched := g.modern
	if timer := watched.timers[id]; timer != nil {
		timer.Stop()
	} else if watched.timers == nil {
		watched.timers = map[string]*time.Timer{}
	}
	var timer *time.Timer
	timer = time.AfterFunc(timeout, func() {
		p.lock()
		defer p.unlock()
		if p.mu.closed || g.modern != watched || watched.timers[id] != timer {
			return
		}
		switch m := watched.share.Members[id]; {
		case m == nil: // RemoveMembers was faster
			delete(watched.timers, id)
		case p.removeShareMember(g, id) != nil:
			timer.Reset(expiryRetry)
		default:
			p.store.logExpelled(g, id, m.ClientID, m.ClientHost, sessionExpired)
		}
	})
	watched.timers[id] = timer
}

// ResumeShareGroup starts the sessions of the members that were loaded from the log. Each of them is
// removed unless it sends a heartbeat within the timeout. Without this call, a Store leaves such members
// alone.
func (s storeHooks) ResumeShareGroup(ctx context.Context, name string, timeout time.Duration) error {
	p, err := s.group(ctx, Read, name)
	if err != nil {
		return err
	}
	p.lock()
	defer p.unlock()
	g := p.mu.groups[name]
	switch {
	case p.mu.closed:
		return ErrNotAvailable
	case g.share() == nil:
		return ErrGroupNotFound
	}
	for id := range g.share().Members {
		p.watchShareMember(g, id, timeout)
	}
	return nil
}

// SharedTopics returns the partitions for which a share group has a state, and the epoch of the group.
// The error is ErrGroupNotFound if no share group has the name.
func (s storeHooks) SharedTopics(ctx context.Context, name string) (topics []SharedTopic, epoch int32, err error) {
	p, err := s.group(ctx, Describe, name)
	if err != nil {
		return nil, 0, err
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	g := p.mu.groups[name]
	switch {
	case g == nil:
		return nil, 0, ErrGroupNotFound
	case g.share() == nil:
		return nil, 0, g.notShare()
	}
	for _, t := range g.share().Topics {
		t.Partitions = slices.Clone(t.Partitions)
		topics = append(topics, SharedTopic(t))
	}
	return topics, g.share().Epoch, nil
}

// SetSharedTopics replaces the result of SharedTopics, and returns once that is on disk. It creates the
// share group if no group has the name. A Kafka broker discards a state that is not listed, and cannot
// serve a listed partition without a state, so leave this call to package share.
func (s storeHooks) SetSharedTopics(ctx context.Context, name string, topics []SharedTopic) error {
	if name == "" {
		return fmt.Errorf("%w: it is empty", ErrInvalidGroupID)
	}
	listed := make([]consumergroup.SharedTopic, len(topics))
	for i, t := range topics {
		listed[i] = consumergroup.SharedTopic(t)
	}
	return s.changeShare(ctx, name, func(p *partition, g *group, members *consumergroup.Share) error {
		return p.storeShare(g, members.List(listed))
	})
}

func (s *Store) describeShare(g *group, d *GroupDescription) {
	members := g.share()
	d.Generation, d.TargetEpoch = members.Epoch, members.TargetEpoch
	for id := range g.modern.members {
		m := cmp.Or(members.Members[id], &consumergroup.Member{})
		d.Members = append(d.Members, MemberDescription{
			ID: id, ClientID: m.ClientID, ClientHost: m.ClientHost, Rack: m.Rack,
			Topics: slices.Clone(m.Topics), Partitions: s.byNames(m.Assigned), Epoch: m.Epoch,
		})
	}
}
