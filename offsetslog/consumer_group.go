package offsetslog

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog/internal/consumergroup"
)

// consumer returns the KIP-848 state of g. It returns nil unless g is a consumer group that this Store
// coordinates. g may be nil.
func (g *group) consumer() *consumergroup.Group {
	if g == nil || g.modern == nil {
		return nil
	}
	return g.modern.consumer
}

// replayConsumer applies a stored record to the state of a consumer group. It must be called after
// replayModern, which creates or removes the group.
func (s *state) replayConsumer(k keyView, value []byte) error {
	g := s.groups[string(k.group)]
	if g == nil || g.modern == nil || value == nil && g.consumer() == nil {
		return nil
	}
	if g.modern.consumer == nil {
		g.modern.consumer = consumergroup.New()
	}
	return g.consumer().Replay(consumergroup.Record{KeyType: int16(k.kind), Name: string(k.member), Value: value}, decodeError)
}

// changeConsumer calls the function `change` on a consumer group, and appends records for whatever
// changed. After an error the group is unchanged. p.order and p.mu must be held.
func (p *partition) changeConsumer(g *group, change func(*consumergroup.Group) error) error {
	c := g.consumer()
	epoch, members := c.Epoch, len(c.Members)
	c.Begin()
	defer c.Rollback()
	if err := change(c); err != nil {
		return err
	}
	e := newEncoder()
	defer e.free()
	if err := p.storeConsumer(g, e, c); err != nil {
		return err
	}
	if c.Epoch != epoch {
		p.store.logRebalanced(g, c.Epoch, len(c.Members), consumerChange(members, len(c.Members)))
	}
	p.maybeDowngrade(g)
	return nil
}

// storeConsumer writes a change of a consumer group to the log. The argument `next` is the changed
// state. The batch holds the records already in e, followed by the records for the change. After the
// append, `next` becomes the state of g.
func (p *partition) storeConsumer(g *group, e *encoder, next *consumergroup.Group) error {
	for _, r := range next.Records(time.Now()) {
		e.record(Key{Type: KeyType(r.KeyType), Group: g.id, Member: r.Name, Regex: r.Name}, r.Value)
	}
	if e.len() > 0 {
		if err := p.appendMembership(g, e); errors.Is(err, seglog.ErrMessageTooLarge) {
			return fmt.Errorf("%w: the group's records exceed MaxMessageBytes of %s", ErrGroupFull, Topic)
		} else if err != nil {
			return err
		}
	}
	for _, r := range e.records {
		if k, _ := viewKey(r.Key); k.kind != GroupKey {
			p.mu.replayModern(k, r.Key, r.Value) // cannot fail: the records were just encoded
		}
	}
	g.modern.consumer = next
	for _, id := range next.Commit() {
		p.watchMember(g, id)
	}
	return nil
}

// expiryRetry is how long to wait before trying again if the removal of an expired member could not be
// written.
const expiryRetry = time.Second

// watchMember sets a member's timer to the member's deadline. If the member has left the group, it
// only stops the timer.
func (p *partition) watchMember(g *group, id string) {
	watched := g.modern
	if timer := watched.timers[id]; timer != nil {
		timer.Stop()
		delete(watched.timers, id)
	}
	m := watched.consumer.Members[id]
	if m == nil {
		return
	}
	if watched.timers == nil {
		watched.timers = map[string]*time.Timer{}
	}
	watched.timers[id] = time.AfterFunc(time.Until(m.Deadline()), func() {
		p.lock()
		defer p.unlock()
		if p.mu.closed || g.modern != watched || watched.consumer.Members[id] != m {
			return // stale timer: every edit creates a new Member and a new timer
		}
		reason := sessionExpired
		if m.Deadline().Before(m.SessionEnd) {
			reason = missedRevoking
		}
		if p.leaveConsumer(g, Member{ID: id}) != nil {
			watched.timers[id].Reset(expiryRetry)
			return
		}
		p.store.logExpelled(g, id, m.ClientID, m.ClientHost, reason)
	})
}

// stopTimers stops the timers of all members. g may be nil.
func (g *modern) stopTimers() {
	if g == nil {
		return
	}
	for _, timer := range g.timers {
		timer.Stop()
	}
}

