package server

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/offsetslog"
)

func (c *conn) offsetDelete(req *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse) {
	resp.ErrorCode = c.code(checkGroupID(req.Group))
	if resp.ErrorCode != 0 {
		return
	}
	var partitions []offsetslog.TopicPartition
	var codes []*int16
	for _, in := range req.Topics {
		t, missing := c.topicNamed(in.Topic)
		results := make([]kmsg.OffsetDeleteResponseTopicPartition, len(in.Partitions))
		for i, p := range in.Partitions {
			results[i].Partition, results[i].ErrorCode = p.Partition, cmp.Or(c.code(missing), unknownTopicOrPartition)
			if t != nil && p.Partition >= 0 && p.Partition < t.Partitions {
				partitions = append(partitions, offsetslog.TopicPartition{Topic: in.Topic, Partition: p.Partition})
				codes = append(codes, &results[i].ErrorCode)
			}
		}
		resp.Topics = append(resp.Topics, kmsg.OffsetDeleteResponseTopic{Topic: in.Topic, Partitions: results})
	}
	refused, err := byPartition(c.groups.DeleteOffsets(c.ctx, req.Group, partitions))
	if err != nil {
		resp.ErrorCode, resp.Topics = c.code(err), nil
		return
	}
	for i, code := range codes {
		*code = c.code(refused[partitions[i]])
	}
}
