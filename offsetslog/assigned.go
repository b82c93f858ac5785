package offsetslog

import (
	"fmt"
	"slices"
	"sync"
)

// This file refuses to reset or delete the offsets of a reader that commits without being a member. Such a reader has
// its position in memory, so its next commit would undo the change.

// ErrAssigned matches ErrNonEmptyGroup. It says that the group has no members, but a reader in this process, such as
// a consumer.Queue or a consumer that uses Assign.
var ErrAssigned = fmt.Errorf("%w: a consumer or a queue of the group runs in this process", ErrNonEmptyGroup)

// assignment is one call of MarkAssigned.
type assignment struct {
	owner      string
	partitions []TopicPartition // sorted
}

func (a *assignment) has(tp TopicPartition) bool {
	_, found := slices.BinarySearchFunc(a.partitions, tp, comparePartitions)
	return found
}

// MarkAssigned tells the Store which partitions a reader with [Store.HoldOffsets] has, until the returned function is
// called. Kafka clients may then commit for the group's other partitions. If owner is not empty, the marked ones take
// only commits with that CommitRequest.Owner.
func (s *Store) MarkAssigned(group, owner string, partitions []TopicPartition) (release func()) {
	a := &assignment{owner, slices.SortedFunc(slices.Values(partitions), comparePartitions)}
	p := s.partitions[PartitionFor(group, s.Partitions())]
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.assigned[group] = append(p.mu.assigned[group], a)
	return sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.assigned[group] = slices.DeleteFunc(p.mu.assigned[group], func(other *assignment) bool { return other == a })
		if len(p.mu.assigned[group]) == 0 {
			delete(p.mu.assigned, group)
		}
	})
}

// isReadLocked reports whether a reader that is no member has the partition. A hold without marks covers all.
func (p *partition) isReadLocked(group string, tp TopicPartition) bool {
	marks := p.mu.assigned[group]
	return p.mu.held[group] > 0 && (len(marks) == 0 || slices.ContainsFunc(marks, func(a *assignment) bool { return a.has(tp) }))
}

// checkOwnerLocked refuses a commit for a partition that has another owner.
func (p *partition) checkOwnerLocked(r *CommitRequest) error {
	marks := p.mu.assigned[r.Group]
	for i := 0; len(marks) > 0 && i < len(r.Offsets); i++ {
		tp, owner := r.Offsets[i].TopicPartition, r.Owner
		for _, a := range marks {
			if a.owner != "" && a.has(tp) {
				owner = a.owner
			}
		}
		if owner != r.Owner {
			return fmt.Errorf("%w: only the running %s commits for %s; stop it first", ErrUnknownMember, owner, tp)
		}
	}
	return nil
}

// resetting is a reset or a deletion of offsets that has begun.
type resetting struct {
	group      string
	partitions []TopicPartition // nil for the whole group
}

// beginReset returns ErrAssigned if a reader has one of the partitions, or with nil any partition. A reader that
// starts before the call of end waits for the new offsets.
func (p *partition) beginReset(group string, partitions []TopicPartition) (end func(), _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if partitions == nil && p.mu.held[group] > 0 || slices.ContainsFunc(partitions, func(tp TopicPartition) bool { return p.isReadLocked(group, tp) }) {
		return nil, ErrAssigned
	}
	r := &resetting{group, partitions}
	p.mu.resets = append(p.mu.resets, r)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.mu.resets = slices.DeleteFunc(p.mu.resets, func(other *resetting) bool { return other == r })
	}, nil
}

// awaitsResetLocked reports whether the partition's reader has started during a reset of its offset.
func (p *partition) awaitsResetLocked(group string, tp TopicPartition) bool {
	return slices.ContainsFunc(p.mu.resets, func(r *resetting) bool {
		return r.group == group && p.isReadLocked(group, tp) && (r.partitions == nil || slices.Contains(r.partitions, tp))
	})
}

// listingLocked shows the readers of a group without members as its members, so that tools do not take it for empty.
func (p *partition) listingLocked(g *group) (l GroupListing, readers bool) {
	l = g.listing()
	if l.State != Empty || l.Type == ShareGroup || p.mu.held[g.id] == 0 {
		return l, false
	}
	l.State, l.MemberCount = Stable, len(p.mu.assigned[g.id])
	return l, true
}

func (p *partition) describeReadersLocked(group string) (members []MemberDescription) {
	for i, a := range p.mu.assigned[group] {
		members = append(members, MemberDescription{
			ID: fmt.Sprint(InProcess, "-", i+1), ClientID: a.owner, ClientHost: InProcess,
			Partitions: slices.Clone(a.partitions), Assignment: Assignment{Partitions: a.partitions}.AppendTo(nil),
		})
	}
	return members
}
