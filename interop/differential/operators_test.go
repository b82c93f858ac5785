package differential_test

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// operatorScenarios have the requests of the tools for clusters.
var operatorScenarios = []scenario{
	{name: "pages", play: pages},
	{name: "placement", play: placement},
	{name: "features", play: features},
	{name: "tokens", play: tokens},
	{name: "groupconfigs", play: groupConfigs},
	{name: "brokerconfigs", play: brokerConfigs, alone: true},
}

type cursor = kmsg.DescribeTopicPartitionsRequestCursor

func pageOf(limit int32, from *cursor, names ...string) *kmsg.DescribeTopicPartitionsRequest {
	req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: limit, Cursor: from}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	return req
}

func pages(s *session) {
	a, b, z := s.create("a", 3), s.create("b", 2), s.create("z", 1)
	names := []string{z.name, a.name, s.missing().name, b.name, a.name}
	for limit, from := oneOf[int32](s, -1, 0, 1, 2, 3, 5, 6, 2000), (*cursor)(nil); ; {
		next := ask(s, "a page", pageOf(limit, from, names...)).NextCursor
		if next == nil {
			break
		}
		from = &cursor{Topic: next.Topic, Partition: next.Partition}
	}
	ask(s, "all topics", pageOf(2000, &cursor{Topic: a.name, Partition: 1}))
	s.awaitTopic("__consumer_offsets", 1) // learns its id
	ask(s, "odd names", pageOf(10, nil, "a b", "__consumer_offsets", "__remote_log_metadata"))
	ask(s, "an empty name", pageOf(10, nil, ""))
	ask(s, "a cursor after the last partition", pageOf(1, &cursor{Topic: a.name, Partition: oneOf[int32](s, 3, 9)}, names...))
	ask(s, "a negative cursor", pageOf(1, &cursor{Topic: a.name, Partition: -1}, names...))
	ask(s, "a cursor in another topic", pageOf(1, &cursor{Topic: b.name}, a.name, z.name))
}

func election(kind int8, t topic, partitions ...int32) *kmsg.ElectLeadersRequest {
	return &kmsg.ElectLeadersRequest{ElectionType: kind, TimeoutMillis: timeout, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: t.name, Partitions: partitions}}}
}

func (s *session) reassignment(t topic, n int32, replicas []int32) *kmsg.AlterPartitionAssignmentsRequest {
	return &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: timeout, AllowReplicationFactorChange: s.coin(), Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
		{Topic: t.name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: n, Replicas: replicas}}},
	}}
}

func reassignmentsOf(t topic, partitions ...int32) *kmsg.ListPartitionReassignmentsRequest {
	return &kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: timeout, Topics: []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: t.name, Partitions: partitions}}}
}

func move(dir string, t topic, partitions ...int32) *kmsg.AlterReplicaLogDirsRequest {
	return &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{
		{Dir: dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: t.name, Partitions: partitions}}},
	}}
}

func quorumOf(name string, n int32) *kmsg.DescribeQuorumRequest {
	return &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{{Topic: name, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{Partition: n}}}}}
}

func placement(s *session) {
	t, kind := s.create("t", 2), int8(s.IntN(2))
	ask(s, "partitions", election(kind, t, 0, 1, 2, -1))
	ask(s, "an unknown topic", election(kind, s.missing(), 0))
	ask(s, "an unknown type", election(2, t, 0))
	ask(s, "no topics", &kmsg.ElectLeadersRequest{ElectionType: int8(s.IntN(3)), TimeoutMillis: timeout, Topics: []kmsg.ElectLeadersRequestTopic{}})
	ask(s, "all partitions", &kmsg.ElectLeadersRequest{ElectionType: kind, TimeoutMillis: timeout})

	ask(s, "the same broker", s.reassignment(t, 1, []int32{1}))
	ask(s, "a cancellation", s.reassignment(t, 0, nil))
	for _, replicas := range [][]int32{{}, {2}, {1, 1}, {1, 2}, {-1}} {
		ask(s, "other replicas", s.reassignment(t, 0, replicas))
	}
	ask(s, "an unknown partition", s.reassignment(oneOf(s, t, s.missing()), 2, oneOf(s, nil, []int32{1})))
	ask(s, "no topics", &kmsg.AlterPartitionAssignmentsRequest{TimeoutMillis: timeout, AllowReplicationFactorChange: s.coin()})
	ask(s, "partitions", reassignmentsOf(oneOf(s, t, s.missing()), 0, 7))
	ask(s, "all partitions", &kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: timeout})

	ask(s, "the same directory", move(s.dir, t, 0, 1, 7))
	ask(s, "an unknown topic", move(s.dir, s.missing(), 0))
	ask(s, "another directory", move(oneOf(s, s.dir+"-other", "", "any"), t, 0, 7))
	ask(s, "after the moves", metadataOf(t.name))

	ask(s, "the metadata log", quorumOf("__cluster_metadata", 0))
	ask(s, "another partition", quorumOf(oneOf(s, "__cluster_metadata", t.name), 1))
	ask(s, "no topics", &kmsg.DescribeQuorumRequest{})
}

