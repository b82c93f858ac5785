package offsetslog

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/offsetslog/internal/consumergroup"
)

// modern is the state of a group that uses one of the newer protocols (KIP-848, KIP-932, KIP-1071).
type modern struct {
	members map[string]int32    // member epoch by member id; -1 until the epoch is known
	keys    map[string]struct{} // encoded keys of the group's live records

	// The field `consumer` is set only for a KIP-848 consumer group, and only if the Store has
	// Options.Topics. Of a streams group, the Store tracks only the members and keys above.
	consumer *consumergroup.Group
	share    *consumergroup.Share   // set only for a share group
	timers   map[string]*time.Timer // by member id; a timer removes its member at the end of its session
}

// kind derives the group's type from the keys of its records.
func (g *modern) kind() GroupType {
	if g.share != nil {
		return ShareGroup
	}
	if len(g.timers) > 0 {
		return ConsumerGroup
	}
	for key := range g.keys {
		switch k, _ := viewKey([]byte(key)); {
		case k.kind >= StreamsGroupKey:
			return StreamsGroup
		case k.kind >= ShareGroupPartitionsKey && k.kind <= ShareGroupStateKey:
			return ShareGroup
		}
	}
	return ConsumerGroup
}

// removals lists the keys that need a tombstone when the group is removed. If onlyMembers is true, it
// lists only the keys for removing the members. A broker can load the log only if the tombstones are in
// the returned order: a member's assignments before the member, and the group itself last.
// (ConsumerGroup.createGroupTombstoneRecords and the same method of ShareGroup and StreamsGroup,
// GroupMetadataManager.replay)
func (g *modern) removals(onlyMembers bool) []string {
	var keys []string
	for key := range g.keys {
		k, _ := viewKey([]byte(key))
		if !onlyMembers || k.kind.hasMember() || k.kind == ConsumerGroupRegexKey {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, func(a, b string) int {
		return cmp.Or(cmp.Compare(removalRank(b), removalRank(a)), cmp.Compare(a, b))
	})
	return keys
}

// removalRank orders tombstones: higher ranks are removed first.
func removalRank(key string) KeyType {
	k, _ := viewKey([]byte(key))
	if k.kind.isGroup() {
		return -1
	}
	return k.kind
}

// errShareGroup is the error for an operation on the offsets of a share group. A share group keeps its
// progress in __share_group_state instead. It must not get offsets, because a broker's offset
// expiration fails on a share group that has offsets.
var errShareGroup = fmt.Errorf("%w: it is a share group, which has no committed offsets", ErrGroupNotFound)

// isShare reports whether g is a share group. g may be nil.
func (g *group) isShare() bool { return g != nil && g.modern != nil && g.modern.kind() == ShareGroup }

// mayCommit is validateOffsetCommit of ConsumerGroup, StreamsGroup and ShareGroup.
func (g *modern) mayCommit(m *Member, transactional bool) error {
	epoch, known := g.members[m.ID]
	switch {
	case g.kind() == ShareGroup:
		return errShareGroup
	case m.Generation < 0 && len(g.members) == 0:
		return nil
	case transactional && *m == nobody: // old producers do not name a member
		return nil
	case !known:
		return ErrUnknownMember
	case epoch == m.Generation:
		return nil
	case transactional:
		return ErrIllegalGeneration
	}
	return ErrStaleMemberEpoch
}

// convertible reports whether g is an empty consumer or streams group, which JoinGroup may convert to a
// classic group. g may be nil.
func (g *group) convertible() bool {
	return g != nil && g.modern != nil && len(g.modern.members) == 0 && !g.isShare()
}

// convert turns an empty consumer or streams group into a classic group, and keeps its offsets.
// (GroupMetadataManager.maybeDeleteEmptyConsumerGroup)
func (p *partition) convert(id string) error {
	p.mu.RLock()
	needed := p.mu.groups[id].convertible()
	p.mu.RUnlock()
	if !needed {
		return nil
	}
	return p.update(func(e *encoder) error {
		if g := p.mu.groups[id]; g.convertible() {
			for _, key := range g.modern.removals(false) {
				e.rawTombstone(key)
			}
		}
		return nil
	})
}
