package offsetslog

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/retention"
)

// This file tells the retention of the Dir how far the groups are.

// activeAfterCommit is how long a group without members counts as active. Its consumers may assign their own partitions.
const activeAfterCommit = 15 * time.Minute

// attachToRetention lasts beyond Close, so that Dir.Close removes what a short-lived program has consumed.
func (s *Store) attachToRetention() {
	c := retention.Coordinators{Durable: s.durablePosition, Logger: s.opts.Logger}
	if s.opts.Topics != nil { // the Store is that of a server or a Node
		c.Active = s.activePositions
	}
	s.dir.Hooks().GroupPositions().Attach(c)
}

// holds reports whether the group is one of the topic's seglog.Dir.RetentionGroups.
func (s *Store) holds(group, topic string) bool {
	return slices.Contains(s.logs.RetentionGroups(topic), group)
}

// loadHoldingGroups prepares for the retention of Dir.Close.
func (s *Store) loadHoldingGroups() {
	if s.dir == nil || s.dir.Options().ManualMaintenance {
		return
	}
	for _, topic := range s.dir.Topics() {
		for _, group := range s.dir.RetentionGroups(topic) {
			s.partitions[PartitionFor(group, s.Partitions())].makeCurrent()
		}
	}
}

// makeCurrent loads the partition and applies its rewinds, unless the Store is closed. It reports whether the offsets
// are current.
func (p *partition) makeCurrent() bool {
	if p.ready(context.Background(), true) == nil {
		_ = p.awaitChecked(context.Background()) // the next request of a group reports the error
	}
	return p.loaded.Load() && p.unchecked.Load() == nil && len(p.pendingRewinds()) == 0
}

func (s *Store) durablePosition(group string, of retention.Partition) retention.Position {
	p := s.partitions[PartitionFor(group, s.Partitions())]
	if !p.makeCurrent() {
		return retention.Unknown
	}
	at := p.heldPosition(group, TopicPartition{of.Topic, of.Number})
	if log := p.log.Load(); log == nil || log.SyncLocal(log.Offsets().End) != nil {
		return retention.Unknown
	}
	return at
}

// heldPosition is position for a group that holds the partition. It reports the records that were deleted despite the
// hold: by DeleteBefore, or by a release or a broker that ignores the setting.
func (p *partition) heldPosition(group string, tp TopicPartition) retention.Position {
	s := p.store
	start := s.tracker(tp).Start() // first, because retention may follow a commit meanwhile
	at := p.position(group, tp)
	if !at.Share && 0 <= at.Offset && at.Offset < start {
		log := s.dir.Hooks().ReportingLogger(cmp.Or(s.opts.Logger, s.dir.Options().Logger))
		condition.Advise(log, condition.OvertakenGroup, group, tp.Topic, tp.Partition, nil,
			"records were deleted before a group that holds the topic had committed them", "first_offset", at.Offset, "last_offset", start-1)
	}
	return at
}

// position returns the lowest offset at which a group may continue.
func (p *partition) position(group string, tp TopicPartition) retention.Position {
	now := p.store.logs.Incarnation(tp.Topic, tp.Partition)
	loadedEnd := p.store.tracker(TopicPartition{Topic, p.n}).FirstEnd()
	p.mu.RLock()
	defer p.mu.RUnlock()
	g := p.mu.groups[group]
	if g == nil {
		return retention.Unknown
	}
	if g.isShare() {
		return retention.Position{Share: true}
	}
	e, found := g.offsets.get(tp)
	switch {
	case !found, otherTopic(e.TopicID, now.TopicID), now.DeletedAt != 0 && now.Outdates(p.n, e.record, e.CommitTimestamp):
		return retention.Unknown
	case p.mu.damaged+p.mu.undecodable > 0 && e.record < loadedEnd: // an unreadable record may have lowered it
		return retention.Unknown
	}
	for _, pending := range g.pending {
		if open, found := pending.get(tp); found && open.Offset < e.Offset {
			e = open
		}
	}
	return retention.Position{Offset: e.Offset, Epoch: e.LeaderEpoch}
}

func (s *Store) activePositions(of retention.Partition) map[string]retention.Position {
	tp := TopicPartition{of.Topic, of.Number}
	all := map[string]retention.Position{}
	for _, p := range s.partitions {
		for _, group := range p.activeGroups(tp) {
			all[group] = p.position(group, tp)
		}
	}
	return all
}

func (p *partition) activeGroups(tp TopicPartition) (active []string) {
	recently := time.Now().Add(-activeAfterCommit).UnixMilli()
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, g := range p.mu.groups {
		e, committed := g.offsets.get(tp)
		reads := g.isShare() || (committed && g.isSubscribed(tp.Topic))
		if (reads && g.listing().MemberCount > 0) || (committed && e.CommitTimestamp > recently) {
			active = append(active, g.id)
		}
	}
	return active
}

// heldMove is a commit in a partition that its group holds.
type heldMove struct {
	TopicPartition
	back bool
}

// heldMoves is called before a commit, and announceMoves with its result afterwards.
func (p *partition) heldMoves(group string, commits []Commit) (moves []heldMove) {
	for _, c := range commits {
		if p.store.holds(group, c.Topic) {
			moves = append(moves, heldMove{c.TopicPartition, c.Offset < p.heldPosition(group, c.TopicPartition).Offset})
		}
	}
	return moves
}

func (s *Store) announceMoves(group string, moves []heldMove) {
	for _, m := range moves {
		s.dir.Hooks().GroupPositions().Moved(group, m.Topic, m.Partition, m.back)
	}
}
