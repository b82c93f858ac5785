// Package consumergroup is the state of a group of KIP-848: its members, the target
// assignment, each member's way there, and the records that store it. It has no locks,
// timers or I/O.
//
// To change a group, change a Clone and append the records of Diff. If the append fails,
// the original is still right.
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
	// Members are shared between clones. Change one only through Edit.
	Members map[string]*Member

	patterns map[string][]string // the topics that each regular expression matches
	topics   map[string]Topic    // what the targets were computed from; not stored
}

// New returns a group without members.
func New() *Group { return &Group{Members: map[string]*Member{}, patterns: map[string][]string{}} }

// Clone returns a group that can be changed without changing g.
func (g *Group) Clone() *Group {
	c := *g
	c.Members, c.patterns = maps.Clone(g.Members), maps.Clone(g.patterns)
	return &c
}

// Edit returns the group's own copy of a member, which it adds if needed. You may replace
// the copy's sets and slices, but not change them.
func (g *Group) Edit(id string) *Member {
	m := &Member{ID: id}
	if old := g.Members[id]; old != nil {
		*m = *old
	}
	g.Members[id] = m
	return m
}

// Admit returns the member for a client that joins. The client takes over the partitions
// of a member with its instance id, and the others notice nothing.
func (g *Group) Admit(id, instanceID string) *Member {
	old := g.Static(instanceID)
	if old != nil {
		delete(g.Members, old.ID)
		g.Members[id] = old
	} else if g.Members[id] == nil {
		g.Outdate()
	}
	m := g.Edit(id)
	m.ID, m.InstanceID, m.Epoch = id, instanceID, 0
	return m
}

// Remove takes a member out and frees its partitions.
func (g *Group) Remove(id string) {
	pattern := g.Members[id].Pattern
	delete(g.Members, id)
	g.Outdate()
	for _, m := range g.Members {
		if m.Pattern == pattern {
			return
		}
	}
	delete(g.patterns, pattern)
}

// Outdate makes the next Refresh compute new targets.
func (g *Group) Outdate() { g.Epoch = max(g.Epoch, g.TargetEpoch+1) }

// Static returns the member with an instance id, or nil.
func (g *Group) Static(instanceID string) *Member {
	if instanceID == "" {
		return nil
	}
	for _, m := range g.Members {
		if m.InstanceID == instanceID {
			return m
		}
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

// Expire removes the members whose deadline has passed.
func (g *Group) Expire(now time.Time) {
	for id, m := range g.Members {
		if !now.Before(m.deadline()) {
			g.Remove(id)
		}
	}
}

// NextExpiry is when Expire will remove a member. It is zero for an empty group.
func (g *Group) NextExpiry() (next time.Time) {
	for _, m := range g.Members {
		if d := m.deadline(); next.IsZero() || d.Before(next) {
			next = d
		}
	}
	return next
}
