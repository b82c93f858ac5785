package serve_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/interop"
)

// A coordinator stores a generation only with the leader's assignment. After a kill between
// join and sync, members get ILLEGAL_GENERATION and join again. The long form asks Kafka, too.
func TestAKillForgetsAnUnfinishedGeneration(t *testing.T) {
	t.Parallel()
	s := interop.StartServer(t, "")
	killBeforeSync(t, s.Addr, func() { s.Kill(); s.Start() })
	if interop.Size(0, 1) == 1 {
		b := interop.StartKafka(t, interop.BrokerOptions{Config: map[string]string{"offsets.topic.num.partitions": "1"}})
		killBeforeSync(t, b.Addr, func() { b.Kill(); b.Start() })
	}
}

func killBeforeSync(t *testing.T, addr string, restart func()) {
	c := cluster{t: t, client: connect(t, addr, impatient...)}
	member := &kmsg.JoinGroupResponse{}
	join := func() error {
		member = ask[*kmsg.JoinGroupResponse](c, &kmsg.JoinGroupRequest{Group: "g", MemberID: member.MemberID, SessionTimeoutMillis: 600_000,
			RebalanceTimeoutMillis: 600_000, ProtocolType: "any", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "any"}}})
		return kerr.ErrorForCode(member.ErrorCode)
	}
	sync := func() error {
		return kerr.ErrorForCode(ask[*kmsg.SyncGroupResponse](c, &kmsg.SyncGroupRequest{Group: "g", MemberID: member.MemberID,
			Generation: member.Generation, ProtocolType: member.ProtocolType, Protocol: member.Protocol}).ErrorCode)
	}
	heartbeat := func(generation int32) error {
		return kerr.ErrorForCode(ask[*kmsg.HeartbeatResponse](c, &kmsg.HeartbeatRequest{Group: "g", MemberID: member.MemberID, Generation: generation}).ErrorCode)
	}
	require.Equal(t, []error{kerr.MemberIDRequired, nil, nil, nil}, []error{join(), join(), sync(), join()})
	require.EqualValues(t, 2, member.Generation)
	restart()
	interop.Await(t, "the group is loaded", func() bool {
		return ask[*kmsg.DescribeGroupsResponse](c, &kmsg.DescribeGroupsRequest{Groups: []string{"g"}}).Groups[0].State == "Stable"
	})
	require.Equal(t, []error{kerr.IllegalGeneration, kerr.IllegalGeneration, nil}, []error{sync(), heartbeat(2), heartbeat(1)})
	require.Equal(t, []error{nil, nil}, []error{join(), sync()})
	require.EqualValues(t, 2, member.Generation)
}
