package differential_test

import "github.com/twmb/franz-go/pkg/kmsg"

var shareScenarios = []scenario{
	{name: "sharemembers", play: shareMembers, few: true},
	{name: "sharesessions", play: shareSessions, few: true},
	{name: "sharerecords", play: shareRecords, few: true},
	{name: "shareoffsets", play: shareOffsets, few: true},
	{name: "shareletters", play: deadLetters, few: true},
}

const gap, accept, release, reject, renew = 0, 1, 2, 3, 4

func shareBeat(group, id string, epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatRequest {
	return &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: id, MemberEpoch: epoch, SubscribedTopicNames: topics}
}

// joinShare returns the member's epoch once it has all partitions, which Kafka gives in a later heartbeat.
func (s *session) joinShare(group, id string, t topic, partitions int) (epoch int32) {
	s.await("the member has an assignment", func() bool {
		r := peek(s, shareBeat(group, id, epoch, t.name))
		epoch = r.MemberEpoch
		return r.Assignment != nil && len(r.Assignment.TopicPartitions) > 0 && len(r.Assignment.TopicPartitions[0].Partitions) == partitions
	})
	return epoch
}

// sharer is a member with a share session, which reads partition 0 of a topic.
type sharer struct {
	*session
	group, id string
	t         topic
	epoch     int32
}

type ack = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

func acked(first, last int64, types ...int8) ack {
	return ack{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

// shareGroup creates a topic, and a group that reads it from its start. Kafka loads the state of a
// partition during the first fetches, so they are made here.
func (s *session) shareGroup(settings ...string) (t topic, group string) {
	t, group = s.create("t", 1), s.name("g")
	peek(s, change(groupConfig, group, kmsg.IncrementalAlterConfigOpSet, append(settings, "share.auto.offset.reset=earliest")...))
	s.settle()
	s.joinShare(group, "a", t, 1)
	peek(s, produceTo(t, 0, s.batch(plain, 1)))
	m := &sharer{s, group, "first", t, 0}
	s.await("the first record is acquired", func() bool {
		r := peek(s, m.fetch(1, false))
		return len(r.Topics) > 0 && len(r.Topics[0].Partitions[0].AcquiredRecords) > 0
	})
	m.epoch = -1
	peek(s, m.ack(acked(0, 0, accept)))
	return t, group
}

func (m *sharer) next() int32 {
	if m.epoch < 0 {
		return m.epoch
	}
	m.epoch++
	return m.epoch - 1
}

// fetch waits only if it expects records.
func (m *sharer) fetch(records int32, expected bool, acks ...ack) *kmsg.ShareFetchRequest {
	p := kmsg.ShareFetchRequestTopicPartition{}
	for _, a := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(a))
	}
	req := &kmsg.ShareFetchRequest{
		GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.next(), MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: records, BatchSize: records,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: m.t.id, Partitions: []kmsg.ShareFetchRequestTopicPartition{p}}},
	}
	if expected {
		req.MaxWaitMillis = 10_000
	}
	return req
}

func (m *sharer) ack(acks ...ack) *kmsg.ShareAcknowledgeRequest {
	return &kmsg.ShareAcknowledgeRequest{GroupID: &m.group, MemberID: &m.id, ShareSessionEpoch: m.next(), Topics: []kmsg.ShareAcknowledgeRequestTopic{
		{TopicID: m.t.id, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: acks}}},
	}}
}

func startsOf(group string, topics ...kmsg.DescribeShareGroupOffsetsRequestGroupTopic) *kmsg.DescribeShareGroupOffsetsRequest {
	return &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group, Topics: topics}}}
}

func startsIn(t topic, partitions ...int32) kmsg.DescribeShareGroupOffsetsRequestGroupTopic {
	return kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: t.name, Partitions: partitions}
}

func startChange(group string, t topic, n int32, offset int64) *kmsg.AlterShareGroupOffsetsRequest {
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
		{Topic: t.name, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: n, StartOffset: offset}}},
	}}
}

func startDeletion(group string, t topic) *kmsg.DeleteShareGroupOffsetsRequest {
	return &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: t.name}}}
}

func (s *session) describeShare(label string, groups ...string) {
	ask(s, label, &kmsg.ShareGroupDescribeRequest{GroupIDs: groups, IncludeAuthorizedOperations: s.coin()})
}

