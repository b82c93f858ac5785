package server_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

const (
	ofBroker, ofGroup      = kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeGroupConfig
	groupSession, interval = "consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"
)

// change sets each "key=value", and deletes each "key". It returns the code and the message.
func (c *client) change(kind kmsg.ConfigResourceType, name string, settings ...string) string {
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name}
	for _, s := range settings {
		key, value, set := strings.Cut(s, "=")
		op := map[bool]kmsg.IncrementalAlterConfigOp{false: kmsg.IncrementalAlterConfigOpDelete}[set]
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: op, Value: &value})
	}
	out := ask(c, &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}).Resources[0]
	if out.ErrorCode == 0 {
		return ""
	}
	return fmt.Sprint(out.ErrorCode, " ", *out.ErrorMessage)
}

func TestBrokerDefaultsApplyAtOnceAndOutlastARestart(t *testing.T) {
	b, c := start(t, configured(t, "message.max.bytes=3000"), servertest.WithTopic("own", 1, "max.message.bytes=4000"))
	fits := func(topic string, size int) bool {
		return c.produce(topic, 0, batch(strings.Repeat("x", size))).ErrorCode == 0
	}
	expect := func(limit int, source string) {
		t.Helper()
		for range 2 {
			is(t, []bool{true, false, true}, []bool{fits("t", limit-100), fits("t", limit), fits("own", 3900)})
			is(t, fmt.Sprint(limit, " ", source), c.setting("t", "max.message.bytes"))
			b.Restart()
			c = dial(t, b.Addr())
		}
	}
	expect(3000, "STATIC_BROKER_CONFIG")
	is(t, "", c.change(ofBroker, "1", "message.max.bytes=1000"))
	is(t, "", c.change(ofBroker, "", "message.max.bytes=2000"))
	expect(1000, "DYNAMIC_BROKER_CONFIG")
	is(t, "INT 1000 DYNAMIC_BROKER, message.max.bytes=1000 DYNAMIC_BROKER, message.max.bytes=2000 DYNAMIC_DEFAULT_BROKER, "+
		"message.max.bytes=3000 STATIC_BROKER, message.max.bytes=1048588 DEFAULT", c.describeBroker().line("message.max.bytes"))
	is(t, "", c.change(ofBroker, "1", "message.max.bytes"))
	expect(2000, "DYNAMIC_DEFAULT_BROKER_CONFIG")
	is(t, "", c.change(ofBroker, "", "message.max.bytes"))
	expect(3000, "STATIC_BROKER_CONFIG")
}

// A client that reads ReadOnly can rely on it, and a change shows in no other setting's source.
func TestExactlyTheSettingsThatAreNotReadOnlyCanChange(t *testing.T) {
	_, c := start(t, new(journal).option())
	changed := 0
	for key, e := range c.describeBroker() {
		value := "1"
		if e.Value != nil {
			value = *e.Value
		}
		refusal := c.change(ofBroker, "1", key+"="+value)
		require.Equal(t, e.ReadOnly, refusal != "", "%s: %s", key, refusal)
		if e.ReadOnly {
			require.Contains(t, refusal, key)
			continue
		}
		changed++
		is(t, kmsg.ConfigSourceDynamicBrokerConfig, c.describeBroker()[key].Source)
	}
	require.Greater(t, changed, 30)
	for key, e := range c.describe(kmsg.ConfigResourceTypeTopic, "t") {
		require.NotEqual(t, kmsg.ConfigSourceDynamicTopicConfig, e.Source, key)
	}
}

func TestAWrongBrokerSettingChangesNothing(t *testing.T) {
	b, c := start(t, new(journal).option(), servertest.WithTopic("lagging", 1, "min.compaction.lag.ms=5000"))
	for setting, reason := range map[string]string{
		"log.retension.ms=5":                    "did you mean log.retention.ms",
		"ssl.keystore.password=secret":          "unknown property",
		"log.retention.hours=5":                 "only with a restart",
		"log.retention.ms=0":                    "-1, or 1 or more",
		"log.cleaner.max.compaction.lag.ms=100": "topic lagging",
		"max.connections=0":                     "1 or more",
		"max.connections.per.ip=0":              "unless max.connections.per.ip.overrides is set",
		"max.connections.per.ip.overrides=x":    "host:number",
	} {
		require.Regexp(t, "^42 .*"+reason, c.change(ofBroker, "", "log.roll.ms=5", setting))
	}
	require.Empty(t, b.Dir().Hooks().BrokerSettings().Cluster)
	is(t, "604800000 DEFAULT_CONFIG", c.setting("t", "segment.ms"))
}

func TestLimitsOfConnectionsChangeAtOnce(t *testing.T) {
	b, c := start(t, new(journal).option())
	for _, setting := range []string{"max.connections=1", "max.connections.per.ip=1", "max.connections.per.ip.overrides=127.0.0.1:1"} {
		is(t, "", c.change(ofBroker, "", setting))
		dial(t, b.Addr()).requireClosed()
		b.Restart()
		c = dial(t, b.Addr())
		is(t, 0, ask(c, &kmsg.ApiVersionsRequest{}).ErrorCode)
		dial(t, b.Addr()).requireClosed()
		key, _, _ := strings.Cut(setting, "=")
		is(t, "", c.change(ofBroker, "", key))
		is(t, 0, ask(dial(t, b.Addr()), &kmsg.ApiVersionsRequest{}).ErrorCode)
	}
}

