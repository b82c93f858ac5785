package offsetslog

import (
	"context"
	"math"

	"github.com/seglog/seglog"
)

// PartitionsDeleted removes what all groups have committed to the given partitions.
// seglog.Dir.DeletePartition does this by itself. Call it for partitions that were deleted
// elsewhere. It loads all partitions of the store, and goes on when one fails.
// (OffsetMetadataManager.onPartitionsDeleted)
func (s *Store) PartitionsDeleted(ctx context.Context, deleted []TopicPartition) error {
	until := make(map[TopicPartition]int64, len(deleted))
	for _, tp := range deleted {
		until[tp] = math.MaxInt64
	}
	return s.forget(ctx, until)
}

// forgetDeleted is what the Dir calls for a partition that it has deleted.
func (s *Store) forgetDeleted(topic string, n int32, until int64) error {
	return s.forget(context.Background(), map[TopicPartition]int64{{topic, n}: until})
}

// forget removes the offsets of each partition that were committed up to its time.
func (s *Store) forget(ctx context.Context, until map[TopicPartition]int64) error {
	return s.each(ctx, func(p *partition) error {
		removed := false
		err := p.update(func(e *encoder) error {
			for _, g := range p.mu.groups {
				for tp, t := range until {
					if last, ok := g.lastCommit(tp); ok && last <= t {
						e.remove(g, tp)
					}
				}
			}
			removed = e.len() > 0
			return nil
		})
		if err == nil && removed && s.opts.Sync == seglog.SyncNever {
			// A lost commit repeats records, but a lost removal would skip some.
			err = p.log.Load().Sync()
		}
		return err
	})
}

// lastCommit is the time of the group's committed offset in a partition or, without
// one, of the latest pending offset.
func (g *group) lastCommit(tp TopicPartition) (timestamp int64, ok bool) {
	if e, ok := g.offsets.get(tp); ok {
		return e.CommitTimestamp, true
	}
	for _, pending := range g.pending {
		if e, has := pending.get(tp); has {
			timestamp, ok = max(timestamp, e.CommitTimestamp), true
		}
	}
	return timestamp, ok
}

// incarnation is zero if the store's Logs cannot tell.
func (s *Store) incarnation(tp TopicPartition) seglog.Incarnation {
	if dir, ok := s.logs.(interface {
		Incarnation(topic string, n int32) seglog.Incarnation
	}); ok {
		return dir.Incarnation(tp.Topic, tp.Partition)
	}
	return seglog.Incarnation{}
}

// outdated reports whether an offset belongs to an earlier partition of the same name.
func (s *Store) outdated(f Fetched) bool {
	if f.Committed == none {
		return false
	}
	now := s.incarnation(f.TopicPartition)
	return otherTopic(f.TopicID, now.TopicID) || now.DeletedAt != 0 && f.CommitTimestamp <= now.DeletedAt
}

func otherTopic(a, b [16]byte) bool { return a != b && a != [16]byte{} && b != [16]byte{} }
