package server

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
)

// The special timestamps of tiered storage. Here every record is local.
const (
	earliestLocal         = -4
	latestTiered          = -5
	earliestPendingUpload = -6
)

func (c *conn) listOffsets(req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse) {
	for _, in := range req.Topics {
		t, missing := c.topicNamed(in.Topic)
		out := kmsg.ListOffsetsResponseTopic{Topic: in.Topic}
		for _, p := range in.Partitions {
			result := kmsg.NewListOffsetsResponseTopicPartition()
			log, err := c.partition(t, p.Partition, p.CurrentLeaderEpoch)
			if err == nil {
				err = listOffset(log, p.Timestamp, isolation(req.IsolationLevel), &result)
			}
			result.Partition, result.ErrorCode = p.Partition, c.code(cmp.Or(missing, err))
			out.Partitions = append(out.Partitions, result)
		}
		resp.Topics = append(resp.Topics, out)
	}
}

// listOffset leaves result at -1 if no record matches.
func listOffset(log *seglog.Log, timestamp int64, level seglog.Isolation, result *kmsg.ListOffsetsResponseTopicPartition) error {
	switch {
	case timestamp == seglog.LatestTimestamp:
		result.Offset = visibleEnd(log, level)
	case timestamp == seglog.EarliestTimestamp, timestamp == earliestLocal:
		result.Offset = log.Offsets().Start
	case timestamp == latestTiered, timestamp == earliestPendingUpload:
		return nil
	case timestamp < earliestPendingUpload:
		return refuse(unsupportedVersion, "unknown special timestamp %d", timestamp)
	default:
		at, found, err := log.OffsetForTime(timestamp)
		if err != nil || !found || at.Offset >= visibleEnd(log, level) {
			return err
		}
		result.Offset, result.Timestamp = at.Offset, at.Timestamp
	}
	result.LeaderEpoch = log.LeaderEpochAt(result.Offset)
	return nil
}