const upgrade, downgrade = 1, 2

// featureUpdate only validates, but version 0 cannot do that.
func featureUpdate(name string, level int16, kind int8) *kmsg.UpdateFeaturesRequest {
	return &kmsg.UpdateFeaturesRequest{TimeoutMillis: timeout, ValidateOnly: true, FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
		{Feature: name, MaxVersionLevel: level, UpgradeType: kind, AllowDowngrade: kind != upgrade},
	}}
}

// features changes no level, because all scenarios share the brokers.
func features(s *session) {
	const groups, transactions = "group.version", "transaction.version"
	ask(s, "no features", &kmsg.UpdateFeaturesRequest{TimeoutMillis: timeout})
	ask(s, "the present level", featureUpdate(groups, 1, upgrade))
	ask(s, "a level that does not exist", featureUpdate(oneOf(s, groups, transactions, "metadata.version"), oneOf[int16](s, -1, 999), upgrade))
	ask(s, "an unknown feature", featureUpdate("nope", int16(s.IntN(2)), upgrade))
	ask(s, "a lower level as an upgrade", featureUpdate(oneOf(s, groups, transactions), 0, upgrade))
	ask(s, "a feature that is off", featureUpdate("eligible.leader.replicas.version", 0, upgrade))
	ask(s, "an old metadata version", featureUpdate("metadata.version", 7, downgrade))
	mixed := featureUpdate(groups, 1, upgrade)
	mixed.FeatureUpdates = append(mixed.FeatureUpdates, featureUpdate(transactions, 3, upgrade).FeatureUpdates...)
	ask(s, "a good and a bad level", mixed)
	s.since(kmsg.UpdateFeatures, 1)
	ask(s, "a downgrade", featureUpdate(oneOf(s, groups, transactions), 0, oneOf[int8](s, 2, 3)))
	ask(s, "an unknown type", featureUpdate(groups, 1, oneOf[int8](s, 0, 4)))
}

func tokens(s *session) {
	for _, label := range []string{"without a login", "after a login"} {
		create := &kmsg.CreateDelegationTokenRequest{MaxLifetimeMillis: -1}
		if s.coin() {
			create.OwnerPrincipalType, create.OwnerPrincipalName = new("User"), new(plainUser)
		}
		ask(s, label, create)
		ask(s, label, &kmsg.RenewDelegationTokenRequest{HMAC: []byte("x")})
		ask(s, label, &kmsg.ExpireDelegationTokenRequest{HMAC: []byte("x")})
		ask(s, label, &kmsg.DescribeDelegationTokenRequest{})
		s.logIn()
	}
}

