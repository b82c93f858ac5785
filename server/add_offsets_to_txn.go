package server

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/txn"
)

func (c *conn) addOffsetsToTxn(req *kmsg.AddOffsetsToTxnRequest, resp *kmsg.AddOffsetsToTxnResponse) {
	s := txn.Session{ID: req.TransactionalID, ProducerID: req.ProducerID, Epoch: req.ProducerEpoch}
	resp.ErrorCode = c.txnCode(c.transactions.AddOffsets(context.Background(), s, req.Group))
}
