package offsetslog

import (
	"context"
	"slices"
)

// FetchRequest specifies which committed offsets to fetch.
type FetchRequest struct {
	Group string
	// Partitions lists the partitions to fetch. nil means all partitions that have a committed offset.
	Partitions []TopicPartition
	// RequireStable makes Fetch report ErrUnstable for a partition that has a pending offset in an open
	// transaction. Without RequireStable, Fetch returns the previous offset, which could make the
	// consumer reprocess records. Set RequireStable with read-committed consumers.
	RequireStable bool
	// Member, if not nil, is validated when the group is a ConsumerGroup. Fetch then may return
	// ErrUnknownMember or ErrStaleMemberEpoch.
	Member *Member
}

// Fetched is the result of Fetch for one partition.
type Fetched struct {
	TopicPartition
	// Committed has an Offset of -1, and a LeaderEpoch of -1, if nothing is committed.
	Committed
	// Err is ErrUnstable, or nil.
	Err error
}

// Fetch returns the committed offsets of a group, in the order of r.Partitions, or sorted if
// r.Partitions is nil. A group that does not exist has no offsets; this is not an error. An offset
// that was committed for an earlier topic with the same name is treated as absent.
func (s *Store) Fetch(ctx context.Context, r FetchRequest) ([]Fetched, error) {
	p, err := s.group(ctx, Describe, r.Group)
	if err != nil {
		return nil, err
	}
	if err := p.mayFetch(r); err != nil {
		return nil, err
	}
	fetched := p.fetch(r)
	if r.Partitions == nil {
		return slices.DeleteFunc(fetched, func(f Fetched) bool { return p.outdated(r.Group, f) }), nil
	}
	for i, f := range fetched {
		if p.outdated(r.Group, f) {
			fetched[i].Committed = none
		}
	}
	return fetched, nil
}

// mayFetch is ConsumerGroup.validateOffsetFetch.
func (p *partition) mayFetch(r FetchRequest) error {
	if r.Member == nil {
		return nil
	}
	p.mu.RLock()
	defer p.mu.RUnlock()
	c := p.mu.groups[r.Group].consumer()
	if c == nil {
		return nil
	}
	switch m := c.Members[r.Member.ID]; {
	case m == nil:
		return ErrUnknownMember
	case m.Epoch == r.Member.Generation:
		return nil
	case m.Classic != nil:
		return ErrIllegalGeneration
	}
	return ErrStaleMemberEpoch
}

func (p *partition) fetch(r FetchRequest) []Fetched {
	p.mu.RLock()
	defer p.mu.RUnlock()
	g := p.mu.groups[r.Group]
	if g != nil && g.classic != nil && g.classic.state == Dead {
		g = nil
	}
	if r.Partitions == nil {
		return g.fetchAll(r.RequireStable)
	}
	fetched := make([]Fetched, len(r.Partitions))
	for i, tp := range r.Partitions {
		fetched[i] = g.fetch(tp, r.RequireStable)
		if r.RequireStable && p.awaitsResetLocked(r.Group, tp) {
			fetched[i] = Fetched{tp, none, ErrUnstable}
		}
	}
	return fetched
}

// fetch returns the offset for tp. g is nil if the group does not exist.
func (g *group) fetch(tp TopicPartition, stable bool) Fetched {
	f := Fetched{TopicPartition: tp, Committed: none}
	if g == nil {
		return f
	}
	if stable && g.isPending(tp) {
		f.Err = ErrUnstable
	} else if e, ok := g.offsets.get(tp); ok {
		f.Committed = e.Committed
	}
	return f
}

// fetchAll returns all offsets of the group. If the argument `stable` is true, the result also includes
// partitions that have only a pending offset. Otherwise the caller would wrongly conclude that such a
// partition has no offset.
func (g *group) fetchAll(stable bool) []Fetched {
	if g == nil {
		return nil
	}
	fetched := make([]Fetched, 0, g.offsets.len())
	for tp := range g.offsets.all() {
		fetched = append(fetched, g.fetch(tp, stable))
	}
	if stable {
		seen := map[TopicPartition]bool{}
		for _, offsets := range g.pending {
			for tp := range offsets.all() {
				if !g.offsets.has(tp) && !seen[tp] {
					seen[tp] = true
					fetched = append(fetched, g.fetch(tp, stable))
				}
			}
		}
	}
	slices.SortFunc(fetched, func(a, b Fetched) int { return comparePartitions(a.TopicPartition, b.TopicPartition) })
	return fetched
}
