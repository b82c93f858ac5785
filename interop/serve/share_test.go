package serve_test

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/interop"
)

const quickShareHeartbeats = "--set=group.share.heartbeat.interval.ms=200"

func (c cluster) alterGroup(group string, settings ...string) {
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		c.alter(kmsg.ConfigResourceTypeGroupConfig, group, key, value)
	}
}

// shareLag is the lag of a share group in its one topic, or -1 unless that is known for so many partitions.
func (c cluster) shareLag(group string, partitions int) (sum int64) {
	req := kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	resp, err := req.RequestWith(limited(c.t), c.client)
	if err != nil || len(resp.Groups) != 1 || len(resp.Groups[0].Topics) != 1 || len(resp.Groups[0].Topics[0].Partitions) != partitions {
		return -1
	}
	for _, p := range resp.Groups[0].Topics[0].Partitions {
		if p.Lag < 0 {
			return -1
		}
		sum += p.Lag
	}
	return sum
}

// work expects one delivery of each of the values, given as VALUE:DELIVERY, and accepts those without an outcome.
// All values are in one batch, so that the member leaves before a released one comes again.
func (c cluster) work(group, topic string, outcomes map[string]kgo.AckStatus, want ...string) {
	c.t.Helper()
	member, ctx := c.connect(kgo.ShareGroup(group), kgo.ConsumeTopics(topic)), limited(c.t)
	var records []*kgo.Record
	var got []string
	for len(records) < len(want) {
		fetches := member.PollFetches(ctx)
		require.NoError(c.t, ctx.Err(), "after %v", got)
		for _, r := range fetches.Records() {
			records, got = append(records, r), append(got, fmt.Sprintf("%s:%d", r.Value, r.DeliveryCount()))
			if outcome := outcomes[string(r.Value)]; outcome != kgo.AckRelease {
				r.Ack(max(outcome, kgo.AckAccept))
			}
		}
	}
	require.NoError(c.t, member.FlushAcks(ctx))
	member.Close() // releases the rest
	require.ElementsMatch(c.t, want, got)
}

// openQueue leaves a share group with finished records after two unfinished ones, and with settings beyond
// Kafka's default bounds.
func (s *shop) openQueue() {
	s.create("jobs", 1)
	s.produce("jobs", 1, numbers(0, 6)...)
	s.alterGroup("workers", "share.auto.offset.reset=earliest", "share.record.lock.duration.ms=3600000", "share.delivery.count.limit=25",
		"share.partition.max.record.locks=10000", "share.session.timeout.ms=6000")
	s.alterGroup("modest", "share.record.lock.duration.ms=1000", "share.delivery.count.limit=2", "share.partition.max.record.locks=100")
	s.work("workers", "jobs", map[string]kgo.AckStatus{"1": kgo.AckRelease, "2": kgo.AckReject, "4": kgo.AckRelease}, "0:1", "1:1", "2:1", "3:1", "4:1", "5:1")
}

// continueQueue goes on in Kafka, which also begins a group of its own.
func (s *shop) continueQueue() {
	interop.Await(s.t, "Kafka has loaded the share group", func() bool { return s.shareLag("workers", 1) == 2 })
	s.work("workers", "jobs", map[string]kgo.AckStatus{"1": kgo.AckRelease, "4": kgo.AckReject}, "1:2", "4:2")
	s.alterGroup("natives", "share.auto.offset.reset=earliest", "share.isolation.level=read_committed")
	interop.Await(s.t, "Kafka has applied the settings", func() bool {
		return s.settingOf(kmsg.ConfigResourceTypeGroupConfig, "natives", "share.isolation.level") == "read_committed"
	})
	s.work("natives", "jobs", map[string]kgo.AckStatus{"3": kgo.AckRelease}, "0:1", "1:1", "2:1", "3:1", "4:1", "5:1")
	out, err := tryLogtool(s.t, "offsets list --group natives "+s.server.LogDir)
	require.NoError(s.t, err, out)
	require.Contains(s.t, out, "natives jobs 0 3 6 1 - share group, behind since")
}

