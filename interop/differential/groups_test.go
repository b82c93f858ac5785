package differential_test

import (
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var groupScenarios = []scenario{
	{name: "offsets", play: randomOffsets},
	{name: "nameless", play: namelessGroup, alone: true},
	{name: "classic", play: classicGroup},
	{name: "static", play: staticMembers},
	{name: "consumer", play: consumerGroup},
}

type member struct {
	id         string
	instance   *string
	generation int32
}

var nobody = member{generation: -1}

func commitOf(group string, m member, t topic, n int32, offset int64) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{
		Group: group, MemberID: m.id, InstanceID: m.instance, Generation: m.generation, RetentionTimeMillis: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: t.name, TopicID: t.id, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: n, Offset: offset, LeaderEpoch: -1}}}},
	}
}

// offsetsOf asks for all offsets.
func offsetsOf(group string) *kmsg.OffsetFetchRequest {
	return &kmsg.OffsetFetchRequest{Group: group, Groups: []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1}}}
}

func offsetsIn(group string, t topic, partitions ...int32) *kmsg.OffsetFetchRequest {
	req := offsetsOf(group)
	req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: t.name, Partitions: partitions}}
	req.Groups[0].Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: t.name, TopicID: t.id, Partitions: partitions}}
	return req
}

func offsetDeletion(group string, t topic, n int32) *kmsg.OffsetDeleteRequest {
	return &kmsg.OffsetDeleteRequest{Group: group, Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: t.name, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: n}}}}}
}

func (s *session) describe(label string, groups ...string) {
	ask(s, label, &kmsg.DescribeGroupsRequest{Groups: groups, IncludeAuthorizedOperations: s.coin()})
	ask(s, label, &kmsg.ConsumerGroupDescribeRequest{Groups: groups, IncludeAuthorizedOperations: s.coin()})
	ask(s, "all: "+label, &kmsg.ListGroupsRequest{
		StatesFilter: oneOf(s, nil, nil, []string{"stable", "Empty"}, []string{" Stable "}, []string{"nope"}),
		TypesFilter:  oneOf(s, nil, nil, []string{"CLASSIC"}, []string{"consumer", "nope"}),
	})
}

// randomOffsets commits, fetches and deletes in a group without members.
func randomOffsets(s *session) {
	t, group := s.create("t", 2), s.name(oneOf(s, "g", "größe", "a b\n"))
	ask(s, "a member of an unknown group", commitOf(group, member{id: "m", generation: 1}, t, 0, 1))
	ask(s, "an unknown group", offsetDeletion(group, t, 0))
	ask(s, "an unknown group twice", &kmsg.DeleteGroupsRequest{Groups: []string{group, group}})
	s.describe("an unknown group", group)
	anchor := commitOf(group, nobody, s.create("anchor", 1), 0, 0) // keeps the group from losing its last offset
	peek(s, anchor)
	for range 40 {
		t, n := oneOf(s, t, t, t, s.missing()), oneOf[int32](s, 0, 0, 1, 1, 2, -1)
		switch s.IntN(8) {
		case 0, 1, 2:
			req := commitOf(group, nobody, t, n, oneOf[int64](s, 0, 5, -1, -2, math.MaxInt64, math.MinInt64))
			p := &req.Topics[0].Partitions[0]
			p.LeaderEpoch, p.Metadata = oneOf[int32](s, -1, 0, 9, -5), oneOf(s, nil, new(""), new("ö"), new(strings.Repeat("ö", 4096)))
			req.RetentionTimeMillis = oneOf[int64](s, -1, 1000*hour)
			ask(s, "random", req)
		case 3, 4:
			ask(s, "random", offsetsIn(group, t, n))
		case 5:
			if s.version(kmsg.OffsetFetch) > 1 {
				ask(s, "random", offsetsOf(group))
			}
		case 6:
			ask(s, "random", offsetDeletion(group, t, n))
		case 7:
			ask(s, "random", &kmsg.DeleteGroupsRequest{Groups: []string{group}})
			ask(s, "a deleted group", offsetsIn(group, t, n))
			peek(s, anchor)
		}
	}
	twice := commitOf(group, nobody, t, 0, 3)
	twice.Topics[0].Partitions = append(twice.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Offset: 4})
	ask(s, "a partition twice", twice)
	ask(s, "a partition twice", offsetsIn(group, t, 0, 0))
	ask(s, "no partitions", offsetsIn(group, t))
	groups := offsetsIn(group, t, 0)
	groups.Groups = append(groups.Groups, groups.Groups[0])
	ask(s, "a group twice", groups)
	large := commitOf(group, nobody, t, 0, 9)
	large.Topics[0].Partitions[0].Metadata = new(strings.Repeat("m", 4097))
	ask(s, "large metadata", large)
	ask(s, "no topics", &kmsg.OffsetCommitRequest{Group: group, Generation: -1})
	ask(s, "a member of a simple group", commitOf(group, member{id: "m", generation: oneOf[int32](s, -1, 0, 1)}, t, 1, 1))
	s.describe("a simple group", group)
	s.describe("a group twice", group, group)

	group = s.name("emptied")
	peek(s, commitOf(group, nobody, t, 0, 1))
	peek(s, offsetDeletion(group, t, 0))
	ask(s, "a group that has lost its last offset", &kmsg.DeleteGroupsRequest{Groups: []string{group}})
}

