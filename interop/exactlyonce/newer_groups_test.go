package exactlyonce

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/interop"
	"github.com/seglog/seglog/offsetslog"
)

func pollValues(client *kgo.Client) (values []string) {
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	return values
}

func awaitGroupTypes(t *testing.T, client *kgo.Client, want ...string) {
	interop.Await(t, "the groups are listed", func() bool {
		var got []string
		if resp, err := kmsg.NewPtrListGroupsRequest().RequestWith(t.Context(), client); err == nil {
			for _, g := range resp.Groups {
				got = append(got, g.Group+" "+g.GroupType+" "+g.GroupState)
			}
		}
		slices.Sort(got)
		return slices.EqualFunc(want, got, strings.EqualFold)
	})
}

// A broker leaves a share group and two groups of the KIP-848 protocol, and gets them back.
func TestNewerGroupsReturnToTheirBroker(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	kafka := interop.StartKafka(t, interop.BrokerOptions{Config: map[string]string{
		"group.share.min.heartbeat.interval.ms": "100", "group.share.heartbeat.interval.ms": "100",
		"group.consumer.max.session.timeout.ms": "900000", "group.consumer.session.timeout.ms": "900000",
	}})
	client := connect(t, kafka.Addr)
	createTopics(t, client, 1, "t")
	produce := func(value string) {
		require.NoError(t, client.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
	}
	share := []kgo.Opt{kgo.ShareGroup("queue"), kgo.ConsumeTopics("t"), kgo.FetchMaxWait(50 * time.Millisecond)}
	reader := connect(t, kafka.Addr, share...)
	interop.Await(t, "the share group reads", func() bool { produce("early"); return len(pollValues(reader)) > 0 })
	reader.Close()
	produce("while away")
	heartbeat := func(group string, epoch int32) {
		req := kmsg.ConsumerGroupHeartbeatRequest{
			Group: group, MemberID: "m", MemberEpoch: epoch, RebalanceTimeoutMillis: 900_000,
			SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		}
		require.Zero(t, must(req.RequestWith(ctx, client)).ErrorCode)
	}
	heartbeat("busy", 0)
	heartbeat("empty", 0)
	heartbeat("empty", -1)
	awaitGroupTypes(t, client, "busy consumer stable", "empty consumer empty", "queue share empty")
	kafka.Stop()

	c, closeAll := openCoordinator(kafka.LogDir, nil)
	store, offsets := c.Store(), []offsetslog.Commit{{TopicPartition: offsetslog.TopicPartition{Topic: "t"}, Offset: 1}}
	require.ErrorIs(t, store.Commit(ctx, offsetslog.CommitRequest{Group: "queue", Offsets: offsets}), offsetslog.ErrGroupNotFound)
	require.NoError(t, store.Commit(ctx, offsetslog.CommitRequest{Group: "empty", Offsets: offsets}))
	require.Zero(t, must(store.Expire(ctx)))
	joined := must(store.JoinGroup(ctx, offsetslog.JoinRequest{Group: "empty", Protocols: []offsetslog.Protocol{{Name: "range"}}}))
	require.NoError(t, store.LeaveGroup(ctx, "empty", joined.Member))
	tx := must(must(c.Init(ctx, "p", 0)).Begin(ctx))
	require.NoError(t, tx.SendOffsets(ctx, "busy", nil, offsets...))
	require.NoError(t, tx.Commit(ctx))
	require.NoError(t, closeAll())

	kafka.Start()
	client = connect(t, kafka.Addr)
	awaitGroupTypes(t, client, "busy consumer stable", "empty classic empty", "queue share empty")
	require.Equal(t, []int{1, 1}, []int{committed(t, client, "busy", "t"), committed(t, client, "empty", "t")})
	reader = connect(t, kafka.Addr, share...)
	interop.Await(t, "the share group goes on", func() bool { return slices.Contains(pollValues(reader), "while away") })
}
