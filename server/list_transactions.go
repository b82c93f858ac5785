package server

import (
	"cmp"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/txn"
)

func (c *conn) listTransactions(req *kmsg.ListTransactionsRequest, resp *kmsg.ListTransactionsResponse) {
	const maxPattern = 4096
	if len(orEmpty(req.TransactionalIDPattern)) > maxPattern {
		resp.ErrorCode = invalidRegularExpression
		return
	}
	pattern, err := regexp.Compile("^(?:" + cmp.Or(orEmpty(req.TransactionalIDPattern), "(?s).*") + ")$")
	if err != nil {
		resp.ErrorCode = invalidRegularExpression
		return
	}
	for _, name := range req.StateFilters {
		if _, known := txn.ParseState(name); !known {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, name)
		}
	}
	now := time.Now().UnixMilli()
	for _, m := range c.transactions.List() {
		oldEnough := req.DurationFilterMillis < 0 || now-m.Started > req.DurationFilterMillis
		if c.may.SeesTxnID(m.ID) && oldEnough && inFilter(req.StateFilters, m.State.String()) && inFilter(req.ProducerIDFilters, m.ProducerID) && pattern.MatchString(m.ID) {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: m.ID, ProducerID: m.ProducerID, TransactionState: m.State.String(),
			})
		}
	}
}

// inFilter lets everything pass an empty filter.
func inFilter[T comparable](filter []T, v T) bool {
	return len(filter) == 0 || slices.Contains(filter, v)
}