func shareMembers(s *session) {
	t, group, other := s.create("t", 2), s.name("g"), s.name("other")
	s.settle()
	ask(s, "no member id", shareBeat(other, "", 0, t.name))
	ask(s, "no group id", shareBeat("", "m", 0, t.name))
	ask(s, "no subscription", shareBeat(other, "m", 0, oneOf(s, nil, []string{})...))
	ask(s, "a bad epoch", shareBeat(other, "m", -2))
	ask(s, "an unknown group", shareBeat(other, "m", oneOf[int32](s, 1, -1)))
	rack := shareBeat(other, "m", 0, t.name)
	rack.RackID = new("")
	ask(s, "an empty rack", rack)
	s.describeShare("an unknown group", other)
	s.describeShare("no group id", "")
	peek(s, commitOf(other, nobody, t, 0, 0))
	ask(s, "a classic group", shareBeat(other, "m", 0, t.name))
	s.describeShare("a classic group", other)

	join := shareBeat(group, "a", 0, t.name)
	join.RackID = oneOf(s, nil, new("rack"))
	ask(s, "the first member", join)
	a := s.joinShare(group, "a", t, 2)
	ask(s, "nothing new", shareBeat(group, "a", a))
	ask(s, "the subscription again", shareBeat(group, "a", a, t.name))
	ask(s, "a later epoch", shareBeat(group, "a", a+1))
	ask(s, "an unknown member", shareBeat(group, "stranger", oneOf(s, a, -1)))
	s.describeShare("a share group", group)
	ask(s, "a topic that was not read", startsOf(group))
	s.describe("a share group", group)
	ask(s, "all: share groups", &kmsg.ListGroupsRequest{TypesFilter: []string{"share"}})
	ask(s, "a share group", commitOf(group, nobody, t, 0, 1))
	ask(s, "a share group", consumerJoin(group, "c", t))
	ask(s, "a share group", &kmsg.DeleteGroupsRequest{Groups: []string{group}})

	ask(s, "the second member", shareBeat(group, "b", 0, t.name))
	ask(s, "a member leaves", shareBeat(group, "b", -1))
	ask(s, "a member leaves", shareBeat(group, "a", -1))
	s.describeShare("an empty share group", group)
	ask(s, "an empty share group", &kmsg.DeleteGroupsRequest{Groups: []string{group}})
	s.describeShare("a deleted share group", group)
}

func shareSessions(s *session) {
	t, group := s.shareGroup("share.record.lock.duration.ms=60000") // no lock expires within the test's patience
	m := &sharer{s, group, "a", t, 1}
	ask(s, "no session", m.fetch(1, false))
	ask(s, "no session", m.ack(acked(1, 1, accept)))
	m.epoch = -1
	ask(s, "closing no session", m.fetch(1, false))
	ask(s, "closing no session", m.ack())
	m.epoch = 0
	ask(s, "an acknowledgement opens a session", m.ack(acked(1, 1, accept)))
	m.epoch = 0
	ask(s, "a first fetch with acknowledgements", m.fetch(1, false, acked(1, 1, accept)))
	for label, edit := range []func(*kmsg.ShareFetchRequest){
		func(r *kmsg.ShareFetchRequest) { r.MemberID = new("") },
		func(r *kmsg.ShareFetchRequest) { r.MemberID = new("a member id of more than thirty-six letters") },
		func(r *kmsg.ShareFetchRequest) { r.GroupID = nil },
	} {
		m.epoch = 0
		req := m.fetch(1, false)
		edit(req)
		ask(s, []string{"no member id", "a long member id", "no group id"}[label], req)
	}

	m.epoch = 0
	ask(s, "a new session", m.fetch(1, false))
	ask(s, "nothing new", m.fetch(1, false))
	m.epoch += 5
	ask(s, "a wrong epoch", m.fetch(1, false))
	ask(s, "a wrong epoch", m.ack(acked(1, 1, accept)))
	m.epoch -= 7
	peek(s, produceTo(t, 0, s.batch(plain, 2)))
	incremental := m.fetch(5, true)
	incremental.Topics = nil
	ask(s, "the session has the partition", incremental)
	peek(s, produceTo(t, 0, s.batch(plain, 2)))
	forgetting := m.fetch(5, false)
	forgetting.Topics, forgetting.ForgottenTopicsData = nil, []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: t.id, Partitions: []int32{0}}}
	ask(s, "a forgotten partition", forgetting)
	peek(s, m.fetch(0, false)) // Kafka releases only the records in the partitions of the session
	m.epoch = -1
	ask(s, "closing a session", m.fetch(5, false, acked(1, 1, accept)))

	b := &sharer{s, group, "b", t, 0}
	s.awaitRecords(b, 2, "the records of a closed session")
	for i, missing := range []topic{s.missing(), t} {
		label := []string{"an unknown topic", "an unknown partition"}[i]
		odd := &sharer{s, group, "c", missing, 0}
		fetch, acknowledge := odd.fetch(1, false), odd.ack(acked(0, 0, accept))
		fetch.Topics[0].Partitions[0].Partition, acknowledge.Topics[0].Partitions[0].Partition = 7, 7
		ask(s, label, fetch)
		ask(s, label, acknowledge)
	}
}

