package server

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/offsetslog"
)

// The special timestamps of tiered storage. Here every record is local.
const (
	earliestLocal         = -4
	latestTiered          = -5
	earliestPendingUpload = -6
)

// knownTimestamps has the first version that may ask for a special timestamp.
var knownTimestamps = map[int64]int16{seglog.MaxTimestamp: 7, earliestLocal: 8, latestTiered: 9, earliestPendingUpload: 11}

func (c *conn) listOffsets(req *kmsg.ListOffsetsRequest, resp *kmsg.ListOffsetsResponse) {
	if c.durableReads() {
		c.syncListed(req)
	}
	named, answered := map[offsetslog.TopicPartition]int{}, once[offsetslog.TopicPartition]{}
	for _, in := range req.Topics {
		for _, p := range in.Partitions {
			named[offsetslog.TopicPartition{Topic: in.Topic, Partition: p.Partition}]++
		}
	}
	for _, in := range req.Topics {
		t, missing := c.topicNamed(in.Topic)
		out := kmsg.ListOffsetsResponseTopic{Topic: in.Topic}
		for _, p := range in.Partitions {
			result := kmsg.NewListOffsetsResponseTopicPartition()
			log, err := c.partition(t, p.Partition, p.CurrentLeaderEpoch)
			if tp := (offsetslog.TopicPartition{Topic: in.Topic, Partition: p.Partition}); named[tp] > 1 {
				if answered.repeats(tp) {
					continue
				}
				err = refuse(invalidRequest, "the request names the partition twice")
			} else if since := knownTimestamps[p.Timestamp]; req.Version < since {
				err = refuse(unsupportedVersion, "the special timestamp %d needs version %d", p.Timestamp, since)
			}
			if err == nil {
				err = c.listOffset(log, p.Timestamp, isolation(req.IsolationLevel), &result)
			}
			result.Partition, result.ErrorCode = p.Partition, c.code(cmp.Or(missing, err))
			out.Partitions = append(out.Partitions, result)
		}
		resp.Topics = append(resp.Topics, out)
	}
}

// syncListed waits until the records that are acknowledged by now are on disk, so that the
// answer counts them, as that of a single Kafka broker does. After a failed sync, or while the
// remote store is away, the answer is the end of what consumers can read.
func (c *conn) syncListed(req *kmsg.ListOffsetsRequest) {
	var writes []write
	for _, in := range req.Topics {
		t, _ := c.topicNamed(in.Topic) // listOffsets reports the errors
		for _, p := range in.Partitions {
			if p.Timestamp == seglog.EarliestTimestamp || p.Timestamp <= earliestLocal {
				continue
			}
			if log, err := c.topics.Log(t, p.Partition); err == nil {
				writes = append(writes, write{log: log, end: log.Offsets().End})
			}
		}
	}
	ctx, release := c.store.Bound(context.Background())
	defer release()
	if c.store != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, listWait)
		defer cancel()
	}
	c.syncAll(ctx, writes)
}

// listOffset leaves result at -1 if no record matches.
func (s *Server) listOffset(log *seglog.Log, timestamp int64, level seglog.Isolation, result *kmsg.ListOffsetsResponseTopicPartition) error {
	switch {
	case timestamp == seglog.LatestTimestamp:
		result.Offset = s.visibleEnd(log, level)
	case timestamp == seglog.EarliestTimestamp, timestamp == earliestLocal:
		result.Offset = log.Offsets().Start
	case timestamp == latestTiered, timestamp == earliestPendingUpload:
		return nil
	case timestamp < earliestPendingUpload:
		return refuse(unsupportedVersion, "unknown special timestamp %d", timestamp)
	default:
		at, found, err := log.OffsetForTime(timestamp)
		if err != nil || !found || at.Offset >= s.visibleEnd(log, level) {
			return err
		}
		result.Offset, result.Timestamp = at.Offset, at.Timestamp
	}
	result.LeaderEpoch = log.LeaderEpochAt(result.Offset)
	return nil
}
