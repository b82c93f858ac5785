package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

func TestAnUnusedInternalPartitionIsEmptyAndIsNotCreated(t *testing.T) {
	b, c := start(t)
	n := offsetslog.PartitionFor("g", b.Server().Groups().Partitions())
	fetch := func(offset int64) kmsg.FetchResponseTopicPartition {
		req := fetchRequest(offset)
		req.MaxWaitMillis, req.Topics[0].Topic, req.Topics[0].Partitions[0].Partition = 1, offsetslog.Topic, n
		return c.fetch(req)
	}
	before := len(b.Dir().Partitions())

	empty := fetch(0)
	is(t, []int64{0, 0, 0, 0}, []int64{int64(empty.ErrorCode), empty.LogStartOffset, empty.LastStableOffset, empty.HighWatermark})
	is(t, 1, fetch(1).ErrorCode)
	for timestamp, want := range map[int64]int64{
		seglog.EarliestTimestamp: 0, seglog.LatestTimestamp: 0, seglog.EarliestLocalTimestamp: 0, seglog.MaxTimestamp: -1, 1000: -1,
	} {
		listed := ask(c, &kmsg.ListOffsetsRequest{Version: 8, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{
			{Topic: offsetslog.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: n, Timestamp: timestamp}}},
		}}).Topics[0].Partitions[0]
		is(t, []int64{0, want}, []int64{int64(listed.ErrorCode), listed.Offset})
	}
	end := ask(c, &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: offsetslog.Topic, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: n}}},
	}}).Topics[0].Partitions[0]
	is(t, []int64{0, 0, 0}, []int64{int64(end.ErrorCode), int64(end.LeaderEpoch), end.EndOffset})
	is(t, 0, ask(c, &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{
		{Topic: offsetslog.Topic, Partitions: []int32{n}},
	}}).Topics[0].Partitions[0].ErrorCode)
	is(t, 17, ask(c, &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: offsetslog.Topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: n}}},
	}}).Topics[0].Partitions[0].ErrorCode)
	require.Len(t, b.Dir().Partitions(), before)

	commit := commitRequest(0) // of a group that reads another unused partition
	commit.Topics[0].Topic, commit.Topics[0].Partitions[0].Partition = offsetslog.Topic, n+1
	is(t, 0, ask(c, commit).Topics[0].Partitions[0].ErrorCode)
	require.Len(t, b.Dir().Partitions(), before+1)
	require.NotEmpty(t, fetch(0).RecordBatches)
}
