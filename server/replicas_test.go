package server_test

import (
	"log/slog"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/server"
)

func assignRequest(name string, replicas ...int32) *kmsg.CreateTopicsRequest {
	req := createRequest(name, -1, -1)
	req.Topics[0].ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}}
	return req
}

func (c *client) extendOn(topic string, count int32, replicas ...int32) int16 {
	return ask(c, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{
		{Topic: topic, Count: count, Assignment: []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: replicas}}},
	}}).Topics[0].ErrorCode
}

func TestATestBrokerAcceptsAnyReplicationFactorAndSaysSoOnce(t *testing.T) {
	var log strings.Builder // written only before a response
	b, c := start(t, option(func(o *server.Options) {
		o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	}))
	dry := createRequest("dry", 1, 3)
	dry.ValidateOnly = true
	is(t, 0, ask(c, dry).Topics[0].ErrorCode)
	is(t, 0, ask(c, createRequest("single", 1, 1)).Topics[0].ErrorCode)
	is(t, 37, ask(c, createRequest("refused", 0, 3)).Topics[0].ErrorCode)

	for _, req := range []*kmsg.CreateTopicsRequest{
		createRequest("orders", 1, 3, "min.insync.replicas", "2"),
		createRequest("most", 1, math.MaxInt16, "min.insync.replicas", "2147483647"),
		assignRequest("assigned", 4, 5, 6),
	} {
		created := ask(c, req).Topics[0]
		is(t, []int16{0, 1}, []int16{created.ErrorCode, created.ReplicationFactor})
		is(t, []int32{1}, c.topic(created.Topic).Partitions[0].Replicas)
		is(t, 0, c.produce(created.Topic, 0, batch("with acks=all")).ErrorCode)
	}
	is(t, "2 DYNAMIC_TOPIC_CONFIG", c.setting("orders", "min.insync.replicas"))
	is(t, 0, c.extendOn("orders", 2, 2, 3, 1))

	for _, replicas := range []int16{0, -2} {
		is(t, 38, ask(c, createRequest("x", 1, replicas)).Topics[0].ErrorCode)
	}
	for _, replicas := range [][]int32{nil, {1, 2, 1}, {1, -1}} {
		is(t, 39, ask(c, assignRequest("x", replicas...)).Topics[0].ErrorCode)
		is(t, 39, c.extendOn("orders", 3, replicas...))
	}
	require.NoError(t, b.Server().Shutdown(t.Context()))
	is(t, 1, strings.Count(log.String(), "keeping one copy"))
	require.Regexp(t, `keeping one copy.* topic=orders replicas=3\n`, log.String())
}

func TestOnlyTheSettingAcceptsMoreReplicas(t *testing.T) {
	_, c := start(t, configured(t))
	refused := ask(c, createRequest("x", 1, 3)).Topics[0]
	is(t, 38, refused.ErrorCode)
	require.Contains(t, *refused.ErrorMessage, "seglog.accept.any.replication.factor=true")
	is(t, 39, ask(c, assignRequest("x", 1, 2)).Topics[0].ErrorCode)
	is(t, 39, c.extendOn("t", 3, 2))

	_, c = start(t, configured(t, "seglog.accept.any.replication.factor=true", "min.insync.replicas=2", "default.replication.factor=3"))
	for name, replicas := range map[string]int16{"three": 3, "default": -1} {
		is(t, 0, ask(c, createRequest(name, 1, replicas)).Topics[0].ErrorCode)
		is(t, 0, c.produce(name, 0, batch("with acks=all")).ErrorCode)
	}
}