func namelessGroup(s *session) {
	t, m := s.create("t", 1), member{id: "m"}
	const label = "an empty group id"
	ask(s, label, commitOf("", nobody, t, 0, 1))
	ask(s, label, offsetsIn("", t, 0))
	ask(s, label, joinOf("", nobody, t))
	ask(s, label, syncOf("", m))
	ask(s, label, heartbeatOf("", m))
	ask(s, label, leaveOf("", m))
	ask(s, label, consumerJoin("", "m", t))
	s.describe(label, "")
	ask(s, label, offsetDeletion("", t, 0))
	ask(s, label, &kmsg.DeleteGroupsRequest{Groups: []string{""}})
}

func joinOf(group string, m member, t topic) *kmsg.JoinGroupRequest {
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{t.name}}
	return &kmsg.JoinGroupRequest{
		Group: group, MemberID: m.id, InstanceID: m.instance, SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 300_000,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	}
}

func syncOf(group string, m member, assigned ...member) *kmsg.SyncGroupRequest {
	req := &kmsg.SyncGroupRequest{Group: group, MemberID: m.id, InstanceID: m.instance, Generation: m.generation, ProtocolType: new("consumer"), Protocol: new("range")}
	for i, a := range assigned {
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: a.id, MemberAssignment: []byte{byte(i)}})
	}
	return req
}

func heartbeatOf(group string, m member) *kmsg.HeartbeatRequest {
	return &kmsg.HeartbeatRequest{Group: group, MemberID: m.id, InstanceID: m.instance, Generation: m.generation}
}

func leaveOf(group string, members ...member) *kmsg.LeaveGroupRequest {
	req := &kmsg.LeaveGroupRequest{Group: group}
	for _, m := range members {
		req.MemberID, req.Members = m.id, append(req.Members, kmsg.LeaveGroupRequestMember{MemberID: m.id, InstanceID: m.instance})
	}
	return req
}

// beginJoin first asks for a member id if the version needs one.
func (s *session) beginJoin(label, group string, m member, t topic) func() member {
	if m.id == "" && m.instance == nil && s.version(kmsg.JoinGroup) >= 4 {
		m.id = ask(s, "without a member id", joinOf(group, m, t)).MemberID
	}
	wait := begin(s, s.dial(s.addr), label, joinOf(group, m, t))
	return func() member {
		r := wait()
		return member{r.MemberID, m.instance, r.Generation}
	}
}

func (s *session) awaitState(group, state string) {
	s.await(group+" is "+state, func() bool {
		return peek(s, &kmsg.DescribeGroupsRequest{Groups: []string{group}}).Groups[0].State == state
	})
}

// probe sends what does not change a group, as a member and as those that are none.
func (s *session) probe(state, group string, m member, t topic) {
	s.describe(state, group)
	stale, stranger := m, m
	stale.generation, stranger.id = m.generation+oneOf[int32](s, -1, 1), "stranger"
	for _, who := range []member{m, stale, stranger, nobody} {
		ask(s, state, heartbeatOf(group, who))
		ask(s, state, commitOf(group, who, t, 0, s.Int64N(9)))
		if who != m {
			ask(s, state, syncOf(group, who))
		}
	}
	ask(s, state, leaveOf(group, stranger))
	ask(s, state, offsetsIn(group, t, 0))
	ask(s, state, offsetDeletion(group, t, 0))
}

