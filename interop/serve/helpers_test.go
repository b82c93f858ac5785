// Package serve_test runs other people's clients, tools and test suites against
// "logtool serve".
package serve_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func connect(t *testing.T, addr string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addr), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(10 * time.Millisecond), kgo.FetchMaxWait(200 * time.Millisecond), kgo.UnknownTopicRetries(-1),
	}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// limited is a context that ends a test which hangs.
func limited(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// cluster is a seglog server or a Kafka broker, as a client sees it.
type cluster struct {
	t      *testing.T
	addr   string
	client *kgo.Client
	admin  *kadm.Client
	login  []kgo.Opt
}

func at(t *testing.T, addr string, login ...kgo.Opt) cluster {
	c := cluster{t: t, addr: addr, login: login}
	c.client = c.connect(kgo.ProducerBatchCompression(kgo.GzipCompression())) // every client has gzip
	c.admin = kadm.NewClient(c.client)
	return c
}

// connect returns another client of the same user.
func (c cluster) connect(opts ...kgo.Opt) *kgo.Client {
	return connect(c.t, c.addr, slices.Concat(c.login, opts)...)
}

func (c cluster) create(topic string, partitions int32, settings ...string) {
	c.t.Helper()
	configs := map[string]*string{}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		configs[key] = &value
	}
	_, err := c.admin.CreateTopic(limited(c.t), partitions, 1, configs, topic)
	require.NoError(c.t, err)
}

// numbers are the values from, from+1 ... to-1.
func numbers(from, to int) (values []string) {
	for i := from; i < to; i++ {
		values = append(values, strconv.Itoa(i))
	}
	return values
}

// produce deals the values out to the partitions. Each is its own key.
func (c cluster) produce(topic string, partitions int, values ...string) {
	c.t.Helper()
	var records []*kgo.Record
	for i, v := range values {
		records = append(records, &kgo.Record{Topic: topic, Partition: int32(i % partitions), Key: []byte(v), Value: []byte(v)})
	}
	require.NoError(c.t, c.client.ProduceSync(limited(c.t), records...).FirstErr())
}

// consume reads at least n records.
func (c cluster) consume(topic string, n int, opts ...kgo.Opt) (records []*kgo.Record) {
	c.t.Helper()
	client, ctx := c.connect(append(opts, kgo.ConsumeTopics(topic))...), limited(c.t)
	defer client.Close()
	for len(records) < n {
		fetches := client.PollFetches(ctx)
		require.NoError(c.t, fetches.Err(), "after %d of %d records of %s", len(records), n, topic)
		records = append(records, fetches.Records()...)
	}
	if client.OptValue(kgo.ConsumerGroup) != "" {
		require.NoError(c.t, client.CommitUncommittedOffsets(ctx))
	}
	return records
}

// expect reads exactly the given values.
func (c cluster) expect(topic string, want []string, opts ...kgo.Opt) {
	c.t.Helper()
	var got []string
	for _, r := range c.consume(topic, len(want), opts...) {
		got = append(got, string(r.Value))
	}
	require.ElementsMatch(c.t, want, got)
}

// committed is the sum of a group's offsets, or 0 while they cannot be read.
func (c cluster) committed(group string) (sum int) {
	offsets, _ := c.admin.FetchOffsets(limited(c.t), group)
	offsets.Each(func(o kadm.OffsetResponse) { sum += int(o.At) })
	return sum
}

// size is the sum of the end offsets of the topics, or 0 while they cannot be read.
func (c cluster) size(topics ...string) (sum int) {
	offsets, _ := c.admin.ListEndOffsets(limited(c.t), topics...)
	offsets.Each(func(o kadm.ListedOffset) { sum += int(max(0, o.Offset)) })
	return sum
}

func (c cluster) setting(topic, key string) string {
	c.t.Helper()
	configs, err := c.admin.DescribeTopicConfigs(limited(c.t), topic)
	require.NoError(c.t, err)
	i := slices.IndexFunc(configs[0].Configs, func(c kadm.Config) bool { return c.Key == key })
	require.GreaterOrEqual(c.t, i, 0, "%s has no %s: %v", topic, key, configs[0].Err)
	return configs[0].Configs[i].MaybeValue()
}

func writeFile(t *testing.T, lines ...string) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
	return path
}

func readFile(t *testing.T, path string) string {
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(b)
}
