package cli

import (
	"encoding/binary"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestOffsetsGroupsShowsTheTypeOfAConsumerGroupOnAServer(t *testing.T) {
	s := startServing(t, t.TempDir(), "--topic", "t")
	join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	join.Version, join.Group, join.MemberID, join.RebalanceTimeoutMillis = 1, "new", "member", 60_000
	join.SubscribedTopicNames, join.Topics = []string{"t"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	conn, err := net.Dial("tcp", s.addr)
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, join, 1))
	require.NoError(t, err)
	var size uint32
	require.NoError(t, binary.Read(conn, binary.BigEndian, &size))
	_, err = io.CopyN(io.Discard, conn, int64(size))
	require.NoError(t, err)

	url := "kafka://" + s.addr
	succeeds(t, "offsets", "set", url, "old", "t", "0", "--offset", "0")
	require.Regexp(t, `\nnew +Consumer +\w+ +1 +0\nold +Classic +Empty +0 +1\n`, succeeds(t, "offsets", "groups", url))
}
