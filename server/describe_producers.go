package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
)

func (c *conn) describeProducers(req *kmsg.DescribeProducersRequest, resp *kmsg.DescribeProducersResponse) {
	for _, in := range req.Topics {
		t := c.topics.Named(in.Topic)
		out := kmsg.DescribeProducersResponseTopic{Topic: in.Topic}
		for _, n := range in.Partitions {
			var producers []seglog.ProducerInfo
			log, err := c.topics.Log(t, n)
			if err == nil {
				producers, err = log.Producers()
			}
			result := kmsg.DescribeProducersResponseTopicPartition{Partition: n}
			result.ErrorCode, result.ErrorMessage = c.explain(err)
			for _, p := range producers {
				result.ActiveProducers = append(result.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
					ProducerID: p.ID, ProducerEpoch: int32(p.Epoch), LastSequence: p.LastSequence, LastTimestamp: p.LastTimestamp,
					CoordinatorEpoch: p.CoordinatorEpoch, CurrentTxnStartOffset: p.TransactionStart,
				})
			}
			out.Partitions = append(out.Partitions, result)
		}
		resp.Topics = append(resp.Topics, out)
	}
}
