package interop

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/record"
)

// configClient writes answers about settings as lines, so that those of two brokers can be compared.
type configClient struct {
	t      *testing.T
	broker *kgo.Broker
}

func newConfigClient(t *testing.T, addr string, fetchVersion int16) configClient {
	versions := kversion.Stable() // up to 12, Produce and Fetch have the names of topics
	versions.SetMaxKeyVersion(kmsg.Produce.Int16(), 12)
	versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), fetchVersion)
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.MaxVersions(versions), kgo.RequestTimeoutOverhead(time.Minute))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return configClient{t, client.SeedBrokers()[0]}
}

func (c configClient) ask(req kmsg.Request) kmsg.Response {
	resp, err := c.broker.Request(c.t.Context(), req)
	require.NoError(c.t, err, "%.500s", fmt.Sprintf("%+v", req))
	return resp
}

func nullable(s *string) string {
	if s == nil {
		return "null"
	}
	return fmt.Sprintf("%q", *s)
}

// comparableSetting leaves out what only one of the two has, and what differs on purpose.
func comparableSetting(table *properties.Table, key string) bool {
	s := table.Get(key)
	if s == nil {
		return table == properties.OfTopics()
	}
	// Kafka's controller gives min.insync.replicas a dynamic default.
	ofThisBroker := []string{"log.dirs", "advertised.listeners", "min.insync.replicas"}
	return s.Origin == properties.Kafka && !slices.Contains(otherDefaults, key) && !slices.Contains(ofThisBroker, key)
}

// needsRestart reports a broker setting that Kafka can change while it runs, and the server cannot.
func needsRestart(table *properties.Table, key string) bool {
	s := table.Get(key)
	return s != nil && s.Dynamic && !s.Changeable()
}

func (c configClient) describe(resources ...kmsg.DescribeConfigsRequestResource) (lines []string) {
	resp := c.ask(&kmsg.DescribeConfigsRequest{IncludeSynonyms: true, IncludeDocumentation: true, Resources: resources})
	for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
		table := properties.OfTopics()
		if r.ResourceType == kmsg.ConfigResourceTypeBroker {
			table = properties.OfBrokers()
		}
		lines = append(lines, fmt.Sprint(r.ResourceType, " ", r.ResourceName, " error ", r.ErrorCode))
		for _, e := range r.Configs {
			line := fmt.Sprintln(r.ResourceName, e.Name, nullable(e.Value), e.ConfigType, e.Source, "read-only", e.ReadOnly || needsRestart(table, e.Name), "sensitive", e.IsSensitive, "documented", e.Documentation != nil)
			for _, s := range e.ConfigSynonyms {
				line += fmt.Sprintln(" ", s.Name, nullable(s.Value), s.Source)
			}
			if comparableSetting(table, e.Name) {
				lines = append(lines, line)
			}
		}
	}
	slices.Sort(lines)
	return lines
}

func ofTopic(name string, keys ...string) kmsg.DescribeConfigsRequestResource {
	return kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: keys}
}

// cutSetting reads "key=value", and "key" as a null value.
func cutSetting(s string) (string, *string) {
	if key, value, ok := strings.Cut(s, "="); ok {
		return key, &value
	}
	return s, nil
}

func (c configClient) create(topic string, dryRun bool, settings ...string) []string {
	in := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: 1, ReplicationFactor: 1}
	for _, s := range settings {
		key, value := cutSetting(s)
		in.Configs = append(in.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: value})
	}
	out := c.ask(&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, ValidateOnly: dryRun, Topics: []kmsg.CreateTopicsRequestTopic{in}}).(*kmsg.CreateTopicsResponse).Topics[0]
	lines := []string{fmt.Sprint("error ", out.ErrorCode, " ", out.ConfigErrorCode)}
	for _, e := range out.Configs {
		if comparableSetting(properties.OfTopics(), e.Name) {
			lines = append(lines, fmt.Sprintln(e.Name, nullable(e.Value), e.Source, e.ReadOnly, e.IsSensitive))
		}
	}
	slices.Sort(lines)
	return lines
}

