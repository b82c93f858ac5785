package dir_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/brokerdir"
	"github.com/seglog/seglog/internal/testkit/simstore"
)

const tiered = "remote.storage.enable=true "

func settingsIn(text string) map[string]string {
	settings := map[string]string{}
	for _, setting := range strings.Fields(text) {
		key, value, _ := strings.Cut(setting, "=")
		settings[key] = value
	}
	return settings
}

func withStore(store *simstore.Store) seglog.DirOptions {
	return seglog.DirOptions{ManualMaintenance: true, Remote: seglog.RemoteOptions{Store: store.Client(), Interval: time.Hour}}
}

func TestTierSettingsAreValidatedAsInKafka(t *testing.T) {
	d := testkit.OpenDir(t, t.TempDir(), testkit.KafkaDefaults(withStore(simstore.New())))
	testkit.Create(t, d, "t", 0)
	const off = "remote.storage.enable=false "
	for _, c := range []struct{ settings, refusal string }{
		{"local.retention.ms=9 retention.ms=5 remote.log.copy.disable=true", ""}, // ignored without tiering
		{tiered + "cleanup.policy=compact", "only supports topics with cleanup.policy=delete"},
		{tiered + "cleanup.policy=delete,compact", "only supports topics with cleanup.policy=delete"},
		{tiered + "cleanup.policy=", ""},
		{tiered + "local.retention.ms=604800001", "Invalid value 604800001 for configuration local.retention.ms: Value must not be more than retention.ms property value: 604800000"},
		{tiered + "local.retention.ms=-1", "Value must not be -1 as retention.ms value is set as 604800000."},
		{tiered + "local.retention.ms=-1 retention.ms=-1", ""},
		{tiered + "local.retention.bytes=1 retention.bytes=0", "Value must not be more than retention.bytes property value: 0"},
		{tiered + "local.retention.bytes=-1 retention.bytes=7", "Value must not be -1 as retention.bytes value is set as 7."},
		{tiered + "local.retention.bytes=7 retention.bytes=7 remote.log.copy.disable=true", ""},
		{tiered + "local.retention.bytes=6 retention.bytes=7 remote.log.copy.disable=true", "the `local.retention.bytes` and `retention.bytes` must be set to the identical value"},
		{tiered + "local.retention.ms=6 remote.log.copy.disable=true", "the `local.retention.ms` and `retention.ms` must be set to the identical value"},
		{tiered + "local.retention.bytes=0 local.retention.ms=0", ""},
		{off, "It is invalid to disable remote storage without deleting remote data."},
		{"", "It is invalid to disable remote storage without deleting remote data."},
		{off + "remote.log.delete.on.disable=true", ""},
		{"", ""},
	} {
		before, settings := d.TopicProperties("t"), settingsIn(c.settings)
		err := d.StoreTopicSettings("t", settings)
		if c.refusal == "" {
			require.NoError(t, err, c.settings)
			continue
		}
		require.ErrorIs(t, err, seglog.ErrOption, c.settings)
		require.ErrorContains(t, err, c.refusal, c.settings)
		require.Equal(t, before, d.TopicProperties("t"))
	}

	require.NoError(t, d.AlterTopic("t", settingsIn(tiered)))
	require.ErrorContains(t, d.AlterTopic("t", nil, "remote.storage.enable"), "It is invalid to disable")
	o := d.TopicOptions("t")
	o.Tiered = false
	require.ErrorContains(t, d.SetTopicOptions("t", o), "It is invalid to disable")
	require.NoError(t, d.DeletePartition("t", 0))
	require.NoError(t, d.StoreTopicSettings("t", nil))
}

