package differential_test

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var clusterScenarios = []scenario{
	{name: "cluster", play: describeCluster},
	{name: "create", play: createTopics},
	{name: "change", play: changeTopics},
	{name: "internal", play: internalTopics},
}

const (
	unknownTopicOrPartition = 3
	concurrentTransactions  = 51
	timeout                 = 30_000
)

// topic has both a name and an id. The version of a request decides which one is sent.
type topic struct {
	name string
	id   [16]byte
}

func (s *session) missing() topic { return topic{s.name("missing"), [16]byte{1, 2, 3}} }

func newTopic(name string, partitions int32, settings ...string) kmsg.CreateTopicsRequestTopic {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	return t
}

func creation(topics ...kmsg.CreateTopicsRequestTopic) *kmsg.CreateTopicsRequest {
	return &kmsg.CreateTopicsRequest{Topics: topics, TimeoutMillis: timeout}
}

func (s *session) create(suffix string, partitions int32, settings ...string) topic {
	if r := peek(s, creation(newTopic(s.name(suffix), partitions, settings...))); r.Topics[0].ErrorCode != 0 {
		panic(asJSON(r))
	}
	return s.awaitTopic(s.name(suffix), partitions)
}

func (s *session) awaitTopic(name string, partitions int32) topic {
	for n := range partitions {
		s.await(name+" has a leader", func() bool { return peek(s, listing(topic{name: name}, n, -1)).Topics[0].Partitions[0].ErrorCode == 0 })
	}
	return topic{name, peek(s, metadataOf(name)).Topics[0].TopicID}
}

func deletion(names ...string) *kmsg.DeleteTopicsRequest {
	req := &kmsg.DeleteTopicsRequest{TopicNames: names, TimeoutMillis: timeout}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &name})
	}
	return req
}

func metadataOf(names ...string) *kmsg.MetadataRequest {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return req
}

// awaitCoordinators has both coordinators create and load their topics.
func awaitCoordinators(s *session) {
	t := s.create("t", 1)
	s.await("the coordinators are loaded", func() bool {
		peek(s, coordinators(0, "g"))
		peek(s, coordinators(1, "x"))
		return peek(s, commitOf(s.name("g"), nobody, t, 0, 0)).Topics[0].Partitions[0].ErrorCode == 0 &&
			peek(s, initOf(s.name("x"), timeout)).ErrorCode == 0
	})
	s.joinShare(s.name("s"), "m", t, 1)
}

func coordinators(kind int8, keys ...string) *kmsg.FindCoordinatorRequest {
	return &kmsg.FindCoordinatorRequest{CoordinatorType: kind, CoordinatorKey: keys[0], CoordinatorKeys: keys}
}

func describeCluster(s *session) {
	ask(s, "plain", &kmsg.ApiVersionsRequest{ClientSoftwareName: "a-b.c", ClientSoftwareVersion: "1"})
	for _, kind := range []int8{1, 2, 0} {
		ask(s, map[int8]string{1: "brokers", 2: "controllers", 0: "unknown endpoints"}[kind],
			&kmsg.DescribeClusterRequest{EndpointType: kind, IncludeClusterAuthorizedOperations: s.coin(), IncludeFencedBrokers: s.coin()})
	}
	ask(s, "groups", coordinators(0, "", "größe", "g", "g"))
	ask(s, "transactions", coordinators(1, "x", ""))
	ask(s, "no keys", &kmsg.FindCoordinatorRequest{})

	t := s.create("t", 2)
	ask(s, "all topics", &kmsg.MetadataRequest{IncludeClusterAuthorizedOperations: s.coin(), IncludeTopicAuthorizedOperations: s.coin()})
	ask(s, "all topics or none", metadataOf())
	ask(s, "a topic twice", metadataOf(t.name, t.name))
	ask(s, "illegal names", metadataOf("", ".", "a b", strings.Repeat("n", 250)))
	fresh := metadataOf(s.name("fresh"))
	fresh.AllowAutoTopicCreation = true
	ask(s, "a topic that is created on request", fresh)
	s.awaitTopic(s.name("fresh"), 1)
	ask(s, "the created topic", metadataOf(s.name("fresh")))
	s.since(kmsg.Metadata, 4)
	unknown := metadataOf(s.missing().name, s.missing().name, t.name)
	unknown.IncludeTopicAuthorizedOperations = s.coin()
	ask(s, "an unknown topic twice", unknown)
	s.since(kmsg.Metadata, 12)
	ask(s, "ids", &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{TopicID: t.id}, {TopicID: s.missing().id}, {TopicID: s.missing().id}}})

	peek(s, produceTo(t, 1, s.batch(plain, 3)))
	ask(s, "all partitions", &kmsg.DescribeLogDirsRequest{})
	ask(s, "no partitions", &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{}})
	ask(s, "some partitions", &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{
		{Topic: t.name, Partitions: []int32{1, 1, 7, -1}}, {Topic: s.missing().name, Partitions: []int32{0}},
	}})
}