// returnQueue serves the directory of the stopped Kafka.
func (s *shop) returnQueue() {
	server := interop.StartServer(s.t, s.server.LogDir, "--without-users")
	c := at(s.t, server.Addr)
	require.Equal(s.t, "read_committed", c.settingOf(kmsg.ConfigResourceTypeGroupConfig, "natives", "share.isolation.level"))
	for group, value := range map[string]string{"workers": "1", "natives": "3"} {
		require.EqualValues(s.t, 1, c.shareLag(group, 1), group)
		r := c.consume("jobs", 1, kgo.ShareGroup(group))
		require.Len(s.t, r, 1)
		require.Equal(s.t, value, string(r[0].Value))
		require.Greater(s.t, r[0].DeliveryCount(), int32(1))
	}
	server.Stop()
}

// shareTools reads the 1,000 records of the topic "orders".
func (k kafkaTools) shareTools() {
	const groups = "consumer.group.ShareGroupCommand "
	k.says("kafka.admin.ConfigCommand --alter --group console --add-config share.auto.offset.reset=earliest", "Completed")
	k.says("consumer.ConsoleShareConsumer --topic lines --group console --max-messages 1", "(?m)^thrée\n")
	k.says(groups+"--describe --group console", `console\s+lines\s+0\s+3\s+0\s`)
	k.says(groups+"--list --state", `console\s+Empty`)
	k.says(groups+"--reset-offsets --group console --topic lines --to-earliest --execute", `console\s+lines\s+0\s+2\s`)
	k.says("consumer.ConsoleShareConsumer --topic lines --group console --max-messages 1 --formatter-property print.delivery=true", "(?m)^Delivery:1\tthrée\n")
	k.says(groups+"--delete-offsets --group console --topic lines", "Successful")
	k.says(groups+"--delete --group console", "was successful")

	member := k.start("VerifiableShareConsumer --topic orders --group-id checked --offset-reset-strategy earliest --acknowledgement-mode sync " +
		"--verbose --bootstrap-server " + k.addr)
	member.Await("all records are acknowledged", func() bool { return at(k.t, k.addr).shareLag("checked", 3) == 0 })
	k.says(groups+"--describe --group checked --members", `checked\s.*orders:0,1,2`)
	k.says(groups+"--describe --group checked --state", `Stable\s+1`)
	member.Stop()
	records := regexp.MustCompile(`"record_data".*"value":"\d+"`).FindAllString(member.Output(), -1)
	assert.Len(k.t, records, 1000)
	assert.Len(k.t, slices.Compact(slices.Sorted(slices.Values(records))), 1000)
	assert.NotContains(k.t, member.Output(), `"success":false`)
	if interop.Size(0, 1) == 1 {
		k.says("kafka.admin.ConfigCommand --alter --group perf --add-config share.auto.offset.reset=earliest", "Completed")
		k.says("ShareConsumerPerformance --topic perf --group perf --num-records 25000 --timeout 120000", ", 25000, ")
	}
}

// tryLogtool returns what a command prints, with single spaces.
func tryLogtool(t *testing.T, line string) (string, error) {
	out, err := exec.Command(interop.LogtoolPath(t), strings.Fields(line)...).CombinedOutput()
	return regexp.MustCompile(" +").ReplaceAllString(string(out), " "), err
}

