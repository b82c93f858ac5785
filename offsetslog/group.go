package offsetslog

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// State is the lifecycle state of a group.
type State int8

// The states of a group, with the names Kafka shows (ClassicGroupState.java).
const (
	// Empty means that the group has no members. It may have offsets.
	Empty State = iota
	// PreparingRebalance means that the group is waiting for its members to join.
	PreparingRebalance
	// CompletingRebalance means that the group is waiting for the leader's assignment.
	CompletingRebalance
	// Stable means that the members have their assignments.
	Stable
	// Dead means that the group is being removed.
	Dead
	// Assigning means that a ConsumerGroup has changed and needs a new target assignment, which the
	// next heartbeat computes.
	Assigning
	// Reconciling means that members of a ConsumerGroup have not yet reached their target assignments.
	Reconciling
)

func (s State) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Assigning", "Reconciling"}[s]
}

// classic is the membership state of a group that uses the classic protocol. It is guarded by
// partition.mu. Code that may write a record must also hold partition.order.
type classic struct {
	state  State
	before State // the previous state
	// stateTimestamp is the time of the last state change, or -1 if unknown.
	stateTimestamp int64
	protocolType   string
	protocol       *string
	leader         string
	generation     int32
	members        map[string]*member
	static         map[string]string // member ids by instance id
	totals         totals
	// subscribed is the union of the members' subscribed topics, or nil if unknown.
	subscribed map[string]struct{}

	// leaderless means that the group was loaded with members but without a leader.
	leaderless bool
	// reason says why the latest rebalance began.
	reason string
	// newcomer means that a member joined during the initial delay.
	newcomer bool
	// toSync holds the ids of the members that have not yet called SyncGroup in this generation.
	toSync map[string]struct{}
	// `phase` is the timer for the timeout of the join or sync phase. `phases` is incremented whenever
	// a phase ends, so that a timer that fires late can be ignored.
	phase  *time.Timer
	phases int
}

// totals holds sums over all members, so that a join need not iterate over the members.
type totals struct {
	joining int            // number of members that are waiting in JoinGroup
	bytes   int            // sum of member.size
	knowing map[string]int // number of members that support each protocol
}

// count adds the member to its group's totals if sign is 1, and subtracts the member if sign is -1.
func (m *member) count(sign int) {
	t := m.totals
	if t == nil {
		return
	}
	t.bytes += sign * m.size()
	if m.join != nil {
		t.joining += sign
	}
	names := map[string]bool{} // a client may list a protocol twice
	for _, p := range m.protocols {
		names[p.Name] = true
	}
	for name := range names {
		t.knowing[name] += sign
		if t.knowing[name] == 0 {
			delete(t.knowing, name)
		}
	}
}

// size estimates how many bytes the member takes up in the group's metadata record.
func (m *member) size() int {
	return largestMetadata(m.protocols) + len(m.id) + len(m.clientID) + len(m.instanceID)
}

func largestMetadata(protocols []Protocol) (n int) {
	for _, p := range protocols {
		n = max(n, len(p.Metadata))
	}
	return n
}

// member is a member of a classic group.
type member struct {
	id, instanceID, clientID, clientHost string
	sessionTimeout, rebalanceTimeout     time.Duration
	protocols                            []Protocol
	assignment                           []byte
	totals                               *totals // nil until the member is added to a group

	// `join` and `sync` are non-nil while the member is waiting in JoinGroup or SyncGroup. Each
	// channel buffers one reply.
	join chan joinReply
	sync chan syncReply

	session  *time.Timer
	deadline time.Time // when the session ends
}

type joinReply struct {
	result JoinResult
	err    error
}

type syncReply struct {
	assignment []byte
	err        error
}

func newClassic() *classic {
	return &classic{
		stateTimestamp: time.Now().UnixMilli(), before: Dead, totals: totals{knowing: map[string]int{}},
		members: map[string]*member{}, static: map[string]string{}, toSync: map[string]struct{}{},
	}
}