func createTopics(s *session) {
	try := func(label string, topics ...kmsg.CreateTopicsRequestTopic) {
		req := creation(topics...)
		req.ValidateOnly = s.IntN(4) > 0
		ask(s, label, req)
	}
	with := func(suffix string, partitions int32, factor int16, replicas ...[]int32) kmsg.CreateTopicsRequestTopic {
		t := kmsg.CreateTopicsRequestTopic{Topic: s.name(suffix), NumPartitions: partitions, ReplicationFactor: factor}
		for _, r := range replicas { // the partition, then its replicas
			t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: r[0], Replicas: r[1:]})
		}
		return t
	}
	t := s.create("a.b", 1)
	try("no topics")
	try("defaults", with("defaults", -1, -1))
	try("an existing topic", newTopic(t.name, 1))
	try("an existing topic with bad values", with("a.b", 0, 3))
	try("a colliding name", newTopic(s.name("a_b"), 1))
	try("a topic twice", newTopic(s.name("twice"), 1), newTopic(s.name("twice"), 2))
	try("illegal names", newTopic("", 1), newTopic("..", 1), newTopic("ö", 1), newTopic(strings.Repeat("n", 250), 1))
	try("an illegal name with bad values", newTopic("a b", 0))
	try("the longest name", newTopic(s.name(strings.Repeat("n", 249-len(s.prefix))), 1))
	try("bad counts", with("p0", 0, 1), with("p-2", -2, 1), with("r0", 1, 0), with("r-2", 1, -2), with("r2", 1, 2), with("both", 0, 0))
	try("too many partitions", with("many", 100_000, 1))
	try("an assignment", with("assigned", -1, -1, []int32{1, 1}, []int32{0, 1}))
	try("bad assignments",
		with("counted", 1, -1, []int32{0, 1}), with("factored", -1, 1, []int32{0, 1}), with("gap", -1, -1, []int32{1, 1}),
		with("repeated", -1, -1, []int32{0, 1}, []int32{0, 1}), with("empty", -1, -1, []int32{0}),
		with("foreign", -1, -1, []int32{0, 2}), with("doubled", -1, -1, []int32{0, 1, 1}))
	try("settings", newTopic(s.name("set"), 1, "retention.ms=-1", "cleanup.policy=compact,delete", "segment.bytes=2000000"))
	null := newTopic(s.name("null"), 1)
	null.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "retention.ms"}}
	try("bad settings", null, newTopic(s.name("key"), 1, "nope=1"), newTopic(s.name("value"), 1, "retention.ms=soon"))
}

func extension(name string, count int32, assignment ...[]int32) kmsg.CreatePartitionsRequestTopic {
	t := kmsg.CreatePartitionsRequestTopic{Topic: name, Count: count}
	for _, replicas := range assignment {
		t.Assignment = append(t.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: replicas})
	}
	return t
}

func changeTopics(s *session) {
	a, b, c := s.create("a", 2), s.create("b", 1), s.create("c", 1)
	extend := func(label string, dryRun bool, topics ...kmsg.CreatePartitionsRequestTopic) {
		ask(s, label, &kmsg.CreatePartitionsRequest{Topics: topics, TimeoutMillis: timeout, ValidateOnly: dryRun})
	}
	extend("bad counts", s.coin(), extension(a.name, oneOf[int32](s, 2, 1, 0, -1)))
	extend("unknown topics", s.coin(), extension(s.missing().name, 2), extension("", 2))
	extend("a topic twice", true, extension(a.name, 3), extension(a.name, 4))
	extend("bad assignments", s.coin(), extension(a.name, 4, []int32{1}), extension(b.name, 2, []int32{2}), extension(c.name, 2, []int32{}))
	extend("an empty assignment", true, kmsg.CreatePartitionsRequestTopic{Topic: a.name, Count: 3, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{}})
	extend("a dry run", true, extension(a.name, 5))
	extend("more partitions", false, extension(a.name, 3, []int32{1}))
	s.awaitTopic(a.name, 3)
	ask(s, "an extended topic", metadataOf(a.name))

	peek(s, commitOf(s.name("g"), nobody, b, 0, 7))
	ask(s, "no topics", deletion())
	ask(s, "unknown topics", deletion(s.missing().name, "", "a b"))
	ask(s, "a topic twice", deletion(a.name, a.name))
	ask(s, "a topic", deletion(b.name))
	s.settle()
	s.await("the offsets are deleted", func() bool { return len(peek(s, offsetsOf(s.name("g"))).Groups[0].Topics) == 0 })
	ask(s, "a deleted topic", produceTo(b, 0, s.batch(plain, 1)))
	ask(s, "a deleted topic", fetchFrom(b, 0, 0))
	ask(s, "a topic that was kept", listing(a, 0, -1))

	s.since(kmsg.DeleteTopics, 6)
	remove := func(label string, topics ...kmsg.DeleteTopicsRequestTopic) {
		ask(s, label, &kmsg.DeleteTopicsRequest{Topics: topics, TimeoutMillis: timeout})
	}
	type entry = kmsg.DeleteTopicsRequestTopic
	remove("neither name nor id", entry{})
	remove("both name and id", entry{Topic: &c.name, TopicID: c.id})
	remove("an unknown id", entry{TopicID: b.id})
	remove("an id twice", entry{TopicID: c.id}, entry{TopicID: c.id})
	remove("a topic by name and by id", entry{TopicID: c.id}, entry{Topic: &c.name})
	remove("an id", entry{TopicID: c.id})
}

func internalTopics(s *session) {
	offsets := s.awaitTopic("__consumer_offsets", 1)
	ask(s, "internal topics", metadataOf(offsets.name, "__transaction_state"))
	ask(s, "an internal topic", produceTo(offsets, 0, s.batch(plain, 1)))
	ask(s, "an internal topic", recordDeletion(offsets, 0, 0))
	create := creation(newTopic(offsets.name, 1), newTopic("__cluster_metadata", 1))
	create.ValidateOnly = true
	ask(s, "internal topics", create)
	ask(s, "an internal topic", &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{extension(offsets.name, 2)}, TimeoutMillis: timeout, ValidateOnly: true})
}