// awaitRecords compares the first fetch that gets an offset. Kafka releases the records of a session after
// its answer, so an earlier fetch may get other records.
func (s *session) awaitRecords(m *sharer, offset int64, label string) {
	s.await(label, func() bool {
		req := m.fetch(1, false)
		resp := peek(s, req)
		for _, t := range resp.Topics {
			if got := t.Partitions[0].AcquiredRecords; len(got) > 0 && got[0].FirstOffset == offset {
				s.exchanges = append(s.exchanges, exchange{label, req, resp})
				return true
			}
		}
		return false
	})
}

func shareRecords(s *session) {
	t, group := s.shareGroup()
	for _, n := range []int{4, 4, 8} { // offsets 1 to 4, 5 to 8, and 9 to 16
		peek(s, produceTo(t, 0, s.batch(plain, n)))
	}
	a, b := &sharer{s, group, "a", t, 0}, &sharer{s, group, "b", t, 0}
	progress := func(label string) { ask(s, label, startsOf(group)) }
	ask(s, "a whole batch", a.fetch(2, true))
	ask(s, "the next batch", b.fetch(4, true))
	ask(s, "another member's record", b.ack(acked(1, 1, accept)))
	ask(s, "partly another member's records", a.ack(acked(4, 5, accept)))
	ask(s, "records that were not delivered", b.ack(acked(8, 9, accept)))
	ask(s, "a finished record", a.ack(acked(0, 0, accept)))
	ask(s, "a bad acknowledgement", a.ack(oneOf(s,
		[]ack{acked(2, 1, accept)}, []ack{acked(1, 1)}, []ack{acked(1, 3, accept, accept)}, []ack{acked(1, 1, 9)}, []ack{acked(1, 1, -1)},
		[]ack{acked(3, 3, accept), acked(1, 1, accept)},
	)...))
	ask(s, "a renewal without its flag", a.ack(acked(1, 1, renew)))
	if s.version(kmsg.ShareAcknowledge) >= 2 {
		renewal := a.ack(acked(1, 2, renew))
		renewal.IsRenewAck = true
		ask(s, "a renewal", renewal)
		fetch := a.fetch(0, false, acked(1, 2, renew))
		fetch.IsRenewAck, fetch.MinBytes, fetch.MaxBytes = true, 0, 0
		ask(s, "a renewal", fetch)
	}
	ask(s, "one of each type", a.ack(acked(1, 4, accept, release, reject, gap)))
	ask(s, "twice", a.ack(acked(3, 3, accept)))
	progress("a released record")
	ask(s, "a released record", a.fetch(1, true))
	ask(s, "all are accepted", b.ack(acked(5, 8, accept)))
	progress("finished records after an unfinished one")
	for range 3 {
		ask(s, "released again", a.ack(acked(2, 2, release)))
		ask(s, "released again", a.fetch(1, true))
	}
	ask(s, "the delivery limit", a.ack(acked(2, 2, release)))
	progress("the delivery limit")

	last := int64(16)
	fetch := a.fetch(3, true)
	if s.version(kmsg.ShareFetch) >= 2 {
		fetch.ShareAcquireMode, last = 1, 11
	}
	ask(s, "a limit of records", fetch)
	ask(s, "an acknowledgement in a fetch", a.fetch(0, false, acked(9, last, accept)))
	progress("at the end")
}