// alter sends one resource for each of resources: a topic, and its settings. In an incremental
// request, a setting can start with + to append, - to subtract, and ! to delete.
func (c configClient) alter(incremental, dryRun bool, resources ...[]string) (lines []string) {
	whole, changes := &kmsg.AlterConfigsRequest{ValidateOnly: dryRun}, &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: dryRun}
	for i, r := range resources {
		whole.Resources = append(whole.Resources, kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: r[0]})
		changes.Resources = append(changes.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: r[0]})
		for _, s := range r[1:] {
			key, value := cutSetting(strings.TrimLeft(s, "!+-"))
			op := kmsg.IncrementalAlterConfigOp(1 + strings.IndexByte("!+-", s[0]))
			whole.Resources[i].Configs = append(whole.Resources[i].Configs, kmsg.AlterConfigsRequestResourceConfig{Name: key, Value: value})
			changes.Resources[i].Configs = append(changes.Resources[i].Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: op, Value: value})
		}
	}
	if incremental {
		for _, r := range c.ask(changes).(*kmsg.IncrementalAlterConfigsResponse).Resources {
			lines = append(lines, fmt.Sprint(r.ResourceName, " error ", r.ErrorCode))
		}
	} else {
		for _, r := range c.ask(whole).(*kmsg.AlterConfigsResponse).Resources {
			lines = append(lines, fmt.Sprint(r.ResourceName, " error ", r.ErrorCode))
		}
	}
	return lines
}

// produce sends a batch with a record of size zeros for each of the timestamps.
func (c configClient) produce(topic string, codec record.Codec, size int, timestamps ...int64) string {
	b := record.NewBuilder(record.BuilderOptions{Codec: codec})
	for _, at := range timestamps {
		require.NoError(c.t, b.Append(record.Record{Timestamp: at, Value: make([]byte, size)}))
	}
	batch, err := b.Build()
	require.NoError(c.t, err)
	out := c.ask(&kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
	}}).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	return fmt.Sprintln("produced", codec, size, timestamps, "error", out.ErrorCode, "offset", out.BaseOffset)
}

// fetch lists the headers and the records of a topic.
func (c configClient) fetch(topic string) []string {
	req, partition := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1 << 20
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	out := c.ask(req).(*kmsg.FetchResponse).Topics[0].Partitions[0]
	lines := []string{fmt.Sprint("error ", out.ErrorCode)}
	for rest := out.RecordBatches; len(rest) > 0; {
		b, err := record.Parse(rest)
		require.NoError(c.t, err)
		lines, rest = append(lines, fmt.Sprintf("%+v\n", b.Header())), rest[b.Size():]
		for r, err := range b.Records(record.NewIterator(record.DecodeOptions{})) {
			require.NoError(c.t, err)
			lines = append(lines, fmt.Sprintln(r.Offset, r.Timestamp, len(r.Value)))
		}
	}
	return lines
}

