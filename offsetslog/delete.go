package offsetslog

import (
	"context"
	"slices"
)

// DeleteOffsets removes a group's offsets for the given partitions, including pending offsets of open
// transactions, and returns once the removal is on disk. Partitions without an offset are ignored. If
// it returns ErrGroupNotFound or ErrNonEmptyGroup, nothing was removed. A *PartitionsError lists the
// partitions that were kept because the group is subscribed to their topic (ErrSubscribed).
func (s *Store) DeleteOffsets(ctx context.Context, group string, partitions []TopicPartition) error {
	p, err := s.group(ctx, Delete, group)
	if err != nil {
		return err
	}
	end, err := p.beginReset(group, partitions)
	if err != nil {
		return err
	}
	defer end()
	var refused refusals
	err = p.update(func(e *encoder) (err error) {
		refused, err = p.mu.groups[group].deleteOffsets(e, partitions)
		return err
	})
	if err != nil {
		return err
	}
	return refused.err()
}

// deleteOffsets is OffsetMetadataManager.deleteOffsets. g may be nil.
func (g *group) deleteOffsets(e *encoder, partitions []TopicPartition) (refused refusals, err error) {
	if err := g.mayDelete(true); err != nil {
		return nil, err
	}
	for _, tp := range partitions {
		if g.isSubscribed(tp.Topic) {
			refused.add(tp, ErrSubscribed)
		} else if g.offsets.has(tp) || g.isPending(tp) {
			e.remove(g, tp)
		}
	}
	return refused, nil
}

// mayDelete is validateOffsetDelete or validateDeleteGroup of Kafka's ClassicGroup and ConsumerGroup.
// g is nil if the group does not exist. If the Store does not coordinate the group, the subscriptions
// are unknown, so no offset may be deleted while the group has members.
func (g *group) mayDelete(onlyOffsets bool) error {
	switch {
	case g == nil:
		return ErrGroupNotFound
	case onlyOffsets && g.isShare():
		return errShareGroup
	case onlyOffsets && g.consumer() != nil:
		return nil
	case g.modern != nil && len(g.modern.members) > 0:
		return ErrNonEmptyGroup
	case g.classic == nil || g.classic.state == Empty:
		return nil
	case g.classic.state == Dead:
		return ErrGroupNotFound
	case onlyOffsets && g.classic.protocolType == ConsumerProtocol:
		return nil
	default:
		return ErrNonEmptyGroup
	}
}

// isSubscribed is ClassicGroup.isSubscribedToTopic. If the group's members are consumers but their
// subscriptions are unknown, it returns true for every topic.
func (g *group) isSubscribed(topic string) bool {
	if c := g.consumer(); c != nil {
		return c.Subscribed(topic)
	}
	if g.classic == nil {
		return false
	}
	if g.classic.subscribed == nil {
		return g.classic.protocolType == ConsumerProtocol
	}
	_, ok := g.classic.subscribed[topic]
	return ok
}

// DeleteGroup removes a group and its offsets, and returns once the removal is on disk. It returns
// ErrNonEmptyGroup if the group has members or is held by HoldOffsets, and ErrGroupNotFound if it does not exist. A crash
// during the call may leave the group with some of its offsets. While a share.Coordinator is open, use its
// DeleteGroup, which also removes the states of a share group.
func (s *Store) DeleteGroup(ctx context.Context, group string) error {
	p, err := s.group(ctx, Delete, group)
	if err != nil {
		return err
	}
	end, err := p.beginReset(group, nil)
	if err != nil {
		return err
	}
	defer end()
	return p.update(func(e *encoder) error {
		g := p.mu.groups[group]
		err := g.mayDelete(false)
		if err == nil {
			g.tombstones(e)
		}
		return err
	})
}

// tombstones adds tombstones for all records of a group: first the offsets, then the group's metadata.
func (g *group) tombstones(e *encoder) {
	for _, tp := range g.all(func(TopicPartition) bool { return true }) {
		e.remove(g, tp)
	}
	g.ownTombstones(e)
}

func (g *group) ownTombstones(e *encoder) {
	if g.modern != nil {
		for _, key := range g.modern.removals(false) {
			e.rawTombstone(key)
		}
	}
	if g.modern == nil || g.classic != nil {
		e.tombstone(Key{Type: GroupKey, Group: g.id})
	}
}

// all lists the partitions that have a committed or pending offset and satisfy the predicate `wanted`.
func (g *group) all(wanted func(TopicPartition) bool) []TopicPartition {
	var tps []TopicPartition
	for tp := range g.offsets.all() {
		if wanted(tp) {
			tps = append(tps, tp)
		}
	}
	for _, offsets := range g.pending {
		for tp := range offsets.all() {
			if !g.offsets.has(tp) && wanted(tp) {
				tps = append(tps, tp)
			}
		}
	}
	slices.SortFunc(tps, comparePartitions)
	return slices.Compact(tps)
}
