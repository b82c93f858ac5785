package server

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/broker/catalog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/txn"
)

// produceAdds is the first version of Produce that adds its partitions to the transaction.
const produceAdds = 12

func sessionOf(req *kmsg.ProduceRequest, b record.Batch) txn.Session {
	return txn.Session{ID: orEmpty(req.TransactionID), ProducerID: b.ProducerID(), Epoch: b.ProducerEpoch(), V2: req.Version >= produceAdds}
}

// includePartitions adds all partitions of a request to its transaction with one sync.
// Otherwise each batch would add its own.
func (c *conn) includePartitions(req *kmsg.ProduceRequest) {
	if req.TransactionID == nil || req.Version < produceAdds {
		return
	}
	var s txn.Session
	var partitions []txn.TopicPartition
	for _, in := range req.Topics {
		t, err := c.topic(in.Topic, in.TopicID, req.Version >= 13)
		if err != nil || catalog.Internal(t.Name) {
			continue
		}
		for _, p := range in.Partitions {
			if b, err := record.Parse(p.Records); err == nil && b.IsTransactional() {
				s, partitions = sessionOf(req, b), append(partitions, txn.TopicPartition{Topic: t.Name, Partition: p.Partition})
			}
		}
	}
	if len(partitions) > 1 {
		_ = c.transactions.Hooks().AddPartitions(context.Background(), s, partitions...) // each batch gets its own error
	}
}

func (c *conn) appendInTransaction(req *kmsg.ProduceRequest, topic string, result *kmsg.ProduceResponseTopicPartition, b record.Batch, encoded []byte, opts seglog.AppendOptions) (seglog.AppendResult, error) {
	if req.TransactionID == nil {
		result.LogStartOffset = -1
		return seglog.AppendResult{}, refuse(txnIDAuthorization, "a transactional batch needs a transactional id")
	}
	admitted := false
	tp := txn.TopicPartition{Topic: topic, Partition: result.Partition}
	at, err := c.transactions.Hooks().Produce(context.Background(), sessionOf(req, b), tp, b.BaseSequence(), func(log *seglog.Log) (seglog.AppendResult, error) {
		admitted = true
		return log.AppendBatch(encoded, &opts)
	})
	if err != nil && !admitted && !errors.Is(err, seglog.ErrOutOfOrderSequence) { // the coordinator's refusal
		result.LogStartOffset, err = -1, refuse(c.txnCode(err), "%v", err)
	}
	return at, err
}
