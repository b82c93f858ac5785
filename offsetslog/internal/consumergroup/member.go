package consumergroup

import (
	"regexp"
	"time"
)

// State says how far a member is from its target. The numeric values are written to the log
// (MemberState.java).
type State int8

// The states of a member.
const (
	Stable     State = iota // the member has its whole target assignment for its epoch
	Unrevoked               // the member must revoke partitions
	Unreleased              // the member waits for other members to release partitions
)

// Away is the epoch of a static member that has left temporarily.
const Away = -2

// Member is a member of a Group.
type Member struct {
	ID, InstanceID, Rack, ClientID, ClientHost string

	Topics           []string // sorted
	Pattern          string
	Assignor         string
	RebalanceTimeout time.Duration
	Classic          *Classic // nil unless the member uses JoinGroup and SyncGroup

	Epoch, PreviousEpoch       int32
	State                      State
	Target, Assigned, Revoking Set

	// SessionEnd is the time at which the member's session expires. Due, if not zero, is the time by
	// which the member must revoke partitions, or call JoinGroup or SyncGroup. The member is removed at
	// the earlier of the two times. Neither time is written to the log.
	SessionEnd, Due time.Time

	compiled *regexp.Regexp // the compiled Pattern; nil until Match is called
	matched  []string
}

// Classic holds the join parameters of a member that uses the classic protocol.
type Classic struct {
	SessionTimeout time.Duration
	Protocols      []Protocol
}

// Protocol is an assignor that a classic member supports, with the member's encoded subscription.
type Protocol struct {
	Name     string
	Metadata []byte
}

// Deadline returns the time at which the member will be removed: the earlier of SessionEnd and Due.
func (m *Member) Deadline() time.Time {
	if !m.Due.IsZero() && m.Due.Before(m.SessionEnd) {
		return m.Due
	}
	return m.SessionEnd
}

// Hurry starts the member's rebalance timeout, unless the timeout is already running.
func (m *Member) Hurry(now time.Time) {
	if m.Due.IsZero() {
		m.Due = now.Add(m.RebalanceTimeout)
	}
}

// AcceptsEpoch reports whether a heartbeat with the given epoch is valid. A heartbeat with the previous
// epoch means that a response was lost. Such a heartbeat is accepted if all partitions that the client
// owns are still assigned to the member.
func (m *Member) AcceptsEpoch(epoch int32, owned Set) bool {
	return epoch == m.Epoch || epoch < m.Epoch && epoch == m.PreviousEpoch && owned != nil && owned.Within(m.Assigned)
}

// HeldSince reports whether the member has held p continuously since the given epoch.
func (m *Member) HeldSince(p Partition, epoch int32) bool {
	since, ok := m.Assigned[p]
	if !ok {
		since, ok = m.Revoking[p]
	}
	return ok && since <= epoch
}

// Reconcile moves m one step toward its target assignment. m must come from Edit. The argument `owned`
// is the set of partitions that the client says it owns, or nil if the client did not say. The member
// first revokes the partitions that are not in its target. After that, the member's epoch increases,
// and the member receives the target partitions that no other member holds. (CurrentAssignmentBuilder)
func (g *Group) Reconcile(m *Member, owned Set, now time.Time) {
	if m.State == Stable && m.Epoch == g.TargetEpoch || mayOwn(owned, m.Revoking) {
		return
	}
	m.Assigned, m.Revoking = m.Assigned.split(m.Target)
	m.Due = time.Time{}
	if m.Epoch > 0 && mayOwn(owned, m.Revoking) {
		m.State = Unrevoked
		m.Hurry(now)
		return
	}
	if m.Epoch != g.TargetEpoch {
		m.PreviousEpoch, m.Epoch = m.Epoch, g.TargetEpoch
	}
	m.State, m.Revoking = Stable, nil
	for p := range g.freeFor(m) {
		m.Assigned[p] = m.Epoch
	}
	if len(m.Assigned) < len(m.Target) {
		m.State = Unreleased
	}
}

func mayOwn(owned, some Set) bool {
	for p := range some {
		if owned == nil || owned.Has(p) {
			return true
		}
	}
	return false
}

// freeFor returns the partitions of m's target that nobody holds.
func (g *Group) freeFor(m *Member) Set {
	_, free := m.Target.split(m.Assigned)
	for p := range free {
		if other := g.Members[g.holders[p]]; other != nil && (other.Assigned.Has(p) || other.Revoking.Has(p)) {
			delete(free, p)
		}
	}
	return free
}

// MustRejoin reports whether a classic member has a reconciliation step to take. A classic member can
// take that step only by rejoining.
func (g *Group) MustRejoin(m *Member) bool {
	return m.Epoch != g.TargetEpoch || m.State == Unrevoked ||
		m.State != Stable && len(m.Assigned)+len(g.freeFor(m)) == len(m.Target)
}
