package server

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
)

func (c *conn) deleteRecords(req *kmsg.DeleteRecordsRequest, resp *kmsg.DeleteRecordsResponse) {
	for _, in := range req.Topics {
		out := kmsg.DeleteRecordsResponseTopic{Topic: in.Topic}
		for _, p := range in.Partitions {
			start, err := c.deleteBefore(in.Topic, p.Partition, p.Offset)
			out.Partitions = append(out.Partitions, kmsg.DeleteRecordsResponseTopicPartition{Partition: p.Partition, LowWatermark: start, ErrorCode: c.code(err)})
		}
		resp.Topics = append(resp.Topics, out)
	}
}

func (c *conn) deleteBefore(topic string, n int32, offset int64) (start int64, err error) {
	t, missing := c.topicNamed(topic)
	log, err := c.partition(t, n, noEpoch)
	if err := cmp.Or(missing, refuseInternal(topic), err); err != nil {
		return -1, err
	}
	if c.dir.TopicOptions(topic).CleanupPolicy == seglog.CleanupCompact {
		return -1, refuse(policyViolation, "topic %q is compacted", topic)
	}
	if offset == -1 {
		offset = log.HighWatermark()
	}
	if err := log.DeleteBefore(offset); err != nil {
		return -1, err
	}
	return log.Offsets().Start, nil
}
