package server_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func joinRequest(version int16, instance *string) *kmsg.JoinGroupRequest {
	return &kmsg.JoinGroupRequest{
		Version: version, Group: "g", InstanceID: instance, SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		ProtocolType: "connect", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: []byte("opaque")}},
	}
}

// named returns a join with the id that the server demands.
func (c *client) named() *kmsg.JoinGroupRequest {
	req := joinRequest(9, nil)
	resp := ask(c, req)
	is(c.t, 79, resp.ErrorCode)
	req.MemberID = resp.MemberID
	return req
}

// syncRequest gives the member itself everything, if it is the leader.
func syncRequest(joined *kmsg.JoinGroupResponse) *kmsg.SyncGroupRequest {
	return &kmsg.SyncGroupRequest{
		Version: 5, Group: "g", MemberID: joined.MemberID, Generation: joined.Generation,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: []byte("all")}},
	}
}

func (c *client) group() kmsg.DescribeGroupsResponseGroup {
	return ask(c, &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{"g"}}).Groups[0]
}

func (c *client) heartbeat(joined *kmsg.JoinGroupResponse, instance *string) int16 {
	return ask(c, &kmsg.HeartbeatRequest{Version: 4, Group: "g", MemberID: joined.MemberID, InstanceID: instance, Generation: joined.Generation}).ErrorCode
}

func TestRebalance(t *testing.T) {
	b, leader := start(t)
	is(t, "Dead", leader.group().State)
	join := leader.named()
	led := ask(leader, join)
	is(t, join.MemberID, led.LeaderID)

	second, third, gone := dial(t, b.Addr()), dial(t, b.Addr()), dial(t, b.Addr())
	for _, c := range []*client{second, third, gone} {
		c.send(c.named())
	}
	eventually(t, func() bool { return len(leader.group().Members) == 4 })
	gone.Close()
	eventually(t, func() bool { return len(leader.group().Members) == 3 })
	is(t, 27, leader.heartbeat(led, nil))
	led = ask(leader, join)
	is(t, 2, led.Generation) // one for the rebalance, not one for each join
	require.Len(t, led.Members, 3)

	follows := syncRequest(receive[*kmsg.JoinGroupResponse](second, join))
	second.send(follows)
	assigns := syncRequest(led)
	assigns.GroupAssignment[0].MemberID, assigns.Protocol = follows.MemberID, kmsg.StringPtr("other")
	is(t, 23, ask(leader, assigns).ErrorCode)
	assigns.Protocol = led.Protocol
	own := ask(leader, assigns)
	is(t, 0, own.ErrorCode)
	is(t, []byte{}, own.MemberAssignment)
	is(t, "all", string(receive[*kmsg.SyncGroupResponse](second, follows).MemberAssignment))
	is(t, 68, ask(leader, &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}).Groups[0].ErrorCode)

	b.Restart()
	is(t, 1, b.Server().Groups().Stats().Groups) // loaded before the first request
	leader = dial(t, b.Addr())
	is(t, 0, leader.heartbeat(led, nil))
	is(t, "opaque", string(leader.group().Members[0].ProtocolMetadata))
	require.Len(t, ask(leader, &kmsg.ListGroupsRequest{Version: 5, StatesFilter: []string{"STABLE"}}).Groups, 1)
	require.Empty(t, ask(leader, &kmsg.ListGroupsRequest{Version: 5, TypesFilter: []string{"consumer"}}).Groups)
	is(t, 0, ask(leader, &kmsg.LeaveGroupRequest{Group: "g", MemberID: led.MemberID}).ErrorCode)
	is(t, 25, ask(leader, join).ErrorCode)
}

func TestStaticLeaderComesBack(t *testing.T) {
	_, c := start(t)
	instance := kmsg.StringPtr("one")
	first := ask(c, joinRequest(5, instance))
	ask(c, syncRequest(first))

	old := ask(c, joinRequest(5, instance))
	require.NotEqual(t, old.MemberID, old.LeaderID)
	require.Empty(t, old.Members)
	modern := ask(c, joinRequest(9, instance))
	require.True(t, modern.SkipAssignment)
	is(t, first.Generation, modern.Generation)
	is(t, "all", string(ask(c, syncRequest(modern)).MemberAssignment))
	is(t, 82, c.heartbeat(first, instance))
}

func TestCommitAndFetchOffsets(t *testing.T) {
	b, c := start(t)
	nothing := kmsg.OffsetFetchResponseTopicPartition{Offset: -1, LeaderEpoch: -1, Metadata: new(string)}
	is(t, nothing, c.committed())
	req := commitRequest(3)
	req.Version = 2 // without an epoch, with null metadata
	ask(c, req)
	is(t, kmsg.OffsetFetchResponseTopicPartition{Offset: 3, LeaderEpoch: -1, Metadata: new(string)}, c.committed())

	longest := strings.Repeat("m", 4096)
	req.Version, req.Topics[0].Partitions = 8, []kmsg.OffsetCommitRequestTopicPartition{
		{Offset: 7, LeaderEpoch: 4, Metadata: &longest}, {Partition: 1, Metadata: kmsg.StringPtr(longest + "m")}, {Partition: 2},
	}
	req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: "missing", Partitions: req.Topics[0].Partitions[:1]})
	is(t, []kmsg.OffsetCommitResponseTopic{
		{Topic: "t", Partitions: []kmsg.OffsetCommitResponseTopicPartition{{}, {Partition: 1, ErrorCode: 12}, {Partition: 2, ErrorCode: 3}}},
		{Topic: "missing", Partitions: []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: 3}}},
	}, ask(c, req).Topics)
	is(t, kmsg.OffsetFetchResponseTopicPartition{Offset: 7, LeaderEpoch: 4, Metadata: &longest}, c.committed())

	require.Len(t, ask(c, &kmsg.OffsetFetchRequest{Version: 3, Group: "g"}).Topics, 1)
	require.Empty(t, ask(c, &kmsg.OffsetFetchRequest{Version: 3, Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{}}).Topics)
	all := ask(c, &kmsg.OffsetFetchRequest{Version: 10, Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g"}}})
	is(t, c.topic("t").TopicID, all.Groups[0].Topics[0].TopicID)

	c.deleteTopic("t")
	b.CreateTopic("t", 1)
	is(t, nothing, c.committed())
}

// As with Kafka, a generation is stored only with its assignments.
func TestARestartWithinARebalanceRepeatsIt(t *testing.T) {
	b, c := start(t)
	join := c.named()
	ask(c, syncRequest(ask(c, join)))
	unfinished := ask(c, join)
	b.Restart()
	c = dial(t, b.Addr())
	is(t, 22, ask(c, syncRequest(unfinished)).ErrorCode)
	is(t, "all", string(ask(c, syncRequest(ask(c, join))).MemberAssignment))
}
