package server_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/seglog/seglog/server/servertest"
)

// franz-go names the newest release whose requests a broker has, all of them and in all versions. So one
// missing request, even one that no client uses, lowers the guess to the release before that request.
// It says "at least" only of Kafka 3.9, the last release with ZooKeeper, or of the newest that it knows.
// That one has the requests of streams groups and of the share coordinator, which the server does not serve.
func TestFranzGoTakesTheServerForARecentKafka(t *testing.T) {
	_, c := start(t)
	versions := kversion.FromApiVersionsResponse(ask(c, &kmsg.ApiVersionsRequest{Version: 3}))
	is(t, "at least v3.9", versions.VersionGuess())
	versions.SetMaxKeyVersion(kmsg.AlterReplicaLogDirs.Int16(), -1)
	is(t, "between v0.11.0 and v1.0", versions.VersionGuess())
}

func TestPagesHaveEachPartitionOnce(t *testing.T) {
	_, c := start(t, servertest.WithTopic("a", 3), servertest.WithTopic("b", 1))
	var want []string
	for _, topic := range ask(c, &kmsg.MetadataRequest{Version: 12}).Topics {
		for _, p := range topic.Partitions {
			want = append(want, fmt.Sprint(*topic.Topic, topic.TopicID, p.Partition, p.Leader, p.LeaderEpoch, p.ISR))
		}
	}
	for _, limit := range []int32{-1, 1, 2, 3, 50, 55, 56, 1 << 30} {
		var got []string
		for req, more := (&kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: limit}), true; more; {
			resp, before := ask(c, req), len(got)
			for _, topic := range resp.Topics {
				for _, p := range topic.Partitions {
					got = append(got, fmt.Sprint(*topic.Topic, topic.TopicID, p.Partition, p.LeaderID, p.LeaderEpoch, p.ISR))
				}
			}
			is(t, min(int(max(limit, 1)), len(want)-before), len(got)-before)
			req.Cursor, more = (*kmsg.DescribeTopicPartitionsRequestCursor)(resp.NextCursor), resp.NextCursor != nil
		}
		is(t, want, got)
	}
}

func TestAnOfflinePartitionGetsNoLeader(t *testing.T) {
	path := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(path, "broken-0", "00000000000000000000.log"), 0o755)) // a folder cannot be opened as a segment
	_, c := start(t, servertest.WithDir(path), new(journal).option())
	for kind, want := range []int16{80, 83} { // PREFERRED_LEADER_NOT_AVAILABLE, ELIGIBLE_LEADERS_NOT_AVAILABLE
		codes := map[string]int16{}
		for _, topic := range ask(c, &kmsg.ElectLeadersRequest{Version: 2, ElectionType: int8(kind)}).Topics {
			for _, p := range topic.Partitions {
				codes[topic.Topic] = p.ErrorCode
			}
		}
		is(t, map[string]int16{"broken": want}, codes)
	}
	p := ask(c, &kmsg.DescribeTopicPartitionsRequest{Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "broken"}}}).Topics[0].Partitions[0]
	is(t, -1, p.LeaderID)
	is(t, []int32{1}, p.OfflineReplicas)
}

// features returns the levels that clients see, and their epoch.
func (c *client) features() (levels map[string]int16, epoch int64) {
	resp, levels := ask(c, &kmsg.ApiVersionsRequest{Version: 4}), map[string]int16{}
	for _, f := range resp.FinalizedFeatures {
		levels[f.Name] = f.MaxVersionLevel
	}
	return levels, resp.FinalizedFeaturesEpoch
}

const upgrade, downgrade = 1, 2

func featureUpdate(kind int8, levels map[string]int16) *kmsg.UpdateFeaturesRequest {
	req := &kmsg.UpdateFeaturesRequest{Version: 2}
	for name, level := range levels {
		req.FeatureUpdates = append(req.FeatureUpdates, kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: name, MaxVersionLevel: level, UpgradeType: kind})
	}
	return req
}

func (c *client) joinConsumerGroup(group, member string) *kmsg.ConsumerGroupHeartbeatResponse {
	return ask(c, &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: group, MemberID: member, RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}})
}

func TestFeaturesChangeTogetherAndOutlastARestart(t *testing.T) {
	b, c := start(t, new(journal).option())
	expect := func(epoch int64, want map[string]int16) {
		t.Helper()
		levels, got := c.features()
		is(t, want, levels)
		is(t, epoch, got)
	}
	highest, lowered := map[string]int16{"metadata.version": 25, "group.version": 1, "share.version": 2, "transaction.version": 2}, map[string]int16{"group.version": 0, "transaction.version": 1}
	dryRun := featureUpdate(downgrade, lowered)
	dryRun.ValidateOnly = true
	is(t, 0, ask(c, dryRun).ErrorCode)
	is(t, 0, ask(c, featureUpdate(upgrade, highest)).ErrorCode)
	is(t, 95, ask(c, featureUpdate(downgrade, map[string]int16{"group.version": 0, "metadata.version": 24})).ErrorCode) // INVALID_UPDATE_VERSION
	expect(1, highest)

	is(t, 0, ask(c, featureUpdate(downgrade, lowered)).ErrorCode)
	b.Restart()
	c = dial(t, b.Addr())
	expect(2, map[string]int16{"metadata.version": 25, "share.version": 2, "transaction.version": 1})
	is(t, 35, c.joinConsumerGroup("g", "m").ErrorCode) // UNSUPPORTED_VERSION
	is(t, 35, ask(c, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{"g"}}).Groups[0].ErrorCode)

	is(t, 95, ask(c, featureUpdate(downgrade, highest)).ErrorCode)
	is(t, 0, ask(c, featureUpdate(upgrade, highest)).ErrorCode)
	expect(3, highest)
	is(t, 0, c.joinConsumerGroup("g", "m").ErrorCode)
}
