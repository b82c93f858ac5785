package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/txn"
)

// Transaction is a transaction that is open in a partition.
type Transaction struct {
	seglog.Transaction
	Partition *Partition
	ID        string
	Status    txn.Status

	coordinatorEpoch int32
}

// openIn returns the open transactions of partitions in order, without Started, ID and Status. If some
// partitions fail, it returns the transactions of the others with the first error.
func (c *Client) openIn(ctx context.Context, parts []*Partition) (all []Transaction, err error) {
	found := map[*Partition][]Transaction{}
	failed, err := c.askLeaders(ctx, parts, func(asked answers) kmsg.Request {
		req := kmsg.NewPtrDescribeProducersRequest()
		for topic, partitions := range asked {
			req.Topics = append(req.Topics, kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: slices.Collect(maps.Keys(partitions))})
		}
		return req
	}, func(resp kmsg.Response, asked answers, done func(*Partition, error)) {
		for _, t := range resp.(*kmsg.DescribeProducersResponse).Topics {
			for _, out := range t.Partitions {
				p := asked.take(t.Topic, out.Partition)
				if p == nil {
					continue
				}
				for _, a := range out.ActiveProducers {
					if a.CurrentTxnStartOffset >= 0 {
						found[p] = append(found[p], Transaction{Partition: p, coordinatorEpoch: a.CoordinatorEpoch, Transaction: seglog.Transaction{
							ProducerID: a.ProducerID, ProducerEpoch: int16(a.ProducerEpoch), FirstOffset: a.CurrentTxnStartOffset,
							Started: record.NoTimestamp, LastWrite: a.LastTimestamp,
						}})
					}
				}
				done(p, refused(out.ErrorCode, out.ErrorMessage))
			}
		}
	})
	for _, p := range parts {
		slices.SortFunc(found[p], func(a, b Transaction) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
		if all = append(all, found[p]...); err == nil && failed[p] != nil {
			err = fmt.Errorf("%s: %w", p, failed[p])
		}
	}
	return all, err
}

// Transactions returns the partition's open transactions, without their start times.
func (p *Partition) Transactions(ctx context.Context) (all []seglog.Transaction, err error) {
	open, err := p.Client.openIn(ctx, []*Partition{p})
	for _, t := range open {
		all = append(all, t.Transaction)
	}
	return all, err
}

// OpenTransactions returns the open transactions of refreshed partitions, and compares them with what the
// coordinators know. It may return some with an error.
func (c *Client) OpenTransactions(ctx context.Context, parts []*Partition) ([]Transaction, error) {
	open, unread := c.openIn(ctx, slices.DeleteFunc(slices.Clone(parts), func(p *Partition) bool { return p.stable >= p.end }))
	if len(open) == 0 {
		return nil, unread
	}
	var producers []int64
	for _, t := range open {
		producers = append(producers, t.ProducerID)
	}
	ids, err := c.TransactionalIDs(ctx, producers...)
	if err != nil {
		return nil, err
	}
	var suspects []*Partition
	for i := range open {
		t := &open[i]
		t.Started = t.Partition.FirstTime(ctx, max(t.FirstOffset, t.Partition.start))
		owner := slices.IndexFunc(ids, func(m txn.Metadata) bool { return m.ProducerID == t.ProducerID })
		switch {
		case owner >= 0:
			t.ID, t.Status = ids[owner].ID, ids[owner].StatusIn(txn.TopicPartition{Topic: t.Partition.Topic, Partition: t.Partition.Number}, t.ProducerEpoch)
		case c.seesAllIDs(ctx):
			t.Status = txn.Hanging
		default:
			t.Status = txn.Unknown
		}
		if t.Status == txn.Hanging && !slices.Contains(suspects, t.Partition) {
			suspects = append(suspects, t.Partition)
		}
	}
	// One that looks hanging may have ended while the coordinators were asked.
	still, err := c.openIn(ctx, suspects)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(open, func(t Transaction) bool {
		return t.Status == txn.Hanging && !slices.ContainsFunc(still, func(s Transaction) bool { return s.Partition == t.Partition && s.FirstOffset == t.FirstOffset })
	}), unread
}

// seesAllIDs reports whether the user may describe an arbitrary transactional id. A broker silently omits
// other ids from its list, and their transactions would seem to hang.
func (c *Client) seesAllIDs(ctx context.Context) bool {
	_, err := c.TransactionalID(ctx, "?logtool")
	return err == nil || errors.Is(err, seglog.ErrNoTransaction)
}

