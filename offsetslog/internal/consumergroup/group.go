// Package consumergroup holds the state of a KIP-848 group: its members, the target assignment, each
// member's reconciliation toward its target, and the records that store this state. It has no locks,
// timers or I/O. The type Share holds the members of a share group, which has similar records.
//
// To change a group, call Begin, make the changes, and append the result of Records to the log. Then
// call Commit or, if the append failed, Rollback. The cost of these calls is proportional to the
// number of changed members, not to the size of the group.
package consumergroup

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Topic is a snapshot of a topic's metadata. A topic that does not exist has 0 partitions.
type Topic struct {
	Name       string
	ID         [16]byte
	Partitions int32
}

// Group is a consumer group.
type Group struct {
	// Epoch increases when the members, their subscriptions or their topics change. TargetEpoch is the
	// epoch for which the members' targets were computed.
	Epoch, TargetEpoch int32
	// Members maps member ids to members. To modify a member, call Edit first.
	Members map[string]*Member

	patterns    map[string][]string // the topics that each regular expression matches
	topics      map[string]Topic    // the topic metadata used to compute the targets; not stored
	assigned    time.Time           // when the targets were computed; not stored
	assignments int                 // how many times targets were computed; not stored

	before *Group             // during a change: a copy of the Group as of Begin
	edited map[string]*Member // during a change: each changed member as of Begin, or nil if it is new
	// `instances` maps an instance id to its member id, and `holders` maps a partition to the id of the
	// member that holds the partition. These indexes are updated only at Commit, so during a change an
	// entry may be stale and must be checked against Members.
	instances map[string]string
	holders   map[Partition]string
}

// New returns a group without members.
func New() *Group {
	return &Group{Members: map[string]*Member{}, patterns: map[string][]string{}, instances: map[string]string{}, holders: map[Partition]string{}}
}

// Edit replaces the member with a copy that the caller may modify, and returns the copy. It adds the
// member if necessary. The copy is shallow, so the caller may replace its sets and slices, but must not
// modify them in place.
func (g *Group) Edit(id string) *Member {
	m := &Member{ID: id}
	if old := g.Members[id]; old != nil {
		*m = *old
	}
	g.set(id, m)
	return m
}

// Admit returns an editable member for a joining client. If an existing member has the same instance
// id, the client replaces that member and keeps its partitions, without a rebalance.
func (g *Group) Admit(id, instanceID string) *Member {
	old := g.Static(instanceID)
	if old != nil {
		g.set(old.ID, nil)
		g.set(id, old)
	} else if g.Members[id] == nil {
		g.Outdate()
	}
	m := g.Edit(id)
	m.ID, m.InstanceID, m.Epoch = id, instanceID, 0
	return m
}

// Remove removes a member from the group and frees the member's partitions.
func (g *Group) Remove(id string) {
	g.set(id, nil)
	g.Outdate()
	if len(g.Members) == 0 { // otherwise the next Refresh drops the member's pattern
		g.patterns = map[string][]string{}
	}
}

// Outdate marks the target assignment as out of date, so that Refresh recomputes it.
func (g *Group) Outdate() { g.Epoch = max(g.Epoch, g.TargetEpoch+1) }

// Static returns the static member that has the given instance id, or nil.
func (g *Group) Static(instanceID string) *Member {
	if id, ok := g.instances[instanceID]; ok {
		return g.Members[id]
	}
	return nil
}

// Sorted returns the members sorted by instance id and then by member id, so that a static member
// keeps its position when its member id changes.
func (g *Group) Sorted() []*Member {
	return slices.SortedFunc(maps.Values(g.Members), func(a, b *Member) int {
		return cmp.Or(cmp.Compare(a.InstanceID, b.InstanceID), cmp.Compare(a.ID, b.ID))
	})
}

// Reconciled reports whether every member has reached its target assignment.
func (g *Group) Reconciled() bool {
	for _, m := range g.Members {
		if m.State != Stable || m.Epoch != g.TargetEpoch {
			return false
		}
	}
	return true
}