// logIn continues as the user without rights.
func (s *session) logIn() {
	s.conn = s.dial(s.saslAddr)
	s.conn.roundTrip(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	s.conn.roundTrip(plainLogin(plainUser, password))
}

func resourcesOf(kinds ...kmsg.ConfigResourceType) *kmsg.ListConfigResourcesRequest {
	req := &kmsg.ListConfigResourcesRequest{}
	for _, kind := range kinds {
		req.ResourceTypes = append(req.ResourceTypes, int8(kind))
	}
	return req
}

func groupConfigs(s *session) {
	const session, heartbeat, set = "consumer.session.timeout.ms", "consumer.heartbeat.interval.ms", kmsg.IncrementalAlterConfigOpSet
	t, group := s.create("t", 1), s.name("g")
	describe := func(label string) {
		s.settle()
		req := configsOf(groupConfig, group, session, heartbeat)
		req.IncludeSynonyms = s.coin()
		ask(s, label, req)
		ask(s, "all: "+label, resourcesOf(groupConfig, topicConfig))
	}
	describe("a group without settings")
	ask(s, "a group", change(groupConfig, group, set, session+"=50000", heartbeat+"=6000"))
	describe("a group with settings")
	ask(s, "a group with settings", consumerJoin(group, "m", t))
	ask(s, "a bad setting of a group", change(groupConfig, group, set, oneOf(s, "nope=1", session+"=soon", session+"=0", heartbeat+"=50000", session)))
	ask(s, "no list", change(groupConfig, group, kmsg.IncrementalAlterConfigOpAppend, session+"=1"))
	ask(s, "a group without a name", change(groupConfig, "", set, session+"=50000"))
	ask(s, "a group without a name", configsOf(groupConfig, ""))
	ask(s, "a group", replacement(groupConfig, group, session+"=55000"))
	describe("after a replacement")
	ask(s, "a group", change(groupConfig, group, kmsg.IncrementalAlterConfigOpDelete, session, "nope"))
	describe("after a removal")
	short := change(groupConfig, group, set, heartbeat+"=100")
	short.ValidateOnly = true
	ask(s, "a short interval", short)

	ask(s, "the broker", resourcesOf(brokerConfig, kmsg.ConfigResourceTypeClientMetrics, brokerConfig))
	ask(s, "an unknown type", resourcesOf(topicConfig, oneOf[kmsg.ConfigResourceType](s, 0, 3)))
	ask(s, "loggers", resourcesOf(kmsg.ConfigResourceTypeBrokerLogger))
}

// brokerConfigs changes only settings that no other scenario shows.
func brokerConfigs(s *session) {
	const key, rate, set, remove = "log.roll.jitter.ms", "leader.replication.throttled.rate", kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete
	t := s.create("t", 1)
	describe := func(label string) {
		s.settle()
		for _, req := range []*kmsg.DescribeConfigsRequest{
			configsOf(brokerConfig, "", key, rate), configsOf(brokerConfig, "1", key, "log.roll.jitter.hours", rate), configsOf(topicConfig, t.name, jitter),
		} {
			req.IncludeSynonyms = s.coin()
			ask(s, label, req)
		}
	}
	ask(s, "a throttle", change(brokerConfig, "1", set, rate+"=1000"))
	for range 2 {
		name := oneOf(s, "", "1")
		switch s.IntN(4) {
		case 0:
			ask(s, "the broker", change(brokerConfig, name, remove, key, "nope"))
		case 1:
			ask(s, "the broker", replacement(brokerConfig, name, key+"=7"))
		default:
			ask(s, "the broker", change(brokerConfig, name, set, oneOf(s, key+"=5", key+"=6")))
		}
		describe("the broker's defaults")
	}

	try := func(label, name string, op kmsg.IncrementalAlterConfigOp, setting string) {
		req := change(brokerConfig, name, op, setting)
		req.ValidateOnly = true
		ask(s, label, req)
	}
	name := oneOf(s, "", "1")
	try("a bad setting of the broker", name, set, oneOf(s, key+"=soon", "log.retention.ms=0", "log.cleanup.policy=x", "message.max.bytes=-1", key))
	try("a setting that needs a restart", name, set, oneOf(s, "log.retention.hours=1", "node.id=2", "auto.create.topics.enable=false"))
	try("another broker", oneOf(s, "2", "x"), set, key+"=5")
	try("a list", name, kmsg.IncrementalAlterConfigOpAppend, "log.cleanup.policy=compact")
	try("no list", name, kmsg.IncrementalAlterConfigOpAppend, key+"=5")
	try("a limit", name, set, "max.connections=5000")
	try("a setting that only Kafka can change", name, set, "log.cleaner.backoff.ms=5000")
	try("an unknown setting of the broker", name, set, "nope=1")
	for _, name := range []string{"", "1"} {
		ask(s, "the broker", change(brokerConfig, name, remove, key, rate))
	}
	describe("after a removal")
}