func TestTheSettingsOfAllGroupsHaveALimitedSize(t *testing.T) {
	_, c := start(t)
	var refusal string
	for n := 0; n < 200 && refusal == ""; n++ {
		refusal = c.change(ofGroup, fmt.Sprint(strings.Repeat("g", 32_000), n), interval+"=5")
	}
	require.Regexp(t, "^44 .*bytes", refusal)
}

func TestAGroupHasItsOwnTimes(t *testing.T) {
	b, c := start(t, new(journal).option(), configured(t, "seglog.max.groups=3"))
	is(t, "", c.change(ofGroup, "quick", interval+"=123"))
	is(t, "", c.change(ofGroup, "brief", groupSession+"=30"))
	b.Restart()
	c = dial(t, b.Addr())
	for group, want := range map[string]int32{"other": 5000, "quick": 123, "brief": 10} {
		is(t, want, c.joinConsumerGroup(group, "m").HeartbeatIntervalMillis)
		is(t, fmt.Sprint(want), *c.describe(ofGroup, group)[interval].Value)
	}
	members := func(group string) int {
		return len(ask(c, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}).Groups[0].Members)
	}
	eventually(t, func() bool { return members("brief") == 0 })
	is(t, 1, members("quick"))

	require.Regexp(t, "^40 .*must be less than", c.change(ofGroup, "quick", groupSession+"=123"))
	require.Regexp(t, "^40 .*streams.num.standby.replicas", c.change(ofGroup, "quick", "streams.num.standby.replicas=1"))
	require.Regexp(t, "^40 .*must be less than", c.change(ofGroup, "quick", "share.heartbeat.interval.ms=45000"))
	require.Regexp(t, "^42 .*UTF-8", c.change(ofGroup, "\xff", interval+"=5"))
	is(t, "", c.change(ofGroup, "third", interval+"=5"))
	require.Regexp(t, "^44 .*seglog.max.groups", c.change(ofGroup, "fourth", interval+"=5"))
	is(t, "", c.change(ofGroup, "brief", groupSession))
	listed := ask(c, &kmsg.ListConfigResourcesRequest{Version: 1, ResourceTypes: []int8{int8(ofGroup)}}).ConfigResources
	is(t, []kmsg.ListConfigResourcesResponseConfigResource{{Name: "quick", Type: 32}, {Name: "third", Type: 32}}, listed)
}

// changeAll makes one change of each kind, and calls done after each.
func (c *client) changeAll(done func()) {
	is(c.t, "", c.change(ofBroker, "", "log.retention.ms=999999999", "log.roll.ms=7"))
	done()
	is(c.t, "", c.change(ofGroup, "g", interval+"=9"))
	done()
	is(c.t, 0, ask(c, featureUpdate(downgrade, map[string]int16{"transaction.version": 1})).ErrorCode)
	done()
}

// changes counts the changes of changeAll that the server has. Each must be whole, and follow the one before.
func (c *client) changes() int {
	levels, _ := c.features()
	value := func(kind kmsg.ConfigResourceType, name, key string) string { return *c.describe(kind, name)[key].Value }
	const topic = kmsg.ConfigResourceTypeTopic
	state := fmt.Sprintln(value(topic, "t", "retention.ms"), value(topic, "t", "segment.ms"), value(ofGroup, "g", interval), levels["transaction.version"])
	n, known := map[string]int{"-1 604800000 5000 2\n": 0, "999999999 7 5000 2\n": 1, "999999999 7 9 2\n": 2, "999999999 7 9 1\n": 3}[state]
	require.True(c.t, known, state)
	return n
}

func TestAcknowledgedSettingsSurviveAPowerLoss(t *testing.T) {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	_, c := startOn(t, disk.FS(), seglog.SyncNever)
	var mu sync.Mutex
	acknowledged, states := 0, map[*logtest.Disk]int{}
	disk.OnCrash(3, 1, new(logtest.Model), func(crash logtest.Crash) {
		mu.Lock()
		defer mu.Unlock()
		states[crash.Disk] = acknowledged
	})
	c.changeAll(func() {
		mu.Lock()
		defer mu.Unlock()
		acknowledged++
		for state := range disk.States(3, 1) {
			states[state] = acknowledged
		}
	})
	disk.OnOp(nil)
	require.Greater(t, len(states), 10)
	for state, least := range states {
		b := servertest.New(t, servertest.WithDir("/data"), servertest.WithOptions(func(_ *server.Options, d *seglog.DirOptions) { *d = onDisk(state.FS()) }))
		require.Contains(t, []int{least, least + 1}, dial(t, b.Addr()).changes())
	}
}

func TestSettingsAreInEveryBackup(t *testing.T) {
	s, n := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true}), 0
	s.changeAll(func() {
		n++
		is(t, n, s.successor(t).changes())
	})
	backup, restored := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "data")
	_, err := s.dir.Backup(t.Context(), backup)
	require.NoError(t, err)
	_, err = seglog.Restore(t.Context(), backup, restored, nil)
	require.NoError(t, err)
	is(t, 3, dial(t, servertest.Start(t, servertest.WithDir(restored))).changes())
}

func TestADamagedFileOfSettingsStopsTheStart(t *testing.T) {
	dir, err := seglog.OpenDir(t.TempDir(), seglog.DirOptions{})
	require.NoError(t, err)
	defer dir.Close()
	for _, content := range []string{"", `{"version":1,"groups":{"g"`, `{"version":2}`} {
		require.NoError(t, os.WriteFile(filepath.Join(dir.Path(), "seglog.settings"), []byte(content), 0o644))
		_, err = server.New(dir, server.Options{})
		require.ErrorContains(t, err, "seglog.settings")
	}
}