func TestDefaultTieringSkipsInternalAndCompactedTopics(t *testing.T) {
	opts := withStore(simstore.New())
	opts.Log.Tiered = true
	opts.Topics = map[string]seglog.Options{"__transaction_state": opts.Log}
	d := testkit.OpenDir(t, t.TempDir(), opts)
	require.True(t, d.TopicOptions("t").Tiered)
	require.NoError(t, d.StoreTopicSettings("users", settingsIn("cleanup.policy=compact")))
	for _, topic := range []string{"users", "__consumer_offsets", "__transaction_state"} {
		require.False(t, d.TopicOptions(topic).Tiered, topic)
		require.Equal(t, seglog.CleanupCompact, d.TopicOptions(topic).CleanupPolicy, topic)
	}
	require.False(t, d.TopicOptions("__share_group_state").Tiered)
	require.ErrorContains(t, d.StoreTopicSettings("__share_group_state", settingsIn(tiered)), "internal topic")
	require.ErrorContains(t, d.AlterTopic("__share_group_state", settingsIn(tiered)), "internal topic")
}

func TestTierSettingsNeedAStoreButSurviveAStartWithoutOne(t *testing.T) {
	path, store := t.TempDir(), simstore.New()
	_, err := seglog.OpenDir(path, seglog.DirOptions{Log: seglog.Options{Tiered: true}})
	require.ErrorIs(t, err, seglog.ErrOption)
	d := testkit.OpenDir(t, path, withStore(store))
	testkit.Create(t, d, "local", 0)
	testkit.Create(t, d, "t", 0)
	require.NoError(t, d.StoreTopicSettings("t", settingsIn(tiered+"local.retention.bytes=1 local.retention.ms=3600000")))
	require.NoError(t, d.Close())

	var log bytes.Buffer
	d = testkit.OpenDir(t, path, seglog.DirOptions{ManualMaintenance: true, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	require.Regexp(t, `segments stay on disk.* topics=\[t\]`, log.String())
	require.ErrorContains(t, d.StoreTopicSettings("local", settingsIn(tiered)), "Tiered Storage functionality is disabled in the broker.")
	l := testkit.Partition(t, d, "t", 0)
	for range 3 {
		testkit.Plain(t, l, 1)
		testkit.Roll(t, l)
	}
	require.NoError(t, d.Maintain(t.Context()))
	require.Len(t, testkit.ReadAll(t, l, 0), 3)
	settings := d.TopicSettings("t")
	settings["segment.ms"] = "99999"
	require.NoError(t, d.StoreTopicSettings("t", settings))
	require.NoError(t, d.Close())

	// A default retention that has dropped below the local retention limits both tiers.
	opts := withStore(store)
	opts.Log.RetentionTime = time.Minute
	o := testkit.OpenDir(t, path, opts).TopicOptions("t")
	require.Equal(t, []any{true, seglog.CleanupDelete, time.Duration(0), 99999 * time.Millisecond}, []any{o.Tiered, o.CleanupPolicy, o.LocalRetentionTime, o.SegmentAge})
}

func TestTopicTieredByABrokerKeepsAllItsSegments(t *testing.T) {
	path := stoppedBroker(t, "events")
	require.NoError(t, brokerdir.Apply(path, brokerdir.SetTopic("events", "remote.storage.enable", "true"),
		brokerdir.SetTopic("events", "local.retention.ms", "1"), brokerdir.SetTopic("events", "retention.ms", "5")))
	store := simstore.New()
	for range 2 { // the second time, seglog.topics has the setting too
		d := testkit.OpenDir(t, path, withStore(store))
		require.NoError(t, d.StoreTopicSettings("events", d.TopicSettings("events")))
		require.ErrorContains(t, d.AlterTopic("events", settingsIn(tiered)), "a Kafka broker tiers this topic")
		require.False(t, d.TopicOptions("events").Tiered)
		require.Equal(t, "true", d.TopicProperties("events")["remote.storage.enable"])
		require.NoError(t, d.Ship(t.Context()))
		require.NoError(t, d.Maintain(t.Context()))
		require.Len(t, testkit.ReadAll(t, testkit.Partition(t, d, "events", 0), 0), 1)
		require.NoError(t, d.Close())
	}
}
