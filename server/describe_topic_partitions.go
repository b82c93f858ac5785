package server

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/broker/catalog"
)

// maxPage is Kafka's default of max.request.partition.size.limit.
const maxPage = 2000

// describeTopicPartitions answers with one page of partitions, in the order of topics and numbers.
func (c *conn) describeTopicPartitions(req *kmsg.DescribeTopicPartitionsRequest, resp *kmsg.DescribeTopicPartitionsResponse) {
	cursor := cmp.Or(req.Cursor, &kmsg.DescribeTopicPartitionsRequestCursor{})
	refused := func(name string, err error) kmsg.DescribeTopicPartitionsResponseTopic {
		return kmsg.DescribeTopicPartitionsResponseTopic{Topic: &name, ErrorCode: c.code(err), AuthorizedOperations: noOperations}
	}
	var names []string
	for _, in := range req.Topics {
		names = append(names, in.Topic)
	}
	all := len(names) == 0
	if cursor.Partition < 0 || req.Cursor != nil && !all && !slices.Contains(names, cursor.Topic) {
		err := refuse(invalidRequest, "the cursor is at partition %d of %.249q, which the request does not ask for", cursor.Partition, cursor.Topic)
		for _, name := range names {
			resp.Topics = append(resp.Topics, refused(name, err))
		}
		return
	}
	if all {
		for _, t := range c.topics.All() {
			if c.may.SeesTopic(t.Name) {
				names = append(names, t.Name)
			}
		}
	}
	slices.Sort(names)
	room := min(max(req.ResponsePartitionLimit, 1), maxPage)
	for _, name := range slices.Compact(names) {
		if name < cursor.Topic {
			continue
		}
		if err := c.may.Topic(name); err != nil {
			resp.Topics = append(resp.Topics, refused(name, err))
			continue
		}
		if room == 0 {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name}
			return
		}
		out := kmsg.DescribeTopicPartitionsResponseTopic{
			Topic: &name, IsInternal: catalog.Internal(name), AuthorizedOperations: c.may.Operations(true, kmsg.ACLResourceTypeTopic, name),
		}
		t, err := c.topicNamed(name)
		if err != nil {
			if !all { // otherwise the topic was deleted meanwhile
				out.ErrorCode = c.code(cmp.Or(checkTopicName(name), err))
				resp.Topics = append(resp.Topics, out)
			}
			continue
		}
		n := int32(0)
		if name == cursor.Topic {
			n = cursor.Partition
		}
		for ; n < t.Partitions && room > 0; n, room = n+1, room-1 {
			p := c.describePartition(t, n)
			out.Partitions = append(out.Partitions, kmsg.DescribeTopicPartitionsResponseTopicPartition{
				Partition: n, LeaderID: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR, OfflineReplicas: p.OfflineReplicas,
				EligibleLeaderReplicas: []int32{}, LastKnownELR: []int32{},
			})
		}
		out.TopicID = t.ID
		resp.Topics = append(resp.Topics, out)
		if n < t.Partitions {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: n}
			return
		}
	}
}