func TestRequestsAboutSettingsAreAnsweredAsByKafka(t *testing.T) {
	kafka := StartKafka(t, BrokerOptions{Config: map[string]string{
		"log.retention.ms": "-1", "offsets.retention.minutes": "5", "log.retention.hours": "0", "log.roll.hours": "2", "log.flush.scheduler.interval.ms": "60000",
		"log.cleaner.min.cleanable.ratio": "1", "log.segment.bytes": "+2000000", "compression.gzip.level": "1", "num.partitions": "1",
		"log.cleanup.policy": "delete, delete", "transaction.max.timeout.ms": "60000", "group.min.session.timeout.ms": "0",
		"offset.metadata.max.bytes": "0", "log.preallocate": "FALSE", "connections.max.idle.ms": "-1", "log.cleaner.io.max.bytes.per.second": "15000000",
	}})
	srv := StartServer(t, "", "--config", kafka.properties)
	theirs, ours := newConfigClient(t, kafka.Addr, 12), newConfigClient(t, srv.Addr, 12)
	oldFetcher := map[configClient]configClient{theirs: newConfigClient(t, kafka.Addr, 9), ours: newConfigClient(t, srv.Addr, 9)}
	same := func(name string, ask func(configClient) []string) {
		t.Helper()
		want, got := ask(theirs), ask(ours)
		without := func(lines, others []string) []string {
			return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(others, line) })
		}
		if !slices.Equal(want, got) {
			t.Errorf("%s: %d and %d lines\nonly Kafka: %v\nonly seglog: %v", name, len(want), len(got), without(want, got), without(got, want))
		}
	}
	// Kafka's broker learns of changes a moment later, in their order.
	changes := 0
	settle := func() {
		changes++
		theirs.alter(true, false, []string{"clock", fmt.Sprint("segment.ms=", changes)})
		Await(t, "Kafka applies a change", func() bool {
			return strings.Contains(strings.Join(theirs.describe(ofTopic("clock", "segment.ms")), ""), fmt.Sprintf(`"%d"`, changes))
		})
	}
	theirs.create("clock", false)

	same("the broker", func(c configClient) []string {
		lines := c.describe(kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"})
		require.Greater(t, len(lines), 70)
		return lines
	})
	long := strings.Repeat("0", 32_000)
	for i, settings := range [][]string{
		{}, {"retention.ms=-1", "min.insync.replicas=1", "compression.type=gzip"}, {"min.cleanable.dirty.ratio=0", "preallocate=TRUE", "segment.ms= 05 "},
		{"retention.ms"}, {"retention.ms=1", "retention.ms=2"}, {"retention.ms", "retention.ms=2"}, {"retention.ms=2", "retention.ms"},
		{"unknown=1"}, {"retention.ms=x"}, {"retention.ms=" + long}, {"cleanup.policy="}, {"cleanup.policy=compact, compact"},
		{"min.compaction.lag.ms=2", "max.compaction.lag.ms=1"}, {"retention.bytes=0", "index.interval.bytes=0", "flush.ms=0", "segment.jitter.ms=9223372036854775807"},
	} {
		topic, name := fmt.Sprint("t", i), fmt.Sprintf("%.100s", settings)
		same("check "+name, func(c configClient) []string { return c.create(topic, true, settings...) })
		same("create "+name, func(c configClient) []string { return c.create(topic, false, settings...) })
		settle()
		same("describe "+name, func(c configClient) []string { return c.describe(ofTopic(topic)) })
	}
	same("create what exists", func(c configClient) []string { return c.create("t1", false, "retention.ms") })
	same("filters and wrong names", func(c configClient) []string {
		return c.describe(ofTopic("t1", "retention.ms", "Segment.ms", "unknown"), ofTopic("t1", "flush.ms"), ofTopic("t2", []string{}...), ofTopic("missing"), ofTopic("a b"), ofTopic(""))
	})
	for _, name := range []string{"", "2", "x"} {
		same("broker "+name, func(c configClient) []string {
			return c.describe(kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: name})
		})
	}

	for _, target := range []string{"producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"} {
		same("create "+target, func(c configClient) []string {
			return c.create(target, false, "compression.type="+target, "max.message.bytes=5000")
		})
		settle()
		Await(t, "Kafka leads the partition", func() bool { return len(theirs.fetch(target)) == 1 && theirs.fetch(target)[0] == "error 0" })
		same("compression.type="+target, func(c configClient) (lines []string) {
			for source := range record.Zstd + 1 {
				lines = append(lines, c.produce(target, source, 100, 5, -1, 3), c.produce(target, source, 6000, 7))
			}
			return slices.Concat(lines, c.fetch(target), oldFetcher[c].fetch(target))
		})
	}
	same("times before 1970", func(c configClient) []string {
		const vostok = -275248380000
		lines := []string{c.produce("producer", record.None, 1, vostok), c.produce("producer", record.Gzip, 1, vostok, 9, -2), c.produce("producer", record.None, 1, math.MinInt64)}
		return append(lines, c.fetch("producer")...)
	})

	for _, resources := range [][][]string{
		{{"t1", "retention.ms"}}, {{"t1", "segment.ms=5", "retention.ms"}}, {{"t1", "segment.ms=5", "segment.ms=5"}},
		{{"t1", "segment.ms=5"}, {"t1", "flush.ms=5"}},
		{{"t1", "segment.ms=5"}, {"t2", "flush.ms=6"}, {"t1", "flush.ms=5"}}, {{"t1", "unknown=1"}}, {{"t1", "segment.ms=0"}}, {{"t1", "segment.ms=" + long + "1"}},
		{{"missing", "segment.ms=5"}}, {{"missing", "segment.ms=0"}}, {{"missing", "segment.ms"}}, {{"a b", "segment.ms=5"}}, {{"", "segment.ms=5"}},
		{{"t1", "cleanup.policy=compact"}}, {{"t1", "+cleanup.policy=delete,compact"}}, {{"t1", "-cleanup.policy=compact"}}, {{"t1", "-cleanup.policy=delete"}},
		{{"t1", "+cleanup.policy=x"}}, {{"t1", "+cleanup.policy"}}, {{"t1", "+segment.ms=5"}}, {{"t1", "+unknown=5"}}, {{"t1", "!unknown"}},
		{{"t1", "+leader.replication.throttled.replicas=0:1"}}, {{"t1", "!cleanup.policy=x", "!retention.ms"}}, {{"t1", "-cleanup.policy=compact"}},
		{{"t1", "!cleanup.policy"}}, {{"t1", "+cleanup.policy=compact"}}, {{"t1"}},
	} {
		for _, incremental := range []bool{true, false} {
			// AlterConfigs has no operations. Kafka never answers one that has a resource twice.
			if !incremental && (len(resources) > 1 || len(resources[0]) > 1 && strings.ContainsAny(resources[0][1][:1], "!+-")) {
				continue
			}
			for _, dryRun := range []bool{true, false} {
				name := fmt.Sprintf("%.100s, incremental %v, only checked %v", resources, incremental, dryRun)
				same(name, func(c configClient) []string { return c.alter(incremental, dryRun, resources...) })
				settle()
				same("after "+name, func(c configClient) []string { return c.describe(ofTopic("t1"), ofTopic("t2")) })
			}
		}
	}
	srv.Stop()
}
