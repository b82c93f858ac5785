package offsetslog

import (
	"cmp"
	"context"
	"time"
)

// Member identifies a member of a group, as returned by JoinGroup.
type Member struct {
	ID string
	// InstanceID is the group.instance.id of a static member, or "" for a dynamic member.
	InstanceID string
	// Generation is the group generation that the member joined, or the member epoch in a KIP-848
	// group. -1 means none.
	Generation int32
}

// Commit is one offset to be committed.
type Commit struct {
	TopicPartition
	// Offset is the offset of the next record to read, not of the last record read. A negative offset
	// is stored, as in Kafka, and makes consumers apply their reset policy.
	Offset int64
	// LeaderEpoch is the leader epoch of the last record read, or -1 if unknown. A 0 counts as unknown if the
	// offset cannot have been reached in epoch 0.
	LeaderEpoch int32
	Metadata    string
	// TopicID is the id of the topic, or zero if unknown.
	TopicID [16]byte
	// RewoundFrom becomes Committed.RewoundFrom. An application leaves it at 0.
	RewoundFrom int64
	// Revision becomes Committed.Revision. Package consumer sets it.
	Revision string
}

// CommitRequest says which offsets are committed for which group, and by whom.
type CommitRequest struct {
	Group string
	// Member is nil for a caller outside the group: an operator, or a consumer with manually assigned
	// partitions. Such a caller may commit only while the group has no members.
	Member  *Member
	Offsets []Commit
	// Retention, if above 0, makes the offsets expire that long from now, regardless of the group's
	// state (OffsetCommit versions 2 to 4).
	Retention time.Duration
	// Version is the version of the OffsetCommit request being served, if any. It determines which
	// error codes are returned. 0 means the newest version.
	Version int16
	// Owner is that of [Store.MarkAssigned]. An application leaves it empty.
	Owner string
}

// Commit commits offsets. It returns once they are on disk (unless Options.Sync is seglog.SyncNever)
// and visible to Fetch. An offset may be lower than the previously committed offset. If a running
// consumer of the group has reached an offset only before a truncation, the offset of that truncation is stored.
//
// Commit validates the member as Kafka does. If the error matches seglog.ErrUnconfirmed, the
// outcome is unknown. A *PartitionsError lists offsets that were rejected individually
// (ErrMetadataTooLarge, ErrInvalidTopic, ErrInvalidRequest, ErrUnknownTopicID); all other offsets were
// committed. Any other error means that nothing was committed. A commit to a share group fails with
// ErrGroupNotFound.
//
// Commit does not move a running consumer, whose next commit replaces the offset. To move a group, use Reset, which
// checks that none runs. The partitions of a running consumer.Queue refuse other commits with ErrUnknownMember.
//
// The offsets form one batch of the log, so a crash leaves all of them or none. Concurrent commits
// share one fsync (group commit).
func (s *Store) Commit(ctx context.Context, r CommitRequest) error {
	p, err := s.groupOrNew(ctx, r.Group)
	if err != nil {
		return err
	}
	if r.Version != 0 { // a Kafka client knows epochs
		return s.commitOfClient(ctx, p, r)
	}
	return s.commitChecked(r.Group, r.Offsets, func(offsets []Commit) error {
		r.Offsets = offsets
		return s.commit(ctx, p, r)
	})
}

// commitOfClient treats a commit from outside the group as a reset, because the protocol has no other request for one.
func (s *Store) commitOfClient(ctx context.Context, p *partition, r CommitRequest) error {
	if r.Member == nil || r.Member.Generation < 0 {
		partitions := make([]TopicPartition, len(r.Offsets))
		for i := range r.Offsets {
			partitions[i] = r.Offsets[i].TopicPartition
		}
		end, err := p.beginReset(r.Group, partitions)
		if err != nil {
			return ErrUnknownMember // Kafka's answer for a group with members
		}
		defer end()
	}
	return s.commit(ctx, p, r)
}

func (s *Store) commit(ctx context.Context, p *partition, r CommitRequest) error {
	defer s.announceMoves(r.Group, p.heldMoves(r.Group, r.Offsets))
	now := time.Now()
	expire := int64(-1)
	if r.Retention > 0 {
		expire = now.Add(r.Retention).UnixMilli()
	}
	e := newEncoder()
	refused := s.encode(e, r.Group, r.Offsets, now.UnixMilli(), expire)
	last, err := p.commit(&r, e)
	return p.finishCommit(ctx, e, last, refused, err)
}

// finishCommit waits until an appended commit is durable and applied. If nothing was appended, it frees
// e instead.
func (p *partition) finishCommit(ctx context.Context, e *encoder, last int64, refused refusals, err error) error {
	if err != nil || last < 0 {
		e.free()
		return cmp.Or(err, refused.err())
	}
	if err := p.awaitApplied(ctx, last); err != nil {
		return p.unconfirmed(last, err, refused.err())
	}
	return refused.err()
}