func classicGroup(s *session) {
	t, group := s.create("t", 1), s.name("g")
	s.probe("no group", s.name("none"), member{id: "m", generation: 1}, t)
	peek(s, &kmsg.DeleteGroupsRequest{Groups: []string{s.name("none")}})
	refused := func(label, group string, edit func(*kmsg.JoinGroupRequest)) {
		req := joinOf(group, nobody, t)
		edit(req)
		ask(s, label, req)
	}
	type request = kmsg.JoinGroupRequest
	refused("a bad session timeout", s.name("other"), func(r *request) { r.SessionTimeoutMillis = oneOf[int32](s, -1, 0, 5999, 1_800_001) })
	refused("no protocols", s.name("other"), func(r *request) { r.Protocols = nil })
	refused("no protocol type", s.name("other"), func(r *request) { r.ProtocolType = "" })
	refused("no protocol type and a short session", s.name("other"), func(r *request) { r.ProtocolType, r.SessionTimeoutMillis = "", 3000 })
	refused("an unknown member", s.name("other"), func(r *request) { r.MemberID = "stranger" })
	peek(s, &kmsg.DeleteGroupsRequest{Groups: []string{s.name("other")}})

	a := s.beginJoin("the first member", group, nobody, t)()
	s.probe("completing a rebalance", group, a, t)
	wrong := syncOf(group, a, a)
	wrong.Protocol = new("other")
	ask(s, "another protocol", wrong)
	ask(s, "the first member", syncOf(group, a, a))
	wrong.Protocol = nil
	ask(s, "no protocol", wrong)
	s.probe("stable", group, a, t)
	ask(s, "a group with members", &kmsg.DeleteGroupsRequest{Groups: []string{group}})
	refused("another protocol type", group, func(r *request) { r.ProtocolType = "connect" })
	refused("another protocol", group, func(r *request) { r.Protocols[0].Name = "other" })
	refused("an unknown member", group, func(r *request) { r.MemberID = "stranger" })

	second := s.beginJoin("the second member", group, nobody, t)
	s.awaitState(group, "PreparingRebalance")
	s.probe("preparing a rebalance", group, a, t)
	ask(s, "preparing a rebalance", syncOf(group, a))
	a = s.beginJoin("the leader again", group, a, t)()
	b := second()
	follower := begin(s, s.dial(s.addr), "a member without an assignment", syncOf(group, b))
	ask(s, "the leader", syncOf(group, a, a, member{id: "stranger"}))
	follower()
	s.beginJoin("a follower again", group, b, t)()
	s.describe("two members", group)
	ask(s, "no members", leaveOf(group))
	ask(s, "a follower", leaveOf(group, b))
	ask(s, "the last member twice", leaveOf(group, a, a))
	s.awaitState(group, "Empty")
	s.probe("empty", group, a, t)
	ask(s, "an empty group", &kmsg.DeleteGroupsRequest{Groups: []string{group}})
}

func staticMembers(s *session) {
	s.since(kmsg.JoinGroup, 5)
	t, group := s.create("t", 1), s.name("g")
	old := s.beginJoin("a static member", group, member{instance: new("i")}, t)()
	ask(s, "a static member", syncOf(group, old, old))
	m := s.beginJoin("a static leader returns", group, member{instance: new("i")}, t)()
	ask(s, "a static leader returns", syncOf(group, m))
	s.probe("static", group, m, t)
	s.probe("fenced", group, old, t)
	ask(s, "fenced", joinOf(group, old, t))
	ask(s, "an unknown instance", heartbeatOf(group, member{m.id, new("j"), m.generation}))
	ask(s, "by instance id", leaveOf(group, old, member{instance: new("j")}, member{instance: new("i")}))
}

func consumerBeat(group, id string, epoch int32) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{Group: group, MemberID: id, MemberEpoch: epoch, RebalanceTimeoutMillis: -1}
}

func consumerJoin(group, id string, t topic) *kmsg.ConsumerGroupHeartbeatRequest {
	req := consumerBeat(group, id, 0)
	req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 300_000, []string{t.name}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	req.ServerAssignor = new("range") // the only assignor whose result is specified
	return req
}

