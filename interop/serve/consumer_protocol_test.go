package serve_test

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/interop"
)

// quickHeartbeats shortens the rebalances of KIP-848.
const quickHeartbeats = "--set=group.consumer.heartbeat.interval.ms=200"

// TestRollingUpgrade moves a Java application to the consumer protocol and back, a member
// at a time. It must read every record once.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	s := interop.StartServer(t, "", quickHeartbeats)
	c, n := at(t, s.Addr), 0
	c.create("orders", 4)
	start := func(library string) *interop.Process {
		return interop.StartJava(t, "GroupClient", library, s.Addr, "orders")
	}
	works := func(p *interop.Process, groupType string, shares ...int) {
		p.Await(fmt.Sprint("a ", groupType, " group has shares of ", shares), func() bool {
			list := ask[*kmsg.ListGroupsResponse](c, &kmsg.ListGroupsRequest{TypesFilter: []string{groupType}})
			return len(list.Groups) == 1 && slices.Equal(c.shares("orders"), shares)
		})
		c.produce("orders", 4, numbers(n, n+40)...)
		n += 40
		p.Await("the records are committed", func() bool { return c.committed("orders") == n })
	}
	old := start("java")
	works(old, "classic", 4)
	upgraded := start("java-848")
	works(upgraded, "consumer", 2, 2)

	before := c.consumerGroup("orders")
	s.Kill()
	s.Start()
	works(upgraded, "consumer", 2, 2)
	require.Equal(t, before, c.consumerGroup("orders"), "a restart causes no rebalance")
	members := interop.RunJava(t, "", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
		"--bootstrap-server", s.Addr, "--describe", "--group", "orders", "--members", "--verbose").Stdout
	require.Regexp(t, `orders:0,1 +\d+ +orders:0,1 +false`, members)
	require.Regexp(t, `orders:2,3 +\d+ +orders:2,3 +true`, members)

	old.Stop()
	works(upgraded, "consumer", 4)
	back := start("java")
	works(back, "consumer", 2, 2)
	upgraded.Stop()
	works(back, "classic", 4)
	back.Stop()
	require.ElementsMatch(t, numbers(0, n), slices.Concat(printed(old), printed(upgraded), printed(back)))
	s.Stop()
}

// TestConsumerGroupsAreHandedOver stops a broker and the server in the middle of a
// rebalance. Each must describe the other's group exactly, and finish the rebalance.
func TestConsumerGroupsAreHandedOver(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	broker := interop.StartKafka(t, interop.BrokerOptions{Dir: home, Config: map[string]string{
		"offsets.topic.num.partitions": "1", "group.consumer.session.timeout.ms": "600000", "group.consumer.max.session.timeout.ms": "600000",
	}})
	c := at(t, broker.Addr)
	c.create("orders", 6)
	c.produce("orders", 6, numbers(0, 6)...)
	theirs := beginRebalance(c, "theirs")
	broker.Stop()

	s := interop.StartServer(t, broker.LogDir)
	c = at(t, s.Addr)
	theirs.finish(c)
	for _, m := range []*kmsg.ConsumerGroupHeartbeatRequest{theirs.giver, theirs.taker} {
		m.MemberEpoch = -1
		c.beat(m)
	}
	ours := beginRebalance(c, "ours")
	s.Stop()

	before := len(readFile(t, filepath.Join(home, "kafka.out")))
	broker.Start()
	c = at(t, broker.Addr)
	ours.finish(c)
	downgraded := ask[*kmsg.DescribeGroupsResponse](c, &kmsg.DescribeGroupsRequest{Groups: []string{"theirs"}}).Groups[0]
	require.Equal(t, "range", downgraded.Protocol)
	require.Len(t, downgraded.Members, 1)
	assertNoComplaint(t, readFile(t, filepath.Join(home, "kafka.out"))[before:])
}

// rebalance is a group in which giver must give up partitions for which taker waits. A
// classic member has founded the group, and reads another topic.
type rebalance struct {
	giver, taker *kmsg.ConsumerGroupHeartbeatRequest
	described    kmsg.ConsumerGroupDescribeResponseGroup
}

