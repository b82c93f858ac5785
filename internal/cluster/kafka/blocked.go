package kafka

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/seglog/seglog/txn"
)

// usualMarkerDelay is how long a Producer waits for the markers of the previous transaction before it asks
// whether that transaction is blocked.
const usualMarkerDelay = time.Second

// BlockedError says that a transactional id cannot begin a transaction. Its previous transaction is decided,
// but some of its partitions have no leader to which the coordinator could send the marker. All other
// partitions have their markers. The producer of that transaction is not necessarily fenced.
type BlockedError struct {
	ID         string
	Partitions []txn.TopicPartition
}

func (e *BlockedError) Error() string {
	return fmt.Sprintf("the last transaction cannot end while %s-%d has no leader", e.Partitions[0].Topic, e.Partitions[0].Partition)
}

// AwaitingMarkers returns the partitions that still lack the marker of an id's decided transaction.
func (c *Client) AwaitingMarkers(ctx context.Context, transactionalID string) ([]txn.TopicPartition, error) {
	m, err := c.TransactionalID(ctx, transactionalID)
	if err != nil || m.State != txn.PrepareCommit && m.State != txn.PrepareAbort {
		return nil, err
	}
	return m.Partitions, nil
}

// checkBlocked returns a *BlockedError if the id is blocked. It returns nil if the id is not blocked, or if
// the cluster does not tell: Kafka before 3.0 cannot describe transactions.
func (c *Client) checkBlocked(ctx context.Context, transactionalID string) error {
	waiting, err := c.AwaitingMarkers(ctx, transactionalID)
	if err != nil || len(waiting) == 0 {
		return nil
	}
	var names []string
	for _, tp := range waiting {
		names = append(names, tp.Topic)
	}
	topics, _, err := c.Existing(ctx, slices.Compact(names))
	if err != nil {
		return nil
	}
	for _, tp := range waiting {
		if !slices.ContainsFunc(topics[tp.Topic].Partitions, func(p *Partition) bool { return p.Number == tp.Partition && p.Leader < 0 }) {
			return nil
		}
	}
	return &BlockedError{transactionalID, waiting}
}