func consumerGroup(s *session) {
	t, group := s.create("t", 2), s.name("g")
	s.settle()
	type request = kmsg.ConsumerGroupHeartbeatRequest
	refused := func(label string, edit func(*request)) {
		req := consumerJoin(s.name("other"), "m", t)
		edit(req)
		ask(s, label, req)
		peek(s, consumerBeat(req.Group, "m", -1))
		peek(s, &kmsg.DeleteGroupsRequest{Groups: []string{req.Group}})
	}
	owning := func(req *request, partitions ...int32) *request {
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{{TopicID: t.id, Partitions: partitions}}
		return req
	}
	refused("no rebalance timeout", func(r *request) { r.RebalanceTimeoutMillis = -1 })
	refused("no subscription", func(r *request) { r.SubscribedTopicNames = nil })
	refused("owned partitions at a join", func(r *request) { owning(r, 0) })
	refused("an unknown assignor", func(r *request) { r.ServerAssignor = new("nope") })
	refused("an empty instance id", func(r *request) { r.InstanceID = new("") })
	refused("an empty rack", func(r *request) { r.RackID = new("") })
	refused("a bad epoch", func(r *request) { r.MemberEpoch = oneOf[int32](s, -2, -3) })
	refused("an unknown group", func(r *request) { r.MemberEpoch = oneOf[int32](s, 1, -1) })
	refused("a bad pattern", func(r *request) { r.SubscribedTopicRegex = new("(") })
	refused("an empty subscription", func(r *request) { r.SubscribedTopicNames = []string{} })
	refused("an unknown topic", func(r *request) { r.SubscribedTopicNames = []string{s.missing().name} })

	join := consumerJoin(group, "a", t)
	join.RackID, join.InstanceID = oneOf(s, nil, new("rack")), new("i")
	a := ask(s, "the first member", join).MemberEpoch
	ask(s, "nothing new", owning(consumerBeat(group, "a", a), 0, 1))
	s.describe("a consumer group", group)
	for _, who := range []member{{"a", nil, a}, {"a", nil, a + 1}, {"a", nil, 0}, {"stranger", nil, a}, nobody} {
		ask(s, "a consumer group", commitOf(group, who, t, 0, 1))
		fetch := offsetsIn(group, t, 0)
		if who != nobody {
			fetch.Groups[0].MemberID, fetch.Groups[0].MemberEpoch = &who.id, who.generation
		}
		ask(s, "a consumer group", fetch)
	}
	p := s.initProducer("a consumer group", s.name("x"))
	peek(s, p.addGroup(group))
	s.protocol(s.seed%2 == 0)
	for _, who := range []member{{"a", nil, a}, {"a", nil, a + 1}, {"stranger", nil, a}, nobody} {
		ask(s, "a consumer group", p.commitOffset(group, who, t, 0, 1))
	}
	s.endTransaction("a consumer group", p, false)
	ask(s, "a consumer group", offsetDeletion(group, t, 0))
	ask(s, "a consumer group", &kmsg.DeleteGroupsRequest{Groups: []string{group}})
	ask(s, "a consumer group", heartbeatOf(group, member{"a", nil, a}))
	ask(s, "an unknown member", consumerBeat(group, "stranger", oneOf(s, a, -1)))
	taken := consumerJoin(group, "c", t)
	taken.InstanceID = new("i")
	ask(s, "an instance id in use", taken)

	second := consumerJoin(group, "b", t)
	second.InstanceID = new("j") // static members are assigned in the order of their ids
	b := ask(s, "the second member", second).MemberEpoch
	s.describe("a consumer group: reconciling", group)
	ask(s, "a partition is revoked", consumerBeat(group, "a", a))
	a = ask(s, "a partition is released", owning(consumerBeat(group, "a", a), 0)).MemberEpoch
	ask(s, "a partition is assigned", consumerBeat(group, "b", b))
	ask(s, "a newer epoch", consumerBeat(group, "a", a+1))
	away := consumerBeat(group, "a", -2)
	away.InstanceID = new("i")
	ask(s, "a static member leaves", away)
	s.describe("a consumer group: a static member is away", group)
	ask(s, "a static member returns", taken)
	ask(s, "a member leaves", consumerBeat(group, "b", -1))
	s.describe("a consumer group: assigning", group)
	ask(s, "the last member leaves", consumerBeat(group, "c", -1))
	s.describe("a consumer group: empty", group)
	ask(s, "an empty consumer group", &kmsg.DeleteGroupsRequest{Groups: []string{group}})
	ask(s, "no member id", consumerJoin(group, "", t))
}
