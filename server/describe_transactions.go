package server

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) describeTransactions(req *kmsg.DescribeTransactionsRequest, resp *kmsg.DescribeTransactionsResponse) {
	seen := once[string]{}
	for _, id := range req.TransactionalIDs {
		if seen.repeats(id) {
			continue
		}
		m, err := c.transactions.Describe(id)
		err = cmp.Or(c.may.TxnID(id), err)
		out := kmsg.DescribeTransactionsResponseTransactionState{TransactionalID: id, ErrorCode: c.code(err)}
		if err == nil {
			out.State, out.TimeoutMillis, out.StartTimestamp = m.State.String(), int32(m.Timeout.Milliseconds()), m.Started
			out.ProducerID, out.ProducerEpoch = m.ProducerID, m.Epoch
		}
		for i, tp := range m.Partitions {
			if err != nil || !c.may.SeesTopic(tp.Topic) {
				continue
			}
			if i == 0 || tp.Topic != m.Partitions[i-1].Topic {
				out.Topics = append(out.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: tp.Topic})
			}
			topic := &out.Topics[len(out.Topics)-1]
			topic.Partitions = append(topic.Partitions, tp.Partition)
		}
		resp.TransactionStates = append(resp.TransactionStates, out)
	}
}
