package server

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) offsetForLeaderEpoch(req *kmsg.OffsetForLeaderEpochRequest, resp *kmsg.OffsetForLeaderEpochResponse) {
	for _, in := range req.Topics {
		t, missing := c.topicNamed(in.Topic)
		out := kmsg.OffsetForLeaderEpochResponseTopic{Topic: in.Topic}
		for _, p := range in.Partitions {
			result := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			log, err := c.partition(t, p.Partition, p.CurrentLeaderEpoch)
			if err = cmp.Or(missing, err); err == nil {
				end := log.EndOffsetForEpoch(p.LeaderEpoch)
				result.LeaderEpoch, result.EndOffset = end.Epoch, end.EndOffset
			} else if errors.Is(err, errUnused) {
				err = nil
				if p.LeaderEpoch == 0 {
					result.LeaderEpoch, result.EndOffset = 0, 0
				}
			}
			result.Partition, result.ErrorCode = p.Partition, c.code(err)
			out.Partitions = append(out.Partitions, result)
		}
		resp.Topics = append(resp.Topics, out)
	}
}
