package server

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
)

func (c *conn) describeProducers(req *kmsg.DescribeProducersRequest, resp *kmsg.DescribeProducersResponse) {
	seen := once[*seglog.Log]{}
	for _, in := range req.Topics {
		t, missing := c.topicNamed(in.Topic)
		missing = cmp.Or(checkTopicName(in.Topic), missing)
		out := kmsg.DescribeProducersResponseTopic{Topic: in.Topic}
		for _, n := range in.Partitions {
			var producers []seglog.ProducerInfo
			log, err := c.partition(t, n, noEpoch)
			if errors.Is(err, errUnused) {
				err = nil
			} else if err == nil {
				if seen.repeats(log) {
					continue
				}
				producers, err = log.Producers()
			}
			result := kmsg.DescribeProducersResponseTopicPartition{Partition: n}
			result.ErrorCode, result.ErrorMessage = c.explain(cmp.Or(missing, err))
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
