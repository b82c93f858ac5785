package embedded_test

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
)

func openOrders(t *testing.T, path string) (*embedded.Node, *seglog.Log) {
	node, err := embedded.Open(path)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, node.Close()) })
	orders, err := node.Dir().EnsurePartition("orders", 0)
	require.NoError(t, err)
	return node, orders
}

func TestAReadWithoutTheCoordinatorOfAnOpenTransactionAsksForIt(t *testing.T) {
	node, orders := openOrders(t, t.TempDir())
	producer, err := node.Transactions().Init(t.Context(), "teller", time.Minute)
	require.NoError(t, err)
	tx, err := producer.Begin(t.Context())
	require.NoError(t, err)
	_, err = tx.Append(t.Context(), "orders", 0, seglog.Record{Value: []byte("open")})
	require.NoError(t, err)
	testkit.Plain(t, orders, 2)
	killed := t.TempDir()
	require.NoError(t, os.CopyFS(killed, os.DirFS(node.Dir().Path())))

	bare := testkit.OpenDir(t, killed, seglog.DirOptions{})
	orders, err = bare.Partition("orders", 0)
	require.NoError(t, err)
	_, err = orders.Count(t.Context(), 0, nil)
	require.ErrorContains(t, err, "open the log directory with embedded.Open")
	require.NoError(t, bare.Close())

	_, orders = openOrders(t, killed)
	require.Equal(t, []int64{1, 2}, testkit.Committed(t, orders))
}

func TestAConsumerFailsAtATransactionThatItsCoordinatorDoesNotKnow(t *testing.T) {
	path := t.TempDir()
	node, orders := openOrders(t, path)
	testkit.Plain(t, orders, 1)
	(&testkit.Producer{T: t, Log: orders, ID: 7, Txn: true}).Send(1)
	testkit.Plain(t, orders, 2)
	require.NoError(t, node.Close())

	node, orders = openOrders(t, path)
	c, err := node.NewConsumer("billing")
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, c.Assign(t.Context(), offsetslog.TopicPartition{Topic: "orders"}))
	poll := func() []int64 {
		batches, err := c.Poll(t.Context())
		require.NoError(t, err)
		return testkit.OffsetsOf(batches[0].Records)
	}
	require.Equal(t, []int64{0}, poll())
	var hanging *seglog.HangingTransactionError
	for range 2 {
		_, err = c.Poll(t.Context())
		require.ErrorAs(t, err, &hanging)
		require.NotContains(t, err.Error(), "embedded.Open")
	}
	_, err = orders.AbortTransaction(hanging.ProducerID, nil)
	require.NoError(t, err)
	require.Equal(t, []int64{2, 3}, poll())
}