// commit validates the request and appends its records, while holding p.order. The result `last` is -1
// if there was nothing to append.
func (p *partition) commit(r *CommitRequest, e *encoder) (last int64, err error) {
	p.order.Lock()
	defer p.order.Unlock()
	p.mu.Lock()
	err = p.mayCommitLocked(r, false)
	p.mu.Unlock()
	if err != nil || e.len() == 0 {
		return -1, err
	}
	return p.append(e, nil)
}

// mayCommitLocked is validateOffsetCommit and validateTransactionalOffsetCommit of
// OffsetMetadataManager. A non-transactional commit also counts as the member's heartbeat.
func (p *partition) mayCommitLocked(r *CommitRequest, transactional bool) error {
	m := r.Member
	if m == nil {
		m = &nobody
	}
	g := p.mu.groups[r.Group]
	switch foreign := p.checkOwnerLocked(r); {
	case p.mu.closed:
		return ErrNotAvailable
	case foreign != nil && m.Generation < 0:
		return foreign
	case g == nil && m.Generation < 0:
		return nil
	case g == nil && (transactional || r.Version > 0 && r.Version < 9):
		return ErrIllegalGeneration
	case g == nil:
		return ErrGroupNotFound
	case g.consumer() != nil && m.Generation >= 0:
		return p.store.mayCommitAs(g.consumer(), r, transactional)
	case g.modern != nil:
		return g.modern.mayCommit(m, transactional)
	case g.classic == nil:
		return (&classic{state: Empty}).mayCommit(m, transactional)
	}
	err := g.classic.mayCommit(m, transactional)
	if member := g.classic.members[m.ID]; err == nil && member != nil && !transactional {
		member.renewSession()
	}
	return err
}

// `nobody` is the Member value used for a caller that is not a member.
var nobody = Member{Generation: -1}

// mayCommit is ClassicGroup.validateOffsetCommit. Transactional commits are checked leniently, since
// old producers do not identify the member.
func (c *classic) mayCommit(m *Member, transactional bool) error {
	if c.state == Dead {
		return ErrNotAvailable
	}
	if m.Generation < 0 && c.state == Empty {
		return nil
	}
	if m.Generation >= 0 || m.ID != "" || m.InstanceID != "" {
		if err := c.check(m); err != nil {
			return err
		}
		if m.Generation != c.generation {
			return ErrIllegalGeneration
		}
	} else if !transactional && c.state != Empty {
		return ErrUnknownMember
	}
	if !transactional && c.state == CompletingRebalance {
		return ErrRebalancing
	}
	return nil
}

// check is ClassicGroup.validateMember.
func (c *classic) check(m *Member) error {
	if m.InstanceID != "" {
		switch id, ok := c.static[m.InstanceID]; {
		case !ok:
			return ErrUnknownMember
		case id != m.ID:
			return ErrFencedInstance
		}
	}
	if c.members[m.ID] == nil {
		return ErrUnknownMember
	}
	return nil
}

// maxTopic is the maximum length of a topic name (Topic.java).
const maxTopic = 249

// encode adds a record to e for each valid offset, and returns the errors of the invalid offsets.
func (s *Store) encode(e *encoder, group string, offsets []Commit, now, expire int64) (refused refusals) {
	for i := range offsets {
		c := &offsets[i]
		if err := s.valid(c); err != nil {
			refused.add(c.TopicPartition, err)
			continue
		}
		value := Committed{
			Offset: c.Offset, LeaderEpoch: max(c.LeaderEpoch, -1), Metadata: c.Metadata,
			CommitTimestamp: now, ExpireTimestamp: expire, TopicID: c.TopicID, RewoundFrom: c.RewoundFrom, Revision: c.Revision,
		}
		if value.mayBeSeen() && s.tracker(c.TopicPartition).Has(c.Offset) {
			e.seen = append(e.seen, e.len())
		}
		e.offset(group, c.TopicPartition, value)
	}
	return refused
}

func (s *Store) valid(c *Commit) error {
	switch {
	case c.Topic == "" || len(c.Topic) > maxTopic:
		return ErrInvalidTopic
	case c.Partition < 0:
		return ErrInvalidRequest
	case len(c.Metadata) > s.opts.MaxMetadata && utf16Length(c.Metadata) > s.opts.MaxMetadata, len(c.Metadata) > maxString:
		return ErrMetadataTooLarge
	case c.TopicID != [16]byte{} && otherTopic(c.TopicID, s.logs.Incarnation(c.Topic, c.Partition).TopicID):
		return ErrUnknownTopicID
	}
	return nil
}