func beginRebalance(c cluster, group string) (r rebalance) {
	const patience = 600_000
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"other"}}
	joined := ask[*kmsg.JoinGroupResponse](c, &kmsg.JoinGroupRequest{
		Group: group, InstanceID: kmsg.StringPtr("old"), SessionTimeoutMillis: patience, RebalanceTimeoutMillis: patience,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	})
	require.Zero(c.t, joined.ErrorCode)
	require.Zero(c.t, ask[*kmsg.SyncGroupResponse](c, &kmsg.SyncGroupRequest{
		Group: group, MemberID: joined.MemberID, Generation: joined.Generation, ProtocolType: joined.ProtocolType, Protocol: joined.Protocol,
	}).ErrorCode)
	member := func(id string) *kmsg.ConsumerGroupHeartbeatRequest {
		return &kmsg.ConsumerGroupHeartbeatRequest{Group: group, MemberID: id, RebalanceTimeoutMillis: patience, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
	}
	r.giver, r.taker = member("giver"), member("taker")
	r.giver.SubscribedTopicRegex, r.giver.RackID = kmsg.StringPtr("ord.*"), kmsg.StringPtr("größe")
	r.taker.SubscribedTopicNames, r.taker.InstanceID = []string{"orders"}, kmsg.StringPtr("pod")
	interop.Await(c.t, "the giver has all", func() bool { return c.beat(r.giver) == 6 })
	require.Zero(c.t, c.beat(r.taker))
	interop.Await(c.t, "the giver is told to revoke", func() bool { return c.beat(r.giver) == 3 })
	r.described = c.consumerGroup(group)
	require.Equal(c.t, "Reconciling", r.described.State)
	require.Len(c.t, r.described.Members, 3)
	return r
}

func (r rebalance) finish(c cluster) {
	require.Equal(c.t, r.described, c.consumerGroup(r.described.Group))
	require.Zero(c.t, c.beat(r.taker), "the giver has not revoked yet")
	interop.Await(c.t, "both have their half", func() bool { return c.beat(r.giver) == 3 && c.beat(r.taker) == 3 })
}

// beat sends a heartbeat, prepares the next one, and counts the member's partitions.
func (c cluster) beat(m *kmsg.ConsumerGroupHeartbeatRequest) (partitions int) {
	var resp *kmsg.ConsumerGroupHeartbeatResponse
	interop.Await(c.t, "the coordinator answers", func() bool {
		resp = ask[*kmsg.ConsumerGroupHeartbeatResponse](c, m)
		return !kerr.IsRetriable(kerr.ErrorForCode(resp.ErrorCode))
	})
	require.NoError(c.t, kerr.ErrorForCode(resp.ErrorCode))
	if m.MemberEpoch, m.Topics = resp.MemberEpoch, m.Topics[:0]; m.MemberEpoch < 0 {
		return 0
	}
	for _, t := range resp.Assignment.Topics {
		m.Topics = append(m.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic(t))
		partitions += len(t.Partitions)
	}
	return partitions
}

// consumerGroup describes a group in a fixed order.
func (c cluster) consumerGroup(group string) kmsg.ConsumerGroupDescribeResponseGroup {
	g := ask[*kmsg.ConsumerGroupDescribeResponse](c, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}).Groups[0]
	require.NoError(c.t, kerr.ErrorForCode(g.ErrorCode))
	slices.SortFunc(g.Members, func(a, b kmsg.ConsumerGroupDescribeResponseGroupMember) int {
		return cmp.Compare(a.MemberID, b.MemberID)
	})
	for _, m := range g.Members {
		for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
			slices.Sort(t.Partitions)
		}
	}
	return g
}

func ask[Resp kmsg.Response](c cluster, req kmsg.Request) Resp {
	c.t.Helper()
	resp, err := c.client.Request(limited(c.t), req)
	require.NoError(c.t, err)
	return resp.(Resp)
}