// TransactionalIDs returns the ids that the user may see, sorted: all, or those of some producers. The
// protocol does not tell when an id was updated, so that time is record.NoTimestamp. It may return some ids with an error.
func (c *Client) TransactionalIDs(ctx context.Context, producers ...int64) (all []txn.Metadata, err error) {
	responses, partial := askCoordinators(ctx, c, txn.Topic, "transactional ids", func() kmsg.Request {
		req := kmsg.NewPtrListTransactionsRequest()
		req.ProducerIDFilters = producers
		return req
	}, func(resp *kmsg.ListTransactionsResponse) int16 { return resp.ErrorCode })
	var ids []string
	for _, resp := range responses {
		for _, s := range resp.TransactionStates {
			ids = append(ids, s.TransactionalID)
		}
	}
	for some := range slices.Chunk(ids, 1000) {
		described, err := c.describeIDs(ctx, some, true)
		if err != nil {
			return nil, err
		}
		all = append(all, described...)
	}
	slices.SortFunc(all, func(a, b txn.Metadata) int { return cmp.Compare(a.ID, b.ID) })
	return all, partial
}

// TransactionalID describes one id. The error for an unknown id matches seglog.ErrNoTransaction.
func (c *Client) TransactionalID(ctx context.Context, id string) (m txn.Metadata, err error) {
	described, err := c.describeIDs(ctx, []string{id}, false)
	if err == nil {
		err = only(described, func(found *txn.Metadata) error {
			m = *found
			return nil
		})
	}
	return m, err
}

func (c *Client) describeIDs(ctx context.Context, ids []string, skipExpired bool) (all []txn.Metadata, err error) {
	_, err = ask(ctx, c, &kmsg.DescribeTransactionsRequest{TransactionalIDs: ids}, func(resp *kmsg.DescribeTransactionsResponse) error {
		all = nil
		for _, s := range resp.TransactionStates {
			err := refused(s.ErrorCode, nil)
			if skipExpired && errors.Is(err, seglog.ErrNoTransaction) {
				continue
			} else if err != nil {
				return fmt.Errorf("transactional id %q: %w", s.TransactionalID, err)
			}
			m := txn.Metadata{
				ID: s.TransactionalID, ProducerID: s.ProducerID, Epoch: s.ProducerEpoch, Timeout: time.Duration(s.TimeoutMillis) * time.Millisecond,
				Started: s.StartTimestamp, Updated: record.NoTimestamp,
			}
			m.State, _ = txn.ParseState(s.State) // an unknown state is shown as such
			for _, t := range s.Topics {
				for _, n := range t.Partitions {
					m.Partitions = append(m.Partitions, txn.TopicPartition{Topic: t.Topic, Partition: n})
				}
			}
			slices.SortFunc(m.Partitions, func(a, b txn.TopicPartition) int {
				return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
			})
			all = append(all, m)
		}
		return nil
	})
	return all, err
}

// Fence aborts the open transaction of an id and fences its producer, as the start of a new producer with
// that id does.
func (c *Client) Fence(ctx context.Context, m txn.Metadata) error {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &m.ID, int32(m.Timeout.Milliseconds())
	_, err := ask(ctx, c, req, func(resp *kmsg.InitProducerIDResponse) error { return refused(resp.ErrorCode, nil) })
	return err
}

// AbortTransaction writes an abort marker for a producer's open transaction, without its coordinator.
func (p *Partition) AbortTransaction(ctx context.Context, producerID int64) error {
	open, err := p.Client.openIn(ctx, []*Partition{p})
	i := slices.IndexFunc(open, func(t Transaction) bool { return t.ProducerID == producerID })
	if i < 0 {
		return cmp.Or(err, fmt.Errorf("producer %d: %w", producerID, seglog.ErrNoTransaction))
	}
	req := &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: producerID, ProducerEpoch: open[i].ProducerEpoch, CoordinatorEpoch: max(open[i].coordinatorEpoch, 0),
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: p.Topic, Partitions: []int32{p.Number}}},
	}}}
	return askLeader(ctx, p, req, func(resp *kmsg.WriteTxnMarkersResponse) error {
		return only(resp.Markers, func(m *kmsg.WriteTxnMarkersResponseMarker) error {
			return only(m.Topics, func(t *kmsg.WriteTxnMarkersResponseMarkerTopic) error {
				return only(t.Partitions, func(out *kmsg.WriteTxnMarkersResponseMarkerTopicPartition) error { return refused(out.ErrorCode, nil) })
			})
		})
	})
}
