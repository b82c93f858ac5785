package server_test

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

func TestMetadata(t *testing.T) {
	b, c := start(t, option(func(o *server.Options) { o.Partitions, o.Groups.Partitions = 3, 7 }))
	all := ask(c, &kmsg.MetadataRequest{Version: 12})
	is(t, all.Brokers[0].NodeID, all.ControllerID)
	is(t, b.Addr(), fmt.Sprintf("%s:%d", all.Brokers[0].Host, all.Brokers[0].Port))
	require.True(t, c.topic("__consumer_offsets").IsInternal)
	require.Len(t, ask(c, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).Topics, len(all.Topics))
	require.Empty(t, ask(c, &kmsg.MetadataRequest{Version: 1, Topics: []kmsg.MetadataRequestTopic{}}).Topics)
	name := "new"
	is(t, kmsg.MetadataResponseTopic{ErrorCode: 3, Topic: &name, AuthorizedOperations: math.MinInt32}, c.topic(name))
	is(t, 17, c.topic("../up").ErrorCode)

	b.Restart()
	c = dial(t, b.Addr())
	is(t, all, ask(c, &kmsg.MetadataRequest{Version: 12}))
	create := &kmsg.MetadataRequest{Version: 12, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
	require.Len(t, ask(c, create).Topics[0].Partitions, 3)
	is(t, 0, c.produce(name, 2, batch("a")).ErrorCode)

	_, c = start(t, option(func(o *server.Options) { o.NoAutoCreate, o.NoDeleteTopics = true, true }))
	is(t, 3, ask(c, create).Topics[0].ErrorCode)
	is(t, 73, c.deleteTopic("t"))
}

func TestPartitionsThatTheProgramMakes(t *testing.T) {
	b, c := start(t)
	for n := range int32(2) {
		_, err := b.Dir().CreatePartition("own", n, nil)
		require.NoError(t, err)
		is(t, 0, c.produce("own", n, batch("a")).ErrorCode)
	}
	require.NotZero(t, c.topic("own").TopicID)
	require.NoError(t, b.Dir().DeletePartition("own", 0))
	is(t, 5, c.topic("own").Partitions[0].ErrorCode)
	is(t, 0, c.deleteTopic("own"))
	is(t, 3, c.topic("own").ErrorCode)
}

func createRequest(name string, partitions int32, replicas int16, settings ...string) *kmsg.CreateTopicsRequest {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: replicas}
	for pair := range slices.Chunk(settings, 2) {
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: pair[0], Value: &pair[1]})
	}
	return &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
}

func TestCreateAndExtendTopics(t *testing.T) {
	b, c := start(t, option(func(o *server.Options) { o.AcceptAnyReplicationFactor = false }))
	is(t, 1, ask(c, createRequest("a.b", -1, -1)).Topics[0].NumPartitions)
	before := b.Dir().Topics()
	dry := createRequest("x", 1, 1)
	dry.ValidateOnly = true
	for req, code := range map[*kmsg.CreateTopicsRequest]int16{
		dry: 0, createRequest("t", 1, 3): 36, createRequest("x", 1, 3): 38,
		createRequest("x", 0, 1): 37, createRequest("x", math.MaxInt32, 1): 44,
		createRequest("", 1, 1): 17, createRequest("..", 1, 1): 17, createRequest("a/b", 1, 1): 17,
		createRequest("a_b", 1, 1): 17, createRequest("__cluster_metadata", 1, 1): 42,
		createRequest("x", 1, 1, "retention.ms", "soon"): 40, createRequest("x", 1, 1, "retension.ms", "1"): 40,
	} {
		assert.Equal(t, code, ask(c, req).Topics[0].ErrorCode, "%+v", req.Topics)
	}
	is(t, 17, c.deleteTopic("__consumer_offsets"))
	is(t, before, b.Dir().Topics())

	var codes []int16
	for _, result := range ask(c, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{
		{Topic: "t", Count: 4}, {Topic: "a.b", Count: 1}, {Topic: "x", Count: 2}, {Topic: "__consumer_offsets", Count: 60},
	}}).Topics {
		codes = append(codes, result.ErrorCode)
	}
	is(t, []int16{0, 37, 3, 17}, codes)
	is(t, c.topic("t").TopicID, b.Dir().Incarnation("t", 3).TopicID)
}

// setting returns the value and its source.
func (c *client) setting(topic, key string) string {
	entry := ask(c, &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{key}},
	}}).Resources[0].Configs[0]
	return *entry.Value + " " + entry.Source.String()
}

