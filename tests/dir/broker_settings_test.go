package dir_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
)

// stoppedBroker returns a broker's directory in which each topic has an eight-day-old record in a sealed
// segment.
func stoppedBroker(t *testing.T, topics ...string) string {
	path := t.TempDir()
	require.NoError(t, brokerdir.Unpack(brokerdir.Clean, path))
	for _, name := range []string{"recovery-point-offset-checkpoint", "replication-offset-checkpoint"} {
		testkit.WriteFile(t, filepath.Join(path, name), []byte("0\n0\n"))
	}
	for _, topic := range topics {
		dir := filepath.Join(path, topic+"-0")
		require.NoError(t, os.RemoveAll(dir))
		l := testkit.OpenLog(t, dir, seglog.Options{Sync: seglog.SyncNever})
		testkit.AppendEach(t, l, seglog.Record{Key: []byte("k"), Value: []byte("v"), Timestamp: time.Now().AddDate(0, 0, -8).UnixMilli()})
		testkit.Roll(t, l)
		testkit.CloseLog(t, l)
	}
	return path
}

func TestRetentionInABrokersDirectory(t *testing.T) {
	type changes = []brokerdir.Change
	const day = "86400000"
	set := func(key, value string) brokerdir.Change { return brokerdir.SetTopic("events", key, value) }
	aDay := seglog.DirOptions{Log: seglog.Options{RetentionTime: 24 * time.Hour}}
	write := func(name, text string) func(*testing.T, string) {
		return func(t *testing.T, path string) { testkit.WriteFile(t, filepath.Join(path, name), []byte(text)) }
	}
	secondDisk := func(t *testing.T, path string) {
		require.NoError(t, os.RemoveAll(filepath.Join(path, "__cluster_metadata-0")))
		require.NoError(t, os.Remove(filepath.Join(path, "bootstrap.checkpoint")))
	}
	// The metadata knows events, and does not know users.
	both, events, users := []string{"events", "users"}, []string{"events"}, []string{"users"}
	for name, c := range map[string]struct {
		metadata         changes
		edit             func(*testing.T, string)
		opts             seglog.DirOptions
		emptied, unknown []string
	}{
		"no retention is set":       {unknown: both},
		"no metadata":               {edit: secondDisk, unknown: both},
		"no metadata, identity":     {edit: secondDisk, opts: seglog.DirOptions{Identity: &seglog.Identity{ClusterID: "c2VnbG9nLWludGVyb3AtMQ", NodeID: 1}}, unknown: both},
		"Log skips internal topics": {edit: secondDisk, opts: aDay, emptied: both},
		"Log has only a size":       {opts: seglog.DirOptions{Log: seglog.Options{RetentionBytes: 1 << 30}}},
		"the topic's retention":     {metadata: changes{set("retention.ms", day)}, emptied: events, unknown: users},
		"the topic has a size":      {metadata: changes{set("retention.bytes", "1000000")}, unknown: users},
		"the cluster's default":     {metadata: changes{brokerdir.SetBroker("", "log.retention.ms", day)}, emptied: events, unknown: users},
		"another node's default":    {metadata: changes{brokerdir.SetBroker("2", "log.retention.ms", day)}, unknown: both},
		"node overrides cluster":    {metadata: changes{brokerdir.SetBroker("1", "log.retention.ms", "-1"), brokerdir.SetBroker("", "log.retention.ms", day)}, unknown: users},
		"metadata overrides Log":    {metadata: changes{set("cleanup.policy", "compact")}, opts: aDay, emptied: users},
		"Topics overrides metadata": {metadata: changes{set("cleanup.policy", "compact")}, opts: seglog.DirOptions{Topics: map[string]seglog.Options{"events": aDay.Log}}, emptied: events, unknown: users},
		"tiered storage":            {metadata: changes{set("retention.ms", day), set("remote.storage.enable", "true")}, unknown: both},
		"an open transaction":       {metadata: changes{brokerdir.Raw(1, 23, 0, 0), set("retention.ms", day)}, unknown: both},
		"an aborted transaction":    {metadata: changes{brokerdir.Raw(1, 23, 0, 0), set("retention.ms", day), brokerdir.Raw(1, 25, 0, 0)}, unknown: both},
		"compacted by a default":    {metadata: changes{set("retention.ms", day)}, edit: write("cleaner-offset-checkpoint", "0\n1\nevents 0 1\n"), unknown: both},
		"an older topic's ID":       {metadata: changes{set("retention.ms", day)}, edit: write("events-0/partition.metadata", "version: 0\ntopic_id: Vk_0bb575XMYsRQWmee-Bw"), unknown: both},
		"damaged metadata":          {edit: write("__cluster_metadata-0/00000000000000000000.log", "x"), opts: aDay, unknown: both},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			topics := []string{"__consumer_offsets", "__share_group_state", "__transaction_state", "events", "users"}
			path := stoppedBroker(t, topics...)
			if c.metadata != nil {
				require.NoError(t, brokerdir.Apply(path, c.metadata...))
			}
			if c.edit != nil {
				c.edit(t, path)
			}
			var unknown, emptied []string
			c.opts.ManualMaintenance = true
			c.opts.Events.UnknownRetention = func(topics []string) { unknown = append(unknown, topics...) }
			d := testkit.OpenDir(t, path, testkit.KafkaDefaults(c.opts))
			require.NoError(t, d.Maintain(t.Context()))
			for _, topic := range topics {
				if testkit.Partition(t, d, topic, 0).Offsets().Start > 0 {
					emptied = append(emptied, topic)
				}
			}
			require.Equal(t, c.emptied, emptied)
			require.ElementsMatch(t, c.unknown, slices.DeleteFunc(unknown, func(s string) bool { return !slices.Contains(topics, s) }))
		})
	}
}

