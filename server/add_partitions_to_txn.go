package server

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/txn"
)

// addPartitionsToTxn adds all partitions or none.
func (c *conn) addPartitionsToTxn(req *kmsg.AddPartitionsToTxnRequest, resp *kmsg.AddPartitionsToTxnResponse) {
	var partitions []txn.TopicPartition
	var codes []*int16 // of partitions
	denied := c.may.TxnID(req.TransactionalID)
	code := c.code(denied)
	for _, in := range req.Topics {
		results := make([]kmsg.AddPartitionsToTxnResponseTopicPartition, len(in.Partitions))
		for i, n := range in.Partitions {
			tp := txn.TopicPartition{Topic: in.Topic, Partition: n}
			err := cmp.Or(denied, c.may.Topic(in.Topic), refuseInternal(in.Topic), c.transactions.CheckPartition(tp))
			if results[i].Partition, results[i].ErrorCode = n, c.code(err); err != nil {
				code = operationNotAttempted
				continue
			}
			partitions, codes = append(partitions, tp), append(codes, &results[i].ErrorCode)
		}
		resp.Topics = append(resp.Topics, kmsg.AddPartitionsToTxnResponseTopic{Topic: in.Topic, Partitions: results})
	}
	if code == 0 {
		s := txn.Session{ID: req.TransactionalID, ProducerID: req.ProducerID, Epoch: req.ProducerEpoch}
		code = c.txnCode(c.transactions.AddPartitions(context.Background(), s, partitions...))
	}
	for _, result := range codes {
		*result = code
	}
}
