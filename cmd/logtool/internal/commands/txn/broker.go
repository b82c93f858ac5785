package txn

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/brokerclient"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/txn"
)

// openOnBroker is OpenTransactions for the partitions of one broker.
func openOnBroker(ctx context.Context, s *selection.Selection) (open []Transaction, err error) {
	var parts []*kafka.Partition
	targets := map[*kafka.Partition]logdir.Target{}
	err = s.Visit(ctx, func(t logdir.Target) error {
		if t.Broker.Err == nil {
			parts, targets[t.Broker] = append(parts, t.Broker), t
		}
		return t.Broker.Err
	})
	if err != nil || len(parts) == 0 {
		return nil, cmp.Or(err, s.Unread())
	}
	found, err := parts[0].Client.OpenTransactions(ctx, parts)
	for _, t := range found {
		open = append(open, Transaction{Log: targets[t.Partition], Transaction: t.Transaction, ID: t.ID, Status: t.Status})
	}
	return open, cmp.Or(err, s.Unread())
}

// endOnBroker is --abort for a partition of a broker.
func (o *transactionsOptions) endOnBroker(ctx context.Context, url string) error {
	s, err := selection.SelectWhole(o.app, []string{url}, nil)
	if err != nil {
		return err
	}
	if !s.Single {
		return app.UsageErrorf("--abort needs one partition, as in kafka://HOST:PORT/orders/0")
	}
	if err := o.confirm(ctx, url); err != nil || o.DryRun {
		return err
	}
	if err := s.Logs[0].Broker.AbortTransaction(ctx, o.abort); err != nil {
		return err
	}
	if out := o.app.Out; out.JSON() { // a broker does not tell the marker's offset
		return out.Emit(out.Object("aborted").Int("producer_id", o.abort).Null("marker_offset"))
	}
	return o.app.Out.Linef("aborted the transaction of producer %d", o.abort)
}

// idsOnBroker returns all transactional ids of a broker, or the one that id names if it exists.
func idsOnBroker(ctx context.Context, a *app.App, url string, id []string) ([]txn.Metadata, error) {
	c, err := brokerclient.ConnectWhole(a, url)
	if err != nil {
		return nil, err
	}
	if len(id) == 0 {
		return c.TransactionalIDs(ctx)
	}
	m, err := c.TransactionalID(ctx, id[0])
	if errors.Is(err, seglog.ErrNoTransaction) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return []txn.Metadata{m}, nil
}

// touchedBy returns the logs of a directory that the abort of a transaction writes to.
func touchedBy(d *logdir.Dir, m txn.Metadata) (touched []logdir.Target) {
	if d == nil { // a broker
		return nil
	}
	for _, p := range d.Partitions {
		if p.Topic == txn.Topic || slices.Contains(m.Partitions, txn.TopicPartition{Topic: p.Topic, Partition: p.Partition}) {
			touched = append(touched, d.Target(p))
		}
	}
	return touched
}

func fence(ctx context.Context, a *app.App, url string, m txn.Metadata) error {
	c, err := brokerclient.ConnectWhole(a, url)
	if err != nil {
		return err
	}
	return c.Fence(ctx, m)
}