func TestDirWithItsOwnIdentityDefaultsToSevenDaysOfRetention(t *testing.T) {
	path := t.TempDir()
	for range 2 {
		d := testkit.OpenDir(t, path, testkit.KafkaDefaults(seglog.DirOptions{Identity: &seglog.Identity{ClusterID: "ours", NodeID: 3}}))
		require.Equal(t, 7*24*time.Hour, d.TopicOptions("any").RetentionTime)
		require.NoError(t, d.Close())
	}
}

func TestUnknownSettingsOfABrokerAreKept(t *testing.T) {
	metadata := stoppedBroker(t)
	require.NoError(t, brokerdir.Apply(metadata, brokerdir.SetTopic("events", "of.kafka.five", "x"),
		brokerdir.SetTopic("events", "retention.ms", "5000"), brokerdir.SetBroker("", "also.new", "y")))
	d := testkit.OpenDir(t, t.TempDir(), seglog.DirOptions{MetadataDir: metadata})
	require.NoError(t, d.AlterTopic("events", map[string]string{"segment.bytes": "4096"}))
	require.Subset(t, d.TopicProperties("events"), map[string]string{"of.kafka.five": "x", "retention.ms": "5000", "segment.bytes": "4096"})
	require.NoError(t, d.AlterTopic("events", nil, "of.kafka.five", "retention.ms"))
	require.NotContains(t, d.TopicProperties("events"), "of.kafka.five")
	require.Equal(t, "-1", d.TopicProperties("events")["retention.ms"])

	_, err := seglog.OptionsFromProperties(seglog.Options{}, map[string]string{"of.kafka.five": "x"})
	require.ErrorIs(t, err, seglog.ErrUnknownProperty)
	_, err = seglog.OptionsFromProperties(seglog.Options{}, map[string]string{"errors.deadletterqueue.group.enable": "true",
		"remote.copy.lag.ms": "0", "remote.copy.lag.bytes": "-1", "max.decompressed.message.bytes": "2147483639"})
	require.NoError(t, err)
	_, err = seglog.DirOptionsFromProperties(seglog.DirOptions{}, map[string]string{"cordoned.log.dirs": "*"})
	require.NoError(t, err)
}

func TestWritingToOneOfSeveralReplicasRaisesAnEvent(t *testing.T) {
	path := stoppedBroker(t)
	require.NoError(t, brokerdir.Apply(path, brokerdir.Replicas("events", 3, 1, 2)))
	var reported []any
	d := testkit.OpenDir(t, path, seglog.DirOptions{Events: seglog.DirEvents{
		ReplicaChanged: func(topic string, _ int32, others []int32) { reported = append(reported, topic, others) },
	}})
	for _, topic := range []string{"payments", "events", "events"} {
		testkit.Put(t, testkit.Partition(t, d, topic, 0), "k", "v")
	}
	require.NoError(t, d.Close())
	alone := testkit.OpenLog(t, filepath.Join(path, "events-0"), seglog.Options{Events: seglog.Events{
		ReplicaChanged: func(others []int32) { reported = append(reported, "alone", others) },
	}})
	require.Len(t, reported, 2)
	testkit.Put(t, alone, "k", "v")
	require.Equal(t, []any{"events", []int32{2, 3}, "alone", []int32{2, 3}}, reported)
}
