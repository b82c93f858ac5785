package remote_test

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

// shippingNode has shipped the records of fillTwoSegments in the topic "orders", and a transaction in "payments".
// It ships again only on request.
type shippingNode struct {
	*embedded.Node
	t      *testing.T
	disk   *logtest.Disk
	store  *simstore.Store
	client *simstore.Client
	orders *seglog.Log
}

func newShippingNode(t *testing.T, sync bool) *shippingNode {
	n := &shippingNode{t: t, disk: logtest.NewDisk(logtest.DiskOptions{}), store: simstore.New()}
	n.client = n.store.Client()
	var err error
	n.Node, err = embedded.Open("data", func(o *embedded.Options) {
		o.Dir.FS, o.Dir.Log.SegmentIndexBytes, o.Dir.ManualMaintenance = n.disk.FS(), 1024, true
		o.Dir.Logger = slog.New(slog.DiscardHandler)
		o.Dir.Remote = seglog.RemoteOptions{Store: n.client, Interval: time.Hour, Sync: sync}
		o.Groups.Partitions, o.Transactions.Partitions = 1, 1
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Close() }) // it may report the log's failure
	_, err = n.Dir().EnsurePartition("payments", 0)
	require.NoError(t, err)
	n.orders, err = n.Dir().EnsurePartition("orders", 0)
	require.NoError(t, err)
	fillTwoSegments(t, n.orders)
	n.commit("payments")
	require.NoError(t, n.Dir().Ship(t.Context()))
	return n
}

// commit appends one record to each topic in a transaction.
func (n *shippingNode) commit(topics ...string) {
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
	defer cancel()
	producer, err := n.Transactions().Init(ctx, fmt.Sprint(topics), time.Minute)
	require.NoError(n.t, err)
	tx, err := producer.Begin(ctx)
	require.NoError(n.t, err)
	for _, topic := range topics {
		_, err := tx.Append(ctx, topic, 0, seglog.Record{Value: []byte("in a transaction")})
		require.NoError(n.t, err)
	}
	require.NoError(n.t, tx.Commit(ctx))
	synctest.Wait()
}

func TestAFailedTruncationLeavesNoHalfTransactionInTheStore(t *testing.T) {
	var leftOut, notShipped int
	forEachFailedTruncation(t, func(t *testing.T, truncate func(*seglog.Log, *logtest.Disk) error) {
		n := newShippingNode(t, false)
		n.commit("orders", "payments")
		_ = truncate(n.orders, n.disk)
		require.NoError(t, n.Dir().Ship(t.Context()))
		got := restored(t, n.store.Client(), time.Time{})
		if got["orders-0"].End != 12 {
			return
		}
		leftOut++
		require.Len(t, got["payments-0"].Committed, 1)
		require.Contains(t, fmt.Sprint(n.Dir().HealthProblems()), "a truncation has failed")
		if n.orders.Offsets().End > 12 {
			notShipped++
			require.ErrorIs(t, n.Close(), seglog.ErrNotShipped)
		}
	})
	require.Greater(t, leftOut, 20)
	require.Positive(t, notShipped)
}

func TestTransactionsGoOnAfterAFailedTruncationOfAShippedLog(t *testing.T) {
	forEachFailedTruncation(t, func(t *testing.T, truncate func(*seglog.Log, *logtest.Disk) error) {
		n := newShippingNode(t, true)
		n.commit("orders", "payments")
		require.NoError(t, n.Dir().Ship(t.Context()))
		_ = truncate(n.orders, n.disk)
		if stats, err := n.orders.Stats(); err == nil && stats.Failed == nil {
			return // the error may have hit a coordinator's log
		}
		n.commit("payments")
		require.NoError(t, n.Dir().Ship(t.Context()))
		require.Len(t, restored(t, n.store.Client(), time.Time{})["payments-0"].Committed, 3)
	})
}
