package server

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/broker/catalog"
	"github.com/seglog/seglog/txn"
)

func (s *Server) openTransactions() (err error) {
	if err := s.compact(txn.Topic); err != nil {
		return err
	}
	opts := s.opts.Transactions
	opts.Sync, opts.TopicID = s.opts.Sync, catalog.NewID()
	s.transactions, err = txn.Open(s.dir, s.groups, opts)
	return err
}

// Transactions returns the transaction coordinator. Producers in this process share
// transactional ids with clients through it. Shutdown closes it.
func (s *Server) Transactions() *txn.Coordinator { return s.transactions }

// knownSince has the first version of a request that may get PRODUCER_FENCED, and the
// first that may get TRANSACTION_ABORTABLE.
var knownSince = map[kmsg.Key]struct{ fenced, abortable int16 }{
	kmsg.Produce:            {math.MaxInt16, 11},
	kmsg.TxnOffsetCommit:    {math.MaxInt16, 4},
	kmsg.InitProducerID:     {4, 5},
	kmsg.AddPartitionsToTxn: {2, 5},
	kmsg.AddOffsetsToTxn:    {2, 4},
	kmsg.EndTxn:             {2, 4},
}

// txnCode is code, limited to what a client expects from the present request.
func (c *conn) txnCode(err error) int16 {
	code, h := c.code(err), c.header
	switch since := knownSince[h.key]; {
	case code == producerFenced && h.version < since.fenced:
		return invalidProducerEpoch
	case code == transactionAbortable && h.version < since.abortable:
		return invalidTxnState
	case h.key == kmsg.Produce && (code == concurrentTransactions || code == coordinatorNotAvailable):
		return notEnoughReplicas // every client retries this
	case h.key == kmsg.TxnOffsetCommit && code == concurrentTransactions:
		return coordinatorNotAvailable
	}
	return code
}

func transactionResult(commit bool) seglog.TransactionResult {
	if commit {
		return seglog.Commit
	}
	return seglog.Abort
}
