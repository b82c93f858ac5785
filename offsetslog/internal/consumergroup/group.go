// Package consumergroup is the state of a group of KIP-848: its members, the target
// assignment, each member's way there, and the records that store it. It has no locks,
// timers or I/O.
//
// To change a group, call Begin, change it, and append its Records. Then call Commit or, if
// the append failed, Rollback. These cost only as much as the members that changed.
package consumergroup

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Topic is a topic at one moment. A missing topic has no partitions.
type Topic struct {
	Name       string
	ID         [16]byte
	Partitions int32
}

// Group is a consumer group.
type Group struct {
	// Epoch rises when the members, their subscriptions or their topics change.
	// TargetEpoch is the epoch for which the members' targets were computed.
	Epoch, TargetEpoch int32
	// Members change only through Edit.
	Members map[string]*Member

	patterns    map[string][]string // the topics that each regular expression matches
	topics      map[string]Topic    // what the targets were computed from; not stored
	assigned    time.Time           // when they were computed; not stored
	assignments int                 // how often; not stored

	before *Group             // during a change: the fields at Begin
	edited map[string]*Member // during a change: the changed members as they were, nil for new ones
	// The indexes give member ids. They follow at Commit, so check a hit against Members.
	instances map[string]string
	holders   map[Partition]string
}

// New returns a group without members.
func New() *Group {
	return &Group{Members: map[string]*Member{}, patterns: map[string][]string{}, instances: map[string]string{}, holders: map[Partition]string{}}
}

// Edit returns the group's own copy of a member, which it adds if needed. You may replace
// the copy's sets and slices, but not change them.
func (g *Group) Edit(id string) *Member {
	m := &Member{ID: id}
	if old := g.Members[id]; old != nil {
		*m = *old
	}
	g.set(id, m)
	return m
}

// Admit returns the member for a client that joins. The client takes over the partitions
// of a member with its instance id, and the others notice nothing.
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

// Remove takes a member out and frees its partitions.
func (g *Group) Remove(id string) {
	g.set(id, nil)
	g.Outdate()
	if len(g.Members) == 0 { // otherwise the next Refresh drops the member's pattern
		g.patterns = map[string][]string{}
	}
}

// Outdate makes the next Refresh compute new targets.
func (g *Group) Outdate() { g.Epoch = max(g.Epoch, g.TargetEpoch+1) }

// Static returns the member with an instance id, or nil.
func (g *Group) Static(instanceID string) *Member {
	if id, ok := g.instances[instanceID]; ok {
		return g.Members[id]
	}
	return nil
}

// Sorted returns the members in an order in which static members keep their places.
func (g *Group) Sorted() []*Member {
	return slices.SortedFunc(maps.Values(g.Members), func(a, b *Member) int {
		return cmp.Or(cmp.Compare(a.InstanceID, b.InstanceID), cmp.Compare(a.ID, b.ID))
	})
}

// Reconciled reports whether every member has its target.
func (g *Group) Reconciled() bool {
	for _, m := range g.Members {
		if m.State != Stable || m.Epoch != g.TargetEpoch {
			return false
		}
	}
	return true
}