// loadedGroup builds a group from its stored record. (GroupMetadataManager.replay of GroupMetadataKey)
func loadedGroup(v GroupValue) *classic {
	c := newClassic()
	c.stateTimestamp = v.StateTimestamp
	c.protocolType, c.protocol, c.generation = v.ProtocolType, v.Protocol, v.Generation
	if v.Leader != nil {
		c.leader = *v.Leader
	}
	protocol := ""
	if v.Protocol != nil {
		protocol = *v.Protocol
	}
	for _, m := range v.Members {
		c.add(&member{
			id: m.ID, instanceID: orEmpty(m.InstanceID), clientID: m.ClientID, clientHost: m.ClientHost,
			sessionTimeout:   time.Duration(m.SessionTimeout) * time.Millisecond,
			rebalanceTimeout: time.Duration(m.RebalanceTimeout) * time.Millisecond,
			protocols:        []Protocol{{protocol, slices.Clone(m.Subscription)}},
			assignment:       slices.Clone(m.Assignment),
		})
	}
	if len(c.members) > 0 {
		c.state, c.leaderless = Stable, v.Leader == nil
	}
	c.learnSubscriptions()
	return c
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func orNil(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// value returns the group's metadata in its stored form, with the given assignments.
func (c *classic) value(assignments map[string][]byte) GroupValue {
	v := GroupValue{
		ProtocolType: c.protocolType, Generation: c.generation, Protocol: c.protocol,
		Leader: orNil(c.leader), StateTimestamp: c.stateTimestamp,
	}
	for _, m := range c.sorted() {
		v.Members = append(v.Members, MemberValue{
			ID: m.id, InstanceID: orNil(m.instanceID), ClientID: m.clientID, ClientHost: m.clientHost,
			RebalanceTimeout: int32(m.rebalanceTimeout.Milliseconds()), SessionTimeout: int32(m.sessionTimeout.Milliseconds()),
			Subscription: m.metadata(orEmpty(c.protocol)), Assignment: assignments[m.id],
		})
	}
	return v
}

func (c *classic) sorted() []*member {
	return slices.SortedFunc(maps.Values(c.members), func(a, b *member) int { return cmp.Compare(a.id, b.id) })
}

func (c *classic) become(s State) {
	c.before, c.state = c.state, s
	c.stateTimestamp = time.Now().UnixMilli()
}

func (c *classic) add(m *member) {
	if c.leader == "" {
		c.leader = m.id
	}
	if twin := c.members[m.id]; twin != nil { // a stored record may list a member twice
		twin.count(-1)
	}
	c.members[m.id], m.totals = m, &c.totals
	m.count(1)
	if m.instanceID != "" {
		c.static[m.instanceID] = m.id
	}
}

// remove removes a member, and fails its pending join or sync with the error `why`. If the member was
// the leader, another member becomes the leader.
func (c *classic) remove(m *member, why error) {
	m.reply(JoinResult{}, why)
	m.replySync(nil, why)
	m.endSession()
	m.count(-1)
	m.totals = nil
	delete(c.members, m.id)
	delete(c.toSync, m.id)
	if m.instanceID != "" && c.static[m.instanceID] == m.id {
		delete(c.static, m.instanceID)
	}
	if c.leader == m.id {
		c.leader = ""
		if rest := c.sorted(); len(rest) > 0 {
			c.leader = rest[0].id
		}
	}
}

func (c *classic) allJoined() bool { return c.totals.joining == len(c.members) }

// rebalanceTimeout returns the longest rebalance timeout of any member.
func (c *classic) rebalanceTimeout() (d time.Duration) {
	for _, m := range c.members {
		d = max(d, m.rebalanceTimeout)
	}
	return d
}

// supports reports whether at least one of a joining member's protocols is supported by all current
// members. (ClassicGroup.supportsProtocols)
func (c *classic) supports(protocolType string, protocols []Protocol) bool {
	if c.state == Empty {
		return protocolType != "" && len(protocols) > 0
	}
	return protocolType == c.protocolType && slices.ContainsFunc(protocols, func(p Protocol) bool { return c.common(p.Name) })
}

// common reports whether all members support the protocol.
func (c *classic) common(protocol string) bool { return c.totals.knowing[protocol] == len(c.members) }

// choose selects the group's protocol. Each member votes for its most preferred protocol among the
// protocols that all members support. A tie goes to the name that sorts first.
// (ClassicGroup.selectProtocol)
func (c *classic) choose() string {
	votes := map[string]int{}
	for _, m := range c.members {
		if i := slices.IndexFunc(m.protocols, func(p Protocol) bool { return c.common(p.Name) }); i >= 0 {
			votes[m.protocols[i].Name]++
		}
	}
	best := ""
	for _, name := range slices.Sorted(maps.Keys(votes)) {
		if votes[name] > votes[best] {
			best = name
		}
	}
	return best
}

// nextGeneration is ClassicGroup.initNextGeneration.
func (c *classic) nextGeneration() {
	c.generation++
	clear(c.toSync)
	if len(c.members) == 0 {
		c.protocol = nil
		c.become(Empty)
	} else {
		protocol := c.choose()
		c.protocol = &protocol
		c.become(CompletingRebalance)
	}
	c.learnSubscriptions()
}

// learnSubscriptions is ClassicGroup.computeSubscribedTopics. If any member's subscription cannot be
// decoded, the group's topics are unknown.
func (c *classic) learnSubscriptions() {
	c.subscribed = nil
	if c.protocolType != ConsumerProtocol || len(c.members) > 0 && c.protocol == nil {
		return
	}
	topics := map[string]struct{}{}
	for _, m := range c.members {
		names, err := subscribedTopics(m.metadata(*c.protocol))
		if err != nil {
			return
		}
		for _, t := range names {
			topics[t] = struct{}{}
		}
	}
	c.subscribed = topics
}

// subscribedTopics decodes only the topic list of a subscription, because that list is encoded the same
// way in all versions.
func subscribedTopics(b []byte) (topics []string, err error) {
	r := newReader("subscription", b)
	r.protocolVersion()
	for n := r.Count("topics", 2); n > 0 && r.Err == nil; n-- {
		topics = append(topics, r.String("topic"))
	}
	return topics, r.Err
}

func (m *member) metadata(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

// matches reports whether the given protocols, including their metadata, equal the member's protocols.
func (m *member) matches(protocols []Protocol) bool {
	return slices.EqualFunc(m.protocols, protocols, func(a, b Protocol) bool {
		return a.Name == b.Name && string(a.Metadata) == string(b.Metadata)
	})
}

func (m *member) reply(r JoinResult, err error) {
	if m.join != nil {
		m.join <- joinReply{r, err}
		m.join = nil
		m.totals.joining--
	}
}

func (m *member) replySync(assignment []byte, err error) {
	if m.sync != nil {
		m.sync <- syncReply{assignment, err}
		m.sync = nil
	}
}

// renewSession restarts the member's session timeout.
func (m *member) renewSession() {
	m.deadline = time.Now().Add(m.sessionTimeout)
	if m.session != nil {
		m.session.Reset(m.sessionTimeout)
	}
}

func (m *member) endSession() {
	if m.session != nil {
		m.session.Stop()
	}
}