func (c *client) alter(topic string, op kmsg.IncrementalAlterConfigOp, key, value string) int16 {
	return ask(c, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Op: op, Value: &value}},
	}}}).Resources[0].ErrorCode
}

func TestTopicSettings(t *testing.T) {
	const set, unset, add, subtract = 0, 1, 2, 3
	b, c := start(t)
	is(t, "delete DEFAULT_CONFIG", c.setting("t", "cleanup.policy"))
	is(t, 0, c.alter("t", add, "cleanup.policy", "compact"))
	is(t, "delete,compact DYNAMIC_TOPIC_CONFIG", c.setting("t", "cleanup.policy"))
	is(t, 0, c.alter("t", subtract, "cleanup.policy", "delete"))
	is(t, 0, c.alter("t", set, "retention.ms", "5"))
	is(t, 40, c.alter("t", set, "retention.ms", "-2"))
	is(t, 40, c.alter("t", add, "retention.ms", "1"))
	is(t, 17, c.alter("__consumer_offsets", set, "cleanup.policy", "delete"))

	b.Restart()
	c = dial(t, b.Addr())
	is(t, "5 DYNAMIC_TOPIC_CONFIG", c.setting("t", "retention.ms"))
	is(t, 87, c.produce("t", 0, batch("no key")).ErrorCode)
	is(t, 44, ask(c, &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}},
	}}).Topics[0].Partitions[0].ErrorCode)
	is(t, 0, c.alter("t", unset, "retention.ms", ""))
	is(t, "-1 STATIC_BROKER_CONFIG", c.setting("t", "retention.ms"))
	ask(c, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "segment.ms", Value: kmsg.StringPtr("9")}},
	}}})
	is(t, map[string]string{"segment.ms": "9"}, b.Dir().TopicSettings("t"))
	c.deleteTopic("t")
	require.Empty(t, b.Dir().TopicSettings("t"))
}

func TestAPlainOpenKeepsCompactedTopics(t *testing.T) {
	path := t.TempDir()
	t.Run("served", func(t *testing.T) {
		_, c := start(t, servertest.WithDir(path),
			servertest.WithOptions(func(_ *server.Options, d *seglog.DirOptions) {
				d.Log.CleanupPolicy, d.Log.RetentionTime = seglog.CleanupCompact, time.Hour
			}),
			servertest.WithTopic("compacted", 1, "cleanup.policy=compact"), servertest.WithTopic("expiring", 1, "cleanup.policy=delete"))
		for _, topic := range []string{"t", "compacted", "expiring"} {
			is(t, 0, c.produce(topic, 0, batchOf(record.BuilderOptions{}, record.Record{Key: []byte("k"), Value: []byte("old"), Timestamp: 1})).ErrorCode)
		}
	})
	dir, err := seglog.OpenDir(path, seglog.DirOptions{ManualMaintenance: true})
	require.NoError(t, err)
	for topic, start := range map[string]int{"t": 0, "compacted": 0, "expiring": 1} {
		log, err := dir.Partition(topic, 0)
		require.NoError(t, err)
		_, err = log.ApplyRetention(t.Context())
		require.NoError(t, err)
		is(t, start, log.Offsets().Start)
	}
	is(t, seglog.CleanupCompact, dir.TopicOptions(offsetslog.Topic).CleanupPolicy)
	require.NoError(t, dir.Close())

	for _, content := range []string{"", `{"version":1,"topics":{"t"`, `{"version":1}`, `{"version":3,"topics":{}}`} {
		require.NoError(t, os.WriteFile(filepath.Join(path, "seglog.topics"), []byte(content), 0o644))
		_, err = seglog.OpenDir(path, seglog.DirOptions{})
		require.ErrorContains(t, err, "seglog.topics")
	}
}

func TestTheLaterOfBrokerAndServerSetsATopic(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, brokerdir.Unpack(brokerdir.Clean, path))
	require.NoError(t, brokerdir.Apply(path, brokerdir.SetTopic("events", "of.a.newer.kafka", "1")))
	b := servertest.New(t, servertest.WithDir(path))
	is(t, 0, dial(t, b.Addr()).alter("events", kmsg.IncrementalAlterConfigOpSet, "segment.ms", "7"))
	b.Restart()
	is(t, 7*time.Millisecond, b.Dir().TopicOptions("events").SegmentAge)
	is(t, "1", b.Dir().TopicSettings("events")["of.a.newer.kafka"])
	require.NoError(t, brokerdir.Apply(path, brokerdir.SetTopic("events", "segment.ms", "8")))
	b.Restart()
	is(t, 8*time.Millisecond, b.Dir().TopicOptions("events").SegmentAge)
}