func shareOffsets(s *session) {
	t, unread, group, classic := s.create("t", 2), s.create("unread", 1), s.name("g"), s.name("classic")
	s.settle()
	peek(s, produceTo(t, 0, s.batch(plain, 5)))
	peek(s, commitOf(classic, nobody, t, 0, 0))
	ask(s, "an unknown group", startsOf(group))
	ask(s, "an unknown group", startsOf(group, startsIn(t, 0)))
	ask(s, "an unknown group", startDeletion(group, t))
	ask(s, "no group id", startChange("", t, 0, 1))
	ask(s, "no group id", startDeletion("", t))
	ask(s, "a classic group", startsOf(classic, startsIn(t, 0)))
	ask(s, "a classic group", startChange(classic, t, 0, 1))
	ask(s, "a classic group", startDeletion(classic, t))

	ask(s, "a new group", startChange(group, t, 0, s.Int64N(6)))
	ask(s, "an unknown topic", startChange(group, s.missing(), 0, 1))
	ask(s, "an unknown partition", startChange(group, t, 2, 1))
	ask(s, "one partition", startsOf(group))
	ask(s, "named partitions", startsOf(group, startsIn(t, 0, 1), startsIn(unread, 0)))
	ask(s, "an unknown topic", startsOf(group, startsIn(s.missing(), 0)))
	s.describeShare("a group without members", group)

	s.joinShare(group, "a", t, 2)
	ask(s, "another partition of the topic", startsOf(group))
	ask(s, "a group with members", startChange(group, t, 0, 1))
	ask(s, "a group with members", startDeletion(group, t))
	peek(s, shareBeat(group, "a", -1))
	ask(s, "back to the start", startChange(group, t, 0, 0))
	ask(s, "back to the start", startsOf(group, startsIn(t, 0)))
	ask(s, "a topic without a state", startDeletion(group, oneOf(s, unread, s.missing())))
	ask(s, "a topic", startDeletion(group, t))
	ask(s, "a deleted state", startsOf(group))

	const reset = "share.auto.offset.reset="
	set := func(label string, setting string) {
		ask(s, label, change(groupConfig, group, kmsg.IncrementalAlterConfigOpSet, setting))
	}
	set("a share setting", oneOf(s, reset+"by_duration:P1DT2H3.5S", reset+"earliest", "share.isolation.level=read_committed",
		"share.record.lock.duration.ms=20000", "share.delivery.count.limit=3", "share.partition.max.record.locks=500", "share.renew.acknowledge.enable=false"))
	set("a bad share setting", oneOf(s, reset+"none", reset+"by_duration:", reset+"by_duration:P1M", reset+"by_duration:-PT1H", "share.isolation.level=x",
		"share.delivery.count.limit=1", "share.partition.max.record.locks=99", "share.record.lock.duration.ms=999", "errors.deadletterqueue.topic.name=__x"))
	s.settle()
	ask(s, "share settings", configsOf(groupConfig, group, "share.auto.offset.reset", "share.isolation.level", "share.record.lock.duration.ms",
		"share.delivery.count.limit", "share.partition.max.record.locks", "share.renew.acknowledge.enable", "share.session.timeout.ms",
		"share.heartbeat.interval.ms", "errors.deadletterqueue.topic.name", "errors.deadletterqueue.copy.record.enable"))
}

func deadLetters(s *session) {
	name := "dlq." + s.name("letters")
	peek(s, creation(newTopic(name, 1, "errors.deadletterqueue.group.enable=true")))
	letters := s.awaitTopic(name, 1)
	t, group := s.shareGroup("errors.deadletterqueue.topic.name="+name, "share.delivery.count.limit=2",
		"errors.deadletterqueue.copy.record.enable="+oneOf(s, "true", "false"))
	peek(s, produceTo(t, 0, s.batch(plain, 2)))
	m := &sharer{s, group, "a", t, 0}
	awaitLetters := func(n int64) {
		s.await("the dead letter is written", func() bool { return peek(s, listing(letters, 0, -1)).Topics[0].Partitions[0].Offset == n })
	}
	ask(s, "dead letters", m.fetch(2, true))
	ask(s, "dead letters", m.ack(acked(1, 2, reject, release)))
	awaitLetters(1)
	ask(s, "dead letters", m.fetch(2, true))
	ask(s, "dead letters", m.ack(acked(2, 2, release)))
	awaitLetters(2)
	ask(s, "dead letters", fetchFrom(letters, 0, 0))
}