// resumeConsumer starts the members' session timers after a consumer group has been loaded.
func (p *partition) resumeConsumer(g *group) {
	for _, m := range g.consumer().Members {
		p.store.renew(g.id, m)
		if m.ClientHost == InProcess && m.InstanceID == "" {
			m.SessionEnd = time.Now()
		}
		if m.State == consumergroup.Unrevoked {
			m.Hurry(time.Now())
		}
		p.watchMember(g, m.ID)
	}
	g.consumer().Index()
}

func (s *Store) renew(group string, m *consumergroup.Member) {
	timeout := s.timesOf(group).SessionTimeout
	if m.Classic != nil {
		timeout = m.Classic.SessionTimeout
	}
	m.SessionEnd = time.Now().Add(timeout)
}

// editMember checks that the argument `who` identifies a member of c, and returns an editable copy of
// that member; see Group.Edit.
func editMember(c *consumergroup.Group, who Member) (*consumergroup.Member, error) {
	if err := checkMember(c, who); err != nil {
		return nil, err
	}
	return c.Edit(who.ID), nil
}

func checkMember(c *consumergroup.Group, who Member) error {
	switch m := c.Members[who.ID]; {
	case m != nil && (who.InstanceID == "" || who.InstanceID == m.InstanceID):
		return nil
	case c.Static(who.InstanceID) != nil:
		return ErrFencedInstance
	}
	return ErrUnknownMember
}

// admit returns an editable member for a joining client, and adds the member if it is new.
func (s *Store) admit(c *consumergroup.Group, who Member) (*consumergroup.Member, error) {
	switch m := c.Members[who.ID]; {
	case m != nil && m.InstanceID != who.InstanceID:
		return nil, fmt.Errorf("%w: the member id is in use with another instance id", ErrInvalidRequest)
	case m == nil && c.Static(who.InstanceID) == nil && len(c.Members) >= s.opts.MaxGroupSize:
		return nil, fmt.Errorf("%w: the limit is %d members (Options.MaxGroupSize)", ErrGroupFull, s.opts.MaxGroupSize)
	}
	return c.Admit(who.ID, who.InstanceID), nil
}

// mayCommitAs validates a commit from a member of a consumer group. A commit can race with the
// heartbeat that raises the member's epoch. So a commit with an older epoch is accepted if the member
// has held all the commit's partitions since that epoch (KIP-1251).
func (s *Store) mayCommitAs(c *consumergroup.Group, r *CommitRequest, transactional bool) error {
	if err := checkMember(c, *r.Member); err != nil {
		return err
	}
	m, epoch := c.Members[r.Member.ID], r.Member.Generation
	lost := func(o Commit) bool { return !m.HeldSince(s.byID(o.TopicPartition), epoch) }
	switch {
	case m.Classic == nil && r.Version > 0 && r.Version < 9:
		return ErrUnsupportedVersion
	case epoch == m.Epoch, epoch < m.Epoch && !slices.ContainsFunc(r.Offsets, lost):
		return nil
	case transactional || m.Classic != nil:
		return ErrIllegalGeneration
	}
	return ErrStaleMemberEpoch
}

func consumerState(c *consumergroup.Group) State {
	switch {
	case len(c.Members) == 0:
		return Empty
	case c.Epoch > c.TargetEpoch:
		return Assigning
	case !c.Reconciled():
		return Reconciling
	}
	return Stable
}

func (s *Store) describeConsumer(c *consumergroup.Group, d *GroupDescription) {
	d.Generation, d.TargetEpoch, d.Protocol = c.Epoch, c.TargetEpoch, c.Assignor()
	for _, m := range c.Members {
		partitions := append(s.byNames(m.Assigned), s.byNames(m.Revoking)...)
		slices.SortFunc(partitions, comparePartitions)
		d.Members = append(d.Members, MemberDescription{
			ID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, ClientHost: m.ClientHost,
			Topics: slices.Clone(m.Topics), Partitions: partitions,
			Metadata:   Subscription{Topics: m.Topics, Generation: m.Epoch}.AppendTo(nil),
			Assignment: Assignment{Partitions: partitions}.AppendTo(nil),
			Epoch:      m.Epoch, Rack: m.Rack, Pattern: m.Pattern, Target: s.byNames(m.Target), Classic: m.Classic != nil,
		})
	}
}