func TestLogtoolOffsetsOfAShareGroup(t *testing.T) {
	t.Parallel()
	s := interop.StartServer(t, "", "--set=group.share.record.lock.duration.ms=3600000")
	c := at(t, s.Addr)
	says := func(line string, patterns ...string) {
		t.Helper()
		out, err := tryLogtool(t, "offsets "+line)
		require.NoError(t, err, out)
		for _, pattern := range patterns {
			require.Regexp(t, pattern, out)
		}
	}
	refuses := func(line, reason string) {
		t.Helper()
		out, err := tryLogtool(t, "offsets "+line)
		require.Error(t, err, out)
		require.Contains(t, out, reason)
	}
	c.create("jobs", 1)
	c.create("other", 1)
	var records []*kgo.Record
	for n, value := range numbers(0, 6) {
		records = append(records, &kgo.Record{Topic: "jobs", Value: []byte(value), Timestamp: time.Date(2020+n, 1, 1, 0, 0, 0, 0, time.UTC)})
	}
	require.NoError(t, c.client.ProduceSync(limited(t), records...).FirstErr())
	c.alterGroup("workers", "share.auto.offset.reset=earliest")
	c.work("workers", "jobs", map[string]kgo.AckStatus{"1": kgo.AckRelease, "4": kgo.AckRelease}, "0:1", "1:1", "2:1", "3:1", "4:1", "5:1")
	member := c.connect(kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
	require.Len(t, member.PollFetches(limited(t)).Records(), 2)
	places := []string{s.LogDir, "kafka://" + s.Addr}
	for _, place := range places {
		says("groups "+place, `workers Share Stable 1 `)
		says("list "+place, `workers jobs 0 1 6 2 - share group, 2 in flight, behind since 2021-01-01`)
		says("list "+place+" -o json", `"type":"share_offset".*"offset":1,"next_offset":6,"lag":2,"in_flight":2,"behind_since":.*2021-01-01`)
		says("get "+place+" workers jobs 0", `start offset 1\n`, `in flight 2\n`, `oldest unfinished 2021-01-01\S+ \(\d+d\)`)
		refuses("reset "+place+" --group workers --to-earliest --yes", "stop its consumers first")
	}
	member.Close()
	for _, place := range places {
		says("reset "+place+" --group workers --to-datetime 2023-01-01T00:00:00Z --yes", `workers jobs 0 1 3 3`)
		says("reset "+place+" --group workers --shift-by -2", `workers jobs 0 3 1 5`, "dry run")
		says("reset "+place+" --group workers --shift-by -2 --yes", `workers jobs 0 3 1 5`)
	}
	c.work("workers", "jobs", map[string]kgo.AckStatus{"2": kgo.AckRelease}, "1:1", "2:1", "3:1", "4:1", "5:1")
	join := kmsg.ShareGroupHeartbeatRequest{GroupID: "workers", MemberID: "m", SubscribedTopicNames: []string{"jobs"}}
	_, err := join.RequestWith(limited(t), c.client)
	require.NoError(t, err)
	s.Kill()

	says("list "+s.LogDir, `workers jobs 0 2 6 1 - share group, 0 in flight`)
	out, err := tryLogtool(t, "trim "+filepath.Join(s.LogDir, "jobs-0")+" --before 4 --dry-run")
	require.NoError(t, err, out)
	require.Contains(t, out, `group "workers" has not read offsets 2 to 3`)
	says("reset "+s.LogDir+" --group workers --topic jobs --topic other --to-latest --yes", "is treated as empty", `jobs 0 2 6 0`, `other 0 - 0 0`)
	says("reset " + s.LogDir + " --group workers --topic jobs --to-offset 5 --yes")
	refuses("delete "+s.LogDir+" workers other 0 --yes", "only for a whole topic")
	says("delete "+s.LogDir+" workers other --yes", "deleted other-0 of workers")
	s.Start()
	require.EqualValues(t, 1, at(t, s.Addr).shareLag("workers", 1))
	says("delete "+s.LogDir+" workers --yes", `deleted jobs-0 of workers \(offset 5\)`, "deleted group workers")
	refuses("list "+s.LogDir+" --group workers", "no group")
	s.Stop()
}

func TestAHandOverKeepsTheShareStateOfATopicWithoutAnID(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	dir, err := seglog.OpenDir(path, seglog.AppDirOptions())
	require.NoError(t, err)
	_, err = dir.EnsurePartition("jobs", 0)
	require.NoError(t, errors.Join(err, dir.Close()))
	s := interop.StartServer(t, path, "--set=offsets.topic.num.partitions=1", "--set=share.coordinator.state.topic.num.partitions=1")
	c := at(t, s.Addr)
	c.produce("jobs", 1, "0", "1")
	c.alterGroup("workers", "share.auto.offset.reset=earliest")
	c.work("workers", "jobs", map[string]kgo.AckStatus{"1": kgo.AckRelease}, "0:1", "1:1")
	s.Stop()
	require.NoFileExists(t, filepath.Join(path, "jobs-0", "partition.metadata"))
	out, err := tryLogtool(t, "handover --listen 127.0.0.1:9092 --yes "+path)
	require.NoError(t, err, out)
	require.FileExists(t, filepath.Join(path, "jobs-0", "partition.metadata"))
	out, err = tryLogtool(t, "offsets list "+path)
	require.NoError(t, err, out)
	require.Contains(t, out, "workers jobs 0 1 2 1 ")
}
